#!/usr/bin/env python3
"""Shows the bugs that hunts found in Apache Kafka, with kafka-python: docs/evidence/kafka-bugs.md.

It starts up to two brokers from $KAFKA_HOME/libs on loopback. The exit code is 0 if all showed.
"""

import argparse
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Any

from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition, errors
from kafka.admin import ConfigResource
from kafka.protocol.consumer import FetchRequest
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.producer import (
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    ProduceRequest,
)
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder
from standalone import Cluster, temporary_cluster, wait_until
from witness import Connection

# A key and a value.
Record = tuple[bytes, bytes | None]

FILLER: Record = (b"filler", b"x")
OUT_OF_ORDER = errors.OutOfOrderSequenceNumberError.errno
PREFERRED_ELECTION = 0
QUICK_CLEANER = """
    log.cleaner.backoff.ms=200
    log.cleaner.dedupe.buffer.size=8388608
    log.index.size.max.bytes=16384
"""
# As a follower, this broker gets new records only every 20 s.
SLOW_FOLLOWER = """
    replica.fetch.min.bytes=1000000
    replica.fetch.wait.max.ms=20000
"""
SHORT_SEGMENTS = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


def request(cluster: Cluster, node: int, message: Any) -> Any:
    host, port = cluster.addresses[node].split(":")
    with closing(Connection((host, int(port)), 60)) as connection:
        return connection.request(message)


def admin(cluster: Cluster) -> closing[KafkaAdminClient]:
    return closing(KafkaAdminClient(bootstrap_servers=cluster.addresses[1]))


def batch(
    records: list[Record], producer: int = -1, sequence: int = -1, transactional: bool = False
) -> bytes:
    epoch = -1 if producer < 0 else 0
    builder = DefaultRecordBatchBuilder(2, 0, transactional, producer, epoch, sequence, 1 << 20)
    for offset, (key, value) in enumerate(records):
        builder.append(offset, None, key, value, [])
    return bytes(builder.build())


class Log:
    """A new topic with one partition. Nothing is retried, so that every error shows."""

    def __init__(
        self, cluster: Cluster, topic: str, replicas: list[int], settings: dict[str, str]
    ) -> None:
        if 2 in replicas and 2 not in cluster.running:
            cluster.start(2, QUICK_CLEANER)
        self.cluster, self.topic = cluster, topic
        self.partition: TopicPartition = cluster.create(topic, replicas, settings)
        self.await_leader(replicas[0])

    def await_leader(self, node: int) -> None:
        self.leader = node
        wait_until(f"broker {node} leads", lambda: self.fetch().error_code == 0)

    def isr(self) -> list[int]:
        topics = request(self.cluster, 1, MetadataRequest(version=1, topics=None)).topics
        return next(it.partitions[0].isr_nodes for it in topics if it.name == self.topic)

    def produce(self, records: bytes, transactional_id: str | None = None, acks: int = -1) -> int:
        """Returns the error code."""
        message = ProduceRequest(
            version=7,
            transactional_id=transactional_id,
            acks=acks,
            timeout_ms=60_000,
            topic_data=[(self.topic, [(0, records)])],
        )
        response = request(self.cluster, self.leader, message)
        return int(response.responses[0].partition_responses[0].error_code)

    def append(self, *records: Record, acks: int = -1) -> None:
        if code := self.produce(batch(list(records)), acks=acks):
            raise errors.for_code(code)

    def fetch(self) -> Any:
        """The first segment, as a read_committed consumer gets it."""
        start = FetchRequest.FetchTopic.FetchPartition(
            partition=0, fetch_offset=0, partition_max_bytes=1 << 20
        )
        message = FetchRequest(
            version=4,
            replica_id=-1,
            max_wait_ms=0,
            min_bytes=0,
            max_bytes=1 << 20,
            isolation_level=1,
            topics=[FetchRequest.FetchTopic(topic=self.topic, partitions=[start])],
        )
        return request(self.cluster, self.leader, message).responses[0].partitions[0]

    def await_markers(self) -> None:
        def is_stable() -> bool:
            response = self.fetch()
            return bool(response.last_stable_offset == response.high_watermark)

        wait_until("no transaction is open", is_stable)

    def committed_keys(self) -> set[bytes]:
        consumer = KafkaConsumer(
            bootstrap_servers=self.cluster.addresses[self.leader],
            isolation_level="read_committed",
            auto_offset_reset="earliest",
            consumer_timeout_ms=10_000,
        )
        with closing(consumer):
            consumer.assign([self.partition])
            state = {record.key: record.value for record in consumer}
        return {key for key, value in state.items() if value is not None}


