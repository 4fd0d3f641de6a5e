"""What the measuring scripts share: a few Kafka requests, and the brokers of `with-cluster`."""

import os
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

SCRATCH = Path(os.environ.get("SCRATCH") or sys.exit("start this by broker/compat/with-cluster"))
PORTS = [int(address.split(":")[1]) for address in os.environ["BROKERS"].split(",")]
TIMEOUT = 120
PRODUCE, LIST_OFFSETS, METADATA, CREATE_TOPICS = 0, 2, 3, 19


class Connection:
    def __init__(self, broker: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", PORTS[broker]), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream = self.socket.makefile("rb")

    def send(self, key: int, version: int, body: bytes) -> None:
        self.socket.sendall(struct.pack(">ihhih", 10 + len(body), key, version, 0, -1) + body)

    def receive(self) -> bytes:
        """The next response's body."""
        return self.stream.read(int.from_bytes(self.stream.read(4), "big"))[4:]


def call(broker: int, key: int, version: int, body: bytes) -> bytes:
    connection = Connection(broker)
    with connection.socket, connection.stream:
        connection.send(key, version, body)
        return connection.receive()


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def create_topic(name: str, partitions: int, configs: Mapping[str, object]) -> None:
    """Creates a topic with a replica on every broker."""
    settings = [string(key) + string(str(value)) for key, value in configs.items()]
    topic = string(name) + struct.pack(">ih", partitions, len(PORTS)) + array([]) + array(settings)
    body = array([topic]) + struct.pack(">i?", TIMEOUT * 1000, False)
    (error,) = struct.unpack_from(">h", call(0, CREATE_TOPICS, 2, body), 10 + len(name))
    if error:
        sys.exit(f"creating topic {name} failed with error code {error}")


def stat(broker: int) -> list[str]:
    """The fields of /proc/PID/stat from the state on."""
    try:
        return Path(f"/proc/{pid(broker)}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return ["X"]


def pid(broker: int) -> int:
    return int((SCRATCH / f"{broker}.pid").read_text())


def resident_megabytes(broker: int) -> float:
    return int(stat(broker)[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def stop(broker: int, how: signal.Signals) -> None:
    os.kill(pid(broker), how)
    # The last thread to exit releases the ports and the data directory.
    while (fields := stat(broker))[0] != "X" and (fields[0], fields[17]) != ("Z", "1"):
        time.sleep(0.05)
    (SCRATCH / f"{broker}.pid").unlink()


def restart(broker: int) -> None:
    """Returns when the broker is healthy."""
    subprocess.run([os.environ["CLUSTER"], "restart", str(broker)], check=True)
