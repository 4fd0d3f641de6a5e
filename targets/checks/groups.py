"""Checks of classic consumer groups and their offsets."""

import struct
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from client import (
    Refused,
    Topic,
    advertised,
    ask,
    batch,
    error_of,
    expect,
    new_name,
    outcome,
    send,
    send_when_ready,
)

USER_DATA = b"user data"
NEWEST_OF_LIBRDKAFKA = {"FindCoordinator": 2, "SyncGroup": 3, "Heartbeat": 3, "LeaveGroup": 1}


class Group:
    """A new group that reads a new topic."""

    def __init__(self) -> None:
        self.name = new_name()
        self.topic = Topic(batch("a b c"))
        # This request makes Apache Kafka create its topic of offsets.
        ask("FindCoordinator", advertised("FindCoordinator")[0], key=self.name)

    def commit(self, member: str = "", generation: int = -1, version: int | None = None) -> None:
        """Commits the offset 2."""
        ask(
            "OffsetCommit",
            version,
            group_id=self.name,
            member_id=member,
            generation_id_or_member_epoch=generation,
            topics=self.topic.only(committed_offset=2, committed_metadata="note"),
        )

    def committed(self, **fields: Any) -> Any:
        topics = [{"name": self.topic.name, "partition_indexes": [0]}]
        response = ask("OffsetFetch", group_id=self.name, topics=topics, **fields)
        return response.topics[0].partitions[0]


class Member:
    """A consumer that has joined a group. It sends a heartbeat only when a check asks for one."""

    def __init__(self, group: Group, protocols: str = "range", **fields: Any) -> None:
        self.group = group
        self.id = ""
        name = group.topic.name.encode()
        one_topic = struct.pack(">hih", 0, 1, len(name)) + name
        user_data = struct.pack(">i", len(USER_DATA)) + USER_DATA
        self.subscription = one_topic + user_data
        self.assignment = one_topic + struct.pack(">ii", 1, 0) + user_data
        self.request: dict[str, Any] = {
            "client_id": new_name(),
            "group_id": group.name,
            "session_timeout_ms": 60_000,
            "rebalance_timeout_ms": 10_000,
            "protocol_type": "consumer",
            "protocols": [
                {"name": protocol, "metadata": self.subscription} for protocol in protocols.split()
            ],
            **fields,
        }
        self.join()

    def join(self) -> None:
        self.joined = send_when_ready("JoinGroup", member_id=self.id, **self.request)
        if error_of(self.joined) == "MEMBER_ID_REQUIRED":
            self.joined = send("JoinGroup", member_id=self.joined.member_id, **self.request)
        if error := error_of(self.joined):
            raise Refused(error)
        self.id = self.joined.member_id
        self.generation = self.joined.generation_id

    def identity(self) -> dict[str, Any]:
        return {"group_id": self.group.name, "member_id": self.id, "generation_id": self.generation}

    def sync(self, version: int | None = None) -> Any:
        assignments = [
            {"member_id": member.member_id, "assignment": self.assignment}
            for member in self.joined.members
        ]
        return ask("SyncGroup", version, assignments=assignments, **self.identity()).assignment

    def heartbeat(self) -> str:
        return error_of(send("Heartbeat", **self.identity())) or "no error"

    def commit(self) -> None:
        self.group.commit(self.id, self.generation)

    def leave(self, version: int | None = None) -> None:
        members = [{"member_id": self.id}]
        send("LeaveGroup", version, group_id=self.group.name, member_id=self.id, members=members)

    def admit(self, protocols: str = "range", **fields: Any) -> "Member":
        """Lets a second member join, and takes part in the rebalance."""
        with ThreadPoolExecutor() as pool:
            second = pool.submit(Member, self.group, protocols, **fields)
            time.sleep(1)
            if self.heartbeat() != "no error":
                self.join()
            return second.result()


