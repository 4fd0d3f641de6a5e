"""Mounted file systems that can lose power: our disk, and real ones on a loop device."""

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import syscalls

WRITE_THROUGH = "NEMESIS_DISK_WRITE_THROUGH"
# mkfs.xfs refuses less than 300 MiB. The image is sparse.
IMAGE_BYTES = 320 << 20


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """A temporary folder that other users can enter, because PostgreSQL does not run as root."""
    with tempfile.TemporaryDirectory(prefix="disks-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        yield folder


class MountedDisk:
    """A running process of our disk."""

    def __init__(self, at: Path, process: subprocess.Popen[str], is_torn: bool) -> None:
        self.at = at
        self._process = process
        self._is_torn = is_torn
        self._receive()

    def _receive(self) -> dict[str, Any]:
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            raise RuntimeError(f"the disk has exited with {self._process.wait()}")
        reply: dict[str, Any] = json.loads(line)
        return reply

    def _ask(self, request: object) -> dict[str, Any]:
        print(json.dumps(request), file=self._process.stdin, flush=True)
        return self._receive()

    def sync_all(self) -> None:
        self._ask({"usage": "sync-all"})

    def lose_power(self, open_files: ExitStack) -> None:
        # In a run, too, the programs die first.
        open_files.close()
        reply = self._ask({"order": {"lose-power": {"torn": self._is_torn}}})
        if "error" in reply:
            raise RuntimeError(f"the power loss has failed: {reply['error']}")

    def unsynced_bytes(self) -> int:
        return int(self._ask("report")["report"]["unsynced-bytes"])

    def hides_zeros(self) -> bool:
        """Whether its report of the last power loss is silent about zeros in files."""
        return "zeros-in-file" not in self._ask({"usage": "report"}).get("harsher", {})


@dataclass(frozen=True)
class OurDisk:
    command: Sequence[str]
    is_ordered: bool
    is_cached: bool
    is_torn: bool

    def __str__(self) -> str:
        order = "ordered" if self.is_ordered else "unordered"
        caching = "cached" if self.is_cached else "uncached"
        loss = "torn" if self.is_torn else "whole"
        return f"ours: {order}, {caching}, {loss}"

    @contextmanager
    def mount(self, seed: int) -> Iterator[MountedDisk]:
        environment = {name: value for name, value in os.environ.items() if name != WRITE_THROUGH}
        if self.is_cached:
            environment[WRITE_THROUGH] = "1"
        with scratch_folder() as folder:
            at = folder / "at"
            at.mkdir()
            backing = folder / "backing"
            backing.mkdir()
            command = [*self.command, f"--at={at}", f"--backing={backing}", f"--seed={seed}"]
            if self.is_ordered:
                command.append("--ordered")
            # The disk unmounts itself when its input closes.
            with subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, text=True
            ) as process:
                yield MountedDisk(at, process, self.is_torn)


class MountedImage:
    """A real file system on a loop device."""

    def __init__(self, at: Path, image: Path) -> None:
        self.at = at
        self._image = image
        self._mount()

    def _mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", self._image, self.at], check=True)

    def unmount(self) -> None:
        subprocess.run(["umount", self.at], check=True)

    def lose_power(self, open_files: ExitStack) -> None:
        root = os.open(self.at, os.O_RDONLY)
        open_files.callback(os.close, root)
        syscalls.shut_down(root)
        # Closing a file earlier could start to write it back.
        open_files.close()
        self.unmount()
        self._mount()

    def hides_zeros(self) -> bool:
        """It has no report in which to hide them."""
        return False


@dataclass(frozen=True)
class RealDisk:
    kind: str
    is_ordered = True

    def __str__(self) -> str:
        return self.kind

    @contextmanager
    def mount(self, _seed: int) -> Iterator[MountedImage]:
        with scratch_folder() as folder:
            at = folder / "at"
            at.mkdir()
            image = folder / "image"
            image.touch()
            os.truncate(image, IMAGE_BYTES)
            # Small images of ext4 would otherwise get smaller blocks than real disks have.
            block_size = "4096" if self.kind == "ext4" else "size=4096"
            subprocess.run([f"mkfs.{self.kind}", "-q", "-b", block_size, image], check=True)
            mounted = MountedImage(at, image)
            try:
                yield mounted
            finally:
                mounted.unmount()

    def obstacle(self) -> str | None:
        """Why this machine cannot mount it, if it cannot."""
        if os.geteuid() != 0:
            return "only root can mount it"
        if not shutil.which(f"mkfs.{self.kind}"):
            return f"mkfs.{self.kind} is not on the PATH"
        try:
            with self.mount(0):
                return None
        except subprocess.CalledProcessError as error:
            return f"{error.cmd[0]} has failed; the kernel may lack loop devices or {self.kind}"
