#!/usr/bin/env python3
"""Copies the manual into a folder, with every file that it links to. Run it in the repository."""

import os
import re
import shutil
import sys
from pathlib import Path

# The manual's commands use these too.
WHOLE = ["targets", "examples", "ci/examples", "harness/tests/services", "broker/compat"]
LICENSES = ["LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"]
LEFTOVERS = shutil.ignore_patterns("__pycache__", "node_modules", "results")


def copy(path: Path, to: Path, copied: set[Path]) -> None:
    if path in copied:
        return
    copied.add(path)
    if path.is_dir():
        shutil.copytree(path, to / path, ignore=LEFTOVERS, dirs_exist_ok=True)
        return
    (to / path).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(path, to / path)
    if path.suffix == ".md":
        for link in re.findall(r"\]\(([^):#\s]+)[)#]", path.read_text()):
            copy(Path(os.path.normpath(path.parent / link)), to, copied)


def main() -> None:
    copied: set[Path] = set()
    for path in map(Path, ["README.md", *LICENSES, *WHOLE]):
        copy(path, Path(sys.argv[1]), copied)


if __name__ == "__main__":
    main()
