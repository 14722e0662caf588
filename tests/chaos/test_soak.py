"""The judges of a soak: each promise burns when it is broken, and what grows is named. And what it tells meanwhile."""

import asyncio
import gc
import io
import random
import threading
import time
from collections import Counter
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import aiohttp
import pytest
from msgspec.structs import replace

from chaos.live import disk, servers, usage
from chaos.live.nemesis import Nemesis
from chaos.soak import background_clients, disruptions, own_pauses, progress, report, scenario, service_levels
from chaos.soak.progress import Progress
from cluster.chaos.checker.history import Attempt, ProposalResponseKind
from cluster.chaos.faults import InjectedFault
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, MinimumTraffic, Plan
from cluster.chaos.programs import LOOPBACK, ExpectationFailed, UnsupportedOnMachine
from cluster.chaos.result import RoleSample, list_election_times
from cluster.runtime.exits import ExitCode

KILL = InjectedFault(FaultKind.KILL, ["node-1"], 100.0, 105.0)


def step(at: float, seconds: float = 0.05) -> Attempt:
    return Attempt("p", f"k{at}", "CONTROL_PAUSED", "", "node-1", at - seconds, at, ProposalResponseKind.ACCEPTED)


def history(*, without: range = range(0), slow: int = 0) -> list[Attempt]:
    """Ten steps a second for five minutes."""
    numbers = count()
    moments = [second + tenth / 10 for second in range(300) if second not in without for tenth in range(1, 10)]
    return [step(moment, 2.0 if slow and next(numbers) % slow == 0 else 0.05) for moment in moments]


@pytest.mark.parametrize(
    ("steps", "said"),
    [
        (history(), []),
        (history(without=range(100, 108)), []),
        (
            history(without=range(100, 120)),
            ["accepted after 15.", "seconds"],
        ),
        (history(without=range(100, 300)), ["never", "seconds"]),
        (history(without=range(20, 22)), ["steps were accepted in 285 of 287 seconds without a fault"]),
        (history(slow=50), ["99.0% of the steps without a fault took up to 2000 ms, not 250", "99.9%"]),
    ],
)
def test_each_promise_burns_when_it_is_broken(steps: list[Attempt], said: list[str]) -> None:
    found = list(service_levels.find_missed_levels(steps, [KILL], 0.0, 300.0))
    assert len(found) == len(said), found
    assert all(words in line for words, line in zip(said, found, strict=True)), found


def test_a_fault_that_ended_the_run_breaks_no_further_promise() -> None:
    unended = InjectedFault(FaultKind.STOP, ["node-1"], 290.0)
    assert list(service_levels.find_missed_levels(history(without=range(20))[:-90], [unended], 20.0, 300.0)) == []


def used(hours: float, **grown: float) -> list[usage.UsageSample]:
    """A process that is looked at every minute; ``grown`` is added to its use within an hour."""
    level = {"memory_mib": 200.0, "files": 80, "threads": 12, "busy_s": 0.0, "tables": 5}
    return [
        usage.UsageSample(
            at=minute * 60.0,
            node="node-1",
            pid=7,
            disk_mib=minute,
            **{name: value + grown.get(name, 0) * minute / 60 for name, value in level.items()},  # type: ignore[arg-type]
        )
        for minute in range(int(hours * 60))
    ]


def test_what_grows_for_hours_is_named() -> None:
    assert list(usage.find_growth(used(3))) == []
    assert list(usage.find_growth(used(0.5, memory_mib=500))) == [], "buffers are still filling"
    assert list(usage.find_growth(used(10, memory_mib=9, tables=5))) == [], "caches fill, and the history grows"
    [line] = usage.find_growth(used(10, memory_mib=25))
    assert line.startswith("memory_mib of node-1 (process 7) grew from ")
    [line] = usage.find_growth(used(3, files=20))
    assert "files" in line


def test_processor_time_counts_for_each_step_and_at_one_speed_of_the_host() -> None:
    steady = used(3, busy_s=360)
    steps = range(3 * 3600)
    assert usage.step_ms(steady, steps, 1.0) == pytest.approx(100)
    assert list(usage.find_growth(steady, steps)) == []
    busier = [replace(use, busy_s=use.busy_s * (1 + use.at / 36_000)) for use in steady]
    assert list(usage.find_growth(steady)) == []
    [line] = usage.find_growth(busier)
    assert line.startswith("processor time, ms a second")
    [line] = usage.find_growth(busier, steps)
    assert line.startswith("processor time")
    [line] = usage.find_growth(steady, [at for at in steps if at < 5_400 or at % 2])
    assert "grew from 100000 to 200000" in line, "as busy as before, for half of the steps"
    slower_host = [replace(use, speed=1 / (1 + use.at / 18_000)) for use in busier]
    assert list(usage.find_growth(slower_host, steps)) == []


