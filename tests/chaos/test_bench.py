"""The load program: it reads both kinds of answers, counts what was completed in time, and compares systems."""

import asyncio
import gc
import math
import os
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from chaos.bench import core, cpu_time, floods, grpc, load, pace, ratios, retention, steady, throughput
from chaos.bench.connection import Answer, connected, parse
from chaos.bench.load import Answered, Cpu, Figures, Unavailable, cpu, figures, measure
from chaos.bench.restate_service import compute_changes
from chaos.bench.steps import POLICY, task_steps
from chaos.bench.systems import Results, medians
from chaos.live import host
from swoosh.client import Key
from tests.helpers.needs import needs_linux

FIGURES = Figures(rate=1_000.0, p50_ms=2.0, p99_ms=8.0, cpu_us=500.0, background=0.25, others=0.0)


@pytest.mark.parametrize(
    "whole",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\nhello world",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n6\r\nhello \r\n5\r\nworld\r\n0\r\n\r\n",
    ],
)
def test_an_answer_is_read_once_it_is_complete(whole: bytes) -> None:
    assert parse(whole) == Answer(200, b"hello world")
    assert not any(parse(whole[:end]) for end in range(len(whole)))


def test_figures_count_operations_and_time_requests() -> None:
    answered = [Answered(at=0.0, seconds=number / 1_000, operations=64) for number in range(1, 101)]
    found = figures(answered, Cpu(servers=3.2, background=0.8, others=0.5), seconds=2.0)
    assert found == Figures(rate=3_200.0, p50_ms=51.0, p99_ms=100.0, cpu_us=500.0, background=0.25, others=0.25)


def test_without_a_completed_request_there_is_no_latency() -> None:
    found = figures([], Cpu(1.0, 0.0, 0.0), seconds=2.0)
    assert found.rate == 0.0
    assert math.isnan(found.p50_ms) and math.isnan(found.cpu_us)


async def test_requests_that_are_refused_or_too_late_complete_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(load, "WARM_UP_SECONDS", 0.0)

    async def refused() -> int:
        raise Unavailable

    async def too_late() -> int:
        await asyncio.sleep(0.001)
        return 0

    found = await measure([refused, too_late], [os.getpid()], 0.05)
    assert found.rate == 0.0


def test_stolen_time_counts_as_busy_and_waiting_does_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host, "STAT", tmp_path / "stat")
    host.STAT.write_text("cpu 1 2 4 8 16 32 64 128 256 512")
    assert host.read_ticks() == host.Ticks(stolen=128, busy=231, total=255)


@needs_linux
async def test_the_speed_of_the_host_falls_with_slow_work_and_with_stolen_time(monkeypatch: pytest.MonkeyPatch) -> None:
    work = [2.0, 2.0, 2.0, 1.0, 2.0, 4.0, 2.0, 2.0]  # on two cores in turn
    ticks = [host.Ticks(stolen, 0, 100 * number) for number, stolen in enumerate([0, 0, 0, 0, 0, 0, 0, 25, 25])]
    monkeypatch.setattr(os, "sched_getaffinity", lambda process: {0, 1})
    watched = host.Host()

    def look() -> host.Ticks:
        assert watched.is_measured.is_set() == (len(ticks) <= 7)
        if len(ticks) == 7:  # the first window is over
            watched.take_as_usual()
        return ticks.pop(0)

    monkeypatch.setattr(host, "LOOKS", 1)
    monkeypatch.setattr(host, "LOOK_SECONDS", 0.0)
    monkeypatch.setattr(host, "read_ticks", look)
    monkeypatch.setattr(host, "_work_seconds", lambda core: work.pop(0))
    with pytest.raises(IndexError):
        await watched.measure_speed()
    assert watched.speeds == [1.0, 1.0, 0.5, 0.75]
    assert (watched.mean_speed_since(2), watched.allowance()) == (0.625, 0.75)


@needs_linux
def test_one_process_gets_half_of_the_cores_for_a_while() -> None:
    cores = os.sched_getaffinity(0)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        with host.Host().divide_cores(other.pid, []):
            its = os.sched_getaffinity(other.pid)
            ours = os.sched_getaffinity(0)
        assert its | ours == cores == os.sched_getaffinity(other.pid) == os.sched_getaffinity(0)
        assert len(cores) == 1 or not its & ours


