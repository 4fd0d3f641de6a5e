"""Single requests to a cluster of one broker, which kafka-python encodes and decodes.

A full client would hide many defects, because it retries, filters records and chooses versions.
"""

import socket
import struct
import sys
import time
import uuid
from collections.abc import Callable
from functools import cache
from typing import Any

from kafka import errors
from kafka.protocol import admin, consumer, metadata, producer
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

Check = Callable[..., object]

# Each check by its name, with the result that Apache Kafka gives.
CHECKS: dict[str, tuple[Check, object]] = {}
# Unless a check names a version, it uses the advertised version that is nearest to these, or to 1.
USUAL_VERSIONS = {
    "Produce": 7,
    "Fetch": 6,
    "ListOffsets": 2,
    "CreateTopics": 2,
    "OffsetCommit": 3,
    "OffsetFetch": 3,
    "JoinGroup": 2,
    "InitProducerId": 3,
    "TxnOffsetCommit": 3,
}
NOT_READY = {
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "CONCURRENT_TRANSACTIONS",
}
TIMEOUT_SECONDS = 15
MEBIBYTE = 1 << 20
# Timestamps are given in milliseconds since this time.
ORIGIN = int(time.time() * 1000) - 60_000


class Refused(Exception):
    """A response has an error code, whose name is this exception's text."""


class Broken(Exception):
    """A response is missing or cannot be decoded."""


def expect(result: object) -> Callable[[Check], Check]:
    def register(check: Check) -> Check:
        CHECKS[check.__name__.replace("_", "-")] = (check, result)
        return check

    return register


def new_name() -> str:
    return f"check-{uuid.uuid4().hex[:12]}"


def class_of(name: str) -> Any:
    modules = (admin, consumer, metadata, producer)
    return next(getattr(module, name) for module in modules if hasattr(module, name))


def build(kind: Any, fields: dict[str, Any]) -> Any:
    """Turns nested dictionaries into kafka-python's structures."""
    built = dict(fields)
    for name, value in fields.items():
        if isinstance(value, list) and kind.fields[name].is_struct_array():
            built[name] = [build(kind.fields[name].data_class, element) for element in value]
    return kind(**built)


@cache
def advertised(api: str) -> range:
    for entry in ask("ApiVersions", 0).api_keys:
        if entry.api_key == class_of(f"{api}Request").API_KEY:
            return range(entry.min_version, entry.max_version + 1)
    return range(0)


def choose_version(api: str, version: int | None) -> int:
    if api == "ApiVersions":
        return version or 0
    choices = [choice for choice in advertised(api) if version in (None, choice)]
    if not choices:
        raise NotImplementedError(f"the broker does not advertise that version of {api}")
    return min(choices, key=lambda choice: abs(choice - USUAL_VERSIONS.get(api, 1)))


def exchange(frame: bytes, timeout: float = TIMEOUT_SECONDS) -> bytes:
    """Sends a request on a new connection to the address in the script's first argument."""
    host, _, port = sys.argv[1].rpartition(":")
    with socket.create_connection((host, int(port)), timeout) as connection:
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        with connection.makefile("rb") as stream:
            try:
                (size,) = struct.unpack(">i", stream.read(4))
                return stream.read(size)
            except TimeoutError:
                raise Broken("no response") from None
            except (struct.error, ConnectionResetError):
                raise Broken("a closed connection") from None


def send(api: str, version: int | None = None, client_id: str = "check", **fields: Any) -> Any:
    """Returns the response, whatever its error codes are."""
    version = choose_version(api, version)
    request = build(class_of(f"{api}Request"), {"version": version, **fields})
    request.with_header(client_id=client_id)
    timeout = TIMEOUT_SECONDS if request.expect_response() else 3
    data = exchange(bytes(request.encode(header=True)), timeout)
    try:
        return class_of(f"{api}Response").decode(data, version=version, header=True)
    except (struct.error, IndexError, ValueError):
        raise Broken(f"a malformed response to {api} v{version}") from None


def error_of(part: Any) -> str | None:
    """The name of the first error code at any depth."""
    for name in getattr(part, "fields", ()):
        value = getattr(part, name)
        if name.endswith("error_code") and value:
            return str(errors.for_code(value).message)
        if isinstance(value, list) and (error := next(filter(None, map(error_of, value)), None)):
            return error
    return None


