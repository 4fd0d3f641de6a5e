"""Stores Avro payments in SQLite. Needs confluent-kafka and fastavro.

It commits its database every two seconds, and then its offsets. With BUG=1 it commits the offsets
as soon as it has read them.
"""

import io
import os
import sqlite3
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import fastavro
from confluent_kafka import Consumer, KafkaException

FRAMING_BYTES = 5
schema = fastavro.schema.load_schema(str(Path(__file__).with_name("payment.avsc")))
database = sqlite3.connect(os.environ["PAYMENTS_DB"])
database.execute("create table if not exists payments (id primary key, customer, cents)")
consumer = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "group.id": "payments",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
    }
)


def store(value: bytes) -> None:
    payment: Any = fastavro.schemaless_reader(io.BytesIO(value[FRAMING_BYTES:]), schema, None)
    database.execute("insert or ignore into payments values (:id, :customer, :cents)", payment)


consumer.subscribe(["payments"])
committed_at = time.monotonic()
while True:
    for record in consumer.consume(100, timeout=0.2):
        if not record.error():
            store(record.value())
    is_due = time.monotonic() - committed_at > 2
    if is_due:
        database.commit()
        committed_at = time.monotonic()
    if is_due or os.environ.get("BUG"):
        # A commit that fails only repeats work.
        with suppress(KafkaException):
            consumer.commit(asynchronous=False)