async def test_a_slow_host_gets_less_load_and_its_answers_are_counted_apart(monkeypatch: pytest.MonkeyPatch) -> None:
    now, sent, watched = 0.0, [], host.Host()
    windows = iter([(4.0, 0.95), (9.0, 0.5), (7.0, 1.0), (5.0, 1.0)])  # seconds until the answer, speed of the host

    async def request() -> int:
        nonlocal now
        sent.append(now)
        seconds, speed = next(windows)
        now += seconds
        watched.speeds.append(speed)
        return 1

    async def sleep(seconds: float) -> None:
        nonlocal now
        due = now + seconds
        await asyncio.sleep(0)
        now = max(now, due)

    monkeypatch.setattr(pace, "time", SimpleNamespace(perf_counter=lambda: now))
    monkeypatch.setattr(pace, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    seen = await pace.paced([request], rate=0.1, seconds=40.0, host=watched)
    assert sent == [0.0, 10.0, 20.0, 40.0]
    assert (seen.answers_ms[-1], seen.calm_ms[-1], seen.calm) == (9_000, 5_000, 0.5)
    assert "at worst 50%; it was calm for 50% of the answers, which came after 5000/5000/5000 ms" in pace.describe(seen)


async def test_a_refusal_ends_no_pause_and_a_lost_race_completes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = Mock(side_effect=[1, Unavailable, Unavailable, 0, 1])  # one a second

    async def request() -> int:
        return int(answer())

    monkeypatch.setattr(pace, "time", SimpleNamespace(perf_counter=lambda: answer.call_count))
    seen = await pace.paced([request], rate=math.inf, seconds=4.0, host=host.Host())
    assert (seen.rate, seen.refused, seen.pause_ms) == (2 / 5, 2, 3_000)


@pytest.mark.extended
async def test_a_long_load_gives_the_garbage_collector_no_more_work(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its pauses would grow with the run, and count as those of the nodes."""
    sent = 0
    references = []

    async def request() -> int:
        nonlocal sent
        sent += 1
        if sent in (1, 10_000):
            gc.collect()
            references.append(len(gc.get_referents(*gc.get_objects())))
        return 1

    monkeypatch.setattr(pace, "time", SimpleNamespace(perf_counter=lambda: sent))
    await pace.paced([request], rate=math.inf, seconds=10_000, host=host.Host())
    early, late = references
    assert late - early < 5_000


@pytest.mark.parametrize(
    ("worse", "kept", "said"),
    [
        ({}, 0.8, []),
        ({}, 0.799, ["overload left 79.9% of the peak; the aim is 80%"]),
        ({"answers_ms": (9.0, 99.0, 250.4)}, 0.8, ["99.9 % of the answers took up to 250.4 ms; the aim is 250"]),
        ({"pause_ms": 501.0}, 0.8, ["no answer came for 501.0 ms; the aim is at most 500"]),
        ({"refused": 3, "answers_ms": ()}, 0.8, ["3 requests got a 503 below the peak; the aim is none"]),
    ],
)
def test_each_missed_aim_of_a_steady_load_is_told(worse: dict[str, Any], kept: float, said: list[str]) -> None:
    enough = pace.PacedResult(
        700.0, (9.0, 99.0, 250.0), (), refused=0, pause_ms=500.0, windows=[], calm=1.0, calm_ms=()
    )
    assert list(steady.list_missed_goals(replace(enough, **worse), kept)) == said


async def test_callers_that_waited_together_take_up_their_own_pace_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else they would wait for each other ever after, and that would count as the cost of a flood."""
    now = 0.0
    sent = []

    async def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds

    async def step() -> bool:
        nonlocal now
        sent.append(now)
        if len(sent) == 5:
            raise asyncio.CancelledError
        now += 2.5 if len(sent) == 1 else 0.0
        return True

    monkeypatch.setattr(floods, "time", SimpleNamespace(perf_counter=lambda: now))
    monkeypatch.setattr(floods, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    others = floods.Others([Mock(step=step)])
    await others.run()
    assert sent == [0.0, 2.5, 2.5, 3.0, 4.0]
    assert others.latency(0.0, 3.0).median_ms == 1_500
    before = floods.Latency(1.0, 1.0, 0)
    assert (others.recovery(0.0, 4.0, before), others.recovery(0.0, 3.0, before)) == (3.0, math.inf)


def test_of_the_rounds_of_a_flood_the_middle_one_is_told() -> None:
    rounds = [
        floods.Round(
            floods.Latency(before, 20.0, 0), floods.Latency(during, 40.0, 1), floods.Latency(5.5, 25.0, 0), over
        )
        for before, during, over in [(10.0, 30.0, math.inf), (5.0, 6.0, 0.5), (10.0, 9.0, 0.0)]
    ]
    line = floods.describe(floods.Cost("one caller", "", rounds))
    assert line.startswith("one caller: others wait +20% (-10% to +200%), 6.0/40 ms")
    assert "5.5/25 ms after its first 1 s, before 5.0/20 ms" in line
    assert "3 times refused" in line and line.endswith("latency recovers after 0.5 s")


@pytest.mark.parametrize(
    ("limit", "during", "refused", "over", "said"),
    [
        ("LIMIT", 13.0, 0, 1.0, ""),
        ("LIMIT", 14.0, 0, 1.0, "one caller, LIMIT=2: others wait +40%; the aim is at most +33%"),
        ("LIMIT", 10.0, 1, 1.0, "one caller, LIMIT=2: others were refused 1 times; the aim is never"),
        ("", 90.0, 1, 1.0, ""),
        ("", 150.0, 0, 1.0, "one caller: others wait 150 ms; the aim is under 150 ms"),
        ("", 90.0, 0, math.inf, "one caller: latency had not recovered when the round ended"),
    ],
)
def test_a_flood_that_costs_others_too_much_fails_the_bench(
    limit: str, during: float, refused: int, over: float, said: str
) -> None:
    waited = floods.Latency(during, 40.0, refused)
    cost = floods.Cost("one caller", limit, [floods.Round(floods.Latency(10.0, 20.0, 0), waited, waited, over)])
    assert "".join(floods.list_missed_goals(cost)) == said


async def test_a_connection_is_opened_anew_only_if_an_answer_said_that_it_ends() -> None:
    async def answer_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = b"Connection: close\r\n" if b"/polite" in await reader.readuntil(b"\r\n\r\n") else b""
        writer.write(b"HTTP/1.1 429 Too Many Requests\r\n%bContent-Length: 0\r\n\r\n" % said)
        writer.close()

    server = await asyncio.start_server(answer_once, "127.0.0.1")
    async with server, connected([f"127.0.0.1:{server.sockets[0].getsockname()[1]}"], 1) as (connection,):
        for path in ("/polite", "/polite", "/silent"):
            assert (await connection.ask("GET", path)).status == 429
        with pytest.raises(ConnectionError):
            await connection.ask("GET", "/polite")


@pytest.mark.slow
def test_the_time_of_child_processes_is_charged_as_background() -> None:
    before = cpu([os.getpid()])
    subprocess.run([sys.executable, "-c", "sum(range(5_000_000))"], check=True)
    after = cpu([os.getpid()])
    assert after.background > before.background
    assert after.servers - before.servers >= after.background - before.background


def cells(lines):
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines[2:-1]]


def test_the_tables_have_swoosh_s_rate_divided_by_that_of_each_other_system():
    ours = [replace(FIGURES, rate=rate, retried=retried) for rate, retried in ((400.0, 7), (500.0, 0), (900.0, 0))]
    none = Figures(rate=0.0, p50_ms=math.nan, p99_ms=math.nan, cpu_us=math.nan, background=0.0, others=0.0)
    results = Results({"reads": {"SWOOSH": ours, "Restate": [none] * 3, "etcd": [FIGURES] * 3}}, {"etcd": 1.5})
    lines = throughput.systems_table(results)
    assert cells(lines) == [
        ["reads", "SWOOSH", "500", "2.0", "8.0", "500", "7", ""],
        ["", "Restate", "0.0", "-", "-", "-", "0", "-"],
        ["", "etcd", "1,000", "2.0", "8.0", "500", "0", "0.50 (0.40 to 0.90)"],
    ]
    assert len({len(line) for line in lines[:-1]}) == 1
    assert "1.5 (etcd) s" in next(throughput.systems_notes(results))
    headers = {"reads": ratios.Ratio(500.0, 0.97, 0.94, 0.99, 150, retried=3, baseline_retried=1)}
    assert cells(throughput.summary_table(headers, results)) == [
        ["reads", "0.97", "0.94 to 0.99", "3 (baseline: 1)", "0.50 (0.40 to 0.90)", "-"]
    ]


def test_the_busiest_server_is_the_one_that_used_most_during_the_measurement():
    used = Cpu(14.0, 0.0, 0.0, (10.0, 4.0)).since(Cpu(10.0, 0.0, 0.0, (9.0, 1.0)))
    assert figures([Answered(0.0, 0.1, 1_000)], used, 1.0).busiest_cpu_us == 3_000


def test_cpu_time_is_compared_round_by_round_and_a_certain_miss_is_reported():
    def rounds(share):
        earlier = [replace(FIGURES, cpu_us=100.0 * number, busiest_cpu_us=20.0 * number) for number in range(1, 8)]
        ours = [replace(each, cpu_us=each.cpu_us * share, retried=1) for each in earlier]
        return {"20 agents through HAProxy": {"SWOOSH": ours, cpu_time.LAST_RELEASE: earlier}}

    assert cells(cpu_time.format_table(rounds(0.5))) == [
        ["20 agents through HAProxy", "200 (80)", "400 (80)", "-", "0.50 (0.50 to 0.50)", "-", "7 / 0"]
    ]
    assert not list(cpu_time.list_missed_limits(rounds(1.09)))
    [miss] = cpu_time.list_missed_limits(rounds(1.11))
    assert miss.endswith(f"1.11 of the CPU time of {cpu_time.LAST_RELEASE}; the limit is 1.1")


def test_fields_are_encoded_as_protocol_buffers():
    message = grpc.encode_field(1, 150) + grpc.encode_field(2, b"testing") + grpc.encode_field(2, b"")
    assert message == b"\x08\x96\x01\x12\x07testing\x12\x00"
    assert grpc.decode_fields(message) == {1: [150], 2: [b"testing", b""]}


@pytest.mark.parametrize(("count", "low", "high"), [(5, 0, math.inf), (6, 1, 6), (10, 2, 9), (100, 40, 61)])
def test_the_interval_of_a_median_has_the_ranks_of_the_sign_test(count, low, high):
    ratio = ratios.Ratio.of([(ratios.Turn(2.0 * rank), ratios.Turn(2.0)) for rank in range(count, 0, -1)])
    assert (ratio.median, ratio.low, ratio.high) == ((count + 1) / 2, low, high)


async def test_alternating_turns_find_a_small_difference_on_a_machine_that_slows_down(monkeypatch):
    now = 0.0

    def costing(seconds):
        async def request():
            nonlocal now
            now += seconds * (1 + now / 10)
            return 1

        return lambda: nullcontext([request])

    monkeypatch.setattr(ratios, "time", SimpleNamespace(perf_counter=lambda: now))
    comparisons = [ratios.Comparison(name, costing(cost), costing(0.009)) for name, cost in [("a", 0.01), ("b", 0.009)]]
    found = await ratios.compare(comparisons, 40)
    assert [(each.pairs, round(each.median, 2)) for each in found.values()] == [(40, 0.9), (40, 1.0)]
    monkeypatch.setattr(throughput, "RATIOS_MIN", {"a": 0.95, "b": 0.95})
    assert list(throughput.list_missed_goals(found)) == ["a: 0.90 of the baseline's rate; the aim is at least 0.95"]


async def test_a_turn_counts_both_kinds_of_refusals(monkeypatch):
    request = AsyncMock(side_effect=[1, Unavailable, 0, 1])  # one a second
    monkeypatch.setattr(load, "PAUSE_SECONDS", 0.0)
    monkeypatch.setattr(ratios, "time", SimpleNamespace(perf_counter=lambda: request.call_count))
    turn = await ratios._measure_turn([request], 4.0)
    ratio = ratios.Ratio.of([(turn, ratios.Turn(1.0))] * 3)
    assert (ratio.rate, ratio.retried, ratio.baseline_retried) == (0.5, 6, 0)


def test_a_refused_request_is_counted_and_not_timed():
    found = figures([Answered(0.0, 0.002, 1), Answered(0.0, 0.1, 0)], Cpu(1.0, 0.0, 0.0), seconds=1.0)
    assert (found.rate, found.p99_ms, found.retried) == (1.0, 2.0, 1)


def test_the_median_is_taken_of_each_figure() -> None:
    runs = [Figures(*values) for values in ([1.0] * 6, [3.0] * 6, [2.0] * 6)]
    assert medians(runs) == Figures(*[2.0] * 6)


def test_the_service_behind_restate_takes_the_steps_of_an_agent_in_their_order_alone() -> None:
    state: dict[str, Any] = {"tasks": {}}
    for transition, inputs in (steps := task_steps(Key.generate(), "atlas", "t-1", "agent-1")):
        assert [compute_changes(state, *step) is not None for step in steps] == [
            step[0] == transition for step in steps
        ]
        state |= compute_changes(state, transition, inputs) or {}
    assert state == {"tasks": {}}
    assert compute_changes(state, "POLICY_UPDATED", POLICY) == {"policy": POLICY}
    assert compute_changes(state, "POLICY_UPDATED", POLICY | {"policy": "elsewhere"}) is None


@pytest.mark.slow
def test_the_core_accepts_what_it_is_measured_with(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(core, "ROUNDS", 1)
    monkeypatch.setattr(core, "process_time", iter(range(1_000)).__next__)  # the real one may stand still for so little
    for case in (core.build_claims_case(4), core.build_completions_case(3, 20), core.many_projects(3, 5)):
        assert len(case.entries) >= 3 and core.measure_case(case) == 1e6


@needs_linux
def test_work_that_seems_to_take_no_time_is_timed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host, "time", SimpleNamespace(thread_time=iter([1.0, 1.0, 1.0, 1.5]).__next__))
    assert host._work_seconds(min(os.sched_getaffinity(0))) == 0.5


def removal_run(p99_ms=15.0, refused=0, removed=500, stays=0, removed_tasks=9):
    usual = pace.PacedResult(100.0, (5.0, 10.0, 20.0), (), 0, 30.0, [], 0.0, ())
    removing = replace(usual, answers_ms=(5.0, p99_ms, 90.0), refused=refused)
    early = retention.Contents(5_000, 1_000, 3_000_000, 0, 0, 0)
    late = retention.Contents(15_000, 1_000 + stays, 3_000 * (1_000 + stays), removed_tasks, 70_000_000, 0)
    return [retention.Pair(usual, removing, removed)], [retention.Sample(each, 0, 0) for each in (early, late)]


@pytest.mark.parametrize(
    ("worse", "said"),
    [
        ({"p99_ms": 20.0, "stays": 1_000}, []),
        ({"p99_ms": 21.0}, ["removal makes the 99th percentile 2.10 times as long; the aim is at most 2"]),
        ({"refused": 2}, ["2 requests were refused; the aim is none"]),
        ({"stays": 10_000}, ["100.0% of the new data stayed; the aim is at most 10%"]),
        ({"removed": 0, "removed_tasks": 0}, ["a turn with removal removed no record", "no task was removed"]),
    ],
)
def test_each_missed_aim_of_retention_is_told(worse: dict[str, Any], said: list[str]) -> None:
    assert list(retention.list_missed_goals(*removal_run(**worse))) == said


def test_etcds_time_for_a_workload_is_compared_between_all_parts():
    def row(cpu_us):
        return {"etcd": [Figures(1.0, 1.0, 1.0, cpu_us, 0.0, 0.0)]}

    cpu = {"20 agents on one project": row(600), "20 agents through HAProxy": row(400), "reads": row(100)}
    spreads = throughput.compute_etcd_spreads(cpu, {"reads": row(125), "batches": row(1)}, {"reads": row(0)})
    assert spreads == {"20 agents on one project": 0.5, "reads": 0.25}


@pytest.mark.parametrize(("version", "is_measured"), [("3.4.23", False), ("3.5.16", True), ("3.10.0-rc.1", True)])
def test_an_old_etcd_is_not_measured(version, is_measured, tmp_path, monkeypatch):
    (tmp_path / "etcd").write_text(f"#!/bin/sh\necho etcd Version: {version}\n")
    (tmp_path / "etcd").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    reason = throughput.etcd.missing()
    assert not reason if is_measured else f"{version} is too old" in reason
