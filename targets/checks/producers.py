"""Checks of idempotent and transactional producers."""

import sys
import time
from contextlib import closing, suppress
from typing import Any

from client import Refused, Topic, ask, batch, expect, new_name, outcome
from groups import Group, sole_member
from kafka import KafkaConsumer, TopicPartition

LAST_SEQUENCE = 2**31 - 1


class Producer:
    """An idempotent producer. With a name, it is transactional, in transaction version 1."""

    def __init__(self, topic: Topic, name: str | None = None, **fields: Any) -> None:
        self.topic = topic
        self.name = name
        if name:
            ask("FindCoordinator", key=name, key_type=1)
        issued = ask(
            "InitProducerId", transactional_id=name, transaction_timeout_ms=60_000, **fields
        )
        self.id = issued.producer_id
        self.epoch = issued.producer_epoch

    def identity(self) -> dict[str, Any]:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def write(self, values: str, sequence: int) -> int:
        sender = (self.id, self.epoch, sequence)
        records = batch(values, sender=sender, transactional=bool(self.name))
        return int(self.topic.produce(records, transactional_id=self.name).base_offset)

    def begin(self, values: str) -> None:
        fields = self.identity()
        fields["topics"] = [{"name": self.topic.name, "partitions": [0]}]
        ask("AddPartitionsToTxn", **{f"v3_and_below_{name}": fields[name] for name in fields})
        self.write(values, 0)

    def send_offset(self, group: Group, **fields: Any) -> None:
        ask("AddOffsetsToTxn", group_id=group.name, **self.identity())
        topics = self.topic.only(committed_offset=1)
        ask("TxnOffsetCommit", group_id=group.name, topics=topics, **self.identity(), **fields)

    def end(self, *, commit: bool) -> None:
        ask("EndTxn", committed=commit, **self.identity())
        # Apache Kafka writes the marker shortly after its response.
        time.sleep(1)


def read_committed(topic: Topic) -> str:
    consumer = KafkaConsumer(
        bootstrap_servers=sys.argv[1],
        isolation_level="read_committed",
        auto_offset_reset="earliest",
        consumer_timeout_ms=5000,
    )
    with closing(consumer):
        consumer.assign([TopicPartition(topic.name, 0)])
        return " ".join(record.value.decode() for record in consumer)


@expect("a")
def retry() -> str:
    producer = Producer(Topic())
    producer.write("a", 0)
    producer.write("a", 0)
    return producer.topic.read()


@expect(0)
def retry_of_five() -> int:
    producer = Producer(Topic())
    for sequence in range(5):
        producer.write("a", sequence)
    return producer.write("a", 0)


@expect("a")
def retry_after_crash() -> str:
    producer = Producer(Topic())
    producer.write("a", 0)
    print("Kill the broker, start it again, and press Enter.", file=sys.stderr)
    input()
    producer.write("a", 0)
    return producer.topic.read()


@expect("a b")
def new_epoch() -> str:
    producer = Producer(Topic())
    producer.write("a", 0)
    producer.epoch += 1
    producer.write("b", 0)
    return producer.topic.read()


@expect("first a b")
def sequence_wraps() -> str:
    producer = Producer(Topic(batch("first")))
    producer.write("a", LAST_SEQUENCE)
    producer.write("b", 0)
    return producer.topic.read()


@expect("refused")
def fenced_epoch_bump() -> str:
    old = Producer(Topic(), new_name())
    Producer(old.topic, old.name)
    return outcome(
        lambda: Producer(old.topic, old.name, producer_id=old.id, producer_epoch=old.epoch)
    )


@expect("committed")
def successor_aborts() -> str:
    old = Producer(Topic(), new_name())
    old.begin("abandoned")
    successor = Producer(old.topic, old.name)
    successor.begin("committed")
    successor.end(commit=True)
    return read_committed(old.topic)


@expect("before after")
def late_write() -> str:
    producer = Producer(Topic(batch("before")), new_name())
    producer.begin("aborted")
    producer.end(commit=False)
    with suppress(Refused):
        producer.write("late", 1)
    producer.topic.produce(batch("after"))
    return read_committed(producer.topic)


@expect("UNSTABLE_OFFSET_COMMIT")
def unstable_offset() -> int:
    group = Group()
    group.commit()
    Producer(group.topic, new_name()).send_offset(group)
    return int(group.committed(version=7, require_stable=True).committed_offset)


@expect("refused")
def transaction_of_old_generation() -> str:
    member = sole_member()
    old = {"member_id": member.id, "generation_id": member.generation}
    member.admit()
    member.sync()
    producer = Producer(member.group.topic, new_name())
    return outcome(lambda: producer.send_offset(member.group, **old))
