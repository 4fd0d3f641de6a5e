"""Runs the scripts of this folder in a small repository of their own."""

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent
PAGE = "# Speed\n\n<!-- measurement speed -->\n<!-- end -->\n"
RESULTS = "Starting.\n\n| case | time |\n|---|---|\n| base | 12 s |\n"


class Evidence(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = Path(folder.name)
        self.page = self.root / "docs/evidence/speed.md"
        self.data = self.root / "docs/evidence/data/speed.json"
        self.results = self.root / "results.md"
        self.data.parent.mkdir(parents=True)
        self.page.write_text(PAGE)
        self.results.write_text(RESULTS)
        (self.root / "CHANGELOG.md").write_text("## Unreleased\n\n## 0.1.0\n")
        (self.root / "code.rs").write_text("")
        self.git("init")
        self.git("add", ".")
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
        self.git(*identity, "commit", "--no-verify", "--no-gpg-sign", "--message=Begin")
        self.commit = self.git("rev-parse", "--short=8", "HEAD")
        self.assertEqual(self.errors("measure.py", "speed", "--command", "cat results.md"), "")

    def git(self, *arguments: str) -> str:
        command = ["git", *arguments]
        result = subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=True)
        return result.stdout.strip()

    def errors(self, script: str, *arguments: str) -> str:
        command = [sys.executable, "-B", str(SCRIPTS / script), *arguments]
        result = subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode != 0, bool(result.stderr), result.stderr)
        return result.stderr

    def test_a_measurement_replaces_the_earlier_one(self) -> None:
        self.results.write_text(RESULTS.replace("12 s", "9 s") + "\n| other |\n|---|\n| 1 |\n")
        self.assertEqual(self.errors("measure.py", "speed"), "")
        stored = json.loads(self.data.read_text())
        self.assertEqual(stored["commit"], self.commit)
        self.assertEqual(stored["tables"], [[["case", "time"], ["base", "9 s"]]])
        self.assertIn("| base | 9 s |", self.page.read_text())
        self.assertEqual(self.errors("tables.py"), "")

    def test_a_table_that_differs_from_its_data_fails(self) -> None:
        for path in (self.page, self.data):
            original = path.read_text()
            path.write_text(original.replace("12 s", "11 s"))
            self.assertIn("differs from its data file", self.errors("tables.py"))
            path.write_text(original)

    def test_a_failed_command_keeps_the_earlier_measurement(self) -> None:
        earlier = self.data.read_text()
        for command in ("cat results.md; exit 3", "echo no table"):
            errors = self.errors("measure.py", "speed", "--command", command)
            self.assertIn("nothing was stored", errors)
        self.assertEqual(self.data.read_text(), earlier)

    def test_uncommitted_code_is_not_measured(self) -> None:
        (self.root / "code.rs").write_text("// changed")
        self.assertIn("uncommitted changes", self.errors("measure.py", "speed"))

    def test_a_summary_is_not_repeated_by_its_command(self) -> None:
        self.assertEqual(self.errors("measure.py", "speed", "--summary", "results.md"), "")
        self.assertIn("give --summary", self.errors("measure.py", "speed"))

    def test_a_table_names_its_release_once_that_has_a_number(self) -> None:
        (self.root / "CHANGELOG.md").write_text("## 0.2.0\n\n## 0.1.0\n")
        self.assertIn("does not name its release", self.errors("tables.py"))
        self.assertEqual(self.errors("tables.py", "--update"), "")
        self.assertIn("release 0.2.0", self.page.read_text())

    def test_prose_names_no_commit(self) -> None:
        self.page.write_text(f"{self.page.read_text()}\nIt was slower at {self.commit}.\n")
        self.assertIn(f"names the commit {self.commit}", self.errors("tables.py"))

    def test_a_page_shows_the_rows_and_tables_that_it_chooses(self) -> None:
        self.results.write_text(RESULTS + "| large | 40 s |\n\n| other |\n|---|\n| 1 |\n")
        self.assertEqual(self.errors("measure.py", "speed", "--command", "cat results.md"), "")
        lines = ["| base | 12 s |", "| large | 40 s |", "| other |"]
        for choice, shown in (('{"rows": ["large"]}', lines[1:2]), ('{"tables": [1]}', lines[:2])):
            self.page.write_text(PAGE.replace("speed", f"speed {choice}"))
            self.assertEqual(self.errors("tables.py", "--update"), "")
            text = self.page.read_text()
            self.assertEqual([line for line in lines if line in text], shown)
            self.assertIn("has more rows", text)

    def test_a_choice_that_the_data_lacks_fails(self) -> None:
        for choice in ('{"rows": ["large"]}', '{"tables": [0]}', '{"columns": [1]}', "{rows}"):
            self.page.write_text(PAGE.replace("speed", f"speed {choice}"))
            self.assertIn("cannot show", self.errors("tables.py", "--update"))

    def test_every_measurement_is_shown(self) -> None:
        self.page.write_text("# Speed\n")
        self.assertIn("no page shows", self.errors("tables.py"))
