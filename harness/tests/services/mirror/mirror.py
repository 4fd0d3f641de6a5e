"""Copies each partition of `events` to the same partition of `copies`, exactly once.

Each copy has the offset of its original, and a new owner of a partition continues behind the last
copy. So no crash repeats or loses anything. A transactional id for each partition fences the old
owner. BUG=1 leaves that out, which only a zombie reveals.
"""

import os
import signal
import threading

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

cluster = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
reading = {**cluster, "group.id": "mirror", "enable.auto.commit": False}
fences = not os.environ.get("BUG")
producers: dict[int, Producer] = {}


def open_producer(partition: int) -> Producer:
    if not fences:
        return Producer({**cluster, "enable.idempotence": True})
    producer = Producer({**cluster, "transactional.id": f"mirror-{partition}"})
    producer.init_transactions()
    return producer


def first_uncopied_offset(partition: int) -> int:
    reader = Consumer({**reading, "enable.partition.eof": True})
    _, end = reader.get_watermark_offsets(TopicPartition("copies", partition))
    reader.assign([TopicPartition("copies", partition, 0)])
    offset = 0
    while True:
        copy = reader.poll()
        if not copy.error():
            offset = int(dict(copy.headers())["offset"]) + 1
        elif copy.error().code() == KafkaError._PARTITION_EOF and copy.offset() >= end:
            reader.close()
            return offset


def take_over(consumer: Consumer, partitions: list[TopicPartition]) -> None:
    producers.clear()
    for assigned in partitions:
        producers[assigned.partition] = open_producer(assigned.partition)
        assigned.offset = first_uncopied_offset(assigned.partition)
    consumer.assign(partitions)


def delivered(error: KafkaError | None, _record: object) -> None:
    if error:
        raise KafkaException(error)


def write_copies(partition: int, records: list) -> None:
    producer = producers[partition]
    if fences:
        producer.begin_transaction()
    for record in records:
        producer.produce(
            "copies",
            record.value(),
            partition=partition,
            headers={"offset": str(record.offset())},
            on_delivery=delivered,
        )
    producer.flush()
    if fences:
        producer.commit_transaction()


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
consumer = Consumer(reading)
# A rebalance may happen in the middle of a batch, and move its partitions to another member.
batch: list = []
consumer.subscribe(["events"], on_assign=take_over, on_revoke=lambda *_: batch.clear())
while not stopping.is_set():
    while len(batch) < 100 and (record := consumer.poll(0.1)) is not None:
        if not record.error():
            batch.append(record)
    for partition in {record.partition() for record in batch}:
        write_copies(partition, [record for record in batch if record.partition() == partition])
    batch.clear()
consumer.close()