def send_when_ready(api: str, version: int | None = None, **fields: Any) -> Any:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        response = send(api, version, **fields)
        if error_of(response) not in NOT_READY or time.monotonic() > deadline:
            return response
        time.sleep(0.2)


def ask(api: str, version: int | None = None, **fields: Any) -> Any:
    """Returns the response if it has no error."""
    response = send_when_ready(api, version, **fields)
    if error := error_of(response):
        raise Refused(error)
    return response


def outcome(action: Callable[[], object]) -> str:
    """For a request that a broker may refuse with any error code."""
    try:
        action()
    except Refused:
        return "refused"
    return "accepted"


def batch(
    values: str,
    times: tuple[int, ...] = (),
    sender: tuple[int, int, int] = (-1, -1, -1),
    transactional: bool = False,
    codec: int = 0,
) -> bytes:
    """A batch with one record for each word. `sender` has a producer id, epoch and sequence."""
    builder = DefaultRecordBatchBuilder(2, codec, transactional, *sender, MEBIBYTE)
    for index, value in enumerate(values.split()):
        builder.append(index, ORIGIN + times[index] if times else None, None, value.encode(), [])
    return bytes(builder.build())


def create_topic(name: str, version: int | None = None) -> Any:
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1}
    configs = [{"name": "retention.ms", "value": "86400000"}]
    return ask("CreateTopics", version, topics=[topic | {"configs": configs}], timeout_ms=10_000)


class Topic:
    """A new topic, of which the checks use partition 0."""

    def __init__(self, *batches: bytes) -> None:
        self.name = new_name()
        self.create()
        for records in batches:
            self.produce(records)

    def create(self) -> None:
        try:
            create_topic(self.name)
        except (NotImplementedError, Broken):
            send("Metadata", topics=[{"name": self.name}])
        # Apache Kafka creates the log shortly after its response.
        for _ in range(60):
            time.sleep(1)
            if outcome(self.fetch) == "accepted":
                return
        raise TimeoutError("the new topic cannot be read")

    def recreate(self) -> None:
        ask("DeleteTopics", topic_names=[self.name], timeout_ms=10_000)
        time.sleep(2)
        self.create()

    def only(self, **fields: Any) -> list[dict[str, Any]]:
        """A request's list of topics, with these fields for partition 0."""
        return [{"name": self.name, "partitions": [{"partition_index": 0, **fields}]}]

    def produce(self, records: bytes, partition: int = 0, **fields: Any) -> Any:
        data = {"name": self.name, "partition_data": [{"index": partition, "records": records}]}
        defaults: dict[str, Any] = {"acks": -1, "timeout_ms": 10_000, "topic_data": [data]}
        return ask("Produce", **defaults | fields).responses[0].partition_responses[0]

    def fetch_response(self, offset: int = 0, limit: int = MEBIBYTE, **fields: Any) -> Any:
        start = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": limit}
        topics = [{"topic": self.name, "partitions": [start]}]
        return ask("Fetch", max_wait_ms=500, min_bytes=1, topics=topics, **fields)

    def fetch(self, offset: int = 0, **fields: Any) -> Any:
        return self.fetch_response(offset, **fields).responses[0].partitions[0]

    def records(self, offset: int = 0, **fields: Any) -> dict[int, str]:
        """The values by their offsets, as a consumer gets them from `offset` to the log's end."""
        found = {}
        while True:
            start = offset
            for part in MemoryRecords(self.fetch(offset, **fields).records or b""):
                for record in part:
                    if record.offset >= offset and not getattr(part, "is_control_batch", False):
                        found[record.offset] = bytes(record.value).decode()
                    offset = max(offset, record.offset + 1)
            if offset == start:
                return found

    def read(self, offset: int = 0, **fields: Any) -> str:
        return " ".join(self.records(offset, **fields).values())

    def search(self, timestamp: int, version: int | None = None) -> Any:
        topics = self.only(timestamp=timestamp, max_num_offsets=1)
        response = ask("ListOffsets", version, replica_id=-1, topics=topics)
        if not response.topics:
            raise Broken("a response to ListOffsets without topics")
        return response.topics[0].partitions[0]
