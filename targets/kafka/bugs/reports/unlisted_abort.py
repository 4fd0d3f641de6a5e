#!/usr/bin/env python3
"""A replica that has copied several transactions at once serves aborted records as committed."""

import struct

from common import Cluster, Log, Version2Writer, reproduce

# Ten of these fit into a fetch of the default size, 1 MiB.
LARGE = bytes(100_000)
# The version, the producer id, and the first, last and last stable offset.
INDEX_ENTRY = struct.Struct(">hqqqq")


def transact(writer: Version2Writer, key: bytes, value: bytes, *, commit: bool) -> None:
    writer.write((key, value))
    writer.end(commit=commit)
    writer.log.await_markers()


def serves_aborted_record(log: Log) -> bool:
    index = log.cluster.folder / f"data{log.leader}" / f"{log.topic}-0" / f"{0:020}.txnindex"
    entries = [entry[2:] for entry in INDEX_ENTRY.iter_unpack(index.read_bytes())]
    listed = [aborted.first_offset for aborted in log.fetch().aborted_transactions]
    keys = log.committed_keys()
    print(f"while broker {log.leader} leads:")
    print(f"  its transaction index has these first, last and last stable offsets: {entries}")
    print(f"  Fetch returns offsets 0 to {log.offsets()[-1]}, and lists aborts from {listed}")
    print(f"  a read_committed consumer gets the keys {sorted(keys)}")
    return any(key.startswith(b"aborted") for key in keys)


def unlisted_abort(cluster: Cluster) -> bool:
    leader, follower = 1, 2
    cluster.start(follower)
    log = Log(cluster, "unlisted", [leader, follower], {})
    first, second = Version2Writer(log, "first"), Version2Writer(log, "second")
    for _ in range(8):
        transact(first, b"committed", LARGE, commit=True)

    cluster.stop(follower)
    transact(first, b"aborted-1", b"x", commit=False)
    transact(first, b"aborted-2", b"x", commit=False)
    # A consumer's first fetch ends among these, before the second producer's transaction.
    for _ in range(5):
        transact(first, b"committed", LARGE, commit=True)
    transact(second, b"committed", b"x", commit=True)
    is_leader_right = not serves_aborted_record(log)

    # The follower gets all that it has missed in one fetch.
    cluster.start(follower)
    cluster.elect(log.partition, [follower, leader])
    log.await_leader(follower)
    return serves_aborted_record(log) and is_leader_right


if __name__ == "__main__":
    reproduce(unlisted_abort)
