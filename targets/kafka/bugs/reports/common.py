"""What the reproductions share: a temporary Apache Kafka on loopback, and single requests to it.

They need Java, kafka-python 3.0, and Kafka's jars in $KAFKA_HOME/libs. Each exits with 0 if it has
shown its bug. With KEEP=1, the brokers' data and logs are not deleted.
"""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, NoReturn

from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition, errors
from kafka.admin import NewTopic
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.parser import KafkaProtocol
from kafka.protocol.producer import (
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    ProduceRequest,
)
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

# A key and a value.
Record = tuple[bytes, bytes | None]

FILLER: Record = (b"filler", b"x")
LATEST = -1
PREFERRED_ELECTION = 0
TRANSACTION_STATE = TopicPartition("__transaction_state", 0)
JAVA = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]

QUICK_CLEANER = """
    log.cleaner.backoff.ms=200
    log.index.size.max.bytes=16384
"""
# As a follower, this broker gets new records only every 20 s.
SLOW_FOLLOWER = """
    replica.fetch.min.bytes=1000000
    replica.fetch.wait.max.ms=20000
"""
# This only widens a window of 5 s.
RARE_CHECKPOINTS = "replica.high.watermark.checkpoint.interval.ms=600000"
SHORT_SEGMENTS = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 180
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"error: timed out waiting until {what}")
        time.sleep(0.2)


def check(error_code: int) -> None:
    if error_code:
        raise errors.for_code(error_code)


class Connection:
    """Requests to one broker, without the retries of a client, which would hide brief states."""

    def __init__(self, address: tuple[str, int], timeout: float) -> None:
        self.socket = socket.create_connection(address, timeout)
        self.protocol = KafkaProtocol(client_id="witness")

    def close(self) -> None:
        self.socket.close()

    def send(self, request: Any) -> None:
        self.protocol.send_request(request)
        self.socket.sendall(self.protocol.send_bytes())

    def request(self, request: Any) -> Any:
        self.send(request)
        return self.receive()

    def receive(self) -> Any:
        while data := self.socket.recv(65536):
            for _, response in self.protocol.receive_bytes(data):
                return response
        raise ConnectionResetError("the broker closed the connection")


class Cluster:
    """Broker 1 is also the controller."""

    def __init__(self, home: str, folder: Path) -> None:
        self.java = [*JAVA, "-cp", f"{home}/libs/*"]
        self.folder = folder
        self.addresses = [f"127.0.0.1:{free_port()}" for _ in range(4)]
        self.running: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, node: int, settings: str = "") -> None:
        if not self.try_to_start(node, settings):
            sys.exit(f"error: broker {node} has exited:\n{self.log_of(node)[-2000:]}")

    def try_to_start(self, node: int, settings: str = "") -> bool:
        """Returns false if the broker exits. It keeps the settings of its first start."""
        config, log = (self.folder / f"{node}.{end}" for end in ("properties", "log"))
        if not config.exists():
            controller = f",CONTROLLER://{self.addresses[0]}" if node == 1 else ""
            config.write_text(f"""
                node.id={node}
                process.roles=broker{",controller" if node == 1 else ""}
                listeners=PLAINTEXT://{self.addresses[node]}{controller}
                controller.listener.names=CONTROLLER
                controller.quorum.voters=1@{self.addresses[0]}
                log.dirs={self.folder}/data{node}
                log.cleaner.dedupe.buffer.size=8388608
                offsets.topic.num.partitions=1
                transaction.state.log.num.partitions=1
                transaction.state.log.replication.factor=1
                transaction.state.log.min.isr=1
                {settings}
            """)
            tool = ["kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c"]
            subprocess.run([*self.java, *tool, config], check=True, capture_output=True)
        command = [*self.java, "-Dorg.apache.logging.log4j.level=INFO", "kafka.Kafka", str(config)]
        with log.open("w") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output)
        self.running[node] = process

        def has_started_or_exited() -> bool:
            return "Server started" in self.log_of(node) or process.poll() is not None

        wait_until(f"broker {node} has started", has_started_or_exited)
        return process.poll() is None

    def fails_to_start(self, node: int, message: str) -> bool:
        """Whether the broker exits with this message. It is down afterwards in any case."""
        if self.try_to_start(node):
            self.kill(node)
            return False
        return message in self.log_of(node)

    def log_of(self, node: int) -> str:
        """What a broker has logged since its last start."""
        return (self.folder / f"{node}.log").read_text()

    def stop(self, node: int) -> None:
        self.running[node].terminate()
        self.running.pop(node).wait()

    def kill(self, node: int) -> None:
        self.running[node].kill()
        self.running.pop(node).wait()

    def connect(self, node: int) -> closing[Connection]:
        host, port = self.addresses[node].split(":")
        return closing(Connection((host, int(port)), 60))

    def request(self, node: int, message: Any) -> Any:
        with self.connect(node) as connection:
            return connection.request(message)

    def admin(self) -> closing[KafkaAdminClient]:
        return closing(KafkaAdminClient(bootstrap_servers=self.addresses[1]))

    def isr(self, partition: TopicPartition) -> list[int]:
        topics = self.request(1, MetadataRequest(version=1, topics=None)).topics
        topic = next(topic for topic in topics if topic.name == partition.topic)
        return list(topic.partitions[0].isr_nodes)

    def elect(self, partition: TopicPartition, replicas: list[int]) -> None:
        """Assigns these replicas, and makes the first one the leader in a clean election."""
        with self.admin() as client:
            client.alter_partition_reassignments({partition: replicas})
            wait_until("all replicas are in sync", lambda: set(self.isr(partition)) == {*replicas})
            client.elect_leaders(PREFERRED_ELECTION, {partition.topic: [partition.partition]})


