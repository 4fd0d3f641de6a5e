#!/usr/bin/env python3
"""Shows the bugs that hunts with aimed faults found in Apache Kafka, with kafka-python.

See docs/evidence/kafka-bugs.md. It starts up to three brokers from $KAFKA_HOME/libs on loopback.
The exit code is 0 if all showed.
"""

import itertools
import sys
import time
from contextlib import closing
from typing import Any

from hunted import (
    FILLER,
    QUICK_CLEANER,
    SHORT_SEGMENTS,
    Log,
    Writer,
    admin,
    confirm,
    offsets,
    request,
)
from kafka import KafkaConsumer, errors
from kafka.protocol.admin import ListGroupsRequest
from kafka.protocol.producer import (
    EndTxnRequest,
    InitProducerIdRequest,
    WriteTxnMarkersRequest,
)
from kafka.structs import OffsetAndMetadata
from standalone import Cluster, wait_until
from witness import Connection

# A broker that was killed can start again before the controller notices its death.
LONG_SESSIONS = "broker.session.timeout.ms=25000"
# This only widens a window of 5 s.
RARE_CHECKPOINTS = "replica.high.watermark.checkpoint.interval.ms=600000"


def connect(cluster: Cluster, node: int) -> closing[Connection]:
    host, port = cluster.addresses[node].split(":")
    return closing(Connection((host, int(port)), 60))


def start_replica(cluster: Cluster, node: int) -> None:
    if node not in cluster.running:
        cluster.start(node, RARE_CHECKPOINTS + QUICK_CLEANER)


def end_offset(log: Log, node: int) -> int | None:
    """None unless that broker leads the partition."""
    with connect(log.cluster, node) as connection:
        return connection.end_offsets([log.partition]).get(log.partition)


def keys_from(log: Log, offset: int) -> list[bytes]:
    consumer = KafkaConsumer(
        bootstrap_servers=log.cluster.addresses[1],
        auto_offset_reset="none",
        consumer_timeout_ms=10_000,
    )
    with closing(consumer):
        consumer.assign([log.partition])
        consumer.seek(log.partition, offset)
        return [record.key for record in consumer]


def rewound_log(cluster: Cluster) -> bool:
    leader, follower = 2, 3
    start_replica(cluster, leader)
    start_replica(cluster, follower)
    log = Log(cluster, "rewound", [leader, follower], {"min.insync.replicas": "2"})
    for _ in range(10):
        log.append(FILLER)
    # A consumer has processed all ten, and deletes them, as Kafka Streams does.
    position = len(keys_from(log, 0))
    with admin(cluster) as client:
        client.delete_records({log.partition: position})

    cluster.kill(leader)
    # The leader's session expires first, so that the follower is elected.
    time.sleep(5)
    cluster.kill(follower)
    cluster.start(follower)
    cluster.start(leader)
    wait_until("both replicas are in the ISR", lambda: len(log.isr()) == 2)
    wait_until("the follower leads", lambda: end_offset(log, follower) is not None)
    log.leader = follower
    print(f"after two kills, the log's end went from {position} to {end_offset(log, follower)}")

    written = [f"new-{number}".encode() for number in range(12)]
    for key in written:
        log.append((key, b"x"))
    read = keys_from(log, position)
    print(f"of {len(written)} messages with acks=all, the consumer then got {read}")
    return 0 < len(read) < len(written)


def late_marker(cluster: Cluster) -> bool:
    log = Log(cluster, "marker", [1], {})
    writer = Writer(log, "marker")
    writer.write((b"first", b"x"))
    writer.end(commit=True)
    writer.write((b"aborted", b"x"))
    # This is a copy of the request that has completed the first transaction.
    marker = WriteTxnMarkersRequest.WritableTxnMarker(
        producer_id=writer.id,
        producer_epoch=0,
        transaction_result=True,
        topics=[(log.topic, [0])],
        coordinator_epoch=0,
    )
    request(cluster, 1, WriteTxnMarkersRequest(version=1, markers=[marker]))
    writer.end(commit=False)
    keys = log.committed_keys()
    print(f"after a late copy of a commit marker, a read_committed consumer got {sorted(keys)}")
    return b"aborted" in keys


