#!/usr/bin/env python3
"""Measures the maintainer's loop: tests from findings, and nights beside a baseline.

A step that has ended is not run again, so the same command continues after an interruption. The
machine must be idle.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from pace import print_table

FRESH_RUNS = 10
QUICK_SECONDS = 15
SEEDS_OF_NIGHT = 1_000_000


def harness(result: Path, *words: str) -> dict[str, Any]:
    if not result.exists():
        command = ["harness", *words, "--json"]
        process = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
        if process.returncode > 4:
            sys.exit(f"error: `{shlex.join(command)}` exited with {process.returncode}")
        result.write_text(process.stdout)
    return dict(json.loads(result.read_text()))


def row_of_finding(folder: Path, target: str, limit: str) -> list[object]:
    shrunk = harness(folder / "shrunk.json", "shrink", str(folder), f"--for={limit}")
    row: list[object] = [shrunk["faults-before"], f"{shrunk['seconds']:.0f} s"]
    if "test" not in shrunk:
        return [*row, "-", "-", "no test"]
    quick = 0
    for seed in range(FRESH_RUNS):
        flags = [f"--target={target}", f"--seed={seed + 1}", f"--out={folder / 'fresh'}"]
        result = harness(folder / f"fresh-{seed}.json", "test", shrunk["test"], *flags)
        quick += result["tests"][0]["status"] == "failed" and result["seconds"] <= QUICK_SECONDS
        shutil.rmtree(folder / "fresh", ignore_errors=True)
    run = f"{shrunk['seconds-per-run']:.1f} s"
    return [*row, len(shrunk["faults"]), run, f"{quick} of {FRESH_RUNS}"]


def tests(arguments: argparse.Namespace) -> None:
    rows = []
    for target in arguments.targets:
        name = Path(target).stem
        flags = [f"--target={target}", f"--out={arguments.out / name}", f"--for={arguments.hunt}"]
        flags += [f"--seed={arguments.seed}", "--no-shrink"]
        hunt = harness(arguments.out / f"{name}.json", "hunt", *flags)
        groups = [group for group in hunt["groups"] if "cases" not in group]
        for group in groups[: arguments.findings]:
            row = row_of_finding(Path(group["folder"]), target, arguments.shrink)
            rows.append([name, f"`{group['anomalies'][0]}`", *row])
    columns = ["broker", "finding", "faults of the plan", "shrinking", "faults of the test"]
    print_table([*columns, "time of a run", f"fails within {QUICK_SECONDS} s"], rows)


def undecided(symptoms: list[dict[str, Any]]) -> str:
    """Each plan with a symptom is a finding, and one regression decides all of that symptom."""
    still_open = [one for one in symptoms if one["standing"] == "undecided"]
    count = sum(one["plans"] - one["plans-of-baseline"] for one in still_open)
    return f"{count} of {sum(one['plans'] for one in symptoms)}"


def nights(arguments: argparse.Namespace) -> None:
    rows = []
    for series, (name, count, build) in enumerate(arguments.builds):
        results: list[list[dict[str, Any]]] = []
        for night in range(int(count)):
            folder = arguments.out / f"{series}-{night}"
            seed = arguments.seed + (series * 1_000 + night) * SEEDS_OF_NIGHT
            # Each series begins with what the first has measured.
            state = arguments.out / f"state-{series}"
            if series > 0 and not state.exists():
                shutil.copytree(arguments.out / "state-0", state)
            flags = [*shlex.split(build), f"--seed={seed}", f"--state={state}", f"--out={folder}"]
            hunt = harness(folder.with_suffix(".json"), "hunt", *shlex.split(arguments.flags), *flags)
            results.append(hunt["comparison"])
        red = sum(any(one["standing"] == "regression" for one in night) for night in results)
        every = [symptom for night in results for symptom in night]
        rows.append([name, count, red, undecided(every), undecided(results[-1])])
    print_table(["new build", "nights", "red", "undecided findings", "in the last night"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, help="the folder for the results")
    parser.add_argument("--seed", type=int, default=129000)
    tables = parser.add_subparsers(required=True)
    of_tests = tables.add_parser("tests", help="shrink a hunt's findings, and run their tests")
    of_tests.add_argument("targets", nargs="+", metavar="TARGET_FILE")
    of_tests.add_argument("--hunt", default="3m", help="the time of each target's hunt")
    of_tests.add_argument("--shrink", default="5m", help="the time for each finding")
    of_tests.add_argument("--findings", type=int, default=10, help="the most of each target")
    of_tests.set_defaults(table=tests)
    of_nights = tables.add_parser("nights", help="compare builds with a baseline")
    of_nights.add_argument("--flags", required=True, help="those of every hunt")
    of_nights.add_argument(
        "--build",
        dest="builds",
        nargs=3,
        action="append",
        required=True,
        metavar=("NAME", "NIGHTS", "FLAGS"),
        help="a series of nights with further flags; the unchanged build comes first",
    )
    of_nights.set_defaults(table=nights)
    arguments = parser.parse_args()
    arguments.out.mkdir(parents=True, exist_ok=True)
    arguments.table(arguments)


if __name__ == "__main__":
    main()