def batch(
    records: list[Record], producer: int = -1, sequence: int = -1, transactional: bool = False
) -> bytes:
    epoch = -1 if producer < 0 else 0
    builder = DefaultRecordBatchBuilder(2, 0, transactional, producer, epoch, sequence, 1 << 20)
    for offset, (key, value) in enumerate(records):
        builder.append(offset, None, key, value, [])
    return bytes(builder.build())


class Log:
    """A new topic with one partition. Nothing is retried, so that every error shows."""

    def __init__(
        self, cluster: Cluster, topic: str, replicas: list[int], settings: dict[str, str]
    ) -> None:
        self.cluster, self.topic = cluster, topic
        self.partition = TopicPartition(topic, 0)
        with cluster.admin() as client:
            client.create_topics([NewTopic(topic, -1, -1, {0: replicas}, settings)])
        self.await_leader(replicas[0])

    def await_leader(self, node: int) -> None:
        self.leader = node
        wait_until(f"broker {node} leads", lambda: self.fetch().error_code == 0)

    def isr(self) -> list[int]:
        return self.cluster.isr(self.partition)

    def produce(self, records: bytes, transactional_id: str | None = None, acks: int = -1) -> int:
        """Returns the error code."""
        message = ProduceRequest(
            version=7,
            transactional_id=transactional_id,
            acks=acks,
            timeout_ms=60_000,
            topic_data=[(self.topic, [(0, records)])],
        )
        response = self.cluster.request(self.leader, message)
        return int(response.responses[0].partition_responses[0].error_code)

    def append(self, *records: Record, acks: int = -1) -> None:
        check(self.produce(batch(list(records)), acks=acks))

    def fetch(self) -> Any:
        """The first segment, as a read_committed consumer gets it."""
        start = FetchRequest.FetchTopic.FetchPartition(
            partition=0, fetch_offset=0, partition_max_bytes=1 << 20
        )
        message = FetchRequest(
            version=4,
            replica_id=-1,
            max_wait_ms=0,
            min_bytes=0,
            max_bytes=1 << 20,
            isolation_level=1,
            topics=[FetchRequest.FetchTopic(topic=self.topic, partitions=[start])],
        )
        return self.cluster.request(self.leader, message).responses[0].partitions[0]

    def await_markers(self) -> None:
        def is_stable() -> bool:
            response = self.fetch()
            return bool(response.last_stable_offset == response.high_watermark)

        wait_until("no transaction is open", is_stable)

    def committed_keys(self) -> set[bytes]:
        consumer = KafkaConsumer(
            bootstrap_servers=self.cluster.addresses[self.leader],
            isolation_level="read_committed",
            auto_offset_reset="earliest",
            consumer_timeout_ms=10_000,
        )
        with closing(consumer):
            consumer.assign([self.partition])
            state = {record.key: record.value for record in consumer}
        return {key for key, value in state.items() if value is not None}

    def offsets(self) -> list[int]:
        """The offsets of the records and markers in the first segment."""
        batches = iter(MemoryRecords(self.fetch().records).next_batch, None)
        return [record.offset for records in batches for record in records]

    def end_offset(self, node: int) -> int | None:
        """Returns None unless that broker leads the partition."""
        latest = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition(
            partition_index=0, timestamp=LATEST
        )
        message = ListOffsetsRequest(version=1, replica_id=-1, topics=[(self.topic, [latest])])
        response = self.cluster.request(node, message).topics[0].partitions[0]
        return None if response.error_code else int(response.offset)


