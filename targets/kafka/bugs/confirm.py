#!/usr/bin/env python3
"""Reproduces a published bug of Apache Kafka, and confirms the finding with kafka-python.

Run it from the root of the repository; see reports/published.md beside it. Other flags go to the
harness.
The exit code is 0 if the bug was found and confirmed (with --fixed: if neither the harness nor
kafka-python saw it), and otherwise 1.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kafka import TopicPartition
from witness import Address, EndOffsetWatcher, read_messages

CLIENT_PORT = 9092
LOSSES = ("lost-write", "lost-tail", "vanished")
WATERMARKS = ("watermark-regression", "stale-watermark")

# A partition, and the number in a message's payload.
Message = tuple[TopicPartition, int]


@dataclass(frozen=True)
class Bug:
    # One of these must be in the verdict.
    anomalies: tuple[str, ...]
    # The flags that select a release or a protocol without the bug.
    fixed: tuple[str, ...] = ()


BUGS = {
    "kafka-17754": Bug(("G1a", *LOSSES), ("--transaction-version", "2")),
    "kafka-15591": Bug(LOSSES),
    "kip-966": Bug(LOSSES, ("--image", "harness-kafka:4.3.1")),
    "kip-101": Bug(LOSSES, ("--image", "harness-kafka:2.2.2")),
    "kip-207": Bug(WATERMARKS, ("--image", "harness-kafka:2.2.2")),
}


def docker(*arguments: str) -> str:
    return subprocess.run(["docker", *arguments], check=True, capture_output=True, text=True).stdout


def find_brokers(out: Path) -> dict[int, Address]:
    """The addresses of the containers of the run in `out`, by broker id."""
    brokers = {}
    for line in docker("ps", "--format", '{{.Names}} {{.Label "harness.journal"}}').splitlines():
        name, _, journal = line.partition(" ")
        match = re.search(r"-n(\d+)-net$", name)
        if match and out.name in Path(journal).parts:
            template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
            ip = docker("inspect", "--format", template, name).strip()
            brokers[int(match[1])] = (ip, CLIENT_PORT)
    return brokers


def watch(run: subprocess.Popen[bytes], out: Path) -> EndOffsetWatcher:
    """Watches the end offsets until the harness exits."""
    watcher = EndOffsetWatcher({})
    while run.poll() is None:
        if not watcher.last:
            watcher.brokers = find_brokers(out)
        watcher.poll()
        time.sleep(0.02 if watcher.last else 1)
    return watcher


def findings(verdict: dict[str, Any], anomaly: str) -> list[dict[str, Any]]:
    """Includes those that a known flaw of transaction version 1 excuses."""
    return [*verdict["anomalies"].get(anomaly, []), *verdict["allowed"].get(anomaly, [])]


def named(verdict: dict[str, Any], anomalies: tuple[str, ...]) -> set[Message]:
    """The messages that the verdict names under these anomalies."""
    messages = set()
    for anomaly in anomalies:
        for finding in findings(verdict, anomaly):
            topic, _, partition = finding["key"].rpartition("-")
            messages.add((TopicPartition(topic, int(partition)), finding["value"]))
    return messages


def confirm_messages(verdict: dict[str, Any], out: Path) -> bool:
    """Whether kafka-python reads every aborted message, and none of the lost ones."""
    lost, aborted = named(verdict, LOSSES), named(verdict, ("G1a",))
    config = json.loads((out / "latest/run.json").read_text())["config"]
    partitions = {partition for partition, _ in lost | aborted}
    brokers = find_brokers(out)
    if not brokers:
        sys.exit("error: the run left no containers for kafka-python to read")
    found = read_messages(brokers, partitions, config["transactions"])
    present = {(partition, n) for partition, numbers in found.items() for n in numbers}
    print(f"kafka-python read {len(present)} messages from {len(found)} partitions")
    if lost:
        print(f"  {len(lost - present)} of the {len(lost)} named as lost are absent")
    if aborted:
        print(f"  {len(aborted & present)} of the {len(aborted)} named as aborted are visible")
    return bool(lost or aborted) and not lost & present and aborted <= present


def judge(bug: Bug, fixed: bool, out: Path, watcher: EndOffsetWatcher | None) -> bool:
    if not (out / "latest/verdict.json").exists():
        sys.exit("error: the harness ended without a verdict")
    verdict = json.loads((out / "latest/verdict.json").read_text())
    if watcher:
        print(
            f"kafka-python saw {watcher.leader_changes} changes of leader, "
            f"and {len(watcher.regressions)} end offsets that went back"
        )
        for regression in watcher.regressions:
            print(f"  {regression}")
    is_found = any(findings(verdict, anomaly) for anomaly in bug.anomalies)
    if fixed:
        agrees = not watcher or (watcher.leader_changes > 0 and not watcher.regressions)
        return verdict["verdict"] == "valid" and not is_found and agrees
    if not is_found:
        print(f"the verdict has none of {', '.join(bug.anomalies)}")
        return False
    return bool(watcher.regressions) if watcher else confirm_messages(verdict, out)


def attempt(options: argparse.Namespace, flags: list[str]) -> bool:
    bug = BUGS[options.bug]
    schedule = Path(__file__).with_name(f"{options.bug}.toml")
    # A folder of its own, so that `harness heal` removes this cluster and no other.
    options.out.mkdir(parents=True, exist_ok=True)
    out = Path(tempfile.mkdtemp(prefix=f"{options.bug}-", dir=options.out))
    if options.fixed and "--image" not in flags:
        flags = [*bug.fixed, *flags]
    command = [options.harness, "--schedule", str(schedule), "--keep", "--out", str(out), *flags]
    try:
        with subprocess.Popen(command) as run:
            watcher = watch(run, out) if bug.anomalies == WATERMARKS else None
        return judge(bug, options.fixed, out, watcher)
    finally:
        heal = [options.harness, "heal", "--out", str(out)]
        subprocess.run(heal, check=True, stdout=subprocess.DEVNULL)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("bug", choices=BUGS)
    parser.add_argument("--fixed", action="store_true", help="run a fixed release; expect valid")
    parser.add_argument("--attempts", type=int, default=1, help="how often to try (default: 1)")
    parser.add_argument("--harness", default="harness", help="the program (default: on the PATH)")
    parser.add_argument("--out", type=Path, default=Path("results"), help="the folder of runs")
    options, flags = parser.parse_known_args()
    if options.fixed and not BUGS[options.bug].fixed and "--image" not in flags:
        parser.error(f"no release is known to fix {options.bug}; name one with --image")
    if options.fixed and options.attempts != 1:
        parser.error("--attempts would hide a failure of the fixed release")
    if not shutil.which(options.harness):
        parser.error(f"{options.harness} not found; name the program with --harness")
    passed = any(attempt(options, flags) for _ in range(options.attempts))
    print(f"{options.bug}: {'' if passed else 'NOT '}{'fixed' if options.fixed else 'confirmed'}")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
