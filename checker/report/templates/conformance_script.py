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
from typing import Any, NoReturn

PREFIX = f"repro-{uuid.uuid4().hex[:6]}-"
ERRORS: dict[int, str] = {}
LAYOUTS: dict[tuple[str, int], tuple[int, bool, Any, Any]] = {}
LOOKUPS: dict[str, int] = {}
RETRIABLE: set[str] = set()

# CASE
# What follows is the same in every script: a small client. Bytes are hexadecimal strings.

SECONDS = 10
UNSUPPORTED_VERSION = (35).to_bytes(2, "big")
API_RANGE = {"api_key": "int16", "min_version": "int16", "max_version": "int16"}
API_VERSIONS_V0 = {"error_code": "int16", "api_keys": [API_RANGE]}
LAYOUTS["ApiVersions", 0] = (18, False, {}, API_VERSIONS_V0)
CONNECTIONS: dict[tuple[str, int], socket.socket] = {}
WRITTEN: list[str] = []
# The requests that prepare the check, and have got an unexpected error.
REFUSED: list[str] = []


class Failure(Exception):
    """The broker does not behave like Apache Kafka."""


def cannot_tell(why: str) -> NoReturn:
    print(why, file=sys.stderr)
    sys.exit(2)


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
        if api != "ApiVersions" and is_unadvertised(address, key, version):
            cannot_tell(f"This broker does not advertise {api} v{version}.")
        raise Failure(f"{api} v{version} gets no response") from error
    if response.integer(4) != 7:
        raise Failure("the response has another correlation id than its request")
    if is_flexible and api != "ApiVersions":
        response.skip_tags({})
    if api == "ApiVersions" and response.getvalue()[4:6] == UNSUPPORTED_VERSION:
        # A client must be able to read this refusal, so it always has version 0 (KIP-511).
        return response.decode(API_VERSIONS_V0, False)
    return response.decode(of_response, is_flexible)


def is_unadvertised(address: tuple[str, int], key: int, version: int) -> bool:
    try:
        response = exchange(address, "ApiVersions", 0, {})
    except (OSError, Failure):
        return False  # The request may have brought the broker down.
    due = {"api_key": key, "min_version": {"$most": version}, "max_version": {"$least": version}}
    return matches(response, {"error_code": "NONE", "api_keys": {"$not": {"$has": [due]}}})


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
        try:
            address = address_of(to)
        except Failure as failure:
            cannot_tell(f"The {to[0]} cannot be found: {failure}.")
        response = exchange(address, api, version, request) if address else None
        is_final = error_of(response) == expected or error_of(response) not in RETRIABLE
        if address and (is_final or time.monotonic() > deadline):
            break
        # A topic that is created on request may wait longer for its leaders.
        if time.monotonic() > deadline + 2 * SECONDS:
            cannot_tell(f"No broker is the {to[0]}.")
        time.sleep(0.1)
    print(f"{api} v{version}: {error_of(response)}")
    if api == "Produce" and error_of(response) == "NONE":
        WRITTEN.append(request["topic_data"][0]["partition_data"][0]["records"])
    return response


def prepare(to: list[Any], api: str, version: int, request: Any, expected: str = "NONE") -> Any:
    """Sends a request that leads up to the check. Its failure says nothing about the rule."""
    try:
        response = send(to, api, version, request, expected)
    except Failure as failure:
        cannot_tell(f"The check was not reached: {failure}.")
    if error_of(response) not in ("NONE", expected):
        REFUSED.append(f"{api} v{version} returned {error_of(response)}")
        # After another error the check may pass: a correct broker refuses what a faulty one took.
        # But a member without an assignment would be refused later for the wrong reason.
        if api == "SyncGroup" or error_of(response) in RETRIABLE | {"UNKNOWN_SERVER_ERROR"}:
            cannot_tell(f"The check was not reached: {REFUSED[-1]}.")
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


OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    "$least": lambda got, bound: got >= bound,
    "$most": lambda got, bound: got <= bound,
    "$not": lambda got, pattern: not matches(got, pattern),
    "$each": lambda got, pattern: all(matches(element, pattern) for element in got),
    "$has": lambda got, patterns: all(any(matches(one, due) for one in got) for due in patterns),
}


def matches(got: Any, pattern: Any) -> bool:
    """A pattern has only some fields, and may have those of other versions."""
    if isinstance(pattern, dict) and pattern.keys() & OPERATORS.keys():
        return got is not None and all(OPERATORS[name](got, pattern[name]) for name in pattern)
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
        cannot_tell(f"usage: {sys.argv[0]} HOST:PORT")
    try:
        case()
    except Failure as failure:
        if REFUSED:
            cannot_tell(f"The check could not be prepared: {REFUSED[0]}.")
        sys.exit(f"FAILS: {failure}. {expected}")
    except OSError as error:
        cannot_tell(f"A broker cannot be reached: {error}")
    print("PASSES")


