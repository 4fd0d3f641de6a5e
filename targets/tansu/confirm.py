#!/usr/bin/env python3
"""Shows with kafka-python what a hunt finds in Tansu on S3; see docs/object-stores.md.

`harness exec` runs it while the store fails. The exit code is 0 if all three bugs showed.
"""

import os
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import NewTopic
from kafka.errors import KafkaError
from kafka.protocol.consumer import FetchRequest
from kafka.record import MemoryRecords

sys.path.append(str(Path(__file__).parents[1] / "kafka" / "bugs"))
from witness import Connection

TOPIC = "confirm"
SECONDS = 25


def produce(servers: str) -> dict[bytes, int]:
    """The acknowledged values with their offsets, in batches of three."""
    acknowledged, end = {}, time.monotonic() + SECONDS
    while time.monotonic() < end:
        producer = KafkaProducer(bootstrap_servers=servers, enable_idempotence=True, linger_ms=20)
        # After an error, an idempotent producer is of no more use.
        with suppress(KafkaError):
            while time.monotonic() < end:
                values = [os.urandom(8) for _ in range(3)]
                for value, future in [(it, producer.send(TOPIC, it, partition=0)) for it in values]:
                    acknowledged[value] = future.get(5).offset
        producer.close(timeout=1)
    return acknowledged


def fetch(servers: str) -> list[tuple[int, bytes]]:
    """Every record of one response. A consumer would skip those that it has seen."""
    host, port = servers.split(":")
    start = FetchRequest.FetchTopic.FetchPartition(
        partition=0, fetch_offset=0, partition_max_bytes=1 << 22
    )
    request = FetchRequest(
        version=4,
        replica_id=-1,
        max_wait_ms=20_000,
        min_bytes=1,
        max_bytes=1 << 22,
        isolation_level=0,
        topics=[FetchRequest.FetchTopic(topic=TOPIC, partitions=[start])],
    )
    with closing(Connection((host, int(port)), 60)) as connection:
        batches = MemoryRecords(connection.request(request).responses[0].partitions[0].records)
    records = []
    while batch := batches.next_batch():
        records += [(it.offset, it.value) for it in batch]
    return records


def main() -> int:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    KafkaAdminClient(bootstrap_servers=servers).create_topics([NewTopic(TOPIC, 1, 1)])
    acknowledged = produce(servers)
    partition = TopicPartition(TOPIC, 0)
    end = KafkaConsumer(bootstrap_servers=servers).end_offsets([partition])[partition]
    records = fetch(servers)
    last = max(offset for offset, _ in records)
    lost = acknowledged.keys() - {value for _, value in records}
    repeated = len(records) - len(set(records))
    print(f"{len(lost)} of {len(acknowledged)} acknowledged messages are not in the log")
    print(f"the last record has offset {last}, and ListOffsets says that the log ends at {end}")
    print(f"one Fetch response has {repeated} records twice")
    is_whole = last >= max(acknowledged.values())
    return 0 if is_whole and lost and end <= last and repeated else 1


if __name__ == "__main__":
    sys.exit(main())
