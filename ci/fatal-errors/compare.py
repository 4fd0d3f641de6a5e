#!/usr/bin/env python3
"""Gives error codes to librdkafka and to Kafka's Java client, and says which reach an application.

Each line of the input names an API and a code, as in `Produce NETWORK_EXCEPTION`. Each client gets
that code once, from a mock cluster of its own. The output has a line with the API, the code, the
client and its error for each code that reached the application, or that the client never got.

It needs confluent-kafka, a JDK, and the jars of Kafka in the folder KAFKA_LIBS.
"""

import ctypes
import os
import queue
import socket
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path

import confluent_kafka
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

LIMIT = 20
# The trials mostly wait for heartbeats and back-offs.
AT_ONCE = 48
OK = "ok"
SCENARIOS = {
    "produce": ["Produce"],
    "transact": [
        "InitProducerId",
        "AddPartitionsToTxn",
        "AddOffsetsToTxn",
        "TxnOffsetCommit",
        "EndTxn",
    ],
    "assigned": ["Fetch", "ListOffsets", "OffsetFetch", "OffsetCommit"],
    "member": ["FindCoordinator", "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup"],
    "new-member": ["ConsumerGroupHeartbeat"],
}
SCENARIO_OF = {api: scenario for scenario, apis in SCENARIOS.items() for api in apis}
# By API key, the bytes of the empty fields that follow the error of FindCoordinator, JoinGroup and
# SyncGroup.
EMPTY_FIELDS = {10: 12, 11: 14, 14: 4}

Settings = dict[str, str | int | bool]

LIBRARY = ctypes.CDLL(str(next(Path(confluent_kafka.__path__[0] + ".libs").glob("librdkafka*"))))
LIBRARY.rd_kafka_new.restype = ctypes.c_void_p
LIBRARY.rd_kafka_conf_new.restype = ctypes.c_void_p
LIBRARY.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
LIBRARY.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p


@contextmanager
def mock_cluster() -> Iterator[ctypes.c_void_p]:
    settings = ctypes.c_void_p(LIBRARY.rd_kafka_conf_new())
    LIBRARY.rd_kafka_conf_set(settings, b"log_level", b"0", None, 0)
    owner = ctypes.c_void_p(LIBRARY.rd_kafka_new(0, settings, None, 0))
    mock = ctypes.c_void_p(LIBRARY.rd_kafka_mock_cluster_new(owner, 1))
    LIBRARY.rd_kafka_mock_topic_create(mock, b"t", 1, 1)
    LIBRARY.rd_kafka_mock_group_initial_rebalance_delay_ms(mock, 0)
    try:
        yield mock
    finally:
        LIBRARY.rd_kafka_mock_cluster_destroy(mock)
        LIBRARY.rd_kafka_destroy(owner)


def produce(settings: Settings, is_transactional: bool) -> None:
    identity = {"transactional.id": "x"} if is_transactional else {}
    producer = Producer({**settings, **identity, "enable.idempotence": True})
    if is_transactional:
        producer.init_transactions(LIMIT)
        producer.begin_transaction()
    reports = []
    producer.produce("t", b"x", partition=0, on_delivery=lambda error, _: reports.append(error))
    producer.flush(LIMIT)
    if not reports or reports[0] is not None:
        raise KafkaException(reports)
    if is_transactional:
        consumer = Consumer({"group.id": "g", "log_level": 0})
        group = consumer.consumer_group_metadata()
        consumer.close()
        producer.send_offsets_to_transaction([TopicPartition("t", 0, 1)], group, LIMIT)
        producer.commit_transaction(LIMIT)


def has_polled(consumer: Consumer) -> bool:
    message = consumer.poll(0.2)
    if message is not None and message.error():
        raise KafkaException(message.error())
    return message is not None


