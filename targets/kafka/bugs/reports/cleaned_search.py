#!/usr/bin/env python3
"""After the cleaner has emptied a segment, a search by time misses the later records."""

import time
from contextlib import closing

from common import (
    FILLER,
    QUICK_CLEANER,
    SHORT_SEGMENTS,
    Cluster,
    Log,
    reproduce,
    wait_until,
)
from kafka import KafkaConsumer


def cleaned_search(cluster: Cluster) -> bool:
    settings = {"cleanup.policy": "compact", "segment.bytes": "1048576", **SHORT_SEGMENTS}
    log = Log(cluster, "search", [1], settings)
    an_hour_ago = int(time.time() * 1000) - 3_600_000
    # The cleaner merges no two segments of that size.
    large = bytes(600_000)
    for record in [(b"key", large), (b"key", large), FILLER]:
        # Each record begins a new segment.
        time.sleep(0.1)
        log.append(record)
    wait_until("the cleaner has removed the first record", lambda: 0 not in log.offsets())
    with closing(KafkaConsumer(bootstrap_servers=cluster.addresses[1])) as consumer:
        found = consumer.offsets_for_times({log.partition: an_hour_ago})[log.partition]
    print(f"a search that must find offset 1 found {found}")
    return found is None


if __name__ == "__main__":
    reproduce(cleaned_search, QUICK_CLEANER)
