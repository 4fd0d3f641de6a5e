"""A pytest plug-in for `suite`. It replaces aiokafka's fixtures, which start Kafka in Docker."""

import asyncio
import os
from collections.abc import Iterator

import pytest


@pytest.fixture(scope="class")
def setup_test_class(request: pytest.FixtureRequest) -> Iterator[None]:
    """Gives a class of tests an event loop and the addresses of the running cluster."""
    tests = request.cls
    tests.hosts = os.environ["BROKERS"].split(",")
    tests.kafka_host, port = tests.hosts[0].split(":")
    tests.kafka_port = int(port)
    tests.kafka_version = "4.1.0"
    tests.loop = asyncio.new_event_loop()
    asyncio.set_event_loop(tests.loop)
    yield
    tests.loop.close()
