"""Enough of PostgreSQL's protocol for simple queries. Starting psql for each would cost more."""

import io
import socket
import struct
from pathlib import Path

PROTOCOL_VERSION = 3 << 16


class PostgresError(Exception):
    """The server has answered with an error."""


def _with_length(body: bytes) -> bytes:
    return struct.pack("!i", len(body) + 4) + body


def _columns(row: bytes) -> list[str]:
    stream = io.BytesIO(row)
    (count,) = struct.unpack("!h", stream.read(2))
    columns = []
    for _ in range(count):
        (size,) = struct.unpack("!i", stream.read(4))
        columns.append(stream.read(size).decode())
    return columns


class PostgresClient:
    def __init__(self, path: Path) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(str(path))
        self._input = self._socket.makefile("rb")
        greeting = struct.pack("!i", PROTOCOL_VERSION) + b"user\0postgres\0\0"
        self._socket.sendall(_with_length(greeting))
        self._rows_until_ready()

    def query(self, sql: str) -> list[list[str]]:
        self._socket.sendall(b"Q" + _with_length(sql.encode() + b"\0"))
        return self._rows_until_ready()

    def close(self) -> None:
        self._input.close()
        self._socket.close()

    def _read(self, size: int) -> bytes:
        data = self._input.read(size)
        if len(data) < size:
            raise ConnectionError("PostgreSQL has closed the connection")
        return data

    def _rows_until_ready(self) -> list[list[str]]:
        rows: list[list[str]] = []
        while True:
            kind, size = struct.unpack("!ci", self._read(5))
            body = self._read(size - 4)
            if kind == b"Z":
                return rows
            if kind == b"E":
                raise PostgresError(body.replace(b"\0", b" ").decode())
            if kind == b"D":
                rows.append(_columns(body))
