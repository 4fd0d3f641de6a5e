#!/usr/bin/env python3
"""Checks that the manual's tables of measurements are those of their data files.

A page marks the place of docs/evidence/data/NAME.json with two lines, `<!-- measurement NAME -->`
and `<!-- end -->`. Everything between them is generated. Run this script in the repository's root.

To show only a part of a long measurement, put a JSON object after the name. `{"tables": [1, 3]}`
chooses tables by their numbers, and `{"rows": ["all"]}` chooses rows by their first cells.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from measurement import DATA, UNRELEASED, Measurement, Problem, current_release

PLACE = re.compile(r"(?ms)^<!-- measurement (\S+)( \{[^\n]*\})? -->\n.*?^<!-- end -->$")
BEGINNING = re.compile(r"(?m)^<!-- measurement ")
HASH = re.compile(r"\b[0-9a-f]{7,40}\b")


def pages() -> list[Path]:
    return sorted([*Path().glob("*.md"), *Path("docs").rglob("*.md")])


def generated(page: Path) -> str:
    def fill(place: re.Match[str]) -> str:
        path = DATA / f"{place[1]}.json"
        whole, choice = Measurement.read(path), place[2] or ""
        try:
            shown = whole.part(**json.loads(choice or "{}"))
        except (TypeError, ValueError) as error:
            raise Problem(f"{page} cannot show{choice} of {path}: {error}") from error
        body = shown.markdown(os.path.relpath(path, page.parent), is_part=shown != whole)
        return f"<!-- measurement {place[1]}{choice} -->\n\n{body}\n\n<!-- end -->"

    text = page.read_text()
    if len(BEGINNING.findall(text)) != len(PLACE.findall(text)):
        raise Problem(f"{page} has a measurement without the line `<!-- end -->`")
    return PLACE.sub(fill, text)


def without_release() -> list[Path]:
    """The measurements that were made for a release which has got its number since."""
    if current_release() == UNRELEASED:
        return []
    return [path for path in DATA.glob("*.json") if Measurement.read(path).release == UNRELEASED]


def update() -> None:
    for path in without_release():
        measurement = Measurement.read(path)
        measurement.release = current_release()
        measurement.write(path)
    for page in pages():
        text = generated(page)
        if text != page.read_text():
            page.write_text(text)
            print(f"updated {page}")


def is_our_commit(word: str) -> bool:
    command = ["git", "cat-file", "-e", word + "^{commit}"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def problems() -> list[str]:
    advice = "run ci/evidence/tables.py --update"
    found = [f"{path} does not name its release; {advice}" for path in without_release()]
    shown: set[str] = set()
    for page in pages():
        text = page.read_text()
        shown.update(name for name, _ in PLACE.findall(text))
        if generated(page) != text:
            found.append(f"{page} has a table that differs from its data file; {advice}")
        if page.parent == DATA.parent:
            for commit in filter(is_our_commit, sorted(set(HASH.findall(text)))):
                found.append(f"{page} names the commit {commit}, which belongs in a data file")
    unused = [path for path in sorted(DATA.glob("*.json")) if path.stem not in shown]
    return found + [f"no page shows {path}; show it or delete it" for path in unused]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="write the tables first")
    arguments = parser.parse_args()
    try:
        if not DATA.is_dir():
            raise Problem(f"there is no {DATA}; run this script in the repository's root")
        if arguments.update:
            update()
        found = problems()
    except Problem as problem:
        found = [str(problem)]
    if found:
        sys.exit("\n".join(f"error: {problem}" for problem in found))


if __name__ == "__main__":
    main()
