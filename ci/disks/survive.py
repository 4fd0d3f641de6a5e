#!/usr/bin/env python3
"""Cuts the power under databases that are known to be safe, while they write to our disk.

    ci/disks/survive.py --rounds 100 --programs sqlite,postgres,etcd target/debug/nemesis-agent disk

The disk is unordered and its power losses are torn, which is its harshest form. `initdb`,
`postgres` and `etcd` must be on the PATH. Exits with 1 if a program loses an acknowledged write
although it syncs, or if it loses none although it does not.
"""

import argparse
import http.client
import itertools
import multiprocessing
import random
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection

from devices import OurDisk, scratch_folder
from programs import BrokenError, Program, configurations

MOST_WRITES_PER_ROUND = 20


@dataclass
class Outcome:
    rounds: int = 0
    # The rounds in which the power went while some bytes were not yet synced.
    rounds_at_risk: int = 0
    acknowledged: int = 0
    loss: str | None = None


def value_of(number: int) -> str:
    """Values have up to four sectors, so that a power loss can tear them."""
    rng = random.Random(number)
    return rng.randbytes(rng.randint(10, 900)).hex()


def write_until_killed(program: Program, first: int, acknowledgements: Connection) -> None:
    write = program.connect()
    # A server may die just before its client does.
    with suppress(ConnectionError, http.client.HTTPException):
        for number in itertools.count(first):
            write(number, value_of(number))
            acknowledgements.send(number)


def kill_under_load(program: Program, first: int, rng: random.Random) -> list[int]:
    """Returns the numbers of the acknowledged writes."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    context = multiprocessing.get_context("fork")
    load = context.Process(target=write_until_killed, args=(program, first, sender))
    load.start()
    sender.close()
    with receiver:
        try:
            numbers: list[int] = [receiver.recv()]
            began = time.monotonic()
            count = rng.randint(2, MOST_WRITES_PER_ROUND)
            numbers.extend(receiver.recv() for _ in range(count))
            seconds_per_write = (time.monotonic() - began) / count
            # This spreads the kills over all phases of a write.
            time.sleep(rng.uniform(0, 2 * seconds_per_write))
            program.kill()
        finally:
            load.kill()
            load.join()
        with suppress(EOFError):
            while True:
                numbers.append(receiver.recv())
    return numbers


def find_loss(program: Program, acknowledged: dict[int, str]) -> str | None:
    try:
        found = program.recover()
    except BrokenError as error:
        return f"its data is damaged: {error}"
    lost = [number for number, value in acknowledged.items() if found.get(number) != value]
    return f"{len(lost)} writes are lost, from number {lost[0]} on" if lost else None


def run_rounds(program: Program, disk: OurDisk, rounds: int, seed: int) -> Outcome:
    rng = random.Random(f"{seed} {program.name}")
    outcome = Outcome()
    acknowledged: dict[int, str] = {}
    with disk.mount(seed) as mounted, scratch_folder() as scratch, ExitStack() as cleanup:
        program.data = mounted.at / "data"
        program.scratch = scratch
        cleanup.callback(program.stop)
        program.create()
        mounted.sync_all()
        while outcome.rounds < rounds and outcome.loss is None:
            # The write after the last acknowledged one may have been stored too.
            first = max(acknowledged, default=0) + 2
            for number in kill_under_load(program, first, rng):
                acknowledged[number] = value_of(number)
            outcome.rounds += 1
            outcome.rounds_at_risk += mounted.unsynced_bytes() > 0
            mounted.lose_power(open_files=ExitStack())
            outcome.loss = find_loss(program, acknowledged)
    outcome.acknowledged = len(acknowledged)
    return outcome


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=100, help="power losses for each")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--programs", default=",".join(configurations()))
    parser.add_argument("--cached", action="store_true", help="as on kernels before Linux 6.6")
    parser.add_argument("command", nargs="+", help="the command that starts our disk")
    arguments = parser.parse_args()
    arguments.programs = arguments.programs.split(",")
    if not set(arguments.programs) <= configurations().keys():
        parser.error(f"--programs takes some of {','.join(configurations())}")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    programs = [program for name in arguments.programs for program in configurations()[name]]
    disk = OurDisk(arguments.command, is_ordered=False, is_cached=arguments.cached, is_torn=True)
    failures = []
    print("| program | power losses | with unsynced bytes | acknowledged writes | result |")
    print("|---|---:|---:|---:|---|", flush=True)
    with ProcessPoolExecutor(len(programs)) as pool:
        futures = {
            program: pool.submit(run_rounds, program, disk, arguments.rounds, arguments.seed)
            for program in programs
        }
        for program, future in futures.items():
            outcome = future.result()
            result = outcome.loss or "nothing is lost"
            counts = f"{outcome.rounds} | {outcome.rounds_at_risk} | {outcome.acknowledged}"
            print(f"| {program.name} | {counts} | {result.splitlines()[0]} |", flush=True)
            if program.is_safe != (outcome.loss is None):
                failures.append(f"FAILED with --seed {arguments.seed}: {program.name}: {result}")
    for failure in failures:
        print(failure)
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