def test_the_work_that_an_election_brings_is_no_growth() -> None:
    elected = [
        replace(use, files=100, busy_s=2 * use.busy_s - 540) if use.at >= 5_400 else use for use in used(3, busy_s=360)
    ]
    assert [line.split()[0] for line in usage.find_growth(elected)] == ["files", "processor"]
    assert list(usage.find_growth(elected, elections=[5_400])) == []


def test_elections_hide_no_steady_leak() -> None:
    assert [line.split()[0] for line in usage.find_growth(used(3, files=20), elections=[5_400])] == ["files", "files"]
    grown = usage.find_growth(used(10, memory_mib=25, threads=1), elections=range(0, 36_000, 600))
    assert [line.split()[0] for line in grown] == ["memory_mib", "threads"]


def test_a_calm_run_that_could_not_show_growth_proves_nothing() -> None:
    assert list(usage.explain_if_too_short(used(0.7), [0])) == []
    for seen, elections in ((used(0.6), [0]), (used(0.7), [0, 1_200]), ([], [])):
        [line] = usage.explain_if_too_short(seen, elections)
        assert line.startswith("growth cannot be judged")


def test_silent_or_late_nodes_make_no_election() -> None:
    samples = [RoleSample(at, {}, term) for at, term in enumerate([3, 3, 0, 3, 4, 3, 4])]
    assert list_election_times(samples) == [0, 4]


def test_processor_time_for_a_step_is_told_across_restarts() -> None:
    again = [replace(use, pid=8, at=use.at + 3_600) for use in used(0.5, busy_s=720)]
    costs = usage.step_ms_over_time(used(1, busy_s=360) + again, range(5_400), 1_800)
    assert list(costs) == pytest.approx([100, 100, 200])


def test_uses_are_told_for_each_part_of_the_time() -> None:
    seen = used(1, memory_mib=60, busy_s=360)
    other = [replace(use, node="node-2", memory_mib=use.memory_mib + 101) for use in seen]
    assert list(usage.format_table(seen + other, 2))[1:] == [
        "| 29 | 265 | 5 | 80 | 12 | 14 | 100 |",
        "| 59 | 295 | 5 | 80 | 12 | 44 | 100 |",
    ]
    assert list(usage.format_table(seen[:3], 2)) == [], "a rate needs two looks"


async def test_open_tables_are_counted_apart_from_other_files(tmp_path: Path) -> None:
    with (tmp_path / "000007.sst").open("w") as table:
        process = await asyncio.create_subprocess_exec("cat", stdin=asyncio.subprocess.PIPE, stdout=table)
    use = usage.measure_usage(tmp_path, "node-1", process.pid)
    await process.communicate(b"")
    assert (use.tables, use.threads) == (1, 1)
    assert use.files >= 2


def test_the_deck_has_every_fault_of_the_plans() -> None:
    steps = disruptions.list_fault_steps()
    assert {step.do for step in steps} >= set(FaultKind) - {
        FaultKind.LOW_DISK,
        FaultKind.REPLACE,
        FaultKind.WRONG_CERTIFICATE,
        FaultKind.TAKE_PORT,
    }
    chance = random.Random(0)
    for step in steps * 20:
        other = disruptions.choose_concurrent_fault(step, chance)
        assert other is None or other.do is not step.do
        if step.to in (FaultTarget.ALL, FaultTarget.MAJORITY):
            assert other is None or other.do is not FaultKind.KILL, "more than the group can bear"


@pytest.mark.slow
@pytest.mark.parametrize(("hours", "times"), [(1, 1), (2, 3), (10, 15)])
async def test_everything_happens_once_in_forty_minutes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hours: float, times: int
) -> None:
    inject_fault = AsyncMock()
    operators = {name: AsyncMock() for name in disruptions.OPERATOR_TASKS}
    monkeypatch.setattr(scenario, "inject_fault", inject_fault)
    monkeypatch.setattr(scenario, "OPERATOR_TASKS", operators)
    monkeypatch.setattr(scenario, "asyncio", SimpleNamespace(sleep=AsyncMock()))
    plan = Plan(why="", steps=tuple(disruptions.list_fault_steps()))
    told = Progress(hours, tmp_path / "log", io.StringIO())
    await scenario._spread_disruptions(Mock(faults=[]), plan, random.Random(0), hours, told)
    assert Counter(call.args[1] for call in inject_fault.await_args_list) == dict.fromkeys(plan.steps, times)
    assert {each.await_count for each in operators.values()} == {times}


