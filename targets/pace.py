#!/usr/bin/env python3
"""Compares the pace of hunts between builds of the harness: docs/evidence/figures.md#pace.

A hunt that has ended is not run again, so the same command continues after an interruption. The
machine must be idle. All tables take about eleven hours for two builds.
"""

import argparse
import json
import math
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
REFERENCE = ["--runtime=namespaces"]
KAFKA = ["--target=kafka", f"--accepted={HERE / 'kafka' / 'known-bugs.toml'}"]
# Evenly spaced in `harness list seeded-bugs`, and chosen before anything was measured.
SEEDED_BUGS = [
    "hw-is-leo",
    "quorum-fallback-1",
    "shrink-before-commit",
    "hw-moves-under-min-isr",
    "torn-tail-accepted",
    "no-producer-epoch-fence",
    "prepare-not-resumed",
    "dual-owner",
    "response-out-of-order",
    "waiters-outlive-epoch",
    "time-search-past-lso",
    "repeated-marker-refused",
    "marker-removed-before-data",
    "removal-ignores-replicas",
    "new-log-elected",
]
BUSY_LOOPS = 4


@dataclass
class Hunt:
    summary: dict[str, Any]

    def faults_per_hour(self) -> float:
        return float(sum(self.summary["faults"].values()) * 3600 / self.summary["seconds"])

    def bugs(self) -> int:
        """The accepted bugs that it has met, and its other findings."""
        met = [reason for reason, runs in self.summary["accepted"].items() if runs]
        return len({reason.partition(":")[0] for reason in met}) + len(self.summary["groups"])

    def seconds_to_finding(self) -> float:
        times = [group["found-after-seconds"] for group in self.summary["groups"]]
        return float(min(times, default="inf"))


@dataclass
class Benchmark:
    out: Path
    # By name, the program of each build. The last one is the newest.
    builds: dict[str, str]
    seeds: list[int]
    minutes: int
    single_broker: Path | None

    def hunt(self, build: str, name: str, seed: int, minutes: int, flags: list[str]) -> Hunt:
        folder = self.out / build / f"{name}-{seed}-{minutes}m"
        result = folder / "hunt.json"
        if not result.exists():
            # An unfinished attempt would add its runs to this one.
            shutil.rmtree(folder, ignore_errors=True)
            command = [self.builds[build], "hunt", "--no-conform", "--no-shrink", "--json"]
            command += [f"--seed={seed}", f"--for={minutes}m", f"--out={folder}", *flags]
            process = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
            # A hunt whose runs all stall until its end has no verdict, and has found nothing.
            if process.returncode not in (0, 1, 2, 4):
                sys.exit(f"error: the hunt in {folder} exited with {process.returncode}")
            result.write_text(process.stdout)
        return Hunt(json.loads(result.read_text()))

    def hunts(self, build: str, name: str, minutes: int, flags: list[str]) -> list[Hunt]:
        return [self.hunt(build, name, seed, minutes, flags) for seed in self.seeds]

    def newest(self) -> str:
        return list(self.builds)[-1]


def print_table(columns: list[str], rows: Sequence[Sequence[object]]) -> None:
    for row in [columns, ["---"] * len(columns), *rows]:
        print("| " + " | ".join(map(str, row)) + " |")
    print(flush=True)


def mean_rate(hunts: list[Hunt]) -> str:
    return f"{statistics.mean(hunt.faults_per_hour() for hunt in hunts):,.0f}"


def rates(benchmark: Benchmark) -> None:
    targets = {"reference": REFERENCE}
    if benchmark.single_broker:
        targets[benchmark.single_broker.stem] = [f"--target={benchmark.single_broker}"]
    rows = []
    for name, flags in targets.items():
        for build in benchmark.builds:
            hunts = benchmark.hunts(build, name, benchmark.minutes, flags)
            plans = statistics.mean(hunt.summary["drawn-plans"] for hunt in hunts)
            rows.append([name, build, f"{plans:.0f}", mean_rate(hunts)])
    print_table(["broker", "build", "plans in a hunt", "faults in an hour"], rows)


