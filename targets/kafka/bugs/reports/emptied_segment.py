#!/usr/bin/env python3
"""The torn write of zeroed_offset.py, in a partition's first segment, deletes synced records.

By default, the script imitates the power loss by editing the segments. With FILE_SYSTEM=ext4, a real
file system on a loop device loses one of a batch's two pages. That needs root.
"""

import os
from contextlib import closing, nullcontext
from pathlib import Path

from common import FILLER, Cluster, Log, LoopDisk, batch, check, reproduce, wait_until
from zeroed_offset import (
    LAST_BATCH,
    batch_of_size,
    overwrite_base_offset,
    write_back_last_page,
)

SEGMENT = "00000000000000000000.log"
SYNCED = 10
WARNING = "Found invalid offset during recovery"


def write(cluster: Cluster, topic: str, last_synced_size: int, *, is_early: bool = False) -> Log:
    """The broker itself syncs ten batches. The eleventh begins just before the end of a page."""
    early = batch([(b"last", b"torn")])
    log = Log(cluster, topic, [2], {"flush.messages": str(SYNCED)})
    sizes = [50_000] * (SYNCED - 2)
    for size in [*sizes, LAST_BATCH - sum(sizes) - last_synced_size, last_synced_size]:
        check(log.produce(batch_of_size(size)))
    check(log.produce(early if is_early else batch([(b"last", b"torn")])))
    return log


def end_after_restart(log: Log, segment: Path) -> int | None:
    wait_until("broker 2 leads again", lambda: log.end_offset(2) is not None)
    end, size = log.end_offset(2), segment.stat().st_size
    log.append(FILLER)
    print(f"{log.topic}: the log ends at {end}, and its segment has {size} bytes")
    print(f"{log.topic}: after one more record, a fetch has the offsets {log.offsets()}")
    return end


def loses_records(cluster: Cluster, disk: LoopDisk | None, data: Path) -> bool:
    cluster.start(2, f"log.dirs={data}")
    # The files that formatting wrote must survive the power loss.
    os.sync()
    torn = [
        # The last batch gets an entry in the offset index, because it follows a large batch.
        write(cluster, "large", 50_000),
        # It gets an entry only in the time index, because it has the segment's latest timestamp.
        write(cluster, "small", 1000),
        # It gets no entry, because its timestamp is earlier than the others.
        write(cluster, "early", 1000, is_early=True),
    ]
    control = write(cluster, "control", 50_000)
    segments = {log: data / f"{log.topic}-0" / SEGMENT for log in [*torn, control]}
    print(f"each log ends at {SYNCED + 1}, and {SYNCED} records in {LAST_BATCH} bytes are synced")

    # The control loses both pages of its last batch.
    cluster.kill(2)
    if disk:
        for log in torn:
            write_back_last_page(segments[log])
        disk.commit_journal()
        disk.lose_power()
    else:
        for log in torn:
            overwrite_base_offset(segments[log])
        os.truncate(segments[control], LAST_BATCH)

    cluster.start(2)
    ends = [end_after_restart(log, segment) for log, segment in segments.items()]
    for line in cluster.log_of(2).splitlines():
        if WARNING in line:
            print(f"broker 2 logged: {line[line.index(WARNING) :]}")
    return ends == [0, 0, 1, SYNCED]


def emptied_segment(cluster: Cluster) -> bool:
    folder = cluster.folder / "disk"
    file_system = os.environ.get("FILE_SYSTEM")
    with closing(LoopDisk(folder, file_system)) if file_system else nullcontext() as disk:
        return loses_records(cluster, disk, folder / "data")


if __name__ == "__main__":
    reproduce(emptied_segment, "broker.session.timeout.ms=4000")
