#!/usr/bin/env python3
"""Hunts on releases of Apache Kafka, and tabulates the distinct bugs that the hunts find.

The entries of known-bugs.toml recognise each bug by its evidence. A hunt that has ended is not
run again, so the same command continues after an interruption. The machine must be idle.
"""

import argparse
import json
import re
import shutil
import statistics
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
KNOWN_BUGS = HERE / "known-bugs.toml"
# The other exit codes say that a hunt did not test the cluster.
RESULTS = {0: "green", 1: "red", 4: "red"}
# The reason of an entry begins with the name of its bug, unless it accepts something else.
NAME_OF_BUG = re.compile(r"([a-z0-9-]+): ")


@dataclass
class Hunt:
    release: str
    seed: int
    result: str
    minutes: float
    plans: int
    # For each known bug, the minutes until the end of the first run that showed it.
    known_bugs: dict[str, float]
    # The fingerprints of the findings that no entry accepts.
    other_findings: list[str]


def run_hunt(arguments: argparse.Namespace, release: str, seed: int, folder: Path) -> None:
    subprocess.run([HERE / "build-image.sh", release], stdout=sys.stderr, check=True)
    # An unfinished attempt would add its runs and its ledger to this one.
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    command = [arguments.harness, "hunt", "--target=kafka", f"--image=harness-kafka:{release}"]
    command += [f"--for={arguments.time}", f"--seed={seed}", f"--accepted={KNOWN_BUGS}"]
    command += ["--keep-accepted", "--no-shrink", "--json", f"--out={folder}"]
    began = datetime.now().astimezone()
    process = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if process.returncode not in RESULTS:
        sys.exit(f"error: the hunt in {folder} exited with {process.returncode}; see its output")
    summary = json.loads(process.stdout)
    if summary["interrupted"] or summary["error"]:
        sys.exit(f"error: the hunt in {folder} ended early; repeat the command to run it again")
    ended = {"began": began.isoformat(), "exit-code": process.returncode, "summary": summary}
    (folder / "hunt.json").write_text(json.dumps(ended, indent=2))


def runs_of(folder: Path) -> list[dict[str, Any]]:
    """The digests of a hunt's runs, which follow the first line of its series."""
    (series,) = (folder / "series").iterdir()
    _, *lines = series.read_text().splitlines()
    return [json.loads(line)["run"] for line in lines]


def known_bugs_in(runs: list[dict[str, Any]], began: datetime) -> dict[str, float]:
    minutes_by_bug: dict[str, float] = {}
    for run in runs:
        ended = datetime.fromisoformat(run["started"]) + timedelta(milliseconds=run["took-ms"])
        for reason in run.get("accepted", []):
            if name := NAME_OF_BUG.match(reason):
                minutes_by_bug.setdefault(name[1], (ended - began) / timedelta(minutes=1))
    return minutes_by_bug


def identity(group: dict[str, Any]) -> str:
    if not group["fingerprints"]:
        return str(group["anomalies"][0])
    fingerprint = group["fingerprints"][0]
    return "/".join([fingerprint["anomaly"], *fingerprint.get("invariants", [])])


def read_hunt(release: str, seed: int, folder: Path) -> Hunt:
    ended = json.loads((folder / "hunt.json").read_text())
    summary = ended["summary"]
    return Hunt(
        release=release,
        seed=seed,
        result=RESULTS[ended["exit-code"]],
        minutes=summary["seconds"] / 60,
        plans=summary["drawn-plans"],
        known_bugs=known_bugs_in(runs_of(folder), datetime.fromisoformat(ended["began"])),
        other_findings=[identity(group) for group in summary["groups"]],
    )


def print_table(columns: list[str], rows: list[list[object]]) -> None:
    lines: list[Sequence[object]] = [columns, ["---"] * len(columns), *rows]
    for row in lines:
        print("| " + " | ".join(map(str, row)) + " |")
    print()


def print_hunts(hunts: list[Hunt]) -> None:
    rows: list[list[object]] = []
    for hunt in hunts:
        minutes = f"{hunt.minutes:.1f}"
        others = ", ".join(f"`{finding}`" for finding in hunt.other_findings) or "none"
        bugs = len(hunt.known_bugs)
        rows.append([hunt.release, hunt.seed, minutes, hunt.plans, hunt.result, bugs, others])
    columns = ["release", "seed", "minutes", "plans", "result", "known bugs", "other findings"]
    print_table(columns, rows)


def print_bugs(hunts_by_release: dict[str, list[Hunt]]) -> None:
    rows: list[list[object]] = []
    for release, hunts in hunts_by_release.items():
        for bug in sorted({bug for hunt in hunts for bug in hunt.known_bugs}):
            minutes = [hunt.known_bugs[bug] for hunt in hunts if bug in hunt.known_bugs]
            median = f"{statistics.median(minutes):.0f} min"
            rows.append([release, f"`{bug}`", f"{len(minutes)} of {len(hunts)}", median])
    print_table(["release", "known bug", "hunts that found it", "median time in those"], rows)


def print_rates(hunts_by_release: dict[str, list[Hunt]]) -> None:
    rows: list[list[object]] = []
    for release, hunts in hunts_by_release.items():
        mean = statistics.mean(len(hunt.known_bugs) for hunt in hunts)
        distinct = len({bug for hunt in hunts for bug in hunt.known_bugs})
        hours = sum(hunt.minutes for hunt in hunts) / 60
        rows.append([release, len(hunts), f"{hours:.1f}", f"{mean:.1f}", distinct])
    columns = ["release", "hunts", "hours", "distinct bugs in a hunt", "distinct bugs in all"]
    print_table(columns, rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, help="the folder for the hunts' results")
    parser.add_argument(
        "--harness", default="harness", help="the program that hunts (default: %(default)s)"
    )
    parser.add_argument(
        "--releases",
        nargs="+",
        default=["4.3.1", "3.7.0"],
        metavar="RELEASE",
        help="the releases of Kafka, each of which gets a hunt for each seed (default: both of "
        "4.3.1 and 3.7.0)",
    )
    parser.add_argument(
        "--seeds",
        nargs="+",
        type=int,
        required=True,
        metavar="SEED",
        help="one for each hunt on a release; a hunt also uses the seeds that follow its own",
    )
    parser.add_argument(
        "--for", dest="time", default="20m", help="the length of each hunt (default: %(default)s)"
    )
    arguments = parser.parse_args()
    if shutil.which(arguments.harness) is None:
        parser.error(f"there is no program {arguments.harness}; give its path as --harness")

    hunts_by_release: dict[str, list[Hunt]] = {}
    for release in arguments.releases:
        for seed in arguments.seeds:
            folder = arguments.out / f"{release}-{arguments.time}-{seed}"
            if not (folder / "hunt.json").exists():
                run_hunt(arguments, release, seed, folder)
            hunts_by_release.setdefault(release, []).append(read_hunt(release, seed, folder))
    print_rates(hunts_by_release)
    print_bugs(hunts_by_release)
    print_hunts([hunt for hunts in hunts_by_release.values() for hunt in hunts])


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError:
        sys.exit("error: the image could not be built; see the output above")
    except KeyboardInterrupt:
        sys.exit("interrupted; repeat the command to continue")
