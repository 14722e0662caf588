"""A node names the route or job that has blocked its loop."""

import signal
import sys
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request
from aiohttp.web import Application
from structlog.testing import capture_logs

from cluster.common.slices import run_without_pauses
from cluster.node import loop_watch
from cluster.node.process_watch import FreezeCause, RealProcessWatch
from cluster.runtime.clock import ManualClock
from cluster.storage.write_timer import WriteTimer

JOB = "the job cluster.common.slices.run_without_pauses"


@pytest.mark.parametrize(
    ("cpu_seconds", "cause"), [(3, f"was frozen by its own work: {JOB}"), (0, FreezeCause.UNKNOWN)]
)
async def test_a_block_is_named_only_if_the_loop_has_worked(monkeypatch, cpu_seconds, cause):
    used = [0]
    monkeypatch.setattr(loop_watch, "read_thread_cpu_seconds", lambda: used[0])
    monkeypatch.setattr(loop_watch, "read_cpu_seconds", lambda: used[0])
    monkeypatch.setattr(loop_watch, "BUSY_CPU_SECONDS_MIN", 0)
    monkeypatch.setattr(loop_watch, "PING_SECONDS", 0.001)
    monkeypatch.setattr(loop_watch, "SAMPLE_SECONDS", 0.001)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    clock = ManualClock()
    watch = loop_watch.LoopWatch(clock)
    process = RealProcessWatch(clock, WriteTimer(), watch)

    def work():
        watch.find_last_block()  # this drops the samples from before the job
        while watch._ping is None or watch._ping.answered.is_set() or not watch._ping.samples:
            yield
        clock.advance(3)
        used[0] += cpu_seconds
        return process.explain_freeze(3)

    with watch.watch(), capture_logs() as lines:
        assert run_without_pauses(work()) == cause
    assert [(each["event"], each["by"]) for each in lines] == ([("blocked", JOB)] if cpu_seconds else [])


@pytest.mark.parametrize(("used", "pings"), [([0, 0.002, 0.004], 0), ([0, 0.002, 0.2], 1)])
def test_an_idle_loop_is_not_woken(monkeypatch, used, pings):
    monkeypatch.setattr(loop_watch, "read_cpu_seconds", Mock(side_effect=used))
    monkeypatch.setattr(loop_watch, "SAMPLE_SECONDS", 0)
    loop = Mock()
    closing = Mock(**{"wait.side_effect": [False, False, True]})
    loop_watch.LoopWatch(ManualClock())._keep_pinging(loop, 0, closing)
    assert loop.call_soon_threadsafe.call_count == pings


async def test_a_route_is_named_by_its_pattern():
    app = Application()

    async def handle(request): ...

    app.router.add_get("/tasks/{id}", handle)
    request = make_mocked_request("GET", "/tasks/secret", app=app)
    request._match_info = await app.router.resolve(request)
    assert loop_watch._find_route(sys._getframe()) == "GET /tasks/{id}"
