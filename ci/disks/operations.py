"""The operations of a comparison. Their paths are relative to the folder of one seed."""

import random
from dataclasses import dataclass
from typing import Literal

SECTOR = 512

Sync = Literal["none", "O_DSYNC", "O_SYNC", "RWF_DSYNC", "fdatasync"]
AllocateMode = Literal["plain", "keep-size", "punch-hole", "zero-range", "zero-range-keep-size"]
RenameMode = Literal["plain", "noreplace", "exchange"]

_WITHOUT_ZERO = bytes([1, *range(1, 256)])


@dataclass(frozen=True)
class Span:
    path: str
    offset: int
    size: int

    @property
    def end(self) -> int:
        return self.offset + self.size


@dataclass(frozen=True)
class Payload(Span):
    stamp: int

    def data(self) -> bytes:
        """Bytes that no other operation writes. None is zero, so that a hole is recognisable."""
        return random.Random(self.stamp).randbytes(self.size).translate(_WITHOUT_ZERO)


@dataclass(frozen=True)
class Write(Payload):
    sync: Sync
    is_direct: bool
    is_asynchronous: bool


@dataclass(frozen=True)
class MappedWrite(Payload):
    """Its shared mapping stays until the power goes."""

    has_msync: bool


@dataclass(frozen=True)
class Read(Span):
    way: Literal["plain", "direct", "mapped"]


@dataclass(frozen=True)
class Allocate(Span):
    mode: AllocateMode


@dataclass(frozen=True)
class Truncate:
    path: str
    length: int


@dataclass(frozen=True)
class Fsync:
    """Syncs a file or a directory."""

    path: str
    is_data_only: bool


@dataclass(frozen=True)
class Create:
    path: str


@dataclass(frozen=True)
class SyncNewFile:
    """Creates a file and syncs it, which makes ext4 and XFS commit their journals."""

    path: str


@dataclass(frozen=True)
class MakeDirectory:
    path: str


@dataclass(frozen=True)
class RemoveDirectory:
    path: str


@dataclass(frozen=True)
class Unlink:
    path: str


@dataclass(frozen=True)
class Link:
    source: str
    path: str


@dataclass(frozen=True)
class Symlink:
    target: str
    path: str


@dataclass(frozen=True)
class Rename:
    source: str
    path: str
    mode: RenameMode


@dataclass(frozen=True)
class Inspect:
    """Returns the type, the link count, and the length, the listing or the target."""

    path: str


FileOperation = Write | MappedWrite | Read | Allocate | Truncate
NewEntry = Create | SyncNewFile | MakeDirectory | Link | Symlink
Operation = FileOperation | NewEntry | RemoveDirectory | Unlink | Rename | Fsync | Inspect
