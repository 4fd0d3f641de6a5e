#!/usr/bin/env python3
"""Shows with kafka-python what a hunt finds in Tansu on S3; see docs/brokers.md.

`harness exec` runs it while the store fails, as in `ci/nightly object-store`. The exit code is 0 if
all the bugs showed.

    harness exec --target targets/tansu/s3.toml --schedule targets/tansu/lose-responses.toml \\
      -- targets/tansu/confirm.py
"""

import os
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import NewTopic
from kafka.errors import KafkaError
from kafka.protocol.admin import DeleteRecordsRequest, DescribeConfigsRequest
from kafka.protocol.consumer import FetchRequest, OffsetCommitRequest
from kafka.record import MemoryRecords
from kafka.structs import OffsetAndMetadata

sys.path.append(str(Path(__file__).parents[1] / "kafka" / "bugs"))
from witness import Connection

TOPIC = "confirm"
GROUP = "confirm"
SECONDS = 25
SHORT_WAIT_MS = 10


def produce(servers: str) -> dict[bytes, int]:
    """The acknowledged values with their offsets, in batches of three."""
    acknowledged, end = {}, time.monotonic() + SECONDS
    while time.monotonic() < end:
        producer = KafkaProducer(bootstrap_servers=servers, enable_idempotence=True, linger_ms=20)
        # After an error, an idempotent producer is of no more use.
        with suppress(KafkaError):
            while time.monotonic() < end:
                values = [os.urandom(8) for _ in range(3)]
                futures = {value: producer.send(TOPIC, value, partition=0) for value in values}
                for value, future in futures.items():
                    acknowledged[value] = future.get(5).offset
        # Closing times out if a batch still waits for the failing store.
        with suppress(KafkaError):
            producer.close(timeout=1)
    return acknowledged


def connect(servers: str) -> closing[Connection]:
    host, port = servers.split(":")
    return closing(Connection((host, int(port)), 60))


def fetch_response(servers: str, version: int, max_wait_ms: int) -> Any:
    start = FetchRequest.FetchTopic.FetchPartition(
        partition=0, fetch_offset=0, partition_max_bytes=1 << 22
    )
    request = FetchRequest(
        version=version,
        replica_id=-1,
        max_wait_ms=max_wait_ms,
        min_bytes=1,
        max_bytes=1 << 22,
        isolation_level=0,
        topics=[FetchRequest.FetchTopic(topic=TOPIC, partitions=[start])],
    )
    with connect(servers) as connection:
        return connection.request(request)


def fetch(servers: str, max_wait_ms: int) -> list[tuple[int, bytes]]:
    """Every record of one response. A consumer would skip those that it has seen."""
    response = fetch_response(servers, 4, max_wait_ms)
    batches = MemoryRecords(response.responses[0].partitions[0].records)
    records = []
    while batch := batches.next_batch():
        records += [(record.offset, record.value) for record in batch]
    return records


def time_short_fetch(servers: str) -> float:
    """In milliseconds, without the time that it takes to decode the records."""
    began = time.monotonic()
    fetch_response(servers, 4, SHORT_WAIT_MS)
    return (time.monotonic() - began) * 1000


def accepts_foreign_commit(servers: str) -> bool:
    """Whether a group's offset goes back to what somebody commits who is no member of it."""
    partition = TopicPartition(TOPIC, 0)
    member = KafkaConsumer(
        TOPIC, bootstrap_servers=servers, group_id=GROUP, enable_auto_commit=False
    )
    while not member.assignment():
        member.poll(500)
    member.commit({partition: OffsetAndMetadata(2, "", -1)})
    topic = OffsetCommitRequest.OffsetCommitRequestTopic
    lower = topic.OffsetCommitRequestPartition(
        partition_index=0, committed_offset=1, committed_metadata=""
    )
    request = OffsetCommitRequest(
        version=2,
        group_id=GROUP,
        generation_id_or_member_epoch=12345,
        member_id="a-former-member",
        retention_time_ms=-1,
        topics=[topic(name=TOPIC, partitions=[lower])],
    )
    with connect(servers) as connection:
        connection.request(request)
    return bool(member.committed(partition) == 1)


def closes_connection(servers: str, request: Any) -> bool:
    try:
        with connect(servers) as connection:
            connection.request(request)
    except ConnectionResetError:
        print(f"a {type(request).__name__} closed its connection")
        return True
    return False


def breaks_protocol(servers: str) -> bool:
    """Whether three requests in versions that the broker advertises all go wrong."""
    tags = fetch_response(servers, 12, SHORT_WAIT_MS).unknown_tags
    print(f"a response to Fetch v12 has these fields of a later version: {tags}")
    resource = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=2, resource_name=TOPIC, configuration_keys=["retention.ms"]
    )
    describe = DescribeConfigsRequest(version=4, resources=[resource])
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    nothing = topic.DeleteRecordsPartition(partition_index=0, offset=0)
    delete = DeleteRecordsRequest(
        version=1, topics=[topic(name=TOPIC, partitions=[nothing])], timeout_ms=1_000
    )
    closed = [closes_connection(servers, request) for request in (describe, delete)]
    return bool(tags) and all(closed)


def main() -> int:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    KafkaAdminClient(bootstrap_servers=servers).create_topics([NewTopic(TOPIC, 1, 1)])
    acknowledged = produce(servers)
    partition = TopicPartition(TOPIC, 0)
    end = KafkaConsumer(bootstrap_servers=servers).end_offsets([partition])[partition]
    records = fetch(servers, 20_000)
    last = max(offset for offset, _ in records)
    lost = acknowledged.keys() - {value for _, value in records}
    repeated = len(records) - len(set(records))
    print(f"{len(lost)} of {len(acknowledged)} acknowledged messages are not in the log")
    print(f"the last record has offset {last}, and ListOffsets says that the log ends at {end}")
    print(f"one Fetch response has {repeated} records twice")
    # A busy machine can delay a single request on any broker.
    fetch_ms = min(time_short_fetch(servers) for _ in range(3))
    print(f"the fastest of three fetches with a wait of {SHORT_WAIT_MS} ms took {fetch_ms:.0f} ms")
    is_slow = fetch_ms > 10 * SHORT_WAIT_MS
    has_gone_back = accepts_foreign_commit(servers)
    print(f"a former member's commit took the group's offset back: {has_gone_back}")
    is_whole = last >= max(acknowledged.values())
    shown = [is_whole, lost, end <= last, repeated, is_slow, has_gone_back]
    return 0 if breaks_protocol(servers) and all(shown) else 1


if __name__ == "__main__":
    sys.exit(main())