def full_index(cluster: Cluster) -> bool:
    start_replica(cluster, 2)
    log = Log(cluster, "index", [1, 2], {"segment.index.bytes": "120"})
    cluster.stop(2)
    # Each batch is larger than index.interval.bytes, and has its own timestamp.
    for _ in range(40):
        log.append((b"large", b"x" * 5000))
        time.sleep(0.002)
    # The follower's first segment now begins in the middle of one of the leader's.
    with admin(cluster) as client:
        client.delete_records({log.partition: 5})
    cluster.start(2)
    time.sleep(20)
    isr = log.isr()
    cluster.kill(2)
    has_started = cluster.try_to_start(2)
    print(f"20 s after broker 2 was back, the ISR was {isr}; it starts after a kill: {has_started}")
    return isr == [1] and not has_started and "Attempt to append to a full" in cluster.log_of(2)


def send(connection: Connection, message: Any) -> None:
    connection.protocol.send_request(message)
    connection.socket.sendall(connection.protocol.send_bytes())


def fenced_commit(cluster: Cluster) -> bool:
    log = Log(cluster, "fenced", [1], {})
    deadline = time.monotonic() + 120
    for attempt in itertools.count(1):
        writer = Writer(log, f"fenced-{attempt}")
        writer.begin()
        fence = InitProducerIdRequest(
            version=1, transactional_id=writer.name, transaction_timeout_ms=600_000
        )
        commit = EndTxnRequest(
            version=1,
            transactional_id=writer.name,
            producer_id=writer.id,
            producer_epoch=0,
            committed=True,
        )
        with connect(cluster, 1) as successor, connect(cluster, 1) as producer:
            send(successor, fence)
            code = producer.request(commit).error_code
        if code == errors.UnknownError.errno or time.monotonic() > deadline:
            break
    print(f"commit number {attempt} beside an InitProducerId request got the error code {code}")
    has_met_fencing = "already a pending state PREPARE_EPOCH_FENCE" in cluster.log_of(1)
    return has_met_fencing and code == errors.UnknownError.errno


def missing_snapshot(cluster: Cluster) -> bool:
    leader, follower = 2, 3
    start_replica(cluster, leader)
    start_replica(cluster, follower)
    settings = {
        "cleanup.policy": "compact",
        # The high watermark then stands still while the leader is alone.
        "min.insync.replicas": "2",
        "unclean.leader.election.enable": "true",
    }
    state = Log(cluster, "__consumer_offsets", [leader, follower], settings | SHORT_SEGMENTS)
    partition = Log(cluster, "consumed", [1], {}).partition

    def commit_offsets() -> None:
        consumer = KafkaConsumer(bootstrap_servers=cluster.addresses[1], group_id="snapshot")
        with closing(consumer):
            for offset in range(10):
                consumer.commit({partition: OffsetAndMetadata(offset, "", -1)})
                time.sleep(0.1)

    commit_offsets()
    stored = end_offset(state, leader) or 0
    # A graceful shutdown stores the high watermark.
    cluster.stop(leader)
    cluster.start(leader)
    wait_until("both replicas are in the ISR", lambda: len(state.isr()) == 2)
    commit_offsets()
    cluster.stop(follower)
    state.await_leader(leader)
    wait_until("the cleaner has passed that offset", lambda: first_offset(state) > stored)
    cluster.kill(leader)
    cluster.start(leader)
    state.await_leader(leader)

    loaded = "Finished loading of metadata from __consumer_offsets-0"
    wait_until("the coordinator has loaded its log", lambda: loaded in cluster.log_of(leader))
    code = request(cluster, leader, ListGroupsRequest(version=0)).error_code
    print(f"with its high watermark at the removed offset {stored}, ListGroups got the code {code}")
    cluster.start(follower)
    return code == errors.UnknownError.errno and "No in-memory snapshot" in cluster.log_of(leader)


def first_offset(log: Log) -> int:
    return min(offsets(log.fetch()), default=0)


BUGS = {
    "late-marker": late_marker,
    "fenced-commit": fenced_commit,
    "rewound-log": rewound_log,
    "missing-snapshot": missing_snapshot,
    # This leaves a broker that cannot start.
    "full-index": full_index,
}


if __name__ == "__main__":
    sys.exit(confirm(BUGS, LONG_SESSIONS, __doc__))
