"""Mounts a file system on a recorded disk, and builds what may be left of it after a power cut at any moment.

All writes before the last flush are on the disk. Of the later ones, any part of any sector may be there or not: a disk
keeps them in its memory and writes them in an order of its own.
"""

import os
import random
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from chaos.live.disk import run, unmount
from chaos.live.tools import require
from chaos.power.recorder import MARK
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget, build_python_command

SECTOR_BYTES = {"ext4": 512, "xfs": 4096, "btrfs": 4096}
"""Says how much the disk writes at once. XFS and btrfs may not mount if a block of their metadata is torn."""
SIZE_MB = 768
"""A node needs 256 MiB of free space."""
MKFS_COMMANDS = {
    "ext4": ("mkfs.ext4", "-q", "-F", "-m", "0"),
    "xfs": ("mkfs.xfs", "-q", "-f"),
    "btrfs": ("mkfs.btrfs", "-q", "-f"),
}
"""Holds the command that creates each kind of file system."""
XFS_MAGIC = b"XFSB"
SECONDS = 10.0


class Write(NamedTuple):
    """Holds one write, or a flush if it has no data. ``end`` is where it ends in the record; ``at`` is its time."""

    end: int
    at: float
    offset: int
    data: bytes


class RecordedDisk:
    """Mounts a new file system at ``place``, on a disk that records every write."""

    def __init__(self, directory: Path, place: Path, kind: str) -> None:
        self.place = place
        self.blank, self._image, self._device = (directory / name for name in ("blank", "image", "device"))
        self.record = directory / "record"
        if os.geteuid():
            raise UnsupportedOnMachine("a recorded disk needs root")
        require(MKFS_COMMANDS[kind][0])
        with self.blank.open("wb") as file:
            file.truncate(SIZE_MB << 20)
        run(*MKFS_COMMANDS[kind], str(self.blank))
        run("cp", "--sparse=always", str(self.blank), str(self._image))
        self._device.touch()
        command = build_python_command("chaos.power.recorder", self._image, self.record, self._device)
        self._recorder = ChildProcess(
            command, stderr=StdioTarget.INHERITED, group=ProcessGroupMode.INHERITED
        ).start_without_event_loop()
        deadline = time.monotonic() + SECONDS
        while not self._device.stat().st_size:
            if self._recorder.poll() is not None or time.monotonic() > deadline:
                self._recorder.kill()
                raise UnsupportedOnMachine("the recorder of the disk did not start: is there /dev/fuse?")
            time.sleep(0.05)
        run("mount", "-o", "loop", str(self._device), str(place))

    @property
    def position(self) -> int:
        """Return the current length of the record."""
        return self.record.stat().st_size

    def close(self) -> None:
        """Unmount the file system. The record stays."""
        unmount(self.place)
        try:
            unmount(self._device)
        except subprocess.CalledProcessError:
            # A mount namespace that began meanwhile, such as a sandbox, still has a copy of the mounted file system.
            run("umount", "--lazy", str(self._device))
            self._recorder.kill()
        self._recorder.wait(SECONDS)


def read_writes(record: Path) -> Iterator[Write]:
    """Yield each write and flush that has reached the disk, in order."""
    with record.open("rb") as file:
        while len(mark := file.read(MARK.size)) == MARK.size:
            offset, size, at = MARK.unpack(mark)
            yield Write(file.tell() + size, at, offset, file.read(size))


def build_images_after_cuts(
    blank: Path, record: Path, moments: list[int], rng: random.Random, *, lies_from: int, sector_bytes: int
) -> Iterator[Path]:
    """Yield an image of the disk after a power cut at each of the moments. Each image replaces the previous one.

    Args:
        moments: the numbers of the writes before which power is lost, in order.
        lies_from: from this write on, the disk acknowledges flushes without performing them.
    """
    durable = blank.with_name("durable")
    image = blank.with_name("cut")
    run("cp", "--sparse=always", str(blank), str(durable))
    pending: list[Write] = []
    wanted = iter(moments)
    moment = next(wanted, None)
    with durable.open("r+b", buffering=0) as disk:
        for number, write in enumerate(read_writes(record)):
            while moment == number:
                image.unlink(missing_ok=True)  # another mount namespace may still have the previous image mounted
                run("cp", "--sparse=always", str(durable), str(image))
                _apply_some_unflushed_writes(image, pending, rng, sector_bytes)
                yield image
                moment = next(wanted, None)
            if moment is None:
                return
            if write.data:
                pending.append(write)
            if write.data or number >= lies_from:
                continue
            for each in pending:
                os.pwrite(disk.fileno(), each.data, each.offset)
            pending.clear()


def _apply_some_unflushed_writes(image: Path, pending: list[Write], rng: random.Random, sector_bytes: int) -> None:
    """Put a random part of the writes that no flush has covered on the disk."""
    share = rng.choice((0.0, 0.1, 0.5, 0.9, 1.0))
    with image.open("r+b", buffering=0) as disk:
        for write in pending:
            torn = rng.random() < 0.2
            for start in range(0, len(write.data), sector_bytes if torn else len(write.data)):
                if rng.random() < share:
                    piece = write.data[start : start + sector_bytes] if torn else write.data
                    os.pwrite(disk.fileno(), piece, write.offset + start)


def mount_image(image: Path, place: Path) -> str | None:
    """Mount the image that a power cut has left. Return the error message if that fails, or else None."""
    with image.open("rb") as disk:
        is_xfs = disk.read(len(XFS_MAGIC)) == XFS_MAGIC
    # Another mount namespace may still have the previous image mounted, and XFS refuses a duplicate UUID.
    options = "loop,nouuid" if is_xfs else "loop"
    try:
        run("mount", "-o", options, str(image), str(place))
    except subprocess.CalledProcessError as error:
        return str(error.stderr)
    return None