@pytest.mark.parametrize(
    ("minutes", "kinds"), [(2, 4), (15, len({step.do for step in disruptions.list_fault_steps()}))]
)
async def test_a_short_soak_has_one_fault_of_each_kind_that_fits(tmp_path, monkeypatch, minutes, kinds):
    inject_fault = AsyncMock()
    operators = {name: AsyncMock() for name in disruptions.OPERATOR_TASKS}
    monkeypatch.setattr(scenario, "inject_fault", inject_fault)
    monkeypatch.setattr(scenario, "OPERATOR_TASKS", operators)
    monkeypatch.setattr(scenario, "asyncio", SimpleNamespace(sleep=AsyncMock()))
    hours = minutes / 60
    plan = Plan(why="", steps=scenario.choose_fault_steps(hours, random.Random(0)))
    told = Progress(hours, tmp_path / "log", io.StringIO())
    await scenario._spread_disruptions(Mock(faults=[]), plan, random.Random(0), hours, told)
    assert kinds <= len(plan.fault_kinds) <= kinds + len(disruptions.CONCURRENT_FAULTS)
    assert plan.fault_kinds >= {step.do for step in disruptions.CONCURRENT_FAULTS}
    assert Counter(call.args[1].do for call in inject_fault.await_args_list) == dict.fromkeys(plan.fault_kinds, 1)
    assert {each.await_count for each in operators.values()} == {1}


async def test_a_soak_does_not_start_without_the_release_that_was_named(tmp_path):
    with pytest.raises(UnsupportedOnMachine, match="no commit v0-missing; fetch it, or name another release"):
        await scenario.run_soak(1, 0, tmp_path, proxies=True, release="v0-missing")


@pytest.mark.parametrize(("effects", "tries"), [([False, True, True], 2), ([False] * 9, 6)])
async def test_a_fault_with_too_few_effects_is_repeated(
    monkeypatch: pytest.MonkeyPatch, effects: list[bool], tries: int
) -> None:
    faults = [KILL, KILL, replace(KILL, effective=False), *[replace(KILL, do=FaultKind.PAUSE)] * 3]
    luck = iter(effects)

    async def inject_fault(nemesis: Mock, step: FaultStep, other: None) -> None:
        faults.append(replace(KILL, do=step.do, effective=next(luck)))

    monkeypatch.setattr(scenario, "inject_fault", inject_fault)
    monkeypatch.setattr(scenario, "REST_SECONDS_MIN", 0.0)
    plan = Plan(
        why="", steps=(FaultStep(do=FaultKind.PAUSE), FaultStep(do=FaultKind.KILL)), minimum=MinimumTraffic(effects=3)
    )
    await scenario._repeat_ineffective_faults(Mock(faults=faults), plan, Mock())
    assert [fault.do for fault in faults[6:]] == [FaultKind.KILL] * tries


@pytest.mark.parametrize(
    ("moments", "end", "said"),
    [
        (range(0, 7_200, 300), 7_200, []),
        (range(51), 7_200, ["agents were not served for 7150 s, from second 50 on"]),
        ([100, 900], 1_000, ["agents were not served for 800 s, from second 100 on"]),
        ([], 30, ["agents were not served for 30 s, from second 0 on"]),
    ],
)
def test_visitors_that_were_not_served_are_named(moments: Sequence[float], end: float, said: list[str]) -> None:
    assert (
        list(background_clients.find_unserved_clients({background_clients.ClientKind.AGENTS: list(moments)}, 0.0, end))
        == said
    )


def test_the_picture_shows_when_steps_were_slow() -> None:
    curves = report.compute_latency_curves(Mock(started=0.0, ended=300.0, steps=[*history(), step(152.5, 2.0)]))
    assert {round(ms) for _, ms in curves["50 %"]} == {50}
    assert [(at, ms) for at, ms in curves["99 %"] if ms > 51] == [(150.0, 2_000.0)]


async def test_a_record_that_the_sink_never_gets_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(servers, "DELIVERED_WITHIN_SECONDS", 0.0)
    sink = servers.Sink(LOOPBACK)
    dump = {"atlas": b"1\n2\n3\n", "lyra": b"1\n"}

    async def deliver(*records: tuple[str, int]) -> None:
        await sink.start()
        for project, seq in records:
            record = {"project": project, "delivery": {"seq": seq}}
            async with aiohttp.request("POST", f"{sink.url}/decisions", json=record, raise_for_status=True):
                pass
        await sink.stop()

    await deliver(("atlas", 1), ("atlas", 1), ("atlas", 3))
    with pytest.raises(ExpectationFailed, match="records never delivered: 2, the first is atlas/2"):
        await sink.wait_for_all_records(dump)
    await deliver(("lyra", 1), ("atlas", 2))
    await sink.wait_for_all_records(dump)