def consume(settings: Settings, scenario: str) -> None:
    settings |= {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    if scenario == "new-member":
        settings |= {"group.protocol": "consumer"}
    else:
        settings |= {"heartbeat.interval.ms": 200, "session.timeout.ms": 6_000}
    consumer = Consumer(settings)
    try:
        if scenario == "assigned":
            consumer.assign([TopicPartition("t", 0)])
        else:
            consumer.subscribe(["t"])
        deadline = time.monotonic() + LIMIT
        while not has_polled(consumer):
            if time.monotonic() > deadline:
                raise KafkaException("no record came")
        if scenario == "assigned":
            consumer.commit(asynchronous=False)
        else:
            # Several heartbeats fall into this time.
            for _ in range(5):
                has_polled(consumer)
    finally:
        consumer.close()


def librdkafka(scenario: str, address: str) -> str:
    settings: Settings = {"bootstrap.servers": address, "log_level": 0}
    try:
        if scenario in ("produce", "transact"):
            produce(settings, scenario == "transact")
        else:
            consume(settings, scenario)
    except KafkaException as error:
        return str(error)
    return OK


class Java:
    """One JVM for all trials."""

    def __init__(self) -> None:
        jars = Path(os.environ["KAFKA_LIBS"])
        needed = ["kafka-clients-*", "slf4j-api-*"]
        path = ":".join(str(jar) for name in needed for jar in jars.glob(name))
        source = Path(__file__).with_name("ErrorCodes.java")
        self.process = subprocess.Popen(
            ["java", "-XX:TieredStopAtLevel=1", "-cp", path, source],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout
        pairs = (pair.split("=") for pair in self.process.stdout.readline().split())
        self.numbers = {name: int(number) for name, number in pairs}
        self.outcomes: dict[str, queue.Queue[str]] = defaultdict(queue.Queue)
        self.lock = threading.Lock()
        threading.Thread(target=self.collect, daemon=True).start()

    def collect(self) -> None:
        for line in self.process.stdout or []:
            address, outcome = line.rstrip().split(" ", 1)
            self.outcomes[address].put(outcome)

    def run(self, scenario: str, address: str) -> str:
        with self.lock:
            outcomes = self.outcomes[address]
            print(scenario, address, file=self.process.stdin, flush=True)
        return outcomes.get(timeout=8 * LIMIT)


def correct_response(response: bytes, api: int) -> bytes:
    """After a correlation id, a throttle time and an error, the mock cluster sends null for fields
    that must be empty. Java refuses that."""
    has_error = response[8:10] != bytes(2)
    if api in EMPTY_FIELDS and has_error:
        return response[:10] + bytes(EMPTY_FIELDS[api])
    return response


def frames(connection: socket.socket) -> Iterator[bytes]:
    with suppress(OSError), connection.makefile("rb") as stream:
        while size := stream.read(4):
            yield stream.read(int.from_bytes(size))


def forward(source: socket.socket, sink: socket.socket, change: Callable[[bytes], bytes]) -> None:
    with suppress(OSError), sink:
        for frame in map(change, frames(source)):
            sink.sendall(len(frame).to_bytes(4) + frame)
        sink.shutdown(socket.SHUT_RDWR)


def relay(client: socket.socket, port: int) -> None:
    broker = socket.create_connection(("127.0.0.1", port))
    apis: dict[bytes, int] = {}

    def note(request: bytes) -> bytes:
        apis[request[4:8]] = int.from_bytes(request[:2])
        return request

    threading.Thread(target=forward, args=(client, broker, note), daemon=True).start()
    forward(broker, client, lambda response: correct_response(response, apis[response[:4]]))


@contextmanager
def correcting_relay(mock: ctypes.c_void_p, address: str) -> Iterator[str]:
    """Stands before a mock cluster, which then advertises it."""

    def accept() -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=relay, args=(client, port), daemon=True).start()

    port = int(address.rsplit(":", 1)[1])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        own_port = listener.getsockname()[1]
        LIBRARY.rd_kafka_mock_broker_set_host_port(mock, 1, b"127.0.0.1", own_port)
        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{own_port}"
        listener.shutdown(socket.SHUT_RDWR)


def trial(client: Callable[[str, str], str], scenario: str, api: int, code: int) -> str:
    with mock_cluster() as mock:
        address = LIBRARY.rd_kafka_mock_cluster_bootstraps(mock).decode()
        if scenario not in ("produce", "transact"):
            produce({"bootstrap.servers": address, "log_level": 0}, is_transactional=False)
        LIBRARY.rd_kafka_mock_broker_push_request_error_rtts(mock, 1, api, 1, code, 0)
        needs_relay = client is not librdkafka and api in EMPTY_FIELDS
        with correcting_relay(mock, address) if needs_relay else nullcontext(address) as entry:
            outcome = client(scenario, entry)
        unsent = ctypes.c_size_t()
        LIBRARY.rd_kafka_mock_broker_error_stack_cnt(mock, 1, api, ctypes.byref(unsent))
        return f"the code was never sent ({outcome})" if unsent.value else outcome


def main() -> None:
    java = Java()
    clients = {"librdkafka": librdkafka, "java": java.run}
    with ThreadPoolExecutor(AT_ONCE) as pool:
        trials = {
            (api, code, name): pool.submit(
                trial, client, SCENARIO_OF[api], java.numbers[api], java.numbers[code]
            )
            for api, code in map(str.split, sys.stdin)
            for name, client in clients.items()
            # The mock cluster aborts on the heartbeats of Java's newer consumer.
            if (name, api) != ("java", "ConsumerGroupHeartbeat")
        }
        for names, running in trials.items():
            if running.result() != OK:
                print(*names, running.result(), flush=True)
    java.process.kill()


if __name__ == "__main__":
    main()
