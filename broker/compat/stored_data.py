#!/usr/bin/env python3
"""Measures what stored data costs a broker: memory, disk space and latency.

    cargo build --release -p broker
    export BROKER=target/release/broker
    broker/compat/with-cluster 1 broker/compat/stored_data.py memory
    broker/compat/with-cluster 1 broker/compat/stored_data.py compaction
    BROKER_LOG_CLEANER_BACKOFF_MS=1000 \\
      broker/compat/with-cluster 1 broker/compat/stored_data.py latency
"""

import argparse
import multiprocessing
import os
import signal
import statistics
import struct
import sys
import time
from collections.abc import Iterable, Sequence
from itertools import chain, count, cycle, repeat

from measuring import (
    LIST_OFFSETS,
    PRODUCE,
    SCRATCH,
    TIMEOUT,
    Connection,
    array,
    call,
    create_topic,
    resident_megabytes,
    restart,
    stop,
    string,
)

IN_FLIGHT = 32


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def varint(value: int) -> bytes:
    value, out = value << 1, b""
    while value >= 0x80:
        value, out = value >> 7, out + bytes([value & 0x7F | 0x80])
    return out + bytes([value])


def batch(keys: Sequence[bytes], value_bytes: int) -> bytes:
    records = b""
    for delta, key in enumerate(keys):
        fields = varint(len(key)) + key + varint(value_bytes) + os.urandom(value_bytes)
        record = b"\0\0" + varint(delta) + fields + b"\0"
        records += varint(len(record)) + record
    now = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", 0, len(keys) - 1, now, now, -1, -1, -1, len(keys)) + records
    return struct.pack(">qiibI", 0, len(covered) + 9, -1, 2, crc32c(covered)) + covered


def produce_request(topic: str, batches: Sequence[bytes]) -> bytes:
    """Produce version 3 with acks=all, and one batch for each partition from 0 on."""
    parts = [struct.pack(">ii", index, len(it)) + it for index, it in enumerate(batches)]
    return struct.pack(">hhi", -1, -1, TIMEOUT * 1000) + array([string(topic) + array(parts)])


def keyed_requests(topic: str, keys: int) -> list[bytes]:
    """Requests that write each key once, with 1,000 bytes, in batches of ten."""
    names = [b"key-%d" % key for key in range(keys)]
    return [produce_request(topic, [batch(names[at : at + 10], 1000)]) for at in range(0, keys, 10)]


def errors(response: bytes) -> set[int]:
    """The error codes in a response to Produce or ListOffsets, whose entries have 22 bytes."""
    at = 6 + int.from_bytes(response[4:6], "big")
    entries = range(at + 4, at + 4 + 22 * int.from_bytes(response[at : at + 4], "big"), 22)
    return {int.from_bytes(response[entry + 4 : entry + 6], "big") for entry in entries} - {0}


def acknowledged(connection: Connection) -> None:
    if codes := errors(connection.receive()):
        sys.exit(f"Produce failed with error codes {codes}")


def produce(requests: Iterable[bytes]) -> None:
    connection, pending = Connection(0), 0
    for request in requests:
        connection.send(PRODUCE, 3, request)
        if (pending := pending + 1) == IN_FLIGHT:
            acknowledged(connection)
            pending -= 1
    for _ in range(pending):
        acknowledged(connection)


def end_offsets(topic: str, partitions: int) -> int:
    """The sum of the high watermarks, once every partition has one."""
    parts = [struct.pack(">iq", index, -1) for index in range(partitions)]
    request = struct.pack(">i", -1) + array([string(topic) + array(parts)])
    deadline = time.monotonic() + TIMEOUT
    while codes := errors(response := call(0, LIST_OFFSETS, 1, request)):
        if time.monotonic() > deadline:
            sys.exit(f"ListOffsets fails with error codes {codes}")
        time.sleep(0.02)
    return sum(entry[3] for entry in struct.iter_unpack(">ihqq", response[10 + len(topic) :]))


def new_topic(topic: str, partitions: int, configs: dict[str, object]) -> None:
    create_topic(topic, partitions, configs)
    end_offsets(topic, partitions)


