"""The parts of a chaos run, tested without nodes: plans, cut links, proxies, the history on disk, verdicts, the
report."""

import asyncio
import json
import random
import socket
import subprocess
import sys
import tomllib
import xml.dom.minidom
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from itertools import chain
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from msgspec.structs import replace

from chaos.live import faults, nemesis, plans
from chaos.live.disk import copy_store, delete_damaged_stores, flip_bit, put_back, wipe_store
from cluster.chaos import local_faults, plan, report, result
from cluster.chaos.checker.agreement import ConsistencyFindings, Violation, ViolationKind
from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.faults import InjectedFault
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, InvalidChaosPlan, MinimumTraffic, StoreFileKind
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.proxies import LinkProxies
from cluster.chaos.result import ChaosResult, RoleSample
from cluster.chaos.traffic import extract_history_fields
from cluster.storage.snapshot_install import CURRENT_STORE_FILE_NAME
from swoosh.client import Accepted, Refused, Unknown
from swoosh.outcome import Code

NODES = ("node-1", "node-2", "node-3")
QUIET_SECONDS = 0.2


# --- plans ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", plans.names())
def test_every_plan_is_valid(name: str) -> None:
    found = plans.load(name)
    assert found.name == name
    assert found.why.endswith(".")


def test_every_kind_of_fault_is_caused_by_a_plan_or_for_the_manual() -> None:
    steps = [*chain.from_iterable(plans.load(name).steps for name in plans.names()), *(row.step for row in faults.ROWS)]
    assert {step.do for step in steps} == set(FaultKind)
    assert {step.file for step in steps if step.do is FaultKind.FLIP} == set(StoreFileKind)
    assert all(hasattr(nemesis.Nemesis, f"_{do.name.lower()}") for do in FaultKind)


WRONG = {
    "what is not known": ("why: x.\nsteps: [{do: kill, two: leader}]", "two"),
    "no such fault": ("why: x.\nsteps: [{do: explode}]", "explode"),
    "no steps": ("why: x.\nsteps: []", "has no steps"),
    "no such exit code": ("why: x.\nsteps: [{do: wipe, ends_with: [SAD]}]", "SAD"),
    "a clock that does not jump": ("why: x.\nsteps: [{do: clock}]", "offset_ms"),
    "more damage than is promised to be survived": ("why: x.\nsteps: [{do: wipe, to: majority}]", "loses data"),
    "time that runs back": ("why: x.\nsteps: [{do: kill, for: -1}]", "negative"),
    "not YAML": ("why: [", "expected"),
}


@pytest.mark.parametrize(("text", "said"), WRONG.values(), ids=WRONG)
def test_an_invalid_plan_is_refused(tmp_path: Path, text: str, said: str) -> None:
    (tmp_path / "wrong.yaml").write_text(text)
    with pytest.raises(InvalidChaosPlan, match=said):
        plans.load("wrong", tmp_path)


def test_a_missing_plan_gives_an_error_with_all_names() -> None:
    with pytest.raises(InvalidChaosPlan, match="kill-leader"):
        plans.load("kill-laeder")


def test_a_step_is_read_from_its_written_form(tmp_path: Path) -> None:
    (tmp_path / "one.yaml").write_text("why: x.\nsteps: [{do: pause, to: in turn, for: 2.5}]")
    [step] = plans.load("one", tmp_path).steps
    assert (step.do, step.to, step.hold) == (FaultKind.PAUSE, FaultTarget.IN_TURN, 2.5)


# --- grudges ----------------------------------------------------------------------------------------------------------

FIVE = [f"node-{number}" for number in range(1, 6)]


def grudge(do: FaultKind, nodes: list[str]) -> set[tuple[str, str]]:
    return set(local_faults.choose_links_to_cut(do, nodes[:1], nodes, random.Random(1)))


