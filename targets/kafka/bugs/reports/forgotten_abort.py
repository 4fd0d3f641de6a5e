#!/usr/bin/env python3
"""Two clean elections of a transaction coordinator lose a whole committed transaction."""

import time

from common import (
    SLOW_FOLLOWER,
    TRANSACTION_STATE,
    Cluster,
    Log,
    Writer,
    reproduce,
    wait_until,
)
from kafka.protocol.producer import InitProducerIdRequest

REFUSAL = "has permanently failed with error org.apache.kafka.common.errors.InvalidProducerEpoch"


def forgotten_abort(cluster: Cluster) -> bool:
    cluster.start(2)
    cluster.start(3, SLOW_FOLLOWER)
    log = Log(cluster, "lost", [1, 2], {"min.insync.replicas": "2"})
    writer = Writer(log, "lost")
    cluster.elect(TRANSACTION_STATE, [1, 2, 3])
    # This returns when broker 3 has the transaction's beginning, and waits for the next records.
    writer.write((b"committed", b"x"))

    # Broker 1 decides to abort, as it would at the transaction's timeout.
    fence = InitProducerIdRequest(version=1, transactional_id="lost", transaction_timeout_ms=60_000)
    with cluster.connect(1) as connection:
        connection.send(fence)
        time.sleep(1)
        # Broker 2 loads that decision, which broker 3 lacks, and sends the abort marker.
        cluster.elect(TRANSACTION_STATE, [2, 1, 3])
        log.await_markers()

    # For broker 3, the transaction is still open, and its producer is not fenced.
    cluster.elect(TRANSACTION_STATE, [3, 1, 2])
    wait_until("broker 3 coordinates", lambda: "Finished loading" in cluster.log_of(3))
    time.sleep(1)
    writer.coordinator = 3
    writer.end(commit=True)
    print(f"the commit was acknowledged, with the ISR {cluster.isr(TRANSACTION_STATE)}")
    wait_until("the partition has refused the marker", lambda: REFUSAL in cluster.log_of(3))
    keys = log.committed_keys()
    print(f"the partition refused the commit marker; a read_committed consumer got {keys}")
    return not keys


if __name__ == "__main__":
    reproduce(forgotten_abort, "transaction.state.log.min.isr=2")
