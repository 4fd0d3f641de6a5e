"""Databases that store numbered values, and that can be killed at any moment."""

import base64
import http.client
import json
import os
import pwd
import select
import signal
import socket
import sqlite3
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from postgres_client import PostgresClient, PostgresError

START_SECONDS = 60
POLL_SECONDS = 0.03

Writer = Callable[[int, str], None]


class BrokenError(Exception):
    """The program cannot start, or cannot read its data."""


class Program(ABC):
    """Its data is in `data`, on our disk. Its logs and sockets are in `scratch`."""

    data: Path
    scratch: Path

    def __init__(self, name: str, is_safe: bool) -> None:
        self.name = name
        self.is_safe = is_safe

    @abstractmethod
    def create(self) -> None:
        """Makes an empty database, and leaves it started."""

    @abstractmethod
    def recover(self) -> dict[int, str]:
        """Starts the program, and returns all that it holds."""

    @abstractmethod
    def connect(self) -> Writer:
        """Returns a function that returns once the program has acknowledged a write."""

    @abstractmethod
    def kill(self) -> None:
        """Kills all its processes, and waits until they are gone."""

    @abstractmethod
    def stop(self) -> None:
        """Ends it for good, if it runs."""


class Sqlite(Program):
    """It runs within the process that writes."""

    def __init__(self, journal_mode: str, synchronous: str) -> None:
        name = f"SQLite, journal_mode={journal_mode}, synchronous={synchronous}"
        super().__init__(name, is_safe=synchronous != "OFF")
        self._pragmas = (
            f"synchronous={synchronous}",
            f"journal_mode={journal_mode}",
            # The power must also go during checkpoints.
            "wal_autocheckpoint=10",
        )

    def _open(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self.data / "db", isolation_level=None)
        try:
            for pragma in self._pragmas:
                connection.execute(f"PRAGMA {pragma}")
        except sqlite3.DatabaseError:
            connection.close()
            raise
        return connection

    def create(self) -> None:
        self.data.mkdir()
        with closing(self._open()) as connection:
            connection.execute("CREATE TABLE writes (number INTEGER PRIMARY KEY, value TEXT)")

    def recover(self) -> dict[int, str]:
        try:
            with closing(self._open()) as connection:
                (integrity,) = connection.execute("PRAGMA integrity_check(1)").fetchone()
                if integrity != "ok":
                    raise BrokenError(integrity.splitlines()[-1])
                return dict(connection.execute("SELECT number, value FROM writes"))
        except sqlite3.DatabaseError as error:
            raise BrokenError(str(error)) from error

    def connect(self) -> Writer:
        connection = self._open()

        def write(number: int, value: str) -> None:
            connection.execute("INSERT INTO writes VALUES (?, ?)", (number, value))

        return write

    def kill(self) -> None:
        """It has no process of its own."""

    def stop(self) -> None:
        """It has no process of its own."""


class Server(Program):
    _process: subprocess.Popen[bytes] | None = None

    @abstractmethod
    def _is_ready(self) -> bool: ...

    def _start(self, command: Sequence[str | Path], user: int | None = None) -> None:
        log = self.scratch / "log"
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                command, stdout=output, stderr=output, cwd=self.scratch, user=user
            )
        deadline = time.monotonic() + START_SECONDS
        while not self._is_ready():
            if self._process.poll() is not None or time.monotonic() > deadline:
                last_lines = log.read_text(errors="replace").splitlines()[-5:]
                raise BrokenError("\n".join(["it does not start", *last_lines]))
            time.sleep(POLL_SECONDS)

    def kill(self) -> None:
        assert self._process
        pid = self._process.pid
        # PostgreSQL's children leave its process group. A stopped parent can start no more.
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        handles = [os.pidfd_open(int(child)) for child in children]
        for handle in handles:
            signal.pidfd_send_signal(handle, signal.SIGKILL)
        self._process.kill()
        self._process.wait()
        for handle in handles:
            select.select([handle], [], [])
            os.close(handle)

    def stop(self) -> None:
        if self._process:
            # On this signal, PostgreSQL still removes its shared memory.
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait()


