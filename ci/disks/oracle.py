"""Judges what a power loss has left, by the same rules for every file system.

* A directory shows one moment of its history, no older than its last fsync.
* A sector shows one moment of its history, no older than the last sync that covered it. It counts
  as zeros at the moments when the file ended before it.
* The length of a file is within the lengths that it has had since its last fsync, and includes
  each synchronous write that no truncation has cut off.
"""

from dataclasses import dataclass

from execution import Snapshot
from model import Directory, File, Node, Symlink
from operations import SECTOR


@dataclass(frozen=True)
class Verdict:
    violations: tuple[str, ...] = ()
    # Whether zeros stand in place of appended bytes, and no synchronous write lies beyond them.
    # Such a write forces the length of the file on any file system.
    has_zeros: bool = False

    def badness(self) -> tuple[int, bool]:
        return len(self.violations), self.has_zeros


def _violation(text: str) -> Verdict:
    return Verdict(violations=(text,))


def _combine(verdicts: list[Verdict]) -> Verdict:
    violations = tuple(text for verdict in verdicts for text in verdict.violations)
    return Verdict(violations, any(verdict.has_zeros for verdict in verdicts))


def judge(node: Node, found: Snapshot, path: str = ".") -> Verdict:
    if isinstance(node, Directory) and isinstance(found, dict):
        return _judge_directory(node, found, path)
    if isinstance(node, File) and isinstance(found, bytes):
        return _judge_file(node, found, path)
    if isinstance(node, Symlink) and found == node.target:
        return Verdict()
    return _violation(f"{path} is not the {type(node).__name__.lower()} that it was")


def _judge_directory(directory: Directory, found: dict[str, Snapshot], path: str) -> Verdict:
    """A name may have stood for several files, so the moment that fits best counts."""
    verdicts = [
        _combine([judge(node, found[name], f"{path}/{name}") for name, node in entries.items()])
        for entries in directory.moments
        if entries.keys() == found.keys()
    ]
    if not verdicts:
        return _violation(f"{path} lists {sorted(found)}, as at no moment since it was synced")
    return min(verdicts, key=Verdict.badness)


def _judge_file(file: File, found: bytes, path: str) -> Verdict:
    if not file.shortest <= len(found) <= file.longest:
        bounds = f"{file.shortest} to {file.longest}"
        return _violation(f"{path} has {len(found)} bytes instead of {bounds}")
    has_zeros = False
    for sector, start in enumerate(range(0, len(found), SECTOR)):
        shown = found[start : start + SECTOR]
        moments = file.moments[file.oldest[sector] :]
        allowed = {moment[start : start + len(shown)] for moment in moments}
        if shown in allowed:
            continue
        if not any(shown == part.ljust(len(shown), b"\0") for part in allowed):
            return _violation(f"the sector at {start} of {path} shows no moment since its sync")
        has_zeros |= start >= file.synced_end
    return Verdict(has_zeros=has_zeros)