def test_each_fault_cuts_the_right_links() -> None:
    three = FIVE[:3]
    out = {("node-1", "node-2"), ("node-1", "node-3")}
    back = {(b, a) for a, b in out}
    assert grudge(FaultKind.MUTE, three) == out
    assert grudge(FaultKind.DEAFEN, three) == back
    assert grudge(FaultKind.ISOLATE, three) == out | back == grudge(FaultKind.HALVE, three)
    assert grudge(FaultKind.BRIDGE, three) == {("node-2", "node-3"), ("node-3", "node-2")}


def test_a_partition_of_five_nodes_puts_the_target_in_the_minority() -> None:
    cut = grudge(FaultKind.HALVE, FIVE)
    fewer = {"node-1"} | {node for node in FIVE if ("node-1", node) not in cut}
    assert len(fewer) == 2
    assert cut == {(a, b) for a in FIVE for b in FIVE if (a in fewer) != (b in fewer)}


def test_the_middle_node_of_a_bridge_is_connected_to_all_others() -> None:
    cut = grudge(FaultKind.BRIDGE, FIVE)
    assert len(cut) == 2 * 2 * 2
    assert not any("node-1" in link for link in cut)


# --- proxies ----------------------------------------------------------------------------------------------------------

Dial = Callable[[str, str], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]


