"""A service that loses records: it commits its offsets before it has processed them."""

import json
import os
import time
from contextlib import suppress

from confluent_kafka import Consumer, KafkaException, Producer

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


consumer.subscribe([os.environ["INPUT_TOPIC"]])
while True:
    records = [it for it in consumer.consume(100, timeout=0.1) if not it.error()]
    if not records:
        continue
    with suppress(KafkaException):
        consumer.commit(asynchronous=False)
    for record in records:
        producer.produce(os.environ["OUTPUT_TOPIC"], process(record.value()), record.key())
    producer.flush()
