#!/usr/bin/env python3
"""A deposed transaction coordinator refuses a valid commit with a fatal error."""

import signal

from common import (
    FILLER,
    TRANSACTION_STATE,
    Cluster,
    Log,
    Version2Writer,
    reproduce,
    wait_until,
)
from kafka import errors


def commit_at_paused_coordinator(cluster: Cluster, writer: Version2Writer) -> int:
    """Writes a record while broker 2 is paused, and returns that broker's error for the commit."""
    with cluster.connect(2) as connection:
        cluster.running[2].send_signal(signal.SIGSTOP)
        wait_until("broker 1 has taken over", lambda: cluster.isr(TRANSACTION_STATE) == [1])
        writer.write(FILLER)
        connection.send(writer.end_request(commit=True))
        cluster.running[2].send_signal(signal.SIGCONT)
        return int(connection.receive().error_code)


def stale_coordinator(cluster: Cluster) -> bool:
    cluster.start(2)
    log = Log(cluster, "stale", [1], {})
    # After its pause, broker 2 may learn of the election before it reads the request.
    for attempt in range(3):
        cluster.elect(TRANSACTION_STATE, [2, 1])
        writer = Version2Writer(log, f"stale-{attempt}", coordinator=2)
        error = errors.for_code(commit_at_paused_coordinator(cluster, writer))
        print(f"the old coordinator responded to the commit with {error.__name__}")
        writer.coordinator = 1
        writer.end(commit=True)
        print("the new coordinator accepted the same request")
        if error is errors.InvalidTxnStateError:
            return True
    return False


if __name__ == "__main__":
    reproduce(stale_coordinator)