@pytest.fixture
async def proxied(tmp_path: Path) -> AsyncIterator[tuple[LinkProxies, Dial]]:
    """Three nodes that answer each line with their name, and how each would reach another."""
    servers = []
    hung = list[asyncio.StreamWriter]()
    document = {"cluster_id": "swoosh-x", "nodes": list[dict[str, str]]()}
    addresses = {}
    for node in NODES:

        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, name: str = node) -> None:
            hung.append(writer)
            while line := await reader.readline():
                writer.write(name.encode() + b" heard " + line)

        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        servers.append(server)
        addresses[node] = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    for node in NODES:
        about = {"id": node, "http": "http://127.0.0.1:1", "peer": addresses[node], "config": f"{node}/swoosh.toml"}
        document["nodes"].append(about)  # type: ignore[attr-defined]
        (tmp_path / node).mkdir()
        members = "".join(f'{name} = "{address}"\n' for name, address in addresses.items())
        (tmp_path / node / "swoosh.toml").write_text(f"[members]\n{members}")
    (tmp_path / "cluster.json").write_text(json.dumps(document))
    proxies = LinkProxies()
    proxies.attach(LiveCluster(tmp_path))
    await proxies.open()

    async def dial(source: str, target: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        told = tomllib.loads((tmp_path / source / "swoosh.toml").read_text())["members"]
        assert told[source] == addresses[source], "where a node listens itself is no proxy"
        assert told[target] != addresses[target]
        reader, writer = await asyncio.open_connection("127.0.0.1", int(told[target].rpartition(":")[2]))
        hung.append(writer)
        return reader, writer

    yield proxies, dial
    await proxies.close()
    for writer in hung:
        writer.close()
    for server in servers:
        server.close()


@pytest.mark.parametrize("turns", range(8))
async def test_closed_proxies_leave_no_connection_open(
    proxied: tuple[LinkProxies, Dial], tmp_path: Path, turns: int
) -> None:
    """Not even one that arrives while they close."""
    proxies, _ = proxied
    proxy = tomllib.loads((tmp_path / "node-1" / "swoosh.toml").read_text())["members"]["node-2"]
    with socket.create_connection(("127.0.0.1", int(proxy.rpartition(":")[2]))) as waiting:
        for _ in range(turns):
            await asyncio.sleep(0)
        await proxies.close()
        waiting.setblocking(False)
        with suppress(ConnectionResetError):
            assert await asyncio.get_running_loop().sock_recv(waiting, 1) == b""


async def test_a_cut_proxy_holds_data_until_the_link_is_restored(
    proxied: tuple[LinkProxies, Dial],
) -> None:
    proxies, dial = proxied
    reader, writer = await dial("node-1", "node-2")
    writer.write(b"one\n")
    assert await reader.readline() == b"node-2 heard one\n"
    proxies.cut_link("node-1", "node-2")
    writer.write(b"two\n")
    late = asyncio.create_task(reader.readline())
    await asyncio.wait([late], timeout=QUIET_SECONDS)
    assert not late.done()
    proxies.restore_link("node-1", "node-2")
    assert await late == b"node-2 heard two\n"


async def test_a_cut_affects_one_direction_only(proxied: tuple[LinkProxies, Dial]) -> None:
    """Node 2 hears node 1 and cannot answer it, on the connection of either; node 3 is not concerned."""
    proxies, dial = proxied
    proxies.cut_link("node-2", "node-1")
    outward = await dial("node-1", "node-2")
    inward = await dial("node-2", "node-1")
    for _, writer in (outward, inward):
        writer.write(b"hello\n")
    waiting = [asyncio.create_task(reader.readline()) for reader, _ in (outward, inward)]
    third, writer = await dial("node-3", "node-1")
    writer.write(b"hello\n")
    assert await third.readline() == b"node-1 heard hello\n"
    await asyncio.wait(waiting, timeout=QUIET_SECONDS)
    assert not any(task.done() for task in waiting)
    proxies.restore_link("node-2", "node-1")
    assert await asyncio.gather(*waiting) == [b"node-2 heard hello\n", b"node-1 heard hello\n"]


async def test_a_slow_node_is_slow_to_send(proxied: tuple[LinkProxies, Dial]) -> None:
    proxies, dial = proxied
    proxies.throttle_node("node-1", 1_000_000, 100)
    reader, writer = await dial("node-1", "node-2")
    loop = asyncio.get_running_loop()
    start = loop.time()
    writer.write(b"hello\n")
    await reader.readline()
    assert loop.time() - start >= 0.1


# --- disks ------------------------------------------------------------------------------------------------------------


@pytest.fixture
def home(tmp_path: Path) -> Path:
    found = tmp_path / "node-1"
    (found / "store").mkdir(parents=True)
    (found / "store" / "000004.log").write_bytes(bytes(range(100)) + bytes(1000))
    (found / "witness").write_bytes(b"w" * 1024)
    return found


@pytest.mark.parametrize(
    ("file", "code", "exits", "is_replaced"),
    [
        (StoreFileKind.SST, 71, {"node-2": "DAMAGED"}, True),
        (StoreFileKind.SST, None, {}, True),
        (StoreFileKind.WAL, 71, {"node-2": "DAMAGED"}, True),
        (StoreFileKind.WAL, None, {}, False),
    ],
)
async def test_a_node_may_serve_before_it_finds_its_damage(
    monkeypatch: pytest.MonkeyPatch, file: StoreFileKind, code: int | None, exits: dict[str, str], is_replaced: bool
) -> None:
    monkeypatch.setattr("chaos.live.disk.flip_bit", Mock())
    cluster = Mock(
        nodes=NODES, running=NODES[:2], wait_until_ready=AsyncMock(return_value="node-1"), wait_for=AsyncMock()
    )
    cluster.fetch_all_status_reports = AsyncMock(return_value=Mock(reports={"node-2": {"missing": []}}))
    cluster.get_node_exit_code.return_value = None
    breaker = nemesis.Nemesis(cluster, Mock())
    fault = await breaker.begin_fault(FaultStep(do=FaultKind.FLIP, to=FaultTarget.FOLLOWER, file=file))
    cluster.get_node_exit_code.return_value, cluster.wait_for_exit = code, AsyncMock(return_value=code)
    await breaker.end_fault(fault)
    assert (fault.exits, fault.wrong) == (exits, "")
    assert ("--rejoin" in cluster.start.call_args.kwargs.get("options", ())) == is_replaced


OPENS_AGAIN = """
import os
opened = [os.dup(0) for _ in range(40)]
os.close(opened[0])
input("ready\\n")
os.dup(0)
"""


async def test_a_node_with_few_files_cannot_reuse_a_descriptor_that_it_has_closed() -> None:
    pipe = subprocess.PIPE
    node = await asyncio.create_subprocess_exec(sys.executable, "-c", OPENS_AGAIN, stdin=pipe, stdout=pipe, stderr=pipe)
    assert node.stdout and await node.stdout.readline()
    cluster = Mock(
        nodes=NODES, running=NODES, wait_until_ready=AsyncMock(return_value="node-1"), pid=lambda _: node.pid
    )
    await nemesis.Nemesis(cluster, Mock()).begin_fault(FaultStep(do=FaultKind.FEW_FILES, to=FaultTarget.LEADER))
    _, said = await node.communicate(b"\n")
    assert b"Too many open files" in said


def test_one_bit_of_what_was_written_flips(home: Path) -> None:
    before = (home / "store" / "000004.log").read_bytes()
    said = flip_bit(home, StoreFileKind.WAL, random.Random(1))
    after = (home / "store" / "000004.log").read_bytes()
    changes = [a ^ b for a, b in zip(before, after, strict=True)]
    [changed] = [change for change in changes if change]
    assert changed.bit_count() == 1
    assert changes.index(changed) < 100, "not in the zeros behind the end"
    assert "000004.log" in said
    with pytest.raises(UnsupportedOnMachine, match="no sst file"):
        flip_bit(home, StoreFileKind.SST, random.Random(1))


def test_an_old_copy_comes_back_whole(home: Path, tmp_path: Path) -> None:
    copy_store(home, tmp_path / "copy")
    (home / "store").rename(home / "store-2")  # as after a snapshot was installed
    (home / CURRENT_STORE_FILE_NAME).write_text("store-2")
    (home / "store-2" / "000004.log").write_bytes(b"newer")
    assert "000004.log" in flip_bit(home, StoreFileKind.WAL, random.Random(1))
    put_back(home, tmp_path / "copy")
    assert sorted(path.name for path in home.iterdir()) == ["store", "witness"]
    assert (home / "store" / "000004.log").stat().st_size == 1100
    wipe_store(home)
    assert list(home.iterdir()) == []


def test_only_what_was_set_aside_is_tidied_away(tmp_path: Path) -> None:
    kept = ["snapshots/30/CURRENT", "store/CURRENT", "witness"]
    for name in (*kept, "snapshots/20.damaged-1/CURRENT", "store.damaged-1/CURRENT", "witness.damaged-1"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    delete_damaged_stores(tmp_path)
    assert sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()) == kept


# --- the history on disk ----------------------------------------------------------------------------------------------


def test_the_history_is_on_disk_and_contains_the_results_of_the_sdk(tmp_path: Path) -> None:
    journal = HistoryJournal(tmp_path / "history.jsonl")
    asked = ("p", "k", "CONTROL_PAUSED", "h", "node-1", 1.0, 2.0)
    for outcome in (
        Accepted("p", "CONTROL_PAUSED", 7, "hlc", "pre", "post", "dr", seq=3),
        Refused(Code.STALE_STATE, state_hash="head"),
        Refused(Code.NO_LEADER),
        Unknown("k", "no answer"),
    ):
        journal.record_event(Attempt(*asked, **extract_history_fields(outcome), session="s"))
    journal.close()
    assert journal.events == [
        Attempt(*asked, ProposalResponseKind.ACCEPTED, "", "pre", "post", 3, session="s"),
        Attempt(*asked, ProposalResponseKind.REFUSED, Code.STALE_STATE, head="head", session="s"),
        Attempt(*asked, ProposalResponseKind.NOT_ADMITTED, Code.NO_LEADER, session="s"),
        Attempt(*asked, ProposalResponseKind.UNKNOWN, session="s"),
    ]
    lines = (tmp_path / "history.jsonl").read_bytes().splitlines()
    assert [msgspec.json.decode(line, type=HistoryEvent) for line in lines] == journal.events
    assert len(result.list_unanswered_calls(journal.events)) == 2


# --- verdicts ---------------------------------------------------------------------------------------------------------


def acknowledged(start: float, end: float, node: str = "node-1") -> Attempt:
    return Attempt("p", f"k{start}", "T", "h", node, start, end, ProposalResponseKind.ACCEPTED)


def test_proposals_sent_before_a_fault_do_not_count_as_recovery() -> None:
    attempts = [acknowledged(9.0, 10.5), acknowledged(10.2, 12.0), acknowledged(10.4, 11.5)]
    assert result.measure_time_to_next_acknowledgement(attempts, 10.0) == 1.5
    assert result.measure_time_to_next_acknowledgement(attempts, 11.0) is None


KILLED = InjectedFault(FaultKind.KILL, ["node-1"], 10.0, 12.0)
PLENTY = [acknowledged(at / 10, at / 10 + 0.05, NODES[at % 3]) for at in range(200)]
ENOUGH = MinimumTraffic(per_second=5, acknowledged=100, unknown=0, reads=0)


def test_a_run_with_too_little_in_it_is_invalid() -> None:
    assert result.list_reasons_run_is_inconclusive(PLENTY, [KILLED], ENOUGH, 0.0) == []
    reasons = {
        "before the first fault": result.list_reasons_run_is_inconclusive(
            PLENTY, [KILLED], replace(ENOUGH, per_second=20), 0.0
        ),
        "acknowledged": result.list_reasons_run_is_inconclusive(
            PLENTY, [KILLED], replace(ENOUGH, acknowledged=500), 0.0
        ),
        "unknown": result.list_reasons_run_is_inconclusive(PLENTY, [KILLED], replace(ENOUGH, unknown=1), 0.0),
        "reads": result.list_reasons_run_is_inconclusive(PLENTY, [KILLED], replace(ENOUGH, reads=1), 0.0),
        "nodes": result.list_reasons_run_is_inconclusive(
            [replace(each, node="node-1") for each in PLENTY], [KILLED], ENOUGH, 0.0
        ),
        "no fault": result.list_reasons_run_is_inconclusive(PLENTY, [], ENOUGH, 0.0),
        "effects of kill: 2, at least 3": result.list_reasons_run_is_inconclusive(
            PLENTY, [KILLED] * 2, replace(ENOUGH, effects=3), 0.0
        ),
        "effects of kill: 0": result.list_reasons_run_is_inconclusive(
            PLENTY, [replace(KILLED, effective=False)], ENOUGH, 0.0
        ),
    }
    for said, [reason] in reasons.items():
        assert said in reason


def test_records_nodes_and_a_late_recovery_can_break_promises() -> None:
    fine = ConsistencyFindings([], Counter())
    assert result.list_broken_guarantees(fine, [KILLED], 1.0, 10.0) == []
    lost = ConsistencyFindings([Violation(ViolationKind.LOST, "p", "k at seq 1")], Counter())
    [said] = result.list_broken_guarantees(lost, [KILLED], 1.0, 10.0)
    assert said == "p: acknowledged and lost: k at seq 1"
    [said] = result.list_broken_guarantees(fine, [replace(KILLED, wrong="node-1 went on serving")], 1.0, 10.0)
    assert "went on" in said
    assert "took 11.0 s" in result.list_broken_guarantees(fine, [KILLED], 11.0, 10.0)[0]
    assert "nothing" in result.list_broken_guarantees(fine, [KILLED], None, 10.0)[0]


def test_percentiles_are_values_that_occurred() -> None:
    assert result.compute_percentiles([]) == {}
    assert result.compute_percentiles([float(number) for number in range(1, 101)]) == {
        50: 50.0,
        90: 90.0,
        99: 99.0,
        100: 100.0,
    }


# --- the page ---------------------------------------------------------------------------------------------------------


@pytest.fixture
def run() -> ChaosResult:
    leads = [RoleSample(at / 2, dict(zip(NODES, roles, strict=True)), 3 + at // 20) for at, roles in enumerate(
        [("leader", "follower", "follower")] * 20 + [("silent", "follower", "leader")] * 20
    )]  # fmt: skip
    return ChaosResult(
        plan=plan.Plan(name="kill-leader", why="Nothing <is> lost.", steps=()),
        seed=7,
        date="2026-11-21 14:00 UTC",
        machine="2 cores",
        network="proxies",
        command="make chaos PLAN=kill-leader SEED=7",
        started=0.0,
        mended=12.0,
        ended=20.0,
        nodes=list(NODES),
        faults=[replace(KILLED, exits={"node-1": "DISK"})],
        samples=leads,
        skipped=["fill: nodes have no file system of their own"],
        wrong=[],
        thin=[],
        counts={"records": 200},
        told={"accepted": 200},
        recovery=0.4,
        gaps=[1.5],
        steps=PLENTY,
    )


def test_the_report_is_a_single_complete_page(run: ChaosResult) -> None:
    page = report.render_html_report(run)
    for said in ("held", "Nothing &lt;is&gt; lost.", run.command, "skipped: fill", "DISK", "0.40 s"):
        assert said in page
    assert "src=" not in page and "href=" not in page and "<script" not in page
    empty = replace(run, faults=[], samples=[], gaps=[], steps=[], recovery=None)
    assert "never" in report.render_html_report(empty)


def test_the_report_keeps_what_callers_were_told_apart_from_what_was_checked(run: ChaosResult) -> None:
    told, checked = report.render_html_report(replace(run, told={"unknown": 133}, counts={"unknown": 60})).split(
        "What was checked"
    )
    assert "unknown<td class=n>133" in told and "unknown<td class=n>60" in checked


def test_the_picture_has_a_lane_for_each_node_a_bar_for_each_fault_and_a_mark_for_each_leader(run: ChaosResult) -> None:
    drawn = report.render_timeline(run)
    picture = xml.dom.minidom.parseString(drawn[: drawn.index("</svg>") + len("</svg>")])
    titles = [title.firstChild.data for title in picture.getElementsByTagName("title")]  # type: ignore[union-attr]
    assert sorted(titles) == ["follower", "follower", "kill  DISK", "leader", "leader", "silent"]
    texts = [text.firstChild.data for text in picture.getElementsByTagName("text")]  # type: ignore[union-attr]
    assert [node for node in NODES if node in texts] == list(NODES) and texts.count("▼") == 1
    resumed = RoleSample(20.0, dict(zip(NODES, ("leader", "follower", "leader"), strict=True)), 4)
    assert report.render_timeline(replace(run, samples=[*run.samples, resumed])).count("▼") == drawn.count("▼")


@pytest.mark.parametrize(("hours", "last"), [(0.01, "30 s"), (2, "110 min"), (10, "9 h"), (72, "65 h")])
def test_the_picture_of_a_long_run_stays_readable(run: ChaosResult, hours: float, last: str) -> None:
    long = replace(run, ended=hours * 3600, faults=[KILLED] * 300)
    marks = list(report.render_time_axis(long, 100))
    assert 5 < len(marks) <= report.MAX_AXIS_TICKS and f">{last}<" in marks[-1]
    assert "kill</text>" in report.render_timeline(run) and "kill</text>" not in report.render_timeline(long)


def test_a_failed_run_shows_it_first_in_its_exit_code_and_in_one_line(run: ChaosResult) -> None:
    thin = ["reads: 0, at least 20 are needed"]
    wrong = ["p: acknowledged and lost: k"]
    runs = [run, replace(run, thin=thin), replace(run, thin=thin, wrong=wrong)]
    assert [int(each.ending) for each in runs] == [0, 3, 1]
    assert "is inconclusive" in report.render_html_report(runs[1]) and wrong[0] in report.render_html_report(runs[2])
    line = json.loads(json.dumps(run.build_summary()))
    assert (line["verdict"], line["ops_per_s"], line["gap_s"]["p50"], line["latency_ms"]["p99"]) == (
        "held",
        10,
        1.5,
        50,
    )