class Writer:
    """An idempotent producer. With a name, it is transactional, in transaction version 1."""

    def __init__(self, log: Log, name: str | None = None, coordinator: int = 1) -> None:
        self.log, self.name, self.id, self.sequence = log, name, -1, 0
        self.coordinator = coordinator
        wait_until("the producer has an id", self.init)

    def ask(self, kind: Any, **fields: Any) -> Any:
        message = kind(version=1, transactional_id=self.name, **fields)
        return self.log.cluster.request(self.coordinator, message)

    def init(self) -> bool:
        self.id = self.ask(InitProducerIdRequest, transaction_timeout_ms=600_000).producer_id
        return self.id >= 0

    def next_batch(self, record: Record) -> bytes:
        self.sequence += 1
        return batch([record], self.id, self.sequence - 1, self.name is not None)

    def first_request(self, _record: Record) -> Any:
        """What a transaction with this record begins with."""
        return AddPartitionsToTxnRequest(
            version=1,
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=0,
            v3_and_below_topics=[(self.log.topic, [0])],
        )

    def begin(self) -> None:
        def is_added() -> bool:
            response = self.log.cluster.request(self.coordinator, self.first_request(FILLER))
            topic = response.results_by_topic_v3_and_below[0]
            return bool(topic.results_by_partition[0].partition_error_code == 0)

        wait_until("the transaction has begun", is_added)

    def write(self, record: Record) -> bytes:
        """Begins a transaction with this record, and returns its batch."""
        self.begin()
        records = self.next_batch(record)
        check(self.log.produce(records, self.name))
        return records

    def end(self, *, commit: bool) -> None:
        response = self.ask(EndTxnRequest, producer_id=self.id, producer_epoch=0, committed=commit)
        check(response.error_code)


class Version2Writer(Writer):
    """Its Produce request adds the partition, and the end of a transaction raises its epoch."""

    epoch = 0

    def next_batch(self, record: Record) -> bytes:
        builder = DefaultRecordBatchBuilder(2, 0, True, self.id, self.epoch, 0, 1 << 20)
        builder.append(0, None, *record, [])
        return bytes(builder.build())

    def first_request(self, record: Record) -> Any:
        return ProduceRequest(
            version=12,
            transactional_id=self.name,
            acks=-1,
            timeout_ms=60_000,
            topic_data=[(self.log.topic, [(0, self.next_batch(record))])],
        )

    def write(self, record: Record) -> bytes:
        message = self.first_request(record)

        def is_written() -> bool:
            response = self.log.cluster.request(self.log.leader, message)
            return bool(response.responses[0].partition_responses[0].error_code == 0)

        wait_until("the record is written", is_written)
        return self.next_batch(record)

    def end_request(self, *, commit: bool) -> EndTxnRequest:
        return EndTxnRequest(
            version=5,
            transactional_id=self.name,
            producer_id=self.id,
            producer_epoch=self.epoch,
            committed=commit,
        )

    def end(self, *, commit: bool) -> None:
        response = self.log.cluster.request(self.coordinator, self.end_request(commit=commit))
        check(response.error_code)
        self.epoch = response.producer_epoch


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class LoopDisk:
    """A power loss keeps all that the file system has written to its device, and nothing else."""

    def __init__(self, folder: Path, file_system: str) -> None:
        self.folder, self.image = folder, folder.with_suffix(".image")
        folder.mkdir()
        run("truncate", "--size=512M", self.image)
        run(f"mkfs.{file_system}", "-q", self.image)
        run("mount", "-o", "loop", self.image, folder)

    def write_back(self, segment: Path) -> None:
        run("sync", "--file-system", segment)

    def commit_journal(self) -> None:
        """Any fsync does that, and ext4 does it every 5 s by itself."""
        with (self.folder / "unrelated").open("w") as file:
            os.fsync(file.fileno())

    def lose_power(self) -> None:
        copy = self.image.with_suffix(".copy")
        run("cp", self.image, copy)
        run("umount", self.folder)
        run("mount", "-o", "loop", copy, self.folder)

    def close(self) -> None:
        # Lazily, because the broker may still run.
        run("umount", "--lazy", self.folder)


def reproduce(shows_bug: Callable[[Cluster], bool], settings: str = "") -> NoReturn:
    """Starts broker 1 with these settings, runs the reproduction, and exits."""
    home = os.environ.get("KAFKA_HOME", "")
    if not home or not Path(home, "libs").is_dir():
        sys.exit("error: set KAFKA_HOME to a folder with Apache Kafka's jars in libs/")
    cluster = Cluster(home, Path(tempfile.mkdtemp(prefix="kafka-")))
    try:
        cluster.start(1, settings)
        # Broker 1 is alone so far, and so becomes the transaction coordinator.
        find = FindCoordinatorRequest(version=1, key="any", key_type=1)
        wait_until("there is a coordinator", lambda: cluster.request(1, find).error_code == 0)
        is_shown = shows_bug(cluster)
    finally:
        for node in list(cluster.running):
            cluster.kill(node)
        if os.environ.get("KEEP") == "1":
            print(f"the brokers' data and logs are in {cluster.folder}")
        else:
            shutil.rmtree(cluster.folder)
    sys.exit(0 if is_shown else 1)
