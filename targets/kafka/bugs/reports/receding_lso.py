#!/usr/bin/env python3
"""After a clean election, ListOffsets returns a lower last stable offset than before it.

The new leader's window is one lookup of an offset in its log. A sparse index makes that lookup slow.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby

from common import (
    FILLER,
    LATEST,
    Cluster,
    Connection,
    Log,
    Writer,
    reproduce,
    wait_until,
)
from kafka import errors
from kafka.protocol.consumer import ListOffsetsRequest

READ_COMMITTED = 1
BATCHES = 3000
SPARSE_INDEX = {"index.interval.bytes": "100000000"}
# An idle follower learns the high watermark this late. That only widens a window of 500 ms.
LONG_FETCHES = "replica.fetch.wait.max.ms=5000"


def last_stable_offset(log: Log, connection: Connection) -> int | str:
    """Returns the offset, or the name of the error."""
    latest = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition(
        partition_index=0, current_leader_epoch=-1, timestamp=LATEST
    )
    message = ListOffsetsRequest(
        version=5, replica_id=-1, isolation_level=READ_COMMITTED, topics=[(log.topic, [latest])]
    )
    response = connection.request(message).topics[0].partitions[0]
    if response.error_code:
        return str(errors.for_code(response.error_code).__name__)
    return int(response.offset)


def watch(log: Log, node: int, expected: int) -> list[int | str]:
    """A broker's responses, until it has returned the expected offset."""
    responses: list[int | str] = []
    deadline = time.monotonic() + 60
    with log.cluster.connect(node) as connection:
        while responses[-1:] != [expected] and time.monotonic() < deadline:
            responses.append(last_stable_offset(log, connection))
    return responses


def goes_back(cluster: Cluster, topic: str) -> bool:
    log = Log(cluster, topic, [1, 2], SPARSE_INDEX)
    first, second = Writer(log, f"{topic}-first"), Writer(log, f"{topic}-second")
    first.write(FILLER)
    for _ in range(BATCHES):
        log.append(FILLER, acks=1)
    second.write(FILLER)
    stable = BATCHES + 1

    # A producer snapshot has the first offset of each open transaction, but not its position.
    cluster.stop(2)
    cluster.start(2)
    wait_until("broker 2 is in sync again", lambda: 2 in log.isr())

    first.end(commit=True)
    print(f"before the election, broker 1 returns {watch(log, 1, stable)[-1]}")
    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch, log, 2, stable)
        cluster.elect(log.partition, [2, 1])
        responses = watcher.result()
    for response, repeats in groupby(responses):
        print(f"then broker 2 returns {response} in {len(list(repeats))} of its responses")
    return any(isinstance(response, int) and response < stable for response in responses)


def receding_lso(cluster: Cluster) -> bool:
    cluster.start(2, LONG_FETCHES)
    return any(goes_back(cluster, f"bug-{attempt}") for attempt in range(3))


if __name__ == "__main__":
    reproduce(receding_lso)
