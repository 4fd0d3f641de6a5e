"""The system calls of Linux that Python's standard library lacks."""

import ctypes
import fcntl
import functools
import mmap
import os
import platform
import struct
from pathlib import Path

KEEP_SIZE = 0x01
PUNCH_HOLE = 0x02
ZERO_RANGE = 0x10

RENAME_NOREPLACE = 1
RENAME_EXCHANGE = 2

AIO_WRITE = 1
AIO_FDATASYNC = 3

_AT_FDCWD = -100
# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN are the same request.
_SHUTDOWN = 0x8004587D
_NO_LOG_FLUSH = 2
_NUMBERS = {
    "x86_64": {"io_setup": 206, "io_getevents": 208, "io_submit": 209},
    "aarch64": {"io_setup": 0, "io_getevents": 4, "io_submit": 2},
}

_libc = ctypes.CDLL(None, use_errno=True)


class _Request(ctypes.Structure):
    """`struct iocb` on a little-endian machine."""

    _fields_ = (
        ("data", ctypes.c_uint64),
        ("key", ctypes.c_uint32),
        ("write_flags", ctypes.c_uint32),
        ("opcode", ctypes.c_uint16),
        ("priority", ctypes.c_int16),
        ("descriptor", ctypes.c_uint32),
        ("buffer", ctypes.c_uint64),
        ("size", ctypes.c_uint64),
        ("offset", ctypes.c_int64),
        ("unused", ctypes.c_uint64 * 2),
    )


class _Event(ctypes.Structure):
    """`struct io_event`."""

    _fields_ = (
        ("data", ctypes.c_uint64),
        ("request", ctypes.c_uint64),
        ("result", ctypes.c_int64),
        ("unused", ctypes.c_int64),
    )


def _check(result: int) -> None:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def _call(name: str, *arguments: object) -> None:
    number = _NUMBERS[platform.machine()][name]
    _check(_libc.syscall(ctypes.c_long(number), *arguments))


def fallocate(descriptor: int, mode: int, offset: int, size: int) -> None:
    _check(_libc.fallocate(descriptor, mode, ctypes.c_long(offset), ctypes.c_long(size)))


def rename(source: Path, target: Path, flags: int) -> None:
    _check(_libc.renameat2(_AT_FDCWD, bytes(source), _AT_FDCWD, bytes(target), flags))


def shut_down(descriptor: int) -> None:
    """Stops all writing by the descriptor's file system, without flushing its data or its log."""
    fcntl.ioctl(descriptor, _SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))


@functools.cache
def _context() -> ctypes.c_ulong:
    """A process keeps its context, because destroying one takes the kernel many milliseconds."""
    context = ctypes.c_ulong()
    _call("io_setup", ctypes.c_long(1), ctypes.byref(context))
    return context


def submit(
    descriptor: int,
    opcode: int,
    buffer: mmap.mmap | None = None,
    offset: int = 0,
    write_flags: int = 0,
) -> int:
    """Submits one asynchronous request, and waits for its result."""
    request = _Request(descriptor=descriptor, opcode=opcode, offset=offset, write_flags=write_flags)
    if buffer is not None:
        request.buffer = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
        request.size = len(buffer)
    one = ctypes.c_long(1)
    _call("io_submit", _context(), one, ctypes.byref(ctypes.pointer(request)))
    event = _Event()
    _call("io_getevents", _context(), one, one, ctypes.byref(event), None)
    if event.result < 0:
        raise OSError(-event.result, os.strerror(-event.result))
    return int(event.result)
