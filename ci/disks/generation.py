"""Draws the operations of a seed."""

import random
from collections.abc import Callable
from typing import get_args

import operations as op
from model import File, Model
from operations import SECTOR

# Few names and short files make operations meet each other. A directory is renamed only within
# its parent, because POSIX does not say what a power loss leaves of other moves.
DIRECTORIES = ("d", "e")
FILES = ("a", "b", "c", "d/a", "d/b", "e/a")
NAME_MAX = 255
LONGEST_WRITE = 6000
FEWEST_OPERATIONS = 15
MOST_OPERATIONS = 75
# The share of the operations that must fail which is kept, to compare their errors.
FAILURES_KEPT = 0.1
# Without durable names, most files would be allowed to vanish. The long name must be refused.
PROLOGUE: tuple[op.Operation, ...] = (
    op.MakeDirectory("d"),
    op.Create("a"),
    op.Create("d/a"),
    op.Inspect("n" * (NAME_MAX + 1)),
    op.Fsync("d", is_data_only=False),
    op.Fsync("", is_data_only=False),
)


def generate(seed: int) -> list[op.Operation]:
    rng = random.Random(seed)
    model = Model(is_ordered=False)
    operations = list(PROLOGUE)
    for operation in operations:
        model.apply(operation)
    kinds = _Drawer(rng, model).kinds()
    # Each seed has its own mix, so that some seeds hardly sync and others hardly rename.
    weights = [weight * rng.choice((0.1, 1, 3)) for weight in kinds.values()]
    count = len(PROLOGUE) + rng.randint(FEWEST_OPERATIONS, MOST_OPERATIONS)
    while len(operations) < count:
        (draw,) = rng.choices(list(kinds), weights)
        operation = draw()
        if model.apply(operation) or rng.random() < FAILURES_KEPT:
            operations.append(operation)
    return operations


class _Drawer:
    def __init__(self, rng: random.Random, model: Model) -> None:
        self._rng = rng
        self._model = model

    def kinds(self) -> dict[Callable[[], op.Operation], float]:
        """Each way to draw an operation, with its weight."""
        rng = self._rng
        return {
            lambda: self._write("none"): 24,
            lambda: self._write(rng.choice(get_args(op.Sync)[1:])): 8,
            self._mapped_write: 10,
            self._read: 8,
            self._allocate: 8,
            self._truncate: 8,
            lambda: op.Fsync(self._file(), self._chance(0.5)): 3,
            lambda: op.Fsync(rng.choice(("", *DIRECTORIES)), self._chance(0.5)): 2,
            lambda: op.SyncNewFile(f"new-{self._stamp()}"): 1,
            lambda: op.Create(self._file()): 2,
            lambda: op.MakeDirectory(rng.choice(DIRECTORIES)): 1,
            lambda: op.RemoveDirectory(self._any_path()): 1,
            lambda: op.Unlink(self._any_path()): 1,
            lambda: op.Link(self._any_path(), self._file()): 2,
            lambda: op.Symlink(f"target-{self._stamp()}", self._file()): 0.5,
            self._rename: 4,
            lambda: op.Inspect(rng.choice(("", *DIRECTORIES, *FILES))): 5,
        }

    def _chance(self, probability: float) -> bool:
        return self._rng.random() < probability

    def _stamp(self) -> int:
        return self._rng.getrandbits(32)

    def _file(self) -> str:
        return self._rng.choice(FILES)

    def _any_path(self) -> str:
        return self._rng.choice(DIRECTORIES + FILES)

    def _length(self, path: str) -> int:
        node = self._model.find(path)
        return len(node.now) if isinstance(node, File) else 0

    def _span(self, is_aligned: bool = False) -> op.Span:
        path = self._file()
        length = self._length(path)
        offset = length if self._chance(0.4) else self._rng.randint(0, length + 2 * SECTOR)
        size = self._rng.randint(1, self._rng.choice((SECTOR // 4, LONGEST_WRITE)))
        if is_aligned:
            offset -= offset % SECTOR
            size += -size % SECTOR
        return op.Span(path, offset, size)

    def _span_within_file(self) -> op.Span:
        path = self._file()
        length = max(self._length(path), 1)
        offset = self._rng.randrange(length)
        return op.Span(path, offset, self._rng.randint(1, min(length - offset, LONGEST_WRITE)))

    def _write(self, sync: op.Sync) -> op.Write:
        is_direct = self._chance(0.25)
        is_asynchronous = self._chance(0.25)
        span = self._span(is_aligned=is_direct)
        stamp = self._stamp()
        return op.Write(span.path, span.offset, span.size, stamp, sync, is_direct, is_asynchronous)

    def _mapped_write(self) -> op.MappedWrite:
        span = self._span_within_file()
        return op.MappedWrite(span.path, span.offset, span.size, self._stamp(), self._chance(0.3))

    def _read(self) -> op.Read:
        if self._chance(0.3):
            span = self._span(is_aligned=True)
            return op.Read(span.path, span.offset, span.size, "direct")
        span = self._span_within_file()
        return op.Read(span.path, span.offset, span.size, self._rng.choice(("plain", "mapped")))

    def _allocate(self) -> op.Allocate:
        span = self._span()
        mode = self._rng.choice(get_args(op.AllocateMode))
        return op.Allocate(span.path, span.offset, span.size, mode)

    def _truncate(self) -> op.Truncate:
        path = self._file()
        length = self._length(path)
        shorter = self._rng.randint(0, length)
        longer = length + self._rng.randint(0, LONGEST_WRITE)
        return op.Truncate(path, self._rng.choice((0, shorter, shorter, longer)))

    def _rename(self) -> op.Rename:
        names = DIRECTORIES if self._chance(0.15) else FILES
        mode = self._rng.choice(get_args(op.RenameMode))
        return op.Rename(self._rng.choice(names), self._rng.choice(names), mode)
