"""Checks of the encoding of one API version."""

import struct

from client import Topic, ask, batch, create_topic, exchange, expect, new_name
from groups import Group, Member
from logs import LATEST
from producers import Producer

API_VERSIONS = 18
CONSUMER_GROUP_HEARTBEAT = 68
UNSUPPORTED_VERSION = 35
TOPIC_RESOURCE = 2
MAGIC_AT = 16
NULL = b"\0"
NO_TAGS = b"\0"


def compact(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def exchange_flexible(key: int, version: int, fields: bytes) -> bytes:
    """Bypasses kafka-python. Returns what follows the response's correlation id."""
    header = struct.pack(">hhih", key, version, 0, 5) + b"check" + NO_TAGS
    return exchange(header + fields + NO_TAGS)[4:]


@expect("error code 0")
def heartbeat_without_regex() -> str:
    """Joins with ConsumerGroupHeartbeat v1, which kafka-python lacks."""
    group = Group()
    fields = {
        "group_id": compact(group.name),
        "member_id": compact(new_name()),
        "member_epoch": struct.pack(">i", 0),
        "instance_id": NULL,
        "rack_id": NULL,
        "rebalance_timeout_ms": struct.pack(">i", 10_000),
        "subscribed_topic_names": b"\x02" + compact(group.topic.name),
        "subscribed_topic_regex": NULL,
        "server_assignor": NULL,
        "topic_partitions": b"\x01",
    }
    body = exchange_flexible(CONSUMER_GROUP_HEARTBEAT, 1, b"".join(fields.values()))
    _tags, _throttle_time, error = struct.unpack_from(">bih", body)
    return f"error code {error}"


@expect("readable")
def api_versions(version: int) -> str:
    """A broker may refuse this version, but must then respond in version 0 (KIP-511)."""
    body = exchange_flexible(API_VERSIONS, version, compact("check") + compact("1"))
    error, count = struct.unpack_from(">hi", body)
    if error == UNSUPPORTED_VERSION and len(body) != 6 + 6 * count:
        return f"a refusal of {len(body)} bytes that announces {count} entries"
    return "readable"


@expect(True)
def all_topics_v0() -> bool:
    name = Topic().name
    return any(topic.name == name for topic in ask("Metadata", 0, topics=[]).topics)


@expect([True])
def create_topics(version: int) -> list[bool]:
    name = new_name()
    return [topic.name == name for topic in create_topic(name, version).topics]


@expect([True])
def delete_topics(version: int) -> list[bool]:
    name = Topic().name
    response = ask("DeleteTopics", version, topic_names=[name], timeout_ms=10_000)
    return [topic.name == name for topic in response.responses]


@expect(["retention.ms"])
def describe_configs(version: int, keys: list[str] | None = None) -> list[str]:
    name = Topic().name
    resource = {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": keys}
    configs = ask("DescribeConfigs", version, resources=[resource]).results[0].configs
    return [config.name for config in configs if config.name == "retention.ms"]


@expect(["retention.ms"])
def describe_named_config(version: int) -> object:
    return describe_configs(version, ["retention.ms"])


@expect("no unknown tag")
def produce(version: int) -> str:
    response = Topic().produce(batch("a"), version=version)
    return "an unknown tag" if response.unknown_tags else "no unknown tag"


@expect("no unknown tag")
def fetch(version: int) -> str:
    response = Topic(batch("a")).fetch_response(version=version)
    return "an unknown tag" if response.unknown_tags else "no unknown tag"


@expect(1)
def format_of_fetch_v3() -> int:
    return int(Topic(batch("a")).fetch(version=3).records[MAGIC_AT])


@expect([1])
def list_offsets(version: int) -> object:
    found = Topic(batch("a")).search(LATEST, version)
    return [found.offset] if version else found.old_style_offsets


@expect(True)
def find_coordinator(version: int) -> bool:
    broker = ask("Metadata", topics=[]).brokers[0]
    return bool(ask("FindCoordinator", version, key=new_name()).port == broker.port)


@expect("range")
def join_group(version: int) -> object:
    return Member(Group(), version=version).joined.protocol_name


@expect(True)
def init_producer_id(version: int) -> bool:
    return bool(Producer(Topic(), version=version).id >= 0)