def seeded_bugs(benchmark: Benchmark) -> None:
    def hunt(build: str, bug: str) -> Hunt:
        flags = [*REFERENCE, f"--seeded-bug={bug}", "--fail-fast"]
        return benchmark.hunt(build, bug, benchmark.seeds[0], benchmark.minutes, flags)

    def shown(time: float) -> str:
        return "not found" if time == math.inf else f"{time:.0f} s"

    columns = []
    for build in benchmark.builds:
        hunts = [hunt(build, bug) for bug in SEEDED_BUGS]
        times = [one.seconds_to_finding() for one in hunts]
        found = sum(time < math.inf for time in times)
        median = statistics.median(times)
        columns.append([*map(shown, times), shown(median), str(found), mean_rate(hunts)])
    names = [*(f"`{bug}`" for bug in SEEDED_BUGS), "median", "bugs found", "faults in an hour"]
    print_table(["seeded bug", *benchmark.builds], list(zip(names, *columns, strict=True)))


def kafka(benchmark: Benchmark) -> None:
    rows = []
    for build in benchmark.builds:
        hunts = benchmark.hunts(build, "kafka", benchmark.minutes * 2, KAFKA)
        bugs = statistics.mean(hunt.bugs() for hunt in hunts)
        rows.append([build, mean_rate(hunts), f"{bugs:.1f}"])
    print_table(["build", "faults in an hour on Kafka", "bugs in a hunt"], rows)


def jobs(benchmark: Benchmark) -> None:
    rows = []
    for most in (1, 2, 4, 8, 16):
        flags = [*REFERENCE, "--brokers=1", "--workloads-per-run=1", f"--jobs={most}"]
        seed = benchmark.seeds[0]
        hunt = benchmark.hunt(benchmark.newest(), f"jobs-{most}", seed, benchmark.minutes, flags)
        rows.append([most, hunt.summary["jobs"], mean_rate([hunt])])
    print_table(["`--jobs`", "clusters at once", "faults in an hour"], rows)


def false_alarms(benchmark: Benchmark) -> None:
    build = benchmark.newest()
    minutes = benchmark.minutes * len(benchmark.seeds)
    spin = [sys.executable, "-c", "while True: pass"]
    loops = [subprocess.Popen(spin) for _ in range(BUSY_LOOPS)]
    try:
        seed = benchmark.seeds[0] + 1_000_000
        loaded = benchmark.hunt(build, "busy-loops", seed, minutes, REFERENCE)
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()
    # These are also the hunts of `rates`.
    idle = benchmark.hunts(build, "reference", benchmark.minutes, REFERENCE)
    rows = []
    for count, hunts in ((0, idle), (BUSY_LOOPS, [loaded])):
        plans = sum(hunt.summary["drawn-plans"] for hunt in hunts)
        findings = sum(len(hunt.summary["groups"]) for hunt in hunts)
        rows.append([count, minutes, plans, findings])
    print_table(["busy loops", "minutes", "plans", "findings"], rows)


TABLES: dict[str, Callable[[Benchmark], None]] = {
    "rates": rates,
    "seeded-bugs": seeded_bugs,
    "kafka": kafka,
    "jobs": jobs,
    "false-alarms": false_alarms,
}


def build_of(text: str) -> tuple[str, str]:
    name, _, program = text.partition("=")
    if not shutil.which(program):
        raise argparse.ArgumentTypeError(f"`{text}` names no program; write NAME=PATH")
    return name, program


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, help="the folder for the results")
    parser.add_argument(
        "builds", nargs="+", type=build_of, metavar="NAME=PATH", help="the newest comes last"
    )
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES))
    parser.add_argument("--seeds", nargs="+", type=int, default=[127100, 127200, 127300])
    parser.add_argument(
        "--minutes",
        type=int,
        default=10,
        help="of a hunt for each seed; one on Kafka takes twice as long",
    )
    parser.add_argument("--single-broker", type=Path, metavar="FILE", help="a further target file")
    arguments = parser.parse_args()
    builds = dict(arguments.builds)
    benchmark = Benchmark(
        arguments.out, builds, arguments.seeds, arguments.minutes, arguments.single_broker
    )
    for table in arguments.tables:
        TABLES[table](benchmark)


if __name__ == "__main__":
    main()
