#!/usr/bin/env python3
"""Writes THIRD-PARTY-LICENSES. Needs cargo-deny.

cargo-deny finds the crates that the programs are built from, and refuses any licence that
deny.toml does not allow. This script adds each crate's licence files, including those of the C
libraries and fonts inside it.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
OUTPUT = ROOT / "THIRD-PARTY-LICENSES"
DENY = ["cargo-deny", "--locked", "--workspace", "--exclude", "xtask"]
CONFIG = ["--config", "packaging/deny.toml"]
LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Nothing in these folders of a crate is compiled into the programs.
UNUSED = {"benches", "contrib", "debian", "dockerfiles", "images", "packaging", "zlib-ng"}
# The first repeats the files beside it. The second is the GPL, which Zstandard offers as an
# alternative to the BSD licence that applies here.
REDUNDANT = {"librdkafka/LICENSES.txt", "zstd/COPYING"}
HEAD = """\
Third-party software in kafka-log-harness

packaging/licenses.py generates this file with cargo-deny. It lists the crates
that the programs are built from, and then the licence files in those crates.
Where a crate offers the Apache License 2.0 and has no file of its own, the
text in LICENSE applies. NOTICE names the C libraries and fonts in the crates.
"""
RULE = "=" * 79

Crate = dict[str, Any]


def output_of(*command: str) -> str:
    result = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"`{' '.join(command)}` failed")
    return result.stdout


def third_party_crates() -> list[Crate]:
    listed = json.loads(output_of(*DENY, "list", *CONFIG, "--format=json", "--layout=crate"))
    used = {tuple(key.split()[:2]) for key in listed}
    metadata = json.loads(output_of("cargo", "metadata", "--locked", "--format-version=1"))
    crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    return [crates[key] for key in sorted(used) if crates[key]["source"]]


def license_files(crate: Crate) -> dict[str, str]:
    folder = Path(crate["manifest_path"]).parent
    files = {}
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder)
        is_license = any(LICENSE_FILE.match(part) for part in name.parts)
        is_needed = UNUSED.isdisjoint(name.parts) and str(name) not in REDUNDANT
        if is_license and is_needed and path.is_file():
            lines = path.read_text(encoding="utf-8").splitlines()
            files[str(name)] = "\n".join(line.rstrip() for line in lines).strip("\n")
    if not files and "Apache-2.0" not in crate["license"]:
        sys.exit(f"the crate {crate['name']} does not contain the text of its licence")
    return files


def document() -> str:
    lines = [HEAD]
    # Texts that differ only in white space are printed once.
    texts: dict[str, tuple[str, list[str]]] = {}
    for crate in third_party_crates():
        title = f"{crate['name']} {crate['version']}"
        lines.append(f"{title}: {crate['license']}")
        for name, text in license_files(crate).items():
            _, origins = texts.setdefault("".join(text.split()), (text, []))
            origins.append(f"{title}, {name}")
    for text, origins in texts.values():
        lines += ["", RULE, *origins, RULE, "", text]
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only fail if the file is stale")
    arguments = parser.parse_args()
    if not shutil.which("cargo-deny"):
        sys.exit("cargo-deny is missing; run `cargo install --locked cargo-deny@0.19.0`")
    output_of(*DENY, "check", *CONFIG, "licenses")
    if not arguments.check:
        OUTPUT.write_text(document(), encoding="utf-8")
    elif OUTPUT.read_text(encoding="utf-8") != document():
        sys.exit(f"{OUTPUT.name} is stale; run packaging/licenses.py")


if __name__ == "__main__":
    main()
