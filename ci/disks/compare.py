#!/usr/bin/env python3
"""Gives the same seeded operations to our disk, ext4 and XFS, and then cuts the power.

    ci/disks/compare.py --seeds 20 target/debug/nemesis-agent disk

A seed gives about 50 operations: plain, direct, asynchronous and mapped writes with each kind of
sync, reads, listings, truncations, fallocate, links, renames and deletions. Before the power loss,
every result must equal that of ext4. After it, oracle.py judges all disks. The column `zeros`
counts the seeds that left zeros in place of appended bytes, with no synchronous write beyond them.

The operations run one after another, on small files. `sync`, `syncfs`, times, owners, permissions,
locks, io_uring and moves of a directory to another parent are not compared. The power loss of ext4
and XFS is their shutdown request without a flush of the log, so they never lose a device's cache.

Our disk needs FUSE. The real file systems need root, loop devices and their mkfs, and are skipped
without them. Exits with 1 if a result differs or a power loss breaks a promise.
"""

import argparse
import itertools
import shutil
import sys
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field

from devices import MountedDisk, MountedImage, OurDisk, RealDisk
from execution import Result, perform, snapshot, sync, wrong_link_count
from generation import generate
from model import Model, current
from oracle import judge

Disk = OurDisk | RealDisk


@dataclass
class Trial:
    """What one disk did with one seed."""

    seed: int
    results: list[Result] = field(default_factory=list)
    # What was wrong before the power loss.
    differences: list[str] = field(default_factory=list)
    # What was wrong after it.
    violations: list[str] = field(default_factory=list)
    has_lost: bool = False
    has_zeros: bool = False
    hides_zeros: bool = False

    def problems(self) -> list[str]:
        problems = self.differences + [f"after the power loss, {it}" for it in self.violations]
        if self.hides_zeros:
            problems.append("zeros replace appended bytes, and the usage report does not say so")
        return problems


def run_trial(mounted: MountedDisk | MountedImage, seed: int, is_ordered: bool) -> Trial:
    trial = Trial(seed)
    ideal = Model(is_ordered)
    # A refused call promises nothing, so the power loss is judged without it.
    model = Model(is_ordered)
    root = mounted.at / str(seed)
    root.mkdir()
    sync(mounted.at)
    with ExitStack() as open_files:
        for step, operation in enumerate(generate(seed)):
            result = perform(operation, root, open_files)
            trial.results.append(result)
            if ideal.apply(operation) != (result.error is None):
                trial.differences.append(f"step {step} gives {result}, unlike the model")
            if result.error is None:
                model.apply(operation)
        before = snapshot(root)
        if before != current(model.root):
            trial.differences.append("the final contents differ from the model's")
        if miscount := wrong_link_count(root):
            trial.differences.append(miscount)
        mounted.lose_power(open_files)

    after = snapshot(root)
    verdict = judge(model.root, after)
    trial.violations.extend(verdict.violations)
    if miscount := wrong_link_count(root):
        trial.violations.append(miscount)
    trial.has_lost = after != before
    trial.has_zeros = verdict.has_zeros
    trial.hides_zeros = verdict.has_zeros and mounted.hides_zeros()
    shutil.rmtree(root)
    return trial


def run_trials(disk: Disk, seeds: range) -> list[Trial]:
    if isinstance(disk, RealDisk):
        with disk.mount(seeds.start) as image:
            return [run_trial(image, seed, disk.is_ordered) for seed in seeds]
    trials = []
    for seed in seeds:
        # With a disk of its own, a seed is torn in the same way when it is repeated alone.
        with disk.mount(seed) as mounted:
            trials.append(run_trial(mounted, seed, disk.is_ordered))
    return trials


def compare_results(trial: Trial, reference: Trial, name: str) -> None:
    for step, (result, expected) in enumerate(zip(trial.results, reference.results, strict=True)):
        if result != expected:
            trial.differences.append(f"step {step} gives {result}, but {expected} on {name}")
            return


def print_failure(disk: Disk, trial: Trial) -> None:
    print(f"\nFAILED: {disk}. Repeat it with --first-seed {trial.seed} --seeds 1.")
    for step, operation in enumerate(generate(trial.seed)):
        print(f"{step:4} {operation}: {trial.results[step]}")
    for problem in trial.problems():
        print(f"  {problem}")


def print_table(trials_by_disk: dict[Disk, list[Trial]]) -> None:
    print("\n| disk | differs | breaks a promise | loses something | zeros | unreported zeros |")
    print("|---|---:|---:|---:|---:|---:|")
    for disk, trials in trials_by_disk.items():
        counts = (
            sum(bool(trial.differences) for trial in trials),
            sum(bool(trial.violations) for trial in trials),
            sum(trial.has_lost for trial in trials),
            sum(trial.has_zeros for trial in trials),
            sum(trial.hides_zeros for trial in trials),
        )
        print(f"| {disk} | {' | '.join(map(str, counts))} |")


def real_disks() -> list[Disk]:
    disks: list[Disk] = []
    for disk in (RealDisk("ext4"), RealDisk("xfs")):
        if obstacle := disk.obstacle():
            print(f"SKIPPED: the comparison with {disk}, because {obstacle}.", flush=True)
        else:
            disks.append(disk)
    return disks


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seeds", type=int, default=20, help="the number of seeds")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--only", default="", help="only our disks with this text in their names")
    parser.add_argument("command", nargs="+", help="the command that starts our disk")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    seeds = range(arguments.first_seed, arguments.first_seed + arguments.seeds)
    ours = [
        OurDisk(tuple(arguments.command), is_ordered, is_cached, is_torn)
        for is_ordered, is_cached, is_torn in itertools.product((True, False), repeat=3)
    ]
    ours = [disk for disk in ours if arguments.only in str(disk)]
    if not ours or not seeds:
        sys.exit("--only and --seeds leave nothing to compare")
    disks = [*real_disks(), *ours]
    with ProcessPoolExecutor(len(disks)) as pool:
        all_trials = pool.map(run_trials, disks, itertools.repeat(seeds))
        trials_by_disk = dict(zip(disks, all_trials, strict=True))

    has_failed = False
    references = trials_by_disk[disks[0]]
    for disk, trials in trials_by_disk.items():
        for trial, reference in zip(trials, references, strict=True):
            compare_results(trial, reference, str(disks[0]))
        failures = [trial for trial in trials if trial.problems()]
        if failures:
            print_failure(disk, min(failures, key=lambda trial: len(trial.results)))
            has_failed = True
        # A single seed may well have nothing to lose.
        if len(seeds) >= 10 and not any(trial.has_lost for trial in trials):
            print(f"FAILED: {disk} has lost nothing, so its power losses prove nothing.")
            has_failed = True
    print_table(trials_by_disk)
    steps = sum(len(trial.results) for trial in references)
    print(f"\nThe table counts seeds: {len(seeds)} from {seeds.start}, with {steps} operations.")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
