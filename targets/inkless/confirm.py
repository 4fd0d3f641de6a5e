#!/usr/bin/env python3
"""Shows three defects of Inkless's diskless topics, with nothing but kafka-python 3.0.

$KAFKA_BOOTSTRAP_SERVERS names a test cluster that has log.diskless.enable=true. The script leaves
one topic there. The exit code is 0 if all three defects showed. The harness can start the cluster:

    harness exec --target targets/inkless/target.toml --nemesis none --rate 2 --batch 2 \\
      --messages 20 --trickles 0 --time 10 -- targets/inkless/confirm.py
"""

import os
import socket
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

from kafka import errors
from kafka.protocol.admin import CreateTopicsRequest
from kafka.protocol.consumer import ListOffsetsRequest
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.parser import KafkaProtocol
from kafka.protocol.producer import InitProducerIdRequest, ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

Address = tuple[str, int]

# The name of the topic, and the transactional id.
NAME = f"confirm-{uuid.uuid4()}"
MAX_TIMESTAMP = -3
RETRY_SECONDS = 30


def request(broker: Address, message: Any) -> Any:
    protocol = KafkaProtocol(client_id="confirm")
    protocol.send_request(message)
    with socket.create_connection(broker, 60) as connection:
        connection.sendall(protocol.send_bytes())
        while data := connection.recv(65536):
            for _, response in protocol.receive_bytes(data):
                return response
    raise ConnectionResetError("the broker closed the connection")


def retry(attempt: Callable[[], Any]) -> Any:
    """Returns the first result without a retriable error, or the last result."""
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        result = attempt()
        if not errors.for_code(result.error_code).retriable or time.monotonic() > deadline:
            return result
        time.sleep(0.5)


def require(attempt: Callable[[], Any]) -> Any:
    result = retry(attempt)
    if result.error_code:
        raise errors.for_code(result.error_code)
    return result


def create_topic(bootstrap: Address, name: str, *, validate_only: bool) -> Any:
    topic = CreateTopicsRequest.CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    message = CreateTopicsRequest(
        version=4, topics=[topic], timeout_ms=30_000, validate_only=validate_only
    )
    return request(bootstrap, message).topics[0]


def find_leader(bootstrap: Address) -> Address:
    topic = MetadataRequest.MetadataRequestTopic(name=NAME)
    message = MetadataRequest(version=4, topics=[topic], allow_auto_topic_creation=False)
    leader = require(lambda: request(bootstrap, message).topics[0]).partitions[0].leader_id
    brokers = request(bootstrap, message).brokers
    return next((broker.host, broker.port) for broker in brokers if broker.node_id == leader)


def produce(bootstrap: Address, timestamps: list[int], producer_id: int | None = None) -> Any:
    """Writes one batch. With a producer id, the batch begins a transaction of version 2."""
    if producer_id is None:
        builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    else:
        builder = DefaultRecordBatchBuilder(2, 0, True, producer_id, 0, 0, 1 << 20)
    for offset, timestamp in enumerate(timestamps):
        builder.append(offset, timestamp, None, b"x", [])
    message = ProduceRequest(
        version=12,
        transactional_id=None if producer_id is None else NAME,
        acks=-1,
        timeout_ms=30_000,
        topic_data=[(NAME, [(0, bytes(builder.build()))])],
    )
    return request(find_leader(bootstrap), message).responses[0].partition_responses[0]


def search(bootstrap: Address, timestamp: int) -> int:
    partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition(
        partition_index=0, current_leader_epoch=-1, timestamp=timestamp
    )
    message = ListOffsetsRequest(version=7, replica_id=-1, topics=[(NAME, [partition])])
    leader = find_leader(bootstrap)
    return int(require(lambda: request(leader, message).topics[0].partitions[0]).offset)


def inexact_search(bootstrap: Address) -> bool:
    now = int(time.time() * 1000)
    timestamps = [now - age for age in (3000, 2000, 0, 1000)]
    require(lambda: produce(bootstrap, timestamps))
    by_time = search(bootstrap, timestamps[1])
    newest = search(bootstrap, MAX_TIMESTAMP)
    print(f"a search for the timestamp of offset 1 found offset {by_time}")
    print(f"a search for the largest timestamp, which offset 2 has, found offset {newest}")
    return (by_time, newest) == (0, 3)


def failed_validation(bootstrap: Address) -> bool:
    began = time.monotonic()
    result = create_topic(bootstrap, f"{NAME}-validated", validate_only=True)
    error = errors.for_code(result.error_code)
    seconds = time.monotonic() - began
    print(f"CreateTopics with validate_only got the code {error.errno} after {seconds:.0f} s")
    return error is errors.UnknownError


def retriable_refusal(bootstrap: Address) -> bool:
    find = FindCoordinatorRequest(version=1, key=NAME, key_type=1)
    coordinator = require(lambda: request(bootstrap, find))
    init = InitProducerIdRequest(version=1, transactional_id=NAME, transaction_timeout_ms=60_000)
    producer = require(lambda: request((coordinator.host, coordinator.port), init))
    began = time.monotonic()
    result = retry(lambda: produce(bootstrap, [int(time.time() * 1000)], producer.producer_id))
    error = errors.for_code(result.error_code)
    seconds = time.monotonic() - began
    print(f"after {seconds:.0f} s of retries, a transactional write got the code {error.errno}")
    return error is errors.NotLeaderForPartitionError


def main() -> int:
    servers = os.environ.get("KAFKA_BOOTSTRAP_SERVERS")
    if not servers:
        sys.exit("error: set KAFKA_BOOTSTRAP_SERVERS to a broker's HOST:PORT")
    host, _, port = servers.split(",")[0].rpartition(":")
    bootstrap = (host, int(port))
    require(lambda: create_topic(bootstrap, NAME, validate_only=False))
    shown = [shows(bootstrap) for shows in (inexact_search, failed_validation, retriable_refusal)]
    print(f"{sum(shown)} of {len(shown)} defects showed")
    return 0 if all(shown) else 1


if __name__ == "__main__":
    sys.exit(main())
