"""Performs operations on a mounted file system, and reads what it holds."""

import errno
import mmap
import os
import stat
import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import operations as op
import syscalls

# The contents of a file, the target of a symbolic link, or the entries of a directory.
Snapshot = bytes | str | dict[str, "Snapshot"]

OPEN_FLAGS = {"O_DSYNC": os.O_DSYNC, "O_SYNC": os.O_SYNC}
ALLOCATE_MODES = {
    "plain": 0,
    "keep-size": syscalls.KEEP_SIZE,
    "punch-hole": syscalls.PUNCH_HOLE | syscalls.KEEP_SIZE,
    "zero-range": syscalls.ZERO_RANGE,
    "zero-range-keep-size": syscalls.ZERO_RANGE | syscalls.KEEP_SIZE,
}
RENAME_MODES = {
    "plain": 0,
    "noreplace": syscalls.RENAME_NOREPLACE,
    "exchange": syscalls.RENAME_EXCHANGE,
}


@dataclass(frozen=True)
class Result:
    value: str | None = None
    error: str | None = None

    def __str__(self) -> str:
        return self.error or self.value or "done"


@contextmanager
def opened(path: Path, flags: int = os.O_RDWR) -> Iterator[int]:
    descriptor = os.open(path, flags | os.O_NOFOLLOW, 0o644)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def sync(path: Path, is_data_only: bool = False) -> None:
    with opened(path, os.O_RDONLY) as descriptor:
        if is_data_only:
            os.fdatasync(descriptor)
        else:
            os.fsync(descriptor)


def perform(operation: op.Operation, root: Path, open_files: ExitStack) -> Result:
    """Mappings are left to `open_files`."""
    try:
        return Result(value=_perform(operation, root, open_files))
    except OSError as error:
        return Result(error=errno.errorcode[error.errno or 0])
    except ValueError:
        # Python refuses a mapping beyond the end of the file.
        return Result(error="too short to map")


def _perform(operation: op.Operation, root: Path, open_files: ExitStack) -> str | None:
    path = root / operation.path
    match operation:
        case op.Write():
            return f"{_write(operation, path)} bytes"
        case op.MappedWrite():
            memory = open_files.enter_context(_map(path, operation.end))
            memory[operation.offset : operation.end] = operation.data()
            if operation.has_msync:
                first_page = operation.offset - operation.offset % mmap.PAGESIZE
                memory.flush(first_page, operation.end - first_page)
        case op.Read():
            data = _read(operation, path)
            return f"{len(data)} bytes with the checksum {zlib.crc32(data):08x}"
        case op.Allocate():
            with opened(path) as descriptor:
                mode = ALLOCATE_MODES[operation.mode]
                syscalls.fallocate(descriptor, mode, operation.offset, operation.size)
        case op.Truncate():
            with opened(path) as descriptor:
                os.ftruncate(descriptor, operation.length)
        case op.Fsync():
            sync(path, operation.is_data_only)
        case op.Create():
            path.touch(exist_ok=False)
        case op.SyncNewFile():
            path.touch(exist_ok=False)
            sync(path)
        case op.MakeDirectory():
            path.mkdir()
        case op.RemoveDirectory():
            path.rmdir()
        case op.Unlink():
            path.unlink()
        case op.Link():
            os.link(root / operation.source, path, follow_symlinks=False)
        case op.Symlink():
            path.symlink_to(operation.target)
        case op.Rename():
            syscalls.rename(root / operation.source, path, RENAME_MODES[operation.mode])
        case op.Inspect():
            return _inspect(path)
    return None


def _aligned_buffer(size: int) -> mmap.mmap:
    return mmap.mmap(-1, size)


def _map(path: Path, size: int) -> mmap.mmap:
    with opened(path) as descriptor:
        return mmap.mmap(descriptor, size)


def _write(write: op.Write, path: Path) -> int:
    open_flags = os.O_RDWR | OPEN_FLAGS.get(write.sync, 0)
    if write.is_direct:
        open_flags |= os.O_DIRECT
    flags = os.RWF_DSYNC if write.sync == "RWF_DSYNC" else 0
    with opened(path, open_flags) as descriptor, _aligned_buffer(write.size) as buffer:
        buffer.write(write.data())
        if write.is_asynchronous:
            written = syscalls.submit(descriptor, syscalls.AIO_WRITE, buffer, write.offset, flags)
            if write.sync == "fdatasync":
                syscalls.submit(descriptor, syscalls.AIO_FDATASYNC)
        else:
            written = os.pwritev(descriptor, [buffer], write.offset, flags)
            if write.sync == "fdatasync":
                os.fdatasync(descriptor)
    return written


def _read(read: op.Read, path: Path) -> bytes:
    if read.way == "mapped":
        with _map(path, read.end) as memory:
            return memory[read.offset : read.end]
    flags = os.O_RDWR | (os.O_DIRECT if read.way == "direct" else 0)
    with opened(path, flags) as descriptor, _aligned_buffer(read.size) as buffer:
        size = os.preadv(descriptor, [buffer], read.offset)
        return buffer[:size]


def _inspect(path: Path) -> str:
    status = path.lstat()
    if stat.S_ISDIR(status.st_mode):
        return f"a directory with {status.st_nlink} links and {sorted(os.listdir(path))}"
    if stat.S_ISLNK(status.st_mode):
        return f"a symbolic link with {status.st_nlink} links to {path.readlink()}"
    return f"a file with {status.st_nlink} links and {status.st_size} bytes"


def snapshot(path: Path) -> Snapshot:
    mode = path.lstat().st_mode
    if stat.S_ISDIR(mode):
        return {child.name: snapshot(child) for child in path.iterdir()}
    if stat.S_ISLNK(mode):
        return os.readlink(path)
    return path.read_bytes()


def wrong_link_count(root: Path) -> str | None:
    """Describes a file whose link count is not the number of its names."""
    statuses = {path: path.lstat() for path in root.rglob("*")}
    names = Counter(status.st_ino for status in statuses.values())
    for path, status in statuses.items():
        count = names[status.st_ino]
        if not stat.S_ISDIR(status.st_mode) and status.st_nlink != count:
            return f"{path.relative_to(root)} has {count} names and {status.st_nlink} links"
    return None