class Screen(io.StringIO):
    """A terminal, or a file."""

    def __init__(self, *, terminal: bool) -> None:
        super().__init__()
        self.isatty = lambda: terminal  # type: ignore[method-assign]


@pytest.mark.parametrize("terminal", [True, False])
async def test_a_soak_tells_in_one_line_how_it_goes_and_at_once_what_went_wrong(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, terminal: bool
) -> None:
    monkeypatch.setattr(progress, "LOOK_SECONDS", 0.001)
    screen = Screen(terminal=terminal)
    now = time.monotonic()
    told = Progress(2, tmp_path / "log", screen)
    stuck = SimpleNamespace(
        faults=[
            InjectedFault(FaultKind.KILL, ["node-1"], now - 30, now - 20),
            InjectedFault(FaultKind.KILL, ["node-2"], now),
        ]
    )
    following = asyncio.create_task(told.keep_updating(stuck, SimpleNamespace(events=[step(now - 25)])))  # type: ignore[arg-type]
    told.set_activity("kill (leader)")
    told.print_progress("kill node-1")
    while "never" not in screen.getvalue():
        await asyncio.sleep(0.001)
    told.print_warning("node-1 ended with DISK\nand its log")
    told.set_activity(progress.CALM)
    await asyncio.sleep(0.01)
    following.cancel()
    await asyncio.wait([following])
    lines = [line.rpartition(progress.CLEAR_LINE)[2].strip() for line in screen.getvalue().split("\n")[:-1]]
    assert "of 2 h, 0 calls a second, 2 faults; now: kill (leader)" in screen.getvalue()
    wrong = ["after kill of node-1, the next step was accepted never", "node-1 ended with DISK"]
    assert [line for line in lines if line and " of 2 h, " not in line] == wrong
    assert len(lines) == (2 if terminal else 3), "a line that is written again is one line"
    log = progress.read_log_lines(tmp_path / "log")
    assert [said.text for said in log] == [
        "kill (leader)",
        "kill node-1",
        wrong[0],
        "node-1 ended with DISK\nand its log",
    ]
    assert [said.wrong for said in log] == [False, False, True, True]


@pytest.mark.slow
async def test_the_collector_skips_what_a_soak_keeps_and_its_own_pause_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = step(1.0)
    now = 0.0
    walked: list[bool] = []
    told: list[str] = []

    async def sleep(seconds: float) -> None:
        nonlocal now
        walked.append(any(each is kept for each in gc.get_objects()))
        now += seconds + (2.0 if len(walked) == 1 else 0.0)
        if len(walked) == 3:
            raise asyncio.CancelledError

    monkeypatch.setattr(own_pauses, "FREEZE_TICKS", 2)
    monkeypatch.setattr(own_pauses, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(own_pauses, "asyncio", SimpleNamespace(sleep=sleep))
    with pytest.raises(asyncio.CancelledError):
        await own_pauses.prevent_and_report_pauses(told.append)
    assert walked == [True, False, False] and gc.get_freeze_count() == 0
    assert told == ["the soak's own process stood still for 2.0 s"]


@pytest.mark.parametrize("do", [FaultKind.ROLL_BACK, FaultKind.SWAP, FaultKind.WIPE, FaultKind.REPLACE])
async def test_callers_go_on_while_a_store_is_copied_or_deleted(
    do: FaultKind, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads = set()
    for work in ("copy_store", "put_back", "wipe_store"):
        monkeypatch.setattr(disk, work, lambda *_: threads.add(threading.current_thread()))
    nodes = ["node-1", "node-2", "node-3"]
    cluster = Mock(LiveCluster, directory=tmp_path, nodes=nodes, running=nodes)
    cluster.wait_for_exit.return_value = ExitCode.DISK
    await Nemesis(cluster).run_step_once(FaultStep(do=do, to=FaultTarget.ANY, hold=0.0))
    assert threads and threading.current_thread() not in threads


async def test_an_interrupted_run_waits_for_its_work_on_a_disk() -> None:
    began = threading.Event()
    done = threading.Event()

    def work() -> None:
        began.set()
        time.sleep(0.1)
        done.set()

    working = asyncio.create_task(disk.in_thread(work))
    await asyncio.to_thread(began.wait)
    working.cancel()
    await asyncio.wait([working])
    assert done.is_set()
