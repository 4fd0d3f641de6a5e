#!/usr/bin/env python3
"""Shows two bugs of Apache Kafka with kafka-python alone; see docs/evidence/kafka-bugs.md.

It starts two brokers from $KAFKA_HOME/libs on loopback. The exit code is 0 if both bugs showed.
"""

import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import NewTopic


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 180
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"error: timed out waiting until {what}")
        time.sleep(0.2)


class Cluster:
    """Broker 1 is also the controller."""

    def __init__(self, home: str, folder: Path) -> None:
        self.java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{home}/libs/*"]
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

    def log_of(self, node: int) -> str:
        """What a broker has logged since its last start."""
        return (self.folder / f"{node}.log").read_text()

    def stop(self, node: int) -> None:
        self.running[node].terminate()
        self.running.pop(node).wait()

    def kill(self, node: int) -> None:
        self.running[node].kill()
        self.running.pop(node).wait()

    def create(self, topic: str, replicas: list[int], settings: dict[str, str]) -> TopicPartition:
        admin = KafkaAdminClient(bootstrap_servers=self.addresses[1])
        admin.create_topics([NewTopic(topic, -1, -1, {0: replicas}, settings)])
        admin.close()
        return TopicPartition(topic, 0)


@contextmanager
def temporary_cluster() -> Iterator[Cluster]:
    home = os.environ.get("KAFKA_HOME", "")
    if not Path(home, "libs").is_dir():
        sys.exit("error: set KAFKA_HOME to a folder with Apache Kafka's jars in libs/")
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(home, Path(folder))
        try:
            yield cluster
        finally:
            for node in list(cluster.running):
                cluster.kill(node)


def search_misses_a_later_segment(cluster: Cluster) -> bool:
    partition = cluster.create("search", [1], {"segment.ms": "1000"})
    servers, now = cluster.addresses[1], int(time.time() * 1000)
    producer = KafkaProducer(bootstrap_servers=servers)
    # The third record begins a new segment.
    for ahead in (500, 0, 5000):
        producer.send("search", b"x", timestamp_ms=now + ahead).get(60)
    KafkaAdminClient(bootstrap_servers=servers).delete_records({partition: 1})
    found = KafkaConsumer(bootstrap_servers=servers).offsets_for_times({partition: now + 100})
    print(f"a search that must find offset 2 found {found[partition]}")
    return found[partition] is None


def commit_marker_is_skipped(cluster: Cluster) -> bool:
    producer = KafkaProducer(bootstrap_servers=cluster.addresses[1], transactional_id="writer")
    # Broker 1 is alone so far, and so becomes the coordinator.
    producer.init_transactions()
    cluster.start(2)
    partition = cluster.create("marker", [2], {})
    for value in (b"committed while offline", b"aborted", b"committed"):
        producer.begin_transaction()
        producer.send("marker", value).get(60)
        if value == b"aborted":
            producer.abort_transaction()
        elif value == b"committed":
            producer.commit_transaction()
        else:
            cluster.stop(2)
            producer.commit_transaction()
            cluster.start(2)
    consumer = KafkaConsumer(
        bootstrap_servers=cluster.addresses[1],
        isolation_level="read_committed",
        auto_offset_reset="earliest",
        consumer_timeout_ms=10_000,
    )
    consumer.assign([partition])
    values = [record.value for record in consumer]
    print(f"of two committed transactions, a read_committed consumer got {values}")
    return values == [b"committed"]


def main() -> int:
    with temporary_cluster() as cluster:
        cluster.start(1)
        shown = [search_misses_a_later_segment(cluster), commit_marker_is_skipped(cluster)]
    return 0 if all(shown) else 1


if __name__ == "__main__":
    sys.exit(main())
