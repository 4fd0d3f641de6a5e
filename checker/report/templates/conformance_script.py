import base64
import gzip
import io
import json
import re
import socket
import sys
import time
import uuid
import zlib
from collections.abc import Callable, Iterator
from typing import Any

PREFIX = f"repro-{uuid.uuid4().hex[:6]}-"
ERRORS: dict[int, str] = {}
LAYOUTS: dict[tuple[str, int], tuple[int, bool, Any, Any]] = {}
LOOKUPS: dict[str, int] = {}
RETRIABLE: set[str] = set()

# CASE
# What follows is the same in every script: a small client. Bytes are hexadecimal strings.

SECONDS = 10
CONNECTIONS: dict[tuple[str, int], socket.socket] = {}
WRITTEN: list[str] = []


class Failure(Exception):
    """The broker does not behave like Apache Kafka."""


def define(api: str, key: int, version: int, is_flexible: bool, *layouts: str) -> None:
    request, response = (json.loads(re.sub(r"[\w?!]+", r'"\g<0>"', text)) for text in layouts)
    LAYOUTS[api, version] = (key, is_flexible, request, response)


def inflate(text: str) -> str:
    return zlib.decompress(base64.b64decode(text)).decode()


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(kind: Any, value: Any, is_flexible: bool, is_nullable: bool = False) -> bytes:
    def length(count: int, size: int) -> bytes:
        return varint(count + 1) if is_flexible else count.to_bytes(size, "big", signed=True)

    if value is None and is_nullable:
        return length(-1, 2 if kind == "string" else 4)
    if isinstance(kind, list):
        elements = [encode(kind[0], element, is_flexible) for element in value or []]
        return length(len(elements), 4) + b"".join(elements)
    if isinstance(kind, dict):
        names = [name for name in kind if not name.endswith("!")]
        fields = [encode(kind[n], value.get(n.rstrip("?")), is_flexible, "?" in n) for n in names]
        return b"".join(fields) + b"\0" * is_flexible
    if kind in ("string", "bytes"):
        data = (value or "").encode() if kind == "string" else bytes.fromhex(value or "")
        return length(len(data), 2 if kind == "string" else 4) + data
    if kind == "uuid":
        return bytes.fromhex(value or "00" * 16)
    return int(value or 0).to_bytes(1 if kind == "bool" else int(kind[3:]) // 8, "big", signed=True)


class Reader(io.BytesIO):
    def take(self, count: int, name: str = "") -> bytes:
        data = self.read(count)
        if len(data) != count:
            raise Failure(f"the response is malformed: {name or 'it'} is cut off")
        return data

    def integer(self, size: int, name: str = "") -> int:
        return int.from_bytes(self.take(size, name), "big", signed=True)

    def varint(self) -> int:
        byte = self.take(1)[0]
        return byte if byte < 128 else byte & 127 | self.varint() << 7

    def skip_tags(self, layout: dict[str, Any]) -> None:
        for _ in range(self.varint()):
            if name := layout.get(f"{self.varint()}!"):
                raise Failure(f"the response is malformed: this version has no {name}")
            self.take(self.varint())

    def decode(self, kind: Any, is_flexible: bool, name: str = "") -> Any:
        if isinstance(kind, dict):
            if name.endswith("?") and self.integer(1, name) < 0:
                return None
            names = [field for field in kind if not field.endswith("!")]
            fields = {n.rstrip("?"): self.decode(kind[n], is_flexible, n) for n in names}
            if is_flexible:
                self.skip_tags(kind)
            return fields
        if kind == "uuid":
            return self.take(16, name).hex()
        if kind == "bool":
            return self.integer(1, name) != 0
        if isinstance(kind, str) and kind.startswith("int"):
            number = self.integer(int(kind[3:]) // 8, name)
            return ERRORS.get(number, str(number)) if name.endswith("error_code") else number
        size = 2 if kind == "string" else 4
        count = self.varint() - 1 if is_flexible else self.integer(size, name)
        if count < 0:
            if not name.endswith("?"):
                raise Failure(f"the response is malformed: {name} is null")
            return None
        if isinstance(kind, list):
            elements = [self.decode(kind[0], is_flexible, name.rstrip("?")) for _ in range(count)]
            if isinstance(kind[0], dict):
                elements.sort(key=lambda part: part.get("partition_index", part.get("index", 0)))
            return elements
        data = self.take(count, name)
        return data.decode(errors="replace") if kind == "string" else data.hex()


def exchange(address: tuple[str, int], api: str, version: int, request: Any) -> Any:
    key, is_flexible, of_request, of_response = LAYOUTS[api, version]
    header = key.to_bytes(2, "big") + version.to_bytes(2, "big") + b"\0\0\0\7\0\7harness"
    frame = header + b"\0" * is_flexible + encode(of_request, request, is_flexible)
    if address not in CONNECTIONS:
        CONNECTIONS[address] = socket.create_connection(address, timeout=15)
    CONNECTIONS[address].settimeout(25 if api == "JoinGroup" else 15)
    try:
        CONNECTIONS[address].sendall(len(frame).to_bytes(4, "big") + frame)
        stream = CONNECTIONS[address].makefile("rb")
        response = Reader(stream.read(Reader(stream.read(4)).integer(4)))
    except (OSError, Failure) as error:
        del CONNECTIONS[address]
        raise Failure(f"{api} v{version} gets no response") from error
    if response.integer(4) != 7:
        raise Failure("the response has another correlation id than its request")
    if is_flexible and api != "ApiVersions":
        response.skip_tags({})
    return response.decode(of_response, is_flexible)


def error_of(part: Any) -> str:
    """The first error code at any depth."""
    errors = [error_of(element) for element in part] if isinstance(part, list) else []
    if isinstance(part, dict):
        errors = [code for name, code in part.items() if name.endswith("error_code")]
        errors += [error_of(field) for field in part.values()]
    return next((code for code in errors if code != "NONE"), "NONE")


def address_of(to: list[Any]) -> tuple[str, int] | None:
    host, _, port = sys.argv[1].rpartition(":")
    bootstrap = (host.strip("[]"), int(port))
    if to[0] == "any":
        return bootstrap
    if to[0] == "coordinator":
        lookup = {"key_type": to[1], "key": to[2], "coordinator_keys": [to[2]]}
        found = exchange(bootstrap, "FindCoordinator", LOOKUPS["FindCoordinator"], lookup)
        found = found.get("coordinators", [found])[0]
        return (found["host"], found["port"]) if error_of(found) == "NONE" else None
    topics = [{"name": to[1]}] if to[0] == "leader" else []
    metadata = exchange(bootstrap, "Metadata", LOOKUPS["Metadata"], {"topics": topics})
    brokers = {known["node_id"]: (known["host"], known["port"]) for known in metadata["brokers"]}
    if to[0] == "controller":
        return brokers.get(metadata.get("controller_id"), bootstrap)
    own = [topic for topic in metadata["topics"] if topic["name"] == to[1]]
    partitions = own[0]["partitions"][to[2] :] if own else []
    return brokers.get(partitions[0]["leader_id"]) if partitions else None


def send(to: list[Any], api: str, version: int, request: Any, expected: str = "NONE") -> Any:
    """Sends a request, and repeats it after an error that passes by itself."""
    deadline = time.monotonic() + SECONDS
    while True:
        address = address_of(to)
        response = exchange(address, api, version, request) if address else None
        is_final = error_of(response) == expected or error_of(response) not in RETRIABLE
        if address and (is_final or time.monotonic() > deadline):
            break
        # A topic that is created on request may wait longer for its leaders.
        if time.monotonic() > deadline + 2 * SECONDS:
            raise Failure(f"no broker is the {to[0]}")
        time.sleep(0.1)
    print(f"{api} v{version}: {error_of(response)}")
    if api == "Produce" and error_of(response) == "NONE":
        WRITTEN.append(request["topic_data"][0]["partition_data"][0]["records"])
    return response


def at(part: Any, *path: Any) -> Any:
    for step in path:
        try:
            part = part[step]
        except (LookupError, TypeError) as error:
            raise Failure(
                f"the response lacks {path}, and has the error {error_of(part)}"
            ) from error
    return part


def matches(got: Any, pattern: Any) -> bool:
    """A pattern has only some fields, and may have those of other versions."""
    if isinstance(got, dict) and isinstance(pattern, dict):
        return all(matches(got[name], pattern[name]) for name in pattern if name in got)
    if isinstance(got, list) and isinstance(pattern, list):
        return len(got) == len(pattern) and all(map(matches, got, pattern))
    return bool(got == pattern)


def ensure(holds: bool, got: Any) -> None:
    if not holds:
        raise Failure(f"the broker returns {got!r:.600}")


def eventually(check: Callable[[], None]) -> None:
    """Repeats a check until it passes, since Kafka spreads many changes in the background."""
    deadline = time.monotonic() + SECONDS
    while time.monotonic() < deadline:
        try:
            return check()
        except Failure:
            time.sleep(1)
    return check()


def main(case: Callable[[], None], expected: str) -> None:
    if len(sys.argv) != 2 or not sys.argv[1].rpartition(":")[2].isdigit():
        print(f"usage: {sys.argv[0]} HOST:PORT", file=sys.stderr)
        sys.exit(2)
    try:
        case()
    except Failure as failure:
        sys.exit(f"FAILS: {failure}. {expected}")
    except OSError as error:
        print(f"A broker cannot be reached: {error}", file=sys.stderr)
        sys.exit(2)
    print("PASSES")


# RECORDS
def crc32c(data: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return (crc ^ 0xFFFFFFFF).to_bytes(4, "big")


def of_producer(producer_id: int, batch: str) -> str:
    data = bytearray.fromhex(batch)
    data[43:51] = producer_id.to_bytes(8, "big", signed=True)
    data[17:21] = crc32c(bytes(data[21:]))
    return data.hex()


def records_of(batch: bytes) -> Iterator[dict[str, Any]]:
    def number() -> int:
        zigzag = reader.varint()
        return zigzag >> 1 ^ -(zigzag & 1)

    def field() -> bytes | None:
        return None if (count := number()) < 0 else reader.take(count)

    if batch[16] != 2 or batch[22] & 7 > 1:
        print("This script reads only format 2, plain or with gzip.", file=sys.stderr)
        sys.exit(2)
    ensure(batch[17:21] == crc32c(batch[21:]), "a batch with a wrong checksum")
    base = Reader(batch).integer(8)
    first_time = Reader(batch[27:]).integer(8)
    whole = Reader(gzip.decompress(batch[61:]) if batch[22] & 7 else batch[61:])
    for _ in range(Reader(batch[57:]).integer(4)):
        reader = Reader(whole.take(whole.varint() >> 1, "a record"))
        reader.take(1)  # Its attributes.
        record: dict[str, Any] = {"timestamp": first_time + number(), "offset": base + number()}
        record |= {"key": field(), "value": field()}
        yield record | {"headers": [(field(), field()) for _ in range(number())]}


def consume(partition: Any, offset: int, isolation: int) -> tuple[list[dict[str, Any]], int]:
    """The records that a consumer at `offset` takes from a Fetch response, and its next offset."""
    ensure(error_of(partition) == "NONE", error_of(partition))
    data = bytes.fromhex(partition["records"] or "")
    taken = []
    aborting = set()
    ahead = (isolation == 1 and partition.get("aborted_transactions")) or []
    while len(data) > 16 and len(data) >= (size := 12 + Reader(data[8:]).integer(4)) > 16:
        batch = data[:size]
        data = data[size:]
        records = list(records_of(batch))
        last = Reader(batch).integer(8) + Reader(batch[23:]).integer(4)
        producer = Reader(batch[43:]).integer(8)
        aborting |= {abort["producer_id"] for abort in ahead if abort["first_offset"] <= last}
        ahead = [abort for abort in ahead if abort["first_offset"] > last]
        is_transactional = batch[22] & 16
        is_control = batch[22] & 32
        if is_control and any(marker["key"][2:4] == b"\0\0" for marker in records):
            aborting.discard(producer)
        if not is_control and not (is_transactional and producer in aborting):
            taken += [record for record in records if record["offset"] >= offset]
        offset = max(offset, last + 1)
    return taken, offset


def ensure_readable(partition: Any, newest_format: int) -> None:
    data = bytes.fromhex(partition["records"] or "")
    if error_of(partition) != "NONE" and newest_format < 2:
        return
    ensure(len(data) > 16, "no records")
    ensure(data[16] <= newest_format, f"message format {data[16]}")
    consume(partition, 0, 0)


def read(to: list[Any], version: int, request: Any, offset: int) -> list[dict[str, Any]]:
    """Repeats a Fetch request from `offset` to the end of the log."""
    records: list[dict[str, Any]] = []
    while True:
        request["topics"][0]["partitions"][0]["fetch_offset"] = offset
        partition = at(send(to, "Fetch", version, request), "responses", 0, "partitions", 0)
        taken, end = consume(partition, offset, request.get("isolation_level", 0))
        records += taken
        if end == offset or len(records) > 20_000:
            return records
        offset = end


def values_of(records: list[dict[str, Any]]) -> list[str]:
    values = [b"null" if record["value"] is None else record["value"] for record in records]
    return [value.decode(errors="replace").rstrip() for value in values]


def ensure_unchanged(records: list[dict[str, Any]]) -> None:
    """Fails unless these are the records that the script has written."""
    written = [record for batch in WRITTEN for record in records_of(bytes.fromhex(batch))]
    ensure(len(records) == len(written), f"{len(records)} of {len(written)} records")
    for got, sent in zip(records, written):
        ensure(got == sent | {"offset": got["offset"]}, got)