class Writer:
    """An idempotent producer, or with a name one of transaction version 1."""

    def __init__(self, log: Log, name: str | None = None) -> None:
        self.log, self.name, self.id, self.sequence = log, name, -1, 0
        self.coordinator = 1
        wait_until("the producer has an id", self.init)

    def ask(self, kind: Any, **fields: Any) -> Any:
        message = kind(version=1, transactional_id=self.name, **fields)
        return request(self.log.cluster, self.coordinator, message)

    def init(self) -> bool:
        self.id = self.ask(InitProducerIdRequest, transaction_timeout_ms=600_000).producer_id
        return self.id >= 0

    def next_batch(self, record: Record) -> bytes:
        self.sequence += 1
        return batch([record], self.id, self.sequence - 1, self.name is not None)

    def first_request(self, _record: Record) -> Any:
        """What a transaction with this record begins with."""
        return AddPartitionsToTxnRequest(
            version=1,
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=0,
            v3_and_below_topics=[(self.log.topic, [0])],
        )

    def begin(self) -> None:
        def is_added() -> bool:
            response = request(self.log.cluster, self.coordinator, self.first_request(FILLER))
            topic = response.results_by_topic_v3_and_below[0]
            return bool(topic.results_by_partition[0].partition_error_code == 0)

        wait_until("the transaction has begun", is_added)

    def write(self, record: Record) -> bytes:
        """Begins a transaction with this record, and returns its batch."""
        self.begin()
        records = self.next_batch(record)
        if code := self.log.produce(records, self.name):
            raise errors.for_code(code)
        return records

    def end(self, *, commit: bool) -> None:
        response = self.ask(EndTxnRequest, producer_id=self.id, producer_epoch=0, committed=commit)
        if response.error_code:
            raise errors.for_code(response.error_code)


def offsets(response: Any) -> list[int]:
    """Those of the records and markers in a Fetch response."""
    batches = iter(MemoryRecords(response.records).next_batch, None)
    return [record.offset for records in batches for record in records]


def overtaken_batch(cluster: Cluster) -> bool:
    log = Log(cluster, "overtaken", [1], {})
    log.append(FILLER)
    writer = Writer(log)
    first, second = writer.next_batch(FILLER), writer.next_batch(FILLER)
    codes = [log.produce(second), log.produce(first)]
    print(f"a producer's second batch, and then its first, got the error codes {codes}")
    return codes == [0, OUT_OF_ORDER]


def late_produce(cluster: Cluster) -> bool:
    log = Log(cluster, "late", [1], {})
    writer = Writer(log, "late")
    # The second transaction shows that all is well without a late copy.
    for _ in range(2):
        copy = writer.write(FILLER)
        writer.end(commit=True)
    log.await_markers()
    log.produce(copy, writer.name)
    writer.begin()
    following = writer.next_batch(FILLER)
    codes = [log.produce(following, writer.name) for _ in range(3)]
    print(f"after a late copy of a batch, three attempts at the next got the error codes {codes}")
    return set(codes) == {OUT_OF_ORDER}


def repeated_abort(cluster: Cluster) -> bool:
    log = Log(cluster, "swap", [1], SHORT_SEGMENTS)
    # While another transaction is open, a search for aborts does not end at the first index.
    other, writer = Writer(log, "other"), Writer(log, "swap")
    other.write((b"other", b"x"))
    writer.write((b"aborted", b"x"))
    # The cleaner drops the old segments one by one, so that many of them make the race easy to hit.
    for _ in range(200):
        log.append(FILLER)
        time.sleep(0.002)
    writer.end(commit=False)
    writer.write((b"committed", b"x"))
    writer.end(commit=True)
    other.end(commit=True)
    log.await_markers()
    log.append(FILLER)
    with admin(cluster) as client:
        client.alter_configs([ConfigResource("TOPIC", log.topic, {"cleanup.policy": "compact"})])
    deadline = time.monotonic() + 60
    listed: list[tuple[int, int]] = []
    while len(listed) < 2 and time.monotonic() < deadline:
        listed = [
            (it.producer_id, it.first_offset) for it in log.fetch().aborted_transactions or []
        ]
    print(f"for one aborted transaction, Fetch listed these producers and offsets: {listed}")
    return listed == [(writer.id, 1)] * 2