# RECORDS
CODECS: dict[int, Callable[[bytes], bytes]] = {0: bytes, 1: gzip.decompress}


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


def decompress(attributes: int, data: bytes) -> bytes:
    if attributes & 7 not in CODECS:
        cannot_tell(f"This script cannot read the codec {attributes & 7}.")
    try:
        return CODECS[attributes & 7](data)
    except (OSError, EOFError, IndexError, zlib.error) as error:
        raise Failure("a batch cannot be decompressed") from error


def batches_of(data: bytes) -> Iterator[bytes]:
    while len(data) > 16 and len(data) >= (size := 12 + Reader(data[8:]).integer(4)) > 16:
        yield data[:size]
        data = data[size:]


def messages_of(entry: bytes) -> list[dict[str, Any]]:
    """The records of a message in format 0 or 1."""
    ensure(entry[12:16] == zlib.crc32(entry[16:]).to_bytes(4, "big"), "a wrong checksum")
    offset = Reader(entry).integer(8)
    reader = Reader(entry[18 + 8 * entry[16] :])
    reader.take(max(reader.integer(4), 0))  # Its key.
    value = reader.take(max(reader.integer(4), 0))
    if entry[17] & 7 == 0:
        return [{"offset": offset, "value": value}]
    inner = [one for part in batches_of(decompress(entry[17], value)) for one in messages_of(part)]
    # In format 1, inner offsets are relative, and the outer one is the last (KIP-31).
    base = offset - at(inner, -1, "offset") if entry[16] else 0
    return [message | {"offset": base + message["offset"]} for message in inner]


def records_of(batch: bytes) -> Iterator[dict[str, Any]]:
    def number() -> int:
        zigzag = reader.varint()
        return zigzag >> 1 ^ -(zigzag & 1)

    def field() -> bytes | None:
        return None if (count := number()) < 0 else reader.take(count)

    ensure(batch[17:21] == crc32c(batch[21:]), "a batch with a wrong checksum")
    base = Reader(batch).integer(8)
    first_time = Reader(batch[27:]).integer(8)
    whole = Reader(decompress(batch[22], batch[61:]))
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
    for batch in batches_of(data):
        if batch[16] < 2:
            taken += [message for message in messages_of(batch) if message["offset"] >= offset]
            offset = max(offset, Reader(batch).integer(8) + 1)
            continue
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
    batches = batches_of(bytes.fromhex("".join(WRITTEN)))
    written = [record for batch in batches for record in records_of(batch)]
    ensure(len(records) == len(written), f"{len(records)} of {len(written)} records")
    for got, sent in zip(records, written):
        ensure(got == sent | {"offset": got["offset"]}, got)


# CODECS
def little_endian(reader: Reader, size: int) -> int:
    return int.from_bytes(reader.take(size), "little")


def repeat(plain: bytearray, distance: int, count: int) -> None:
    for _ in range(count):
        plain.append(plain[-distance])


def snappy(data: bytes) -> bytes:
    reader = Reader(data)
    plain = bytearray()
    if data.startswith(b"\x82SNAPPY"):
        reader.take(16)  # The header of the Java client's framing.
        while reader.tell() < len(data):
            plain += snappy(reader.take(reader.integer(4)))
        return bytes(plain)
    size = reader.varint()
    while len(plain) < size:
        count, kind = divmod(little_endian(reader, 1), 4)
        if kind == 0:
            plain += reader.take(1 + (count if count < 60 else little_endian(reader, count - 59)))
        elif kind == 1:
            repeat(plain, count >> 3 << 8 | little_endian(reader, 1), 4 + count % 8)
        else:
            repeat(plain, little_endian(reader, 2 if kind == 2 else 4), 1 + count)
    return bytes(plain)


def lz4(data: bytes) -> bytes:
    def extended(count: int) -> int:
        goes_on = count == 15
        while goes_on:
            byte = little_endian(block, 1)
            count += byte
            goes_on = byte == 255
        return count

    has_size = data[4] & 8
    has_checksums = data[4] & 16
    frame = Reader(data[15 if has_size else 7 :])
    plain = bytearray()
    while header := little_endian(frame, 4):
        is_plain, size = divmod(header, 1 << 31)
        block = Reader(frame.take(size))
        frame.take(4 if has_checksums else 0)
        if is_plain:
            plain += block.read()
        while block.tell() < size:
            literals, repeated = divmod(little_endian(block, 1), 16)
            plain += block.take(extended(literals))
            if block.tell() < size:
                repeat(plain, little_endian(block, 2), 4 + extended(repeated))
    return bytes(plain)


CODECS.update({2: snappy, 3: lz4})
