"""The access to clock, randomness and process exit."""

import asyncio
import json
import subprocess
import sys
from collections.abc import Iterator

import pytest

from cluster.runtime import exits
from cluster.runtime.clock import ManualClock, WakeupSignal, compute_seconds_to_next_multiple
from cluster.runtime.exits import ExitCode
from tests.helpers.common.running import turns


@pytest.fixture(autouse=True)
def as_it_was() -> Iterator[None]:
    yield
    exits.set_stop_handler(None)
    exits.disarm_failpoints()


# --- clock ------------------------------------------------------------------------------------------------------------


def test_timers_run_in_the_order_they_fall_due_and_see_their_own_time() -> None:
    clock = ManualClock()
    seen = list[tuple[str, float]]()
    clock.call_later(2.0, lambda: seen.append(("second", clock.monotonic())))
    clock.call_later(1.0, lambda: seen.append(("first", clock.monotonic())))
    clock.call_later(1.5, lambda: seen.append(("cancelled", clock.monotonic()))).cancel()
    clock.advance(1.9)
    assert seen == [("first", 1.0)]
    clock.advance(0.1)
    assert seen == [("first", 1.0), ("second", 2.0)]


def test_the_wall_clock_can_be_set_without_moving_monotonic_time() -> None:
    clock = ManualClock(wall_us=1_000)
    clock.advance(1.0)
    assert (clock.monotonic(), clock.wall_us()) == (1.0, 1_001_000)
    clock.set_wall_time_us(5)
    clock.advance(0.000_001)
    assert clock.wall_us() == 6
    assert clock.monotonic() == pytest.approx(1.000001)


async def test_a_manual_sleep_ends_when_the_test_says_so() -> None:
    clock = ManualClock()
    sleeper = asyncio.ensure_future(clock.sleep(10.0))
    await asyncio.sleep(0)
    clock.advance(9.9)
    await asyncio.sleep(0)
    assert not sleeper.done()
    clock.advance(0.2)
    await sleeper
    await clock.sleep(0)


async def test_a_task_rests_until_the_bell_rings_or_its_time_is_over() -> None:
    clock = ManualClock()
    bell = WakeupSignal()
    bell.wake()  # nobody rests, so nobody hears it
    first = asyncio.ensure_future(bell.wait_for_wakeup(clock, 60.0))
    await turns(3)
    assert not first.done()
    bell.wake()
    await first
    second = asyncio.ensure_future(bell.wait_for_wakeup(clock, 60.0))
    await turns(3)
    clock.advance(60.0)
    await second


# --- faults -----------------------------------------------------------------------------------------------------------


def test_a_fatal_fault_ends_the_process_with_its_code_and_one_line_of_json() -> None:
    program = """
from cluster.runtime.exits import ExitCode, exit_fatally
try:
    exit_fatally(ExitCode.DAMAGED, "the store is damaged", index=7, path=object)
finally:
    print("no clean-up runs")
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert ended.returncode == 71
    assert ended.stdout == ""
    (line,) = ended.stderr.splitlines()
    said = json.loads(line)
    assert (said["event"], said["code"], said["reason"], said["index"]) == (
        "fatal",
        "DAMAGED",
        "the store is damaged",
        7,
    )
    assert said["next"] == "docs/troubleshooting.md#a-node-does-not-start"


@pytest.mark.slow
def test_the_text_of_a_fatal_fault_is_redacted() -> None:
    program = """
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
exits.set_exit_log_redactor(Scanner(BUILT_IN).redact)
exits.exit_fatally(ExitCode.BUG, "a task failed", error=ValueError("Bearer " + "A1b2C3d4E5" * 3))
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert json.loads(ended.stderr)["error"] == "Bearer [REDACTED]" and ended.returncode == ExitCode.BUG


def test_replaced_functions_get_all_arguments_and_the_caller_does_not_continue() -> None:
    told: list[object] = []
    exits.set_stop_handler(lambda *said: told.append(said))
    exits.set_restart_handler(lambda *said: told.append(said))
    try:
        with pytest.raises(SystemExit):
            exits.exit_fatally(ExitCode.DISK, "no space", path="store")
        with pytest.raises(SystemExit):
            exits.restart_process("why", index=7)
    finally:
        exits.set_restart_handler(None)
    assert told == [(ExitCode.DISK, "no space", {"path": "store"}), ("why", {"index": 7})]


@pytest.mark.slow
def test_a_restart_runs_the_same_command_in_the_same_process() -> None:
    program = """
import os, sys
from cluster.runtime import exits
print(os.getpid(), *sys.argv[1:], flush=True)
if "again" not in os.environ:
    os.environ["again"] = "yes"
    try:
        exits.restart_process("the store was replaced", index=7)
    finally:
        print("no clean-up runs")
"""
    command = [sys.executable, "-c", program, "an argument"]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    first, second = ended.stdout.splitlines()
    assert first == second
    said = json.loads(ended.stderr.splitlines()[0])
    assert (said["event"], said["reason"], said["index"]) == ("restart", "the store was replaced", 7)


def test_a_failpoint_fires_once_at_the_configured_visit() -> None:
    fired: list[str] = []
    exits.arm_failpoint("here", 3, lambda: fired.append("now"))
    seen = []
    for _ in range(5):
        exits.failpoint("here")
        exits.failpoint("elsewhere")
        seen.append(len(fired))
    assert seen == [0, 0, 1, 1, 1]
    with pytest.raises(ValueError, match="starts at 1"):
        exits.arm_failpoint("here", 0, lambda: None)


@pytest.mark.parametrize(("now", "then"), [(10.0, 10.5), (10.3, 10.5), (10.499, 11.0)])
def test_periodic_tasks_share_a_wakeup_and_an_early_timer_runs_none_twice(now, then):
    clock = ManualClock()
    clock.advance(now)
    assert now + compute_seconds_to_next_multiple(clock, 0.5) == pytest.approx(then)


def test_a_recorded_exit_names_the_error_of_the_system_but_no_path():
    program = (
        "from cluster.runtime import exits\n"
        "exits.set_exit_recorder(lambda code, reason: print(reason, flush=True))\n"
        "error = 'IO error: No space left on device: While appending to file: /data/000012.log'\n"
        "exits.exit_fatally(exits.ExitCode.DISK, 'store write failed', error=error)\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (74, "store write failed: No space left on device (ENOSPC)\n")