def absent_replica(cluster: Cluster) -> bool:
    settings = {**SHORT_SEGMENTS, "cleanup.policy": "compact", "delete.retention.ms": "500"}
    log = Log(cluster, "absent", [1, 2], settings)
    writer = Writer(log, "absent")
    log.append((b"deleted", b"x"))
    writer.write((b"aborted", b"x"))
    cluster.stop(2)
    log.append((b"deleted", None))
    writer.end(commit=False)
    writer.write((b"committed", b"x"))
    writer.end(commit=True)

    def is_cleaned() -> bool:
        log.append(FILLER)
        return offsets(log.fetch())[:1] == [4]

    wait_until("the tombstone and the abort marker are gone", is_cleaned)
    before = log.committed_keys()
    cluster.start(2)
    wait_until("broker 2 is in the ISR", lambda: 2 in log.isr())
    with admin(cluster) as client:
        client.alter_partition_reassignments({log.partition: [2, 1]})
        client.elect_leaders(PREFERRED_ELECTION, {log.topic: [0]})
    log.await_leader(2)
    after = log.committed_keys()
    print(f"broker 1 served the keys {sorted(before)}, and broker 2 {sorted(after)}")
    return after - before == {b"aborted", b"deleted"}


def failed_follower(cluster: Cluster) -> bool:
    # The new leader's log starts within a batch, or for comparison between two.
    logs = {start: Log(cluster, f"start{start}", [2, 1], {}) for start in (2, 4)}
    for log in logs.values():
        for _ in range(6):
            log.append(FILLER, acks=1)
    cluster.kill(2)
    for start, log in logs.items():
        log.await_leader(1)
        for _ in range(2):
            log.append(*[FILLER] * 4)
        with admin(cluster) as client:
            client.delete_records({log.partition: start})
    cluster.start(2)
    wait_until("broker 2 is in one ISR", lambda: 2 in logs[4].isr())
    time.sleep(20)
    isr = logs[2].isr()
    has_failed = "UnexpectedAppendOffsetException" in cluster.log_of(2)
    print(f"20 s after broker 2 rejoined another ISR, this is {isr}; append failed: {has_failed}")
    return has_failed and isr == [1]


def replaced_move(cluster: Cluster) -> bool:
    log = Log(cluster, "replaced", [1], {})
    if 2 not in cluster.running:
        cluster.start(2, QUICK_CLEANER)
    cluster.stop(2)
    with admin(cluster) as client:
        for target in ([2], [1]):
            client.alter_partition_reassignments({log.partition: target})
        cluster.start(2)
        wait_until("broker 2 is in the ISR", lambda: 2 in log.isr())
        time.sleep(20)
        move = client.list_partition_reassignments().get(log.partition)
    print(f"20 s after all replicas were in sync, the controller lists {move}")
    return move is not None and move["adding_replicas"] == move["removing_replicas"] == [2]


BUGS = {
    "overtaken-batch": overtaken_batch,
    "late-produce": late_produce,
    "repeated-abort": repeated_abort,
    "absent-replica": absent_replica,
    "failed-follower": failed_follower,
    "replaced-move": replaced_move,
}


def confirm(bugs: Mapping[str, Callable[[Cluster], bool]], settings: str, about: str) -> int:
    """Runs the bugs that the command line chooses, after starting broker 1 with the settings."""
    parser = argparse.ArgumentParser(description=about)
    parser.add_argument("bug", nargs="?", choices=bugs, help="default: all")
    chosen = parser.parse_args().bug
    shown = []
    with temporary_cluster() as cluster:
        cluster.start(1, settings)
        # Broker 1 is alone so far, and so becomes the coordinator.
        find = FindCoordinatorRequest(version=1, key="any", key_type=1)
        wait_until("there is a coordinator", lambda: request(cluster, 1, find).error_code == 0)
        for name in [chosen] if chosen else bugs:
            shown.append(bugs[name](cluster))
            print(f"{name}: {'' if shown[-1] else 'NOT '}confirmed", flush=True)
    return 0 if all(shown) else 1


if __name__ == "__main__":
    sys.exit(confirm(BUGS, QUICK_CLEANER + SLOW_FOLLOWER, __doc__))