def disk_megabytes(topic: str) -> float:
    """The size of the WAL, or of the topic's files on Apache Kafka."""
    files = chain(SCRATCH.glob("0/log/*.wal"), SCRATCH.glob(f"0/{topic}-*/*.log"))
    return sum(file.stat().st_size for file in files) / 1e6


def memory(arguments: argparse.Namespace) -> None:
    new_topic("small", 100, {})
    request, written = produce_request("small", [batch([b""], 50)] * 100), 0
    for batches in (arguments.batches // 100, arguments.batches // 10, arguments.batches):
        produce(repeat(request, (batches - written) // 100))
        written = end_offsets("small", 100)
        disk, resident = disk_megabytes("small"), resident_megabytes(0)
        print(f"{written:,} batches: {disk:,.0f} MB on disk, {resident:.0f} MB resident")
    for how in (signal.SIGKILL, signal.SIGTERM):
        stop(0, how)
        for path in SCRATCH.glob("0/log/*.wal"):
            with path.open("rb") as file:
                os.fdatasync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        began = time.monotonic()
        restart(0)
        if (found := end_offsets("small", 100)) != written:
            sys.exit(f"{found} of {written} batches are left after {how.name}")
        took = time.monotonic() - began
        print(f"after {how.name}: serves in {took:.1f} s, {resident_megabytes(0):.0f} MB resident")


def compaction(_: argparse.Namespace) -> None:
    new_topic("table", 1, {"cleanup.policy": "compact", "segment.bytes": 8 << 20})
    produce(keyed_requests("table", 1000) * 300)
    print(f"written: {disk_megabytes('table'):.1f} MB on disk", flush=True)
    time.sleep(50)
    print(f"after 50 s: {disk_megabytes('table'):.1f} MB on disk")


def write_steadily(requests: Sequence[bytes], per_second: float) -> None:
    connection, began = Connection(0), time.monotonic()
    for sent, request in zip(count(), cycle(requests)):
        time.sleep(max(began + sent / per_second - time.monotonic(), 0))
        connection.send(PRODUCE, 3, request)
        acknowledged(connection)


def probe(seconds: float) -> list[float]:
    """Milliseconds until a message is acknowledged, with a pause of 2 ms before each."""
    connection, request = Connection(0), produce_request("probe", [batch([b""], 1000)])
    latencies, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        time.sleep(0.002)
        began = time.monotonic()
        connection.send(PRODUCE, 3, request)
        acknowledged(connection)
        latencies.append((time.monotonic() - began) * 1000)
    return latencies


def latency(arguments: argparse.Namespace) -> None:
    """Alternates between the same writes to a compacted topic and to one that keeps everything."""
    new_topic("probe", 1, {})
    latencies: dict[str, list[float]] = {"delete": [], "compact": []}
    requests = {policy: keyed_requests(policy, 10_000) for policy in latencies}
    for policy in latencies:
        new_topic(policy, 1, {"cleanup.policy": policy, "segment.bytes": 8 << 20})
    for policy in [*latencies] * arguments.rounds:
        writer = multiprocessing.Process(target=write_steadily, args=(requests[policy], 1000))
        writer.start()
        latencies[policy] += probe(15)
        if not writer.is_alive():
            sys.exit("the writes failed")
        writer.kill()
        # The last pass must not fall into the next round.
        time.sleep(3)
    passes = (SCRATCH / "0.log").read_text().count(" compacted ")
    for policy, measured in latencies.items():
        cuts = statistics.quantiles(measured, n=100)
        print(f"beside cleanup.policy={policy}: p50 {cuts[49]:.2f} ms, p99 {cuts[98]:.2f} ms")
    print(f"{passes} cleaning passes; load average {os.getloadavg()[0]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    measurements = {it.__name__: it for it in (memory, compaction, latency)}
    parser.add_argument("measurement", choices=measurements)
    parser.add_argument("--batches", type=int, default=10_000_000, help="for memory")
    parser.add_argument("--rounds", type=int, default=3, help="for latency, of 36 s each")
    arguments = parser.parse_args()
    measurements[arguments.measurement](arguments)


if __name__ == "__main__":
    main()
