"""The history of each file and directory, and which part of it a power loss must not undo.

This shares nothing with the disk's code. It keeps a whole copy for each moment.
"""

from collections import defaultdict
from dataclasses import dataclass

import operations as op
from execution import Snapshot
from operations import SECTOR

# A truncation frees whole blocks. Zeroing the rest of its last block is an ordinary write.
BLOCK = 4096


class ImpossibleError(Exception):
    """The operation must fail."""


def require(condition: bool) -> None:
    if not condition:
        raise ImpossibleError


class File:
    def __init__(self) -> None:
        self.moments = [b""]
        # For each sector, the oldest moment that it may show after a power loss.
        self.oldest: defaultdict[int, int] = defaultdict(int)
        # The bounds of the length after a power loss.
        self.shortest = 0
        self.longest = 0
        # The furthest end of a synchronous write since the last fsync.
        self.synced_end = 0
        self._truncations: list[int] = []

    @property
    def now(self) -> bytes:
        return self.moments[-1]

    def _change(self, contents: bytes) -> None:
        self.moments.append(contents)
        self.shortest = min(self.shortest, len(contents))
        self.longest = max(self.longest, len(contents))

    def _keep(self, start: int, end: int, moment: int) -> None:
        for sector in range(start // SECTOR, (end + SECTOR - 1) // SECTOR):
            self.oldest[sector] = max(self.oldest[sector], moment)

    def write(self, offset: int, data: bytes) -> None:
        before = self.now[:offset].ljust(offset, b"\0")
        self._change(before + data + self.now[offset + len(data) :])

    def resize(self, length: int) -> None:
        if length < len(self.now):
            self._truncations.append(len(self.moments))
        self._change(self.now[:length].ljust(length, b"\0"))

    def allocate(self, allocate: op.Allocate) -> None:
        if allocate.mode in ("plain", "zero-range"):
            self.resize(max(len(self.now), allocate.end))
        size = min(allocate.end, len(self.now)) - allocate.offset
        if allocate.mode not in ("plain", "keep-size") and size > 0:
            self.write(allocate.offset, bytes(size))

    def sync(self) -> None:
        self.moments = [self.now]
        self.oldest.clear()
        self.shortest = len(self.now)
        self.longest = len(self.now)
        self.synced_end = 0
        self._truncations.clear()

    def sync_span(self, span: op.Span) -> None:
        self._keep(span.offset, span.end, len(self.moments) - 1)
        self.shortest = max(self.shortest, span.end)
        self.synced_end = max(self.synced_end, span.end)

    def commit_truncations(self) -> None:
        ever_longest = max(map(len, self.moments))
        for moment in self._truncations:
            blocks = (len(self.moments[moment]) + BLOCK - 1) // BLOCK
            self._keep(blocks * BLOCK, ever_longest, moment)
            self.longest = max(map(len, self.moments[moment:]))


@dataclass(eq=False)
class Symlink:
    target: str


class Directory:
    def __init__(self) -> None:
        # The listings that a power loss may leave.
        self.moments: list[dict[str, Node]] = [{}]

    @property
    def now(self) -> dict[str, "Node"]:
        return self.moments[-1]

    def change(self, entries: dict[str, "Node | None"]) -> None:
        """Sets or removes entries in one step."""
        merged = {**self.now, **entries}
        self.moments.append({name: node for name, node in merged.items() if node})

    def sync(self) -> None:
        self.moments = [self.now]


Node = File | Symlink | Directory


def current(node: Node) -> Snapshot:
    if isinstance(node, Directory):
        return {name: current(child) for name, child in node.now.items()}
    return node.target if isinstance(node, Symlink) else node.now


class Model:
    def __init__(self, is_ordered: bool) -> None:
        """In an ordered model, the fsync of a new file commits all names and truncations."""
        self.root = Directory()
        self._is_ordered = is_ordered
        self._nodes: list[Node] = [self.root]

    def _place(self, path: str) -> tuple[Directory, str]:
        parent_path, _, name = path.rpartition("/")
        parent = self.find(parent_path)
        if not isinstance(parent, Directory):
            raise ImpossibleError
        return parent, name

    def find(self, path: str) -> Node | None:
        if not path:
            return self.root
        parent_path, _, name = path.rpartition("/")
        parent = self.find(parent_path)
        return parent.now.get(name) if isinstance(parent, Directory) else None

    def _existing(self, path: str) -> Node:
        node = self.find(path)
        if node is None:
            raise ImpossibleError
        return node

    def _add(self, path: str, node: Node) -> None:
        parent, name = self._place(path)
        require(name not in parent.now)
        parent.change({name: node})
        self._nodes.append(node)

    def _remove(self, path: str) -> None:
        parent, name = self._place(path)
        parent.change({name: None})

    def apply(self, operation: op.Operation) -> bool:
        """Returns whether the operation succeeds. If it does not, nothing changes."""
        try:
            self._apply(operation)
        except ImpossibleError:
            return False
        return True

    def _apply(self, operation: op.Operation) -> None:
        path = operation.path
        match operation:
            case op.Create():
                self._add(path, File())
            case op.SyncNewFile():
                self._add(path, File())
                if self._is_ordered:
                    self._commit_journal()
            case op.MakeDirectory():
                self._add(path, Directory())
            case op.Symlink():
                self._add(path, Symlink(operation.target))
            case op.Link():
                source = self._existing(operation.source)
                require(not isinstance(source, Directory))
                self._add(path, source)
            case op.Unlink():
                require(not isinstance(self._existing(path), Directory))
                self._remove(path)
            case op.RemoveDirectory():
                node = self._existing(path)
                require(isinstance(node, Directory) and not node.now)
                self._remove(path)
            case op.Rename():
                self._rename(operation)
            case op.Fsync():
                node = self._existing(path)
                if isinstance(node, Symlink):
                    raise ImpossibleError
                node.sync()
            case op.Inspect():
                self._existing(path)
            case _:
                node = self._existing(path)
                if not isinstance(node, File):
                    raise ImpossibleError
                _apply_to_file(operation, node)

    def _rename(self, rename: op.Rename) -> None:
        node = self._existing(rename.source)
        source_parent, source_name = self._place(rename.source)
        parent, name = self._place(rename.path)
        replaced = parent.now.get(name)
        if rename.mode != "plain":
            require((replaced is not None) == (rename.mode == "exchange"))
        if replaced is node:
            return
        if rename.mode == "plain" and isinstance(replaced, Directory):
            require(not replaced.now)
        left_behind = replaced if rename.mode == "exchange" else None
        if parent is source_parent:
            parent.change({name: node, source_name: left_behind})
        else:
            parent.change({name: node})
            source_parent.change({source_name: left_behind})

    def _commit_journal(self) -> None:
        for node in self._nodes:
            if isinstance(node, Directory):
                node.sync()
            elif isinstance(node, File):
                node.commit_truncations()


def _apply_to_file(operation: op.FileOperation, file: File) -> None:
    match operation:
        case op.Write():
            file.write(operation.offset, operation.data())
            if operation.sync == "fdatasync":
                file.sync()
            elif operation.sync != "none":
                file.sync_span(operation)
        case op.MappedWrite():
            require(operation.end <= len(file.now))
            file.write(operation.offset, operation.data())
            if operation.has_msync:
                file.sync_span(operation)
        case op.Read():
            require(operation.way != "mapped" or operation.end <= len(file.now))
        case op.Allocate():
            file.allocate(operation)
        case op.Truncate():
            file.resize(operation.length)
