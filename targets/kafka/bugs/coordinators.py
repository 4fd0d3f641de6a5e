#!/usr/bin/env python3
"""Shows with kafka-python what goes wrong in Apache Kafka when a transaction coordinator moves.

See docs/evidence/kafka-bugs.md. It starts three brokers from $KAFKA_HOME/libs on loopback.
The exit code is 0 if all bugs showed.
"""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from aimed import connect, send
from hunted import (
    PREFERRED_ELECTION,
    SLOW_FOLLOWER,
    Log,
    Record,
    Writer,
    admin,
    confirm,
    request,
)
from kafka import TopicPartition, errors
from kafka.protocol.metadata import MetadataRequest
from kafka.protocol.producer import EndTxnRequest, ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder
from standalone import Cluster, wait_until

STATE = TopicPartition("__transaction_state", 0)
BROKERS = [1, 2, 3]
CONCURRENT_TRANSACTIONS = errors.ConcurrentTransactionsError.errno
COMMITTED: Record = (b"committed", b"x")


def in_sync_replicas(cluster: Cluster) -> list[int]:
    topics = request(cluster, 1, MetadataRequest(version=1, topics=None)).topics
    return next(topic.partitions[0].isr_nodes for topic in topics if topic.name == STATE.topic)


def make_coordinator(cluster: Cluster, node: int) -> None:
    others = [other for other in BROKERS if other != node]
    with admin(cluster) as client:
        client.alter_partition_reassignments({STATE: [node, *others]})
        client.elect_leaders(PREFERRED_ELECTION, {STATE.topic: [STATE.partition]})


class Version2Writer(Writer):
    """Its Produce request adds the partition, and the end of a transaction raises its epoch."""

    epoch = 0

    def next_batch(self, record: Record) -> bytes:
        builder = DefaultRecordBatchBuilder(2, 0, True, self.id, self.epoch, 0, 1 << 20)
        builder.append(0, None, *record, [])
        return bytes(builder.build())

    def first_request(self, record: Record) -> Any:
        return ProduceRequest(
            version=12,
            transactional_id=self.name,
            acks=-1,
            timeout_ms=60_000,
            topic_data=[(self.log.topic, [(0, self.next_batch(record))])],
        )

    def write(self, record: Record) -> bytes:
        message = self.first_request(record)

        def is_written() -> bool:
            response = request(self.log.cluster, self.log.leader, message)
            return bool(response.responses[0].partition_responses[0].error_code == 0)

        wait_until("the record is written", is_written)
        return self.next_batch(record)

    def end_request(self, *, commit: bool) -> EndTxnRequest:
        return EndTxnRequest(
            version=5,
            transactional_id=self.name,
            producer_id=self.id,
            producer_epoch=self.epoch,
            committed=commit,
        )

    def end(self, *, commit: bool) -> None:
        response = request(self.log.cluster, self.coordinator, self.end_request(commit=commit))
        if response.error_code:
            raise errors.for_code(response.error_code)
        self.epoch = response.producer_epoch


def replicate_coordinator(cluster: Cluster) -> None:
    if 3 not in cluster.running:
        cluster.start(2)
        cluster.start(3, SLOW_FOLLOWER)
    make_coordinator(cluster, 1)
    wait_until("all replicas are in sync", lambda: len(in_sync_replicas(cluster)) == len(BROKERS))


def loses_first_partition(cluster: Cluster, kind: type[Writer]) -> bool:
    first, second = (Log(cluster, f"{kind.__name__}{number}", [1], {}) for number in (1, 2))
    replicate_coordinator(cluster)
    # The producer gets its id when broker 3 has just begun to wait for the next records.
    writer = kind(first, kind.__name__)

    # Broker 2 copies this change, and broker 3 does not. So it is not committed, nor acknowledged.
    with connect(cluster, 1) as connection:
        send(connection, writer.first_request(COMMITTED))
        time.sleep(1)
        make_coordinator(cluster, 2)
    # Broker 2 has loaded that change, and acknowledges the retry without another write.
    writer.coordinator = 2
    writer.write(COMMITTED)

    # For broker 3, the transaction begins with its second partition.
    make_coordinator(cluster, 3)
    writer.coordinator = 3
    writer.log = second
    writer.sequence = 0
    writer.write(COMMITTED)
    writer.end(commit=True)
    second.await_markers()
    is_hanging = first.fetch().last_stable_offset == 0
    isr = in_sync_replicas(cluster)
    print(f"the commit was acknowledged, with the ISR {isr}; one partition hangs: {is_hanging}")

    writer.log = first
    writer.write((b"aborted", b"x"))
    writer.end(commit=False)
    first.await_markers()
    keys = [log.committed_keys() for log in (first, second)]
    print(f"after the producer's next abort, read_committed consumers of both got {keys}")
    return keys == [set(), {b"committed"}]


def abort_while_deposed(cluster: Cluster, log: Log, name: str) -> int:
    """Returns the first error code, other than CONCURRENT_TRANSACTIONS, of an empty abort."""
    replicate_coordinator(cluster)
    writer = Version2Writer(log, name)
    writer.write(COMMITTED)
    # The record that completes this transaction waits for broker 3.
    writer.end(commit=True)
    abort = writer.end_request(commit=False)
    code = CONCURRENT_TRANSACTIONS
    with connect(cluster, 1) as connection, ThreadPoolExecutor() as threads:
        time.sleep(1)
        election = threads.submit(make_coordinator, cluster, 2)
        while code == CONCURRENT_TRANSACTIONS:
            code = connection.request(abort).error_code
        election.result()
    return code


def needless_fencing(cluster: Cluster) -> bool:
    log = Log(cluster, "fenced", [1], {})
    # The window lasts for a few milliseconds.
    for attempt in range(3):
        error = errors.for_code(abort_while_deposed(cluster, log, f"fenced-{attempt}"))
        print(f"the only producer with its transactional id got {error.__name__}")
        if error is errors.ProducerFencedError:
            return True
    return False


BUGS: dict[str, Callable[[Cluster], bool]] = {
    "forgotten-partition-v1": partial(loses_first_partition, kind=Writer),
    "forgotten-partition-v2": partial(loses_first_partition, kind=Version2Writer),
    "needless-fencing": needless_fencing,
}

if __name__ == "__main__":
    sys.exit(confirm(BUGS, "", __doc__))
