"""Provides disks that can lose power, be filled, and be damaged: one small file system per node, or plain files.

A power cut is ext4's own shutdown ioctl without a flush: data that was not synced is lost when the file system is
mounted again, while the machine keeps running. Only files in the run's own directory are changed.
"""

import asyncio
import fcntl
import os
import random
import shutil
import struct
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from cluster.chaos.plan import StoreFileKind
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.storage.snapshot_install import CURRENT_STORE_FILE_NAME, find_current_store_path

SHUTDOWN = (2 << 30) | (4 << 16) | (ord("X") << 8) | 125
NO_FLUSH = 2
RUN_PREFIX = "swoosh-chaos-"
UNMOUNT_SECONDS = 10.0
SHIM = Path(__file__).with_name("failsync.c")


class Disk:
    """Mounts a file system in a file over a node's home directory, and moves the directory's content onto it."""

    def __init__(self, home: Path, size_mb: int) -> None:
        """Raise UnsupportedOnMachine if this machine cannot mount the file system."""
        self.home = home
        self._image = home.with_name(f"{home.name}.ext4")
        if os.geteuid():
            raise UnsupportedOnMachine("mounting a disk needs root")
        with self._image.open("wb") as file:
            file.truncate(size_mb << 20)
        aside = home.with_name(f"{home.name}.before")
        home.rename(aside)
        home.mkdir(mode=0o700)
        try:
            run("mkfs.ext4", "-q", "-F", "-m", "0", str(self._image))
            self._mount()
        except (OSError, subprocess.CalledProcessError) as error:
            raise UnsupportedOnMachine(f"loop-mounted ext4: {getattr(error, 'stderr', None) or error}") from None
        shutil.copytree(aside, home, dirs_exist_ok=True)
        run("sync", "-f", str(home))
        shutil.rmtree(aside)

    def cut_power(self) -> None:
        """Make every further access fail, and lose what was not synced. The node has to be killed afterwards."""
        descriptor = os.open(self.home, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", NO_FLUSH))
        finally:
            os.close(descriptor)

    def restore_power(self) -> None:
        """Mount it again, as after a reboot.

        If another mount namespace, such as a browser's, still holds the file system that lost power, the kernel mounts
        just that once more. Then a copy of the disk takes its place.
        """
        unmount(self.home)
        self._mount()
        probe = self.home / "probe"
        try:
            probe.write_bytes(b"")
        except OSError:
            unmount(self.home)
            run("cp", "--sparse=always", str(self._image), f"{self._image}.copy")
            Path(f"{self._image}.copy").replace(self._image)
            self._mount()
        probe.unlink(missing_ok=True)

    def fill(self) -> int:
        """Fill the free space. Return the number of bytes written."""
        free = os.statvfs(self.home).f_bavail * os.statvfs(self.home).f_frsize
        with suppress(OSError), self._ballast.open("wb") as file:  # the node may have taken some of it since
            os.posix_fallocate(file.fileno(), 0, max(1, free - 64 * 1024))
        with suppress(OSError), self._ballast.open("ab") as file:
            while True:
                file.write(bytes(4096))
                file.flush()
        return free

    def empty(self) -> None:
        """Free the space again."""
        self._ballast.unlink(missing_ok=True)

    def fail(self) -> None:
        """Cause an error in the file system, so that the kernel refuses writes until it is mounted again."""
        source = next(line.split()[0] for line in _list_mounts() if line.split()[1] == str(self.home))
        with suppress(OSError):  # the write itself reports the error it brought about
            Path("/sys/fs/ext4", Path(source).name, "trigger_fs_error").write_text("1")

    def close(self) -> None:
        """Unmount it. If it is still in use, the kernel unmounts it later."""
        try:
            unmount(self.home)
        except subprocess.CalledProcessError:
            run("umount", "--lazy", str(self.home))

    @property
    def _ballast(self) -> Path:
        return self.home / "ballast"

    def _mount(self) -> None:
        run("mount", "-o", "loop,errors=remount-ro", str(self._image), str(self.home))


def unmount(place: Path) -> None:
    """Unmount a file system. Try several times, because a process that was just killed may still use it."""
    deadline = time.monotonic() + UNMOUNT_SECONDS
    while os.path.ismount(place):
        try:
            run("umount", str(place))
        except subprocess.CalledProcessError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def unmount_leftovers() -> None:
    """Unmount the file systems of earlier runs whose process has ended."""
    for mount in [line.split()[1] for line in _list_mounts()]:
        folder = next((part for part in Path(mount).parts if part.startswith(RUN_PREFIX)), "")
        owner = folder.removeprefix(RUN_PREFIX).partition("-")[0]
        if owner.isdecimal() and not Path(f"/proc/{owner}").exists():
            run("umount", mount)


def _list_mounts() -> list[str]:
    return Path("/proc/mounts").read_text().splitlines()


def failing_sync_library(directory: Path) -> Path:
    """Build the library that makes syncs slow or fail.

    Raises:
        UnsupportedOnMachine: no compiler.
    """
    library = directory / "failsync.so"
    try:
        run("gcc", "-shared", "-fPIC", "-O2", "-o", str(library), str(SHIM), "-ldl")
    except (OSError, subprocess.CalledProcessError) as error:
        raise UnsupportedOnMachine(f"building {SHIM.name}: {getattr(error, 'stderr', None) or error}") from None
    return library


# --- damage -----------------------------------------------------------------------------------------------------------

_PLACES = {
    StoreFileKind.SST: "*.sst",
    StoreFileKind.WAL: "*.log",
    StoreFileKind.MANIFEST: "MANIFEST-*",
    StoreFileKind.CURRENT: "CURRENT",
    StoreFileKind.WITNESS: "../witness",
}


def flip_bit(home: Path, kind: StoreFileKind, rng: random.Random) -> str:
    """Flip one bit of the largest file of this kind. Return a description of the damage.

    Raises:
        UnsupportedOnMachine: the node has no such file with any content.
    """
    path = _find_largest_file(home, kind)
    data = bytearray(path.read_bytes())
    position = _pick_written_position(data, rng)
    bit = rng.randrange(8)
    data[position] ^= 1 << bit
    path.write_bytes(data)
    return f"bit {bit} of byte {position} of {len(data)} in {path.name}"


def cut_tail(home: Path, kind: StoreFileKind, rng: random.Random) -> str:
    """Remove up to half of the written bytes from the end of the largest file of this kind. Return a description.

    Raises:
        UnsupportedOnMachine: the node has no such file with any content.
    """
    path = _find_largest_file(home, kind)
    written = len(path.read_bytes().rstrip(b"\0"))
    lost = rng.randint(1, max(1, written // 2))
    os.truncate(path, written - lost)
    return f"the last {lost} of {written} bytes of {path.name}"


def _find_largest_file(home: Path, kind: StoreFileKind) -> Path:
    files = [path for path in find_current_store_path(home).glob(_PLACES[kind]) if path.stat().st_size]
    if not files:
        raise UnsupportedOnMachine(f"no {kind} file with anything in it")
    return max(files, key=lambda file: file.stat().st_size)


def _pick_written_position(data: bytearray, rng: random.Random) -> int:
    """Return a random position within the written data. Files end in unused zeros."""
    end = len(data.rstrip(b"\0")) or len(data)
    return rng.randrange(end)


def wipe_store(home: Path) -> None:
    """Delete the state of a node."""
    for store in home.glob("store*"):
        shutil.rmtree(store)
    for name in ("witness", CURRENT_STORE_FILE_NAME):
        (home / name).unlink(missing_ok=True)


def delete_damaged_stores(home: Path) -> None:
    """Delete the stores that a node has set aside, as an operator does once the node's new store is accepted."""
    for path in (*home.glob("*.damaged-*"), *home.glob("snapshots/*.damaged-*")):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def copy_store(home: Path, aside: Path) -> None:
    """Copy the state of a stopped node."""
    shutil.rmtree(aside / "store", ignore_errors=True)
    shutil.copytree(find_current_store_path(home), aside / "store")
    shutil.copy2(home / "witness", aside)


def put_back(home: Path, aside: Path) -> None:
    """Replace the state of a node with the copy, which a later fault of the disk must not undo."""
    wipe_store(home)
    copy_store(aside, home)
    run("sync", "-f", str(home))


async def in_thread[T](work: Callable[..., T], *arguments: object) -> T:
    """Copy, delete or mount a store without stopping the callers, which share this process.

    Returns or raises what ``work`` does. An interrupted run waits for the work, which would otherwise write or mount
    after the run has cleaned up.
    """
    with ThreadPoolExecutor(1) as pool:
        return await asyncio.wrap_future(pool.submit(work, *arguments))


def run(*command: str) -> None:
    """Run a tool.

    Raises:
        CalledProcessError: it failed.
    """
    subprocess.run(command, check=True, capture_output=True, text=True)
