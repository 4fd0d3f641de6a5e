#!/usr/bin/env python3
"""Measures three brokers with many partitions: idle CPU, and recovery from a restart.

    cargo build --release -p broker
    BROKER=target/release/broker broker/compat/with-cluster 3 broker/compat/many_partitions.py

Each broker in turn is stopped and started again beside busy processes. The time runs from its start
until another broker's Metadata response shows every ISR full.
"""

import argparse
import os
import signal
import struct
import subprocess
import sys
import time

from measuring import METADATA, TIMEOUT, call, create_topic, resident_megabytes, restart, stat, stop

PER_TOPIC = 100


def in_sync(broker: int) -> int:
    """The number of partitions with three in-sync replicas, in the metadata of `broker`."""
    response, at = call(broker, METADATA, 1, struct.pack(">i", -1)), 0

    def number(size: int) -> int:
        nonlocal at
        at += size
        return int.from_bytes(response[at - size : at], "big", signed=True)

    def skip(size: int, each: int) -> int:
        nonlocal at
        count = max(number(size), 0)
        at += count * each
        return count

    for _ in range(number(4)):
        number(4)  # id
        skip(2, 1)  # host
        number(4)  # port
        skip(2, 1)  # rack
    number(4)  # controller
    full = 0
    for _ in range(number(4)):
        number(2)  # error code
        skip(2, 1)  # name
        number(1)  # is internal
        for _ in range(number(4)):
            at += 10  # error code, index and leader
            skip(4, 4)  # replicas
            full += skip(4, 4) == 3
    return full


def wait_in_sync(broker: int, count: int) -> None:
    deadline = time.monotonic() + TIMEOUT
    while (full := in_sync(broker)) != count:
        if time.monotonic() > deadline:
            sys.exit(f"{full} partitions have a full ISR after {TIMEOUT} s, expected {count}")
        time.sleep(0.25)


def cpu_seconds(broker: int) -> float:
    return sum(map(int, stat(broker)[11:13])) / os.sysconf("SC_CLK_TCK")


def measure_idle(seconds: float) -> None:
    time.sleep(5)
    before = [cpu_seconds(broker) for broker in range(3)]
    time.sleep(seconds)
    for broker in range(3):
        share = (cpu_seconds(broker) - before[broker]) / seconds
        megabytes = resident_megabytes(broker)
        print(f"broker {broker} idle: {share:.1%} of a core, {megabytes:.0f} MB", flush=True)


def measure_restart(broker: int, how: signal.Signals, partitions: int) -> None:
    witness = (broker + 1) % 3
    stop(broker, how)
    wait_in_sync(witness, 0)
    started = time.monotonic()
    restart(broker)
    wait_in_sync(witness, partitions)
    seconds = time.monotonic() - started
    print(f"broker {broker} after {how.name}: in every ISR in {seconds:.1f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--topics", type=int, default=100, help=f"of {PER_TOPIC} partitions each")
    parser.add_argument("--busy", type=int, default=2, help="busy processes during the restarts")
    parser.add_argument("--idle-seconds", type=float, default=20)
    arguments = parser.parse_args()
    partitions = arguments.topics * PER_TOPIC
    started = time.monotonic()
    for topic in range(arguments.topics):
        create_topic(f"topic-{topic}", PER_TOPIC, {})
    wait_in_sync(0, partitions)
    print(f"{partitions} partitions created in {time.monotonic() - started:.1f} s", flush=True)
    measure_idle(arguments.idle_seconds)
    spin = [sys.executable, "-c", "while True: pass"]
    busy = [subprocess.Popen(spin) for _ in range(arguments.busy)]
    try:
        for broker, how in enumerate([signal.SIGTERM, signal.SIGKILL, signal.SIGTERM]):
            measure_restart(broker, how, partitions)
    finally:
        for process in busy:
            process.kill()
    print(f"load average: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
