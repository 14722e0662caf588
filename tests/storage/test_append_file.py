"""Lines in a file stay complete and durable, however the writer ended."""

import asyncio
import errno
import os
import stat
import threading
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from cluster.storage import append_file as under_test
from cluster.storage.append_file import FileLineAppender, LineAppender, MemoryLineAppender


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "decisions.jsonl"


@pytest.mark.parametrize("whole", [b"", b"one\n"])
@pytest.mark.parametrize("torn", [b"half a li", b"x" * 200_000, b"\0\0\0"])
async def test_an_incomplete_line_is_removed(path: Path, whole: bytes, torn: bytes) -> None:
    path.write_bytes(whole + torn)
    await FileLineAppender(path).append(b"two\n")
    assert path.read_bytes() == whole + b"two\n"


async def test_a_file_may_be_moved_away_while_it_is_written_to(path: Path) -> None:
    written = FileLineAppender(path)
    await written.append(b"one\n")
    path.rename(path.with_suffix(".1"))
    await written.append(b"two\n")
    assert path.read_bytes() == b"two\n"


async def test_a_full_file_is_kept_once_under_another_name(path: Path) -> None:
    written = FileLineAppender(path, bytes_max=10)
    earlier = path.with_name("decisions.jsonl.1")
    for line in (b"one1\n", b"two2\n", b"three\n"):
        await written.append(line)
    assert (earlier.read_bytes(), path.read_bytes()) == (b"one1\ntwo2\n", b"three\n")
    path.write_bytes(b"three\nhalf a li")
    await written.append(b"four\n")
    assert (earlier.read_bytes(), path.read_bytes()) == (b"three\n", b"four\n")
    await written.append(b"longer than the limit\n")
    assert path.read_bytes() == b"longer than the limit\n"


async def test_a_full_file_stays_where_a_link_leads(path: Path, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    path.symlink_to(tmp_path / "other" / "lines")
    written = FileLineAppender(path, bytes_max=5)
    await written.append(b"one1\n")
    await written.append(b"two2\n")
    assert path.is_symlink() and path.read_bytes() == b"two2\n"
    assert (tmp_path / "other" / "lines.1").read_bytes() == b"one1\n"


@pytest.mark.parametrize(("number", "is_stored"), [(errno.EIO, False), (errno.EINVAL, True)])
async def test_a_folder_that_cannot_be_synced_ends_no_process(
    path: Path, monkeypatch: pytest.MonkeyPatch, number: int, is_stored: bool
) -> None:
    def fails(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(number, "folders are not synced here")

    monkeypatch.setattr(os, "fsync", fails)
    for _ in range(2):
        with nullcontext() if is_stored else pytest.raises(OSError, match="not synced"):
            await FileLineAppender(path).append(b"one\n")
    assert path.read_bytes() == (b"one\none\n" if is_stored else b"")


async def test_lines_that_could_not_be_synced_are_removed(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    written = FileLineAppender(path)
    await written.append(b"one\n")

    def fails(descriptor: int) -> None:
        raise OSError("no space")

    with monkeypatch.context() as patched:
        patched.setattr(os, "fsync", fails)
        with pytest.raises(OSError, match="no space"):
            await written.append(b"two\n")
    assert path.read_bytes() == b"one\n"
    await written.append(b"two\n")
    assert path.read_bytes() == b"one\ntwo\n"


async def test_lines_count_only_after_they_are_synced(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[bytes] = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: seen.append(path.read_bytes()) if path.exists() else None)
    await FileLineAppender(path).append(b"one\n")
    assert seen[0] == b"one\n"


async def test_a_writer_waits_for_an_earlier_cancelled_one(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A thread cannot be cancelled: a leader that lost its term may still be writing when it leads again."""
    begun = threading.Event()
    go_on = threading.Event()
    real = under_test._write_all

    def slow(file: Any, data: bytes) -> None:
        if data == b"one\n":
            begun.set()
            assert go_on.wait(30)
        real(file, data)

    monkeypatch.setattr(under_test, "_write_all", slow)
    written = FileLineAppender(path)
    first = asyncio.ensure_future(written.append(b"one\n"))
    while not begun.is_set():
        await asyncio.sleep(0.001)
    first.cancel()
    await asyncio.wait([first])
    second = asyncio.ensure_future(written.append(b"two\n"))
    await asyncio.sleep(0)
    go_on.set()
    await second
    assert path.read_bytes() == b"one\ntwo\n"


async def test_a_missing_folder_gives_an_error_and_does_not_stop_the_process(tmp_path: Path) -> None:
    with pytest.raises(OSError):
        await FileLineAppender(tmp_path / "missing" / "file").append(b"one\n")


@pytest.mark.parametrize("made", [FileLineAppender, lambda path: MemoryLineAppender()], ids=["file", "twin"])
async def test_the_version_in_memory_behaves_the_same(path: Path, made: Any) -> None:
    written: LineAppender = made(path)
    await written.append(b"one\n")
    await written.append(b"two\n")
    if isinstance(written, MemoryLineAppender):
        written.simulate_power_cut(6)
    else:
        os.truncate(path, 6)
    await written.append(b"three\n")
    assert (written.content if isinstance(written, MemoryLineAppender) else path.read_bytes()) == b"one\nthree\n"