class Postgres(Server):
    SETTINGS = (
        "listen_addresses=",
        "shared_buffers=1MB",
        "max_connections=5",
        "min_wal_size=2MB",
        "max_wal_size=4MB",
        "autovacuum=off",
        "max_logical_replication_workers=0",
        # A killed server would leave its segments in /dev/shm.
        "dynamic_shared_memory_type=mmap",
        # This spares an fsync of each of a thousand files. After a power loss none needs one.
        "recovery_init_sync_method=syncfs",
    )
    WRITES_PER_CHECKPOINT = 25

    def __init__(self, setting: str) -> None:
        super().__init__(f"PostgreSQL, {setting}", is_safe=setting != "fsync=off")
        self._setting = setting
        self._user = pwd.getpwnam("nobody").pw_uid if os.geteuid() == 0 else None

    def _client(self) -> PostgresClient:
        return PostgresClient(self.scratch / ".s.PGSQL.5432")

    def _is_ready(self) -> bool:
        # Polling with connections would make the server fork for each.
        return "ready to accept connections" in (self.scratch / "log").read_text()

    def _serve(self) -> None:
        settings = (*self.SETTINGS, self._setting, f"unix_socket_directories={self.scratch}")
        options = [f"--{setting}" for setting in settings]
        self._start(["postgres", "-D", self.data, "-p", "5432", *options], self._user)

    def create(self) -> None:
        self.data.mkdir(mode=0o700)
        if self._user is not None:
            os.chown(self.data, self._user, -1)
            os.chown(self.scratch, self._user, -1)
        options = ["--no-sync", "--no-locale", "--wal-segsize=1", "--auth=trust", "-U", "postgres"]
        command = ["initdb", *options, str(self.data)]
        subprocess.run(
            command, check=True, stdout=subprocess.DEVNULL, cwd=self.scratch, user=self._user
        )
        self._serve()
        with closing(self._client()) as client:
            client.query("CREATE TABLE writes (number integer PRIMARY KEY, value text)")
            client.query("CHECKPOINT")

    def recover(self) -> dict[int, str]:
        self._serve()
        try:
            with closing(self._client()) as client:
                rows = client.query("SELECT number, value FROM writes")
        except PostgresError as error:
            raise BrokenError(str(error)) from error
        return {int(number): value for number, value in rows}

    def connect(self) -> Writer:
        client = self._client()

        def write(number: int, value: str) -> None:
            if number % self.WRITES_PER_CHECKPOINT == 0:
                client.query("CHECKPOINT")
            client.query(f"INSERT INTO writes VALUES ({number}, '{value}')")

        return write

    def kill(self) -> None:
        # A power loss takes shared memory too. The other servers probe this segment when they
        # start, and this one would then refuse to, because the segment seems to be in use.
        key_and_id = (self.data / "postmaster.pid").read_text().splitlines()[6]
        super().kill()
        subprocess.run(["ipcrm", "--shmem-id", key_and_id.split()[1]], check=True)


def _two_free_ports() -> tuple[int, int]:
    address = ("127.0.0.1", 0)
    with socket.create_server(address) as first, socket.create_server(address) as second:
        return first.getsockname()[1], second.getsockname()[1]


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decode(text: str) -> str:
    return base64.b64decode(text).decode()


class Etcd(Server):
    """Before 3.4.21 and 3.5.5, a single member acknowledges writes that it has not yet synced."""

    OPTIONS = ("--heartbeat-interval=10", "--election-timeout=50", "--snapshot-count=100")

    def __init__(self, is_safe: bool) -> None:
        super().__init__("etcd" if is_safe else "etcd --unsafe-no-fsync", is_safe)
        self._port = 0
        self._peer_port = 0

    def _post(self, path: str, request: dict[str, str]) -> dict[str, Any]:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=START_SECONDS)
        with closing(connection):
            connection.request("POST", path, json.dumps(request))
            response = connection.getresponse()
            body = response.read()
        if response.status != http.HTTPStatus.OK:
            raise BrokenError(body.decode())
        reply: dict[str, Any] = json.loads(body)
        return reply

    def _is_ready(self) -> bool:
        # It listens early, and answers once it serves.
        try:
            self._post("/v3/maintenance/status", {})
        except ConnectionError:
            return False
        return True

    def _serve(self) -> None:
        clients = f"http://127.0.0.1:{self._port}"
        peers = f"http://127.0.0.1:{self._peer_port}"
        command = [
            "etcd",
            *self.OPTIONS,
            f"--data-dir={self.data}",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        ]
        if not self.is_safe:
            command.append("--unsafe-no-fsync")
        self._start(command)

    def create(self) -> None:
        self._port, self._peer_port = _two_free_ports()
        self._serve()

    def recover(self) -> dict[int, str]:
        self._serve()
        everything = {"key": _encode("\0"), "range_end": _encode("\0")}
        pairs = self._post("/v3/kv/range", everything).get("kvs", [])
        return {int(_decode(pair["key"])): _decode(pair["value"]) for pair in pairs}

    def connect(self) -> Writer:
        def write(number: int, value: str) -> None:
            self._post("/v3/kv/put", {"key": _encode(str(number)), "value": _encode(value)})

        return write


def configurations() -> dict[str, list[Program]]:
    sync_methods = ("fdatasync", "fsync", "open_datasync", "open_sync")
    return {
        "sqlite": [
            Sqlite("WAL", "FULL"),
            # Deleting the journal is the commit, and only EXTRA syncs the directory after that.
            Sqlite("DELETE", "EXTRA"),
            Sqlite("WAL", "OFF"),
            Sqlite("DELETE", "OFF"),
        ],
        "postgres": [
            *(Postgres(f"wal_sync_method={method}") for method in sync_methods),
            Postgres("fsync=off"),
        ],
        "etcd": [Etcd(is_safe=True), Etcd(is_safe=False)],
    }
