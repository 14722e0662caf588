"""A download may take any time while its data arrives."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

import pytest

from chaos.simulation.virtual_time import VirtualLoop
from cluster.network.idle_timeout import run_with_idle_timeout
from cluster.network.outbound import _read_limited_reply


def download(*pauses):
    async def receive():
        for pause in pauses:
            await asyncio.sleep(pause)
            yield b"x"

    with closing(VirtualLoop()) as loop:
        clock = SimpleNamespace(monotonic=loop.time, call_later=loop.call_later)
        reading = _read_limited_reply(SimpleNamespace(iter_any=receive), 100)
        return loop.run_until_complete(run_with_idle_timeout(clock, 5, reading))


def test_a_slow_reply_is_read_to_its_end():
    assert download(4, 4, 4) == b"xxx"


@pytest.mark.parametrize("pauses", [(6,), (1, 6)])
def test_a_silent_reply_times_out(pauses):
    with pytest.raises(TimeoutError, match="no data for 5 s"):
        download(*pauses)
