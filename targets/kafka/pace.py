#!/usr/bin/env python3
"""Runs a hunt and prints its pace: docs/evidence/figures.md#pace.

It counts in the histories, so that it measures every release of the harness alike. It counts
elections, faults, messages and disk points.
"""

import argparse
import json
import subprocess
import sys
import time
from collections import Counter, defaultdict
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

# A hunt's plans have consecutive seeds, and the workloads that share their faults have random ones.
MOST_PLANS = 10_000
# Some topics are sampled only at the end of a run.
LEAST_SAMPLES = 10
FAULTS = "faults other than elections"


def hunt(command: list[str], out: Path, histories: Path) -> float:
    """Returns the minutes that it took. A hunt deletes most runs, so their histories are linked."""
    began = time.monotonic()
    with subprocess.Popen([*command, "--out", str(out)]) as process:
        while process.poll() is None:
            with suppress(FileNotFoundError):
                for history in out.glob(".clusters/*.runs/2*/history.jsonl"):
                    link = histories / f"{history.parent.name}.jsonl"
                    if not link.exists():
                        link.hardlink_to(history)
            time.sleep(1)
    return (time.monotonic() - began) / 60


def leader_changes(events: list[dict[str, Any]]) -> list[int]:
    """Those of each watched partition. A leader that is deposed between two samples is missed."""
    samples: dict[str, list[tuple[int, int]]] = defaultdict(list)
    for event in events:
        if event["f"] == "list-offsets" and event["type"] == "ok":
            for partition, sample in event["value"].items():
                if "leader" in sample and "epoch" in sample:
                    samples[partition].append((sample["epoch"], sample["leader"]))
    changes = []
    for seen in samples.values():
        if len(seen) >= LEAST_SAMPLES:
            leaders = [leader for _, leader in sorted(set(seen))]
            changes.append(sum(old != new for old, new in pairwise(leaders)))
    return changes


def count(events: list[dict[str, Any]]) -> Counter[str]:
    counts: Counter[str] = Counter()
    for event in events:
        if event["process"] == "nemesis" and event["value"].get("step") == "effective":
            counts[FAULTS] += event["value"]["fault"] != "elect-leaders"
        if event["type"] == "ok" and event["f"] in ("send", "txn"):
            sends = [micro_op for micro_op in event["value"] if micro_op[0] == "send"]
            counts["acknowledged messages"] += len(sends)
            counts["committed transactions"] += event["f"] == "txn"
    return counts


def print_pace(histories: Path, first_seed: int, minutes: float) -> None:
    totals: Counter[str] = Counter()
    changes = 0
    partition_minutes = 0.0
    for history in histories.iterdir():
        with history.open() as lines:
            events = [json.loads(line) for line in lines if line.endswith("\n")]
        counts = count(events)
        seed = int(history.stem.rpartition("-")[2])
        if seed not in range(first_seed, first_seed + MOST_PLANS):
            del counts[FAULTS]
        totals.update(counts)
        of_partitions = leader_changes(events)
        changes += sum(of_partitions)
        if of_partitions:
            partition_minutes += len(of_partitions) * events[-1]["time"] / 60e9
    if not partition_minutes:
        sys.exit("error: the hunt has recorded no leader; see its output above")
    print(f"In each of {minutes:.1f} minutes:")
    print(f"{changes / partition_minutes:10.1f} leader changes per partition")
    for name, total in sorted(totals.items()):
        print(f"{total / minutes:10.1f} {name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the hunt's first seed")
    parser.add_argument("out", type=Path, help="a new folder for the results")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="harness hunt, and its flags")
    arguments = parser.parse_args()
    histories = arguments.out / "histories"
    if histories.exists():
        parser.error(f"{arguments.out} holds an earlier measurement; name a new folder")
    histories.mkdir(parents=True)
    command = [*arguments.command, "--seed", str(arguments.seed)]
    minutes = hunt(command, arguments.out, histories)
    print_pace(histories, arguments.seed, minutes)


if __name__ == "__main__":
    main()