def sole_member(protocols: str = "range", **fields: Any) -> Member:
    member = Member(Group(), protocols, **fields)
    member.sync()
    return member


@expect(-1)
def offset_of_new_group() -> int:
    return int(Group().committed().committed_offset)


@expect(2)
def commit_without_member(version: int | None = None) -> int:
    group = Group()
    group.commit(version=version)
    return int(group.committed().committed_offset)


@expect("note")
def offset_metadata() -> object:
    group = Group()
    group.commit()
    return group.committed().metadata


@expect([2])
def all_offsets() -> list[int]:
    member = sole_member()
    member.commit()
    topics = ask("OffsetFetch", group_id=member.group.name, topics=None).topics
    if topics is None:
        raise Refused("a null list")
    return [partition.committed_offset for topic in topics for partition in topic.partitions]


@expect(-1)
def offset_of_recreated_topic() -> int:
    member = sole_member()
    member.commit()
    member.leave()
    member.group.topic.recreate()
    return int(member.group.committed().committed_offset)


@expect(-1)
def offset_of_deleted_group() -> int:
    member = sole_member()
    member.commit()
    member.leave()
    ask("DeleteGroups", groups_names=[member.group.name])
    return int(member.group.committed().committed_offset)


@expect(2)
def commit_after_deletion() -> int:
    group = Group()
    group.commit()
    ask("DeleteGroups", groups_names=[group.name])
    group.commit()
    return int(group.committed().committed_offset)


@expect("refused")
def commit_of_stranger() -> str:
    member = sole_member()
    return outcome(lambda: member.group.commit("a-former-member", member.generation))


@expect("refused")
def commit_of_wrong_generation() -> str:
    member = sole_member()
    return outcome(lambda: member.group.commit(member.id, member.generation + 5))


@expect(True)
def subscription_is_kept() -> bool:
    member = Member(Group())
    return bool(member.joined.members[0].metadata == member.subscription)


@expect(True)
def assignment_is_kept(version: int | None = None) -> bool:
    member = Member(Group())
    return bool(member.sync(version) == member.assignment)


@expect("UNKNOWN_MEMBER_ID")
def heartbeat_after_leaving(version: int | None = None) -> str:
    member = sole_member()
    member.leave(version)
    return member.heartbeat()


@expect("REBALANCE_IN_PROGRESS")
def same_client_id() -> str:
    """What a member's heartbeat gets while another member with its client id joins."""
    first = sole_member(client_id="same")
    with ThreadPoolExecutor() as pool:
        pool.submit(Member, first.group, client_id="same")
        time.sleep(1)
        return first.heartbeat()


@expect(True)
def same_generation() -> bool:
    first = sole_member()
    second = first.admit()
    return bool(first.generation == second.generation)


@expect("roundrobin")
def common_protocol() -> object:
    first = sole_member("range roundrobin", session_timeout_ms=10_000)
    return first.admit("roundrobin", session_timeout_ms=10_000).joined.protocol_name


@expect(True)
def sync_after_leader() -> bool:
    first = sole_member(session_timeout_ms=10_000)
    second = first.admit(session_timeout_ms=10_000)
    leader, follower = (first, second) if first.joined.members else (second, first)
    leader.sync()
    return bool(follower.sync() == leader.assignment)


@expect("REBALANCE_IN_PROGRESS")
def session_timeout() -> str:
    """What the first member is told within 20 s after a member with a session of 6 s has died."""
    first = sole_member()
    second = first.admit(session_timeout_ms=6000)
    with ThreadPoolExecutor() as pool:
        list(pool.map(Member.sync, (first, second)))
    deadline = time.monotonic() + 20
    while first.heartbeat() == "no error" and time.monotonic() < deadline:
        time.sleep(1)
    return first.heartbeat()


@expect([])
def too_new_for_librdkafka() -> list[str]:
    return [api for api, newest in NEWEST_OF_LIBRDKAFKA.items() if advertised(api)[0] > newest]
