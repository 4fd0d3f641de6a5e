"""Checks of topics, writes, fetches and searches."""

import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from client import (
    ORIGIN,
    Broken,
    Refused,
    Topic,
    ask,
    batch,
    create_topic,
    expect,
    new_name,
    outcome,
)
from kafka.record.legacy_records import LegacyRecordBatchBuilder
from kafka.record.util import calc_crc32c

LATEST = -1
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
GZIP = 1
SNAPPY = 2
# Positions in a batch's header.
CRC_AT = 17
ATTRIBUTES_AT = 21
MAX_TIMESTAMP_AT = 35


@expect("accepted")
def concurrent_creation() -> str:
    with ThreadPoolExecutor(20) as pool:
        list(pool.map(create_topic, [new_name() for _ in range(100)]))
    return "accepted"


@expect("0 of 40 topics lack the partition")
def added_partition() -> str:
    def is_lost(_attempt: int) -> bool:
        topic = Topic()
        growth = {"name": topic.name, "count": 2, "assignments": None}
        ask("CreatePartitions", topics=[growth], timeout_ms=10_000)
        time.sleep(5)
        return len(ask("Metadata", topics=[{"name": topic.name}]).topics[0].partitions) < 2

    with ThreadPoolExecutor(20) as pool:
        return f"{sum(pool.map(is_lost, range(40)))} of 40 topics lack the partition"


@expect("new")
def recreated_topic() -> str:
    topic = Topic(batch("old"))
    topic.recreate()
    topic.produce(batch("new"))
    return topic.read()


@expect("no response")
def acks_0_response() -> str:
    topic = Topic()
    # A response that lists no partition is a response, too.
    with suppress(IndexError):
        topic.produce(batch("a"), acks=0)
    return "a response"


@expect("a b")
def acks_0_stored() -> str:
    topic = Topic(batch("a"))
    with suppress(Broken):
        topic.produce(batch("b"), acks=0)
    time.sleep(5)
    return topic.read()


@expect([0, 2, 4])
def base_offsets() -> list[int]:
    topic = Topic()
    return [topic.produce(batch("a b")).base_offset for _ in range(3)]


@expect("0 of 200 records are not at their acknowledged offsets")
def concurrent_batches() -> str:
    topic = Topic(batch("first"))
    batches = [[f"{writer}.{index}" for index in range(50)] for writer in range(4)]
    with ThreadPoolExecutor(4) as pool:
        responses = list(pool.map(topic.produce, [batch(" ".join(values)) for values in batches]))
    offsets = {value: offset for offset, value in topic.records().items()}
    moved = sum(
        offsets[value] != offset
        for values, response in zip(batches, responses)
        for offset, value in enumerate(values, response.base_offset)
    )
    return f"{moved} of 200 records are not at their acknowledged offsets"


@expect("refused")
def unknown_partition() -> str:
    topic = Topic()
    return outcome(lambda: topic.produce(batch("a"), partition=99))


@expect("refused")
def wrong_checksum() -> str:
    topic = Topic()
    return outcome(lambda: topic.produce(batch("intact").replace(b"intact", b"broken")))


@expect("refused")
def truncated_batch() -> str:
    topic = Topic()
    return outcome(lambda: topic.produce(batch("a b c")[:-5]))


@expect("a b c d e")
def two_batches() -> str:
    """Apache Kafka refuses the request, after which the batches are sent separately."""
    topic = Topic()
    try:
        topic.produce(batch("a b") + batch("c d"))
    except Refused:
        topic.produce(batch("a b"))
        topic.produce(batch("c d"))
    topic.produce(batch("e"))
    return topic.read()


@expect(0)
def short_message_set() -> int:
    builder = LegacyRecordBatchBuilder(1, 0, 10_000)
    builder.append(0, ORIGIN, None, b"a")
    return int(Topic().produce(bytes(builder.build()), version=2).base_offset)


@expect(3)
def offset_after_message_set() -> int:
    builder = LegacyRecordBatchBuilder(1, GZIP, 10_000)
    for offset in range(3):
        builder.append(offset, ORIGIN, None, b"a" * 100)
    topic = Topic()
    topic.produce(bytes(builder.build()), version=2)
    return int(topic.produce(batch("b")).base_offset)


@expect(True)
def framed_snappy() -> bool:
    """This check needs python-snappy. kafka-python uses the same framing as the Java client."""
    value = "a" * 1000
    return Topic(batch(value, codec=SNAPPY)).read() == value


@expect("b c d")
def fetch_inside_batch() -> str:
    return Topic(batch("a b c"), batch("d")).read(1)


@expect("OFFSET_OUT_OF_RANGE")
def fetch_beyond_end() -> str:
    Topic(batch("a")).fetch(1000)
    return "no error"


@expect("a b c")
def small_fetch_limit() -> str:
    return Topic(batch("a b c")).read(limit=10)


@expect(b"")
def empty_fetch() -> object:
    return Topic(batch("a")).fetch(1).records


@expect(3)
def latest_offset() -> int:
    return int(Topic(batch("a b c")).search(LATEST).offset)


@expect([0, 1, 2, 3, -1])
def search_by_time() -> list[int]:
    topic = Topic(batch("a b", (10, 20)), batch("c d", (30, 40)))
    return [topic.search(ORIGIN + moment).offset for moment in (10, 20, 30, 40, 50)]


@expect(1)
def search_without_maximum() -> int:
    records = bytearray(batch("a b", (10, 20)))
    struct.pack_into(">q", records, MAX_TIMESTAMP_AT, -1)
    struct.pack_into(">I", records, CRC_AT, calc_crc32c(bytes(records[ATTRIBUTES_AT:])))
    return int(Topic(bytes(records)).search(ORIGIN + 20).offset)


@expect(1)
def max_timestamp() -> int:
    return int(Topic(batch("a b c", (10, 30, 20))).search(MAX_TIMESTAMP, 7).offset)


@expect(0)
def earliest_local() -> int:
    return int(Topic(batch("a")).search(EARLIEST_LOCAL, 8).offset)


@expect(1)
def delete_records() -> int:
    topic = Topic(batch("a b c"))
    response = ask("DeleteRecords", topics=topic.only(offset=1), timeout_ms=10_000)
    return int(response.topics[0].partitions[0].low_watermark)


@expect("the address that was used")
def advertised_address() -> str:
    broker = ask("Metadata", topics=[]).brokers[0]
    address = f"{broker.host}:{broker.port}"
    return "the address that was used" if address == sys.argv[1] else address
