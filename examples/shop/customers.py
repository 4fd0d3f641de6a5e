"""Keeps each customer's latest address in PostgreSQL. A record without a value deletes a customer.

The variable BUG switches on one of three mistakes that such services often make.
"""

import os
import signal
import sys
import time
from contextlib import closing

import psycopg2
from confluent_kafka import Consumer, KafkaException, Message

BUG = os.environ.get("BUG", "none")
BATCH_SIZE = 200


def store(batch: list[Message]) -> None:
    """Applies the whole batch in one transaction."""
    url = os.environ["DATABASE_URL"]
    database = psycopg2.connect(url, connect_timeout=2, tcp_user_timeout=4000)
    with closing(database), database, database.cursor() as cursor:
        cursor.execute("create table if not exists customers (name text primary key, body json)")
        for message in batch:
            name, body = (message.key() or b"").decode(), message.value()
            if body is None:
                cursor.execute("delete from customers where name = %s", [name])
            else:
                cursor.execute(
                    "insert into customers values (%s, %s)"
                    " on conflict (name) do update set body = excluded.body",
                    [name, body.decode()],
                )


def try_to_store(batch: list[Message]) -> bool:
    try:
        store(batch)
    except psycopg2.OperationalError as error:
        print(f"the database has failed: {error}")
        return False
    return True


def commit(consumer: Consumer) -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        # The batch will be read again, which leaves each customer with the same address.
        print(f"the commit has failed: {error}")


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    consumer = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
            "group.id": "customers",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 2000,
        }
    )
    consumer.subscribe(["addresses"])
    postponed: list[Message] = []
    while True:
        batch = [message for message in consumer.consume(BATCH_SIZE, 0.1) if not message.error()]
        if not batch:
            continue
        if BUG == "early-commit":
            commit(consumer)
        if BUG == "swallowed-error":
            try_to_store(batch)
        elif BUG == "stale-overwrite":
            # What has failed is stored later, after newer addresses of the same customers.
            postponed = [] if try_to_store(batch + postponed) else batch + postponed
        else:
            while not try_to_store(batch):
                time.sleep(0.5)
        if not postponed and BUG != "early-commit":
            commit(consumer)


main()
