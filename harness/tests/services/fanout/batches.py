"""The same fan-out in batches, with the default settings of confluent-kafka.

BUG=reverse writes each batch backwards, and BUG=forget writes only to the first topic. Even
without those, a kill can make it lose records, since it commits automatically.
"""

import os

from confluent_kafka import Consumer, Producer

bug = os.environ.get("BUG")
topics = ["billing"] if bug == "forget" else ["billing", "shipping", "audit"]
servers = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}
consumer = Consumer({**servers, "group.id": "fanout", "auto.offset.reset": "earliest"})
producer = Producer(servers)
consumer.subscribe(["order-events"])
while True:
    batch = [record for record in consumer.consume(100, 2) if not record.error()]
    for record in reversed(batch) if bug == "reverse" else batch:
        for topic in topics:
            producer.produce(topic, record.value(), record.key())
    producer.flush()
