"""A test that orders its own faults: harness exec --nemesis none -- pytest examples"""

import os
import subprocess

import pytest
from confluent_kafka import Producer


@pytest.fixture
def fault():
    def order(*words):
        subprocess.run(["harness", "fault", *words], check=True)

    yield order
    order("heal")


@pytest.mark.parametrize("kind", ["kill", "partition"])
def test_orders_are_accepted_without_their_leader(fault, kind):
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    # By default it would wait a minute for a leader that is cut off.
    producer = Producer({"bootstrap.servers": servers, "socket.timeout.ms": 5000})
    errors = []

    def send(value):
        producer.produce("orders", value, partition=0, on_delivery=lambda it, _: errors.append(it))
        producer.flush(60)

    send("before")
    fault(kind, "--leader", "orders")
    send("during")
    assert errors == [None, None]
