"""The same service, corrected: it commits only when its output is acknowledged."""

import json
import os
import time
from contextlib import suppress

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

cluster = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = Producer({**cluster, "enable.idempotence": True})
consumer = Consumer(
    {
        **cluster,
        "group.id": os.environ["GROUP_ID"],
        # A static member gets its partitions back without waiting for a session to time out.
        "group.instance.id": "service",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
    }
)


def process(value: bytes) -> str:
    time.sleep(0.003)  # stands for real work
    return json.dumps({"order": int(value), "state": "paid"})


def delivered(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


consumer.subscribe([os.environ["INPUT_TOPIC"]])
while True:
    records = [it for it in consumer.consume(100, timeout=0.1) if not it.error()]
    if not records:
        continue
    for record in records:
        output = process(record.value())
        producer.produce(os.environ["OUTPUT_TOPIC"], output, record.key(), on_delivery=delivered)
    producer.flush()
    # An asynchronous commit could include the next records. One that fails only repeats work.
    with suppress(KafkaException):
        consumer.commit(asynchronous=False)
