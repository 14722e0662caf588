"""The writer thread and its version in memory: waiting for writes, signals, and the end of a node with a hanging
disk."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode
from cluster.storage.syncer import HUNG_SYNC_SECONDS, MemorySyncer, ThreadSyncer

DEADLINE = 10.0


@pytest.fixture
def syncer() -> Iterator[ThreadSyncer]:
    made = ThreadSyncer()
    yield made
    made.close()


async def test_writes_are_done_one_after_the_other(syncer: ThreadSyncer) -> None:
    written: list[int] = []
    for number in range(100):
        told = asyncio.Event()
        assert not syncer.start_write(lambda number=number: written.append(number), told.set)  # type: ignore[misc]
        await asyncio.wait_for(told.wait(), DEADLINE)
        assert syncer.is_done()
    assert written == list(range(100))


async def test_the_end_of_a_slow_write_is_reported_on_the_event_loop(syncer: ThreadSyncer) -> None:
    released = threading.Event()
    told = asyncio.Event()
    loop_thread = threading.get_ident()

    def finished() -> None:
        assert threading.get_ident() == loop_thread
        told.set()

    assert not syncer.start_write(lambda: _await(released), finished)
    await asyncio.sleep(0)
    assert not syncer.is_done()
    assert not told.is_set()
    released.set()
    await asyncio.wait_for(told.wait(), DEADLINE)
    assert syncer.is_done()


async def test_wait_blocks_until_the_write_is_done(syncer: ThreadSyncer) -> None:
    released = threading.Event()
    told = asyncio.Event()
    assert not syncer.start_write(lambda: _await(released), told.set)
    asyncio.get_running_loop().call_soon(released.set)
    threading.Timer(0.05, released.set).start()
    syncer.wait()
    assert syncer.is_done()
    await asyncio.wait_for(told.wait(), DEADLINE)


async def test_an_exception_of_a_write_reaches_the_caller(syncer: ThreadSyncer) -> None:
    def fail() -> None:
        raise ZeroDivisionError

    told = asyncio.Event()
    assert not syncer.start_write(fail, told.set)
    await asyncio.wait_for(told.wait(), DEADLINE)
    with pytest.raises(ZeroDivisionError):
        syncer.is_done()


HANGS = """
import asyncio, threading
from cluster.storage import syncer

syncer.HUNG_SYNC_SECONDS = 1

async def main():
    made = syncer.ThreadSyncer()
    assert not made.start_write(threading.Event().wait, print)
    {then}

asyncio.run(main())
"""


@pytest.mark.system
@pytest.mark.parametrize("then", ["await asyncio.sleep(60)", "made.wait()", "made.close()"])
def test_a_hanging_write_ends_the_process(then: str) -> None:
    command = [sys.executable, "-c", HANGS.format(then=then)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert done.returncode == ExitCode.DISK, done.stderr
    assert "a sync did not finish" in done.stderr


def test_the_version_in_memory_can_be_slow() -> None:
    clock = ManualClock()
    written = []
    told = []
    seconds = 0.01
    twin = MemorySyncer(clock, lambda: seconds)
    assert twin.start_write(lambda: written.append(1), lambda: told.append(1))
    seconds = 0.5
    assert not twin.start_write(lambda: written.append(2), lambda: told.append(2))
    clock.advance(0.4)
    assert (written, told, twin.is_done()) == ([1], [], False)
    clock.advance(0.2)
    assert (written, told, twin.is_done()) == ([1, 2], [2], True)
    assert not twin.start_write(lambda: written.append(3), lambda: told.append(3))
    twin.wait()
    assert (written, told, twin.is_done()) == ([1, 2, 3], [2], True)
    clock.advance(0.0)
    assert (written, told) == ([1, 2, 3], [2, 3]), "told also of what was waited for"
    clock.advance(HUNG_SYNC_SECONDS)
    assert (written, told) == ([1, 2, 3], [2, 3])


def _await(event: threading.Event) -> None:
    assert event.wait(DEADLINE)


async def test_a_finished_write_that_a_busy_loop_has_not_collected_is_no_hung_sync(monkeypatch) -> None:
    exits = []
    monkeypatch.setattr("cluster.storage.syncer._exit_on_hung_sync", lambda: exits.append(1))
    made = ThreadSyncer()
    told = asyncio.Event()
    made.start_write(lambda: None, told.set)
    await asyncio.wait_for(told.wait(), DEADLINE)
    seconds = iter([False] * 2 * HUNG_SYNC_SECONDS + [True])
    with monkeypatch.context() as patch:
        patch.setattr(made, "_closing", SimpleNamespace(acquire=lambda timeout: next(seconds)))
        made._watch_for_hung_writes()
    assert made.uncollected_seconds > 0
    made.close()
    assert not exits
