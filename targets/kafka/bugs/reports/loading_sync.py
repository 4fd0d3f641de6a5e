#!/usr/bin/env python3
"""A loading group coordinator gives SyncGroup an error that ends Kafka's own console consumer.

The script pauses the consumer between JoinGroup and SyncGroup. Many commits make the load slow.
"""

import signal
import subprocess

from common import FILLER, Cluster, Log, check, reproduce, wait_until
from kafka import TopicPartition, errors
from kafka.protocol.consumer import OffsetCommitRequest, SyncGroupRequest
from kafka.protocol.metadata import FindCoordinatorRequest

OFFSETS = TopicPartition("__consumer_offsets", 0)
GROUP = "bug"
ERROR = "Unexpected error from SyncGroup"


def fill_offsets_topic(log: Log) -> None:
    offset = OffsetCommitRequest.OffsetCommitRequestTopic.OffsetCommitRequestPartition(
        partition_index=0, committed_offset=0, committed_metadata=""
    )
    message = OffsetCommitRequest(
        version=5,
        group_id="filler",
        generation_id_or_member_epoch=-1,
        member_id="",
        topics=[(log.topic, [offset] * 10_000)],
    )
    for _ in range(50):
        check(log.cluster.request(1, message).topics[0].partitions[0].error_code)


def sync_group(cluster: Cluster) -> type:
    """Broker 1's error for a member of a group that does not exist."""
    message = SyncGroupRequest(
        version=1, group_id="probe", generation_id=1, member_id="probe", assignments=[]
    )
    return errors.for_code(cluster.request(1, message).error_code)


def sync_during_load(cluster: Cluster, consumer: subprocess.Popen[bytes]) -> None:
    def await_line(line: str) -> None:
        wait_until(f"broker 1 logs '{line}'", lambda: line in cluster.log_of(1))

    # The coordinator holds a new group's first JoinGroup request for 3 s.
    await_line(f"Preparing to rebalance group {GROUP}")
    consumer.send_signal(signal.SIGSTOP)
    await_line(f"Stabilized group {GROUP}")
    cluster.elect(OFFSETS, [2, 1])
    wait_until("broker 1 has resigned", lambda: sync_group(cluster) is errors.NotCoordinatorError)
    cluster.elect(OFFSETS, [1, 2])
    wait_until("broker 1 is elected", lambda: sync_group(cluster) is not errors.NotCoordinatorError)
    consumer.send_signal(signal.SIGCONT)
    print(f"after its election, broker 1 responds to SyncGroup with {sync_group(cluster).__name__}")


def loading_sync(cluster: Cluster) -> bool:
    find = FindCoordinatorRequest(version=1, key=GROUP, key_type=0)
    wait_until("there is a group coordinator", lambda: cluster.request(1, find).error_code == 0)
    cluster.start(2)
    log = Log(cluster, "bug", [1], {})
    log.append(FILLER)
    fill_offsets_topic(log)

    command = [
        *cluster.java,
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
        f"--bootstrap-server={cluster.addresses[1]}",
        f"--topic={log.topic}",
        f"--group={GROUP}",
        "--from-beginning",
        "--max-messages=1",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as consumer:
        try:
            sync_during_load(cluster, consumer)
            output = consumer.communicate(timeout=120)[0].decode()
        finally:
            consumer.kill()
    for line in output.splitlines():
        if ERROR in line or line.startswith("Processed"):
            print(f"the consumer printed: {line}")
    return ERROR in output and "Processed a total of 0 messages" in output


if __name__ == "__main__":
    reproduce(loading_sync, "offsets.topic.replication.factor=1")
