#!/usr/bin/env python3
"""A broker that knows a producer only from a marker refuses that producer's next batch."""

from common import FILLER, Cluster, Log, Writer, reproduce, wait_until
from kafka import errors


def next_batch_gets(
    cluster: Cluster, name: str, *, restart_before_commit: bool, later_records: int = 0
) -> int:
    log = Log(cluster, name, [2], {})
    writer = Writer(log, name)

    def commit() -> None:
        writer.end(commit=True)
        wait_until("the marker is written", lambda: log.end_offset(2) == 2 + later_records)

    writer.write(FILLER)
    if not restart_before_commit:
        commit()
    end = log.end_offset(2)
    for _ in range(later_records):
        log.append(FILLER)
    with cluster.admin() as client:
        client.delete_records({log.partition: end})
    cluster.stop(2)
    cluster.start(2)
    wait_until("broker 2 leads again", lambda: log.end_offset(2) is not None)
    if restart_before_commit:
        commit()
    writer.begin()
    return log.produce(writer.next_batch(FILLER), name)


def lone_marker(cluster: Cluster) -> bool:
    cluster.start(2)
    error = errors.for_code(next_batch_gets(cluster, "bug", restart_before_commit=True))
    print(f"with only its marker in the log, the producer's next batch gets {error.__name__}")
    control = errors.for_code(next_batch_gets(cluster, "control", restart_before_commit=False))
    print(f"in the control, where the marker is deleted too, it gets {control.__name__}")
    kept = errors.for_code(
        next_batch_gets(cluster, "kept", restart_before_commit=True, later_records=1)
    )
    print(f"in the control, where a later record stays in the log, it gets {kept.__name__}")
    return error is errors.OutOfOrderSequenceNumberError and control is kept is errors.NoError


if __name__ == "__main__":
    reproduce(lone_marker)
