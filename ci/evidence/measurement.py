"""The data file of one measurement, and the Markdown that a page shows for it."""

import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

DATA = Path("docs/evidence/data")
UNRELEASED = "Unreleased"
RULE = re.compile(r"\|(\s*:?-+:?\s*\|)+")
CELL_BORDER = re.compile(r"(?<!\\)\|")
FIGURE = re.compile(r"([\d.,]+( to [\d.,]+)?( ?(%|s|ms|min|MB|MiB))?|-)?")

# The first row has the names of the columns.
Table = list[list[str]]


class Problem(Exception):
    """Something that the user has to correct."""


@dataclass
class Measurement:
    # Without a command for all rows, each table has a column `command`.
    command: str | None
    # The commit that was measured. If that is unknown, `recorded_in` has the commit that wrote
    # the figures down.
    commit: str | None
    # The first release that contains the commit.
    release: str
    machine: str
    # Whether the command prints the tables. Otherwise they summarise the results.
    printed: bool
    tables: list[Table]
    recorded_in: str | None = None

    @staticmethod
    def read(path: Path) -> "Measurement":
        try:
            measurement = Measurement(**json.loads(path.read_text()))
        except (OSError, TypeError, ValueError) as error:
            raise Problem(f"{path} is no measurement: {error}") from error
        if not (measurement.commit or measurement.recorded_in):
            raise Problem(f"{path} needs either `commit` or `recorded_in`")
        if not (measurement.machine and measurement.tables):
            raise Problem(f"{path} needs a machine and a table")
        for table in measurement.tables:
            if len(table) < 2 or any(len(row) != len(table[0]) for row in table):
                raise Problem(f"{path} needs rows that have one cell for each column")
            if not measurement.command and "command" not in table[0]:
                raise Problem(f"{path} needs a command, or a column of that name")
        return measurement

    def write(self, path: Path) -> None:
        """Gives each row one line, so that a diff shows which figures have changed."""
        lines = []
        for name, value in asdict(self).items():
            if name != "tables" and (value is not None or name != "recorded_in"):
                lines.append(f'  "{name}": {json.dumps(value, ensure_ascii=False)},')
        tables = []
        for table in self.tables:
            rows = ",\n".join(f"      {json.dumps(row, ensure_ascii=False)}" for row in table)
            tables.append(f"    [\n{rows}\n    ]")
        lines += ['  "tables": [', ",\n".join(tables), "  ]"]
        path.write_text("\n".join(["{", *lines, "}\n"]))

    def part(self, tables: Sequence[int] = (), rows: Sequence[str] = ()) -> "Measurement":
        """Keeps the tables with these numbers, and the rows with these first cells, or else all."""
        if missing := set(tables) - set(range(1, len(self.tables) + 1)):
            raise ValueError(f"there is no table {min(missing)}")
        chosen = [self.tables[number - 1] for number in tables] or self.tables
        if unknown := set(rows) - {row[0] for table in chosen for row in table[1:]}:
            raise ValueError(f"there is no row {min(unknown)!r}")
        if rows:
            chosen = [[head, *(row for row in body if row[0] in rows)] for head, *body in chosen]
        return replace(self, tables=[table for table in chosen if len(table) > 1])

    def markdown(self, link: str, is_part: bool) -> str:
        release = "the next release" if self.release == UNRELEASED else f"release {self.release}"
        more = " The data file has more rows." if is_part else ""
        caption = f"*[Measured]({link}) for {release}. Machine: {self.machine}.{more}*"
        command = [f"```sh\n{self.command}\n```"] if self.command else []
        return "\n\n".join([*command, *map(markdown_of, self.tables), caption])


def markdown_of(table: Table) -> str:
    def line(row: list[str]) -> str:
        return "| " + " | ".join(row) + " |"

    columns = zip(*table[1:])
    rule = ["---:" if all(map(FIGURE.fullmatch, cells)) else "---" for cells in columns]
    return "\n".join([line(table[0]), "|" + "|".join(rule) + "|", *map(line, table[1:])])


def tables_in(markdown: str) -> list[Table]:
    def cells(line: str) -> list[str]:
        return [cell.strip() for cell in CELL_BORDER.split(line)[1:-1]]

    tables = []
    for paragraph in re.findall(r"(?m)(?:^\|.*\|[ \t]*(?:\n|\Z))+", markdown):
        lines = [line.strip() for line in paragraph.splitlines()]
        if len(lines) > 2 and RULE.fullmatch(lines[1]):
            tables.append([cells(line) for line in [lines[0], *lines[2:]]])
    return tables


def current_release() -> str:
    """The first heading of the changelog."""
    return re.findall(r"(?m)^## (.+)$", Path("CHANGELOG.md").read_text())[0]
