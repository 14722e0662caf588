"""``swoosh state --at``, ``diff`` and ``bisect``."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import Result

from cluster.integrity.earlier_state import ReplayedStep
from cluster.node.look_back import LATEST_LOG_POSITION, PastState
from cluster.storage.history import LogMark
from cluster.storage.kv import RocksKeyValue
from swoosh.outcome import FieldChange
from tests.cli.conftest import Operator
from tests.helpers.node.store_history import history, recorded
from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

LAST = len(history().entries)


class Remembers:
    """Two steps: the second takes one of the two changes of the first back."""

    def __init__(self) -> None:
        self.asked: list[LogMark] = []

    async def read_past_state(
        self, project: str, upto: LogMark, deadline: float, *, since: LogMark, steps_max: int
    ) -> PastState:
        self.asked += [since, upto]
        first = (FieldChange("Pause.Phase", "RUNNING", "PAUSED"), FieldChange("Pause.Reason", "", "[b]r[/b]"))
        second = (FieldChange("Pause.Phase", "PAUSED", "RUNNING"),)
        told = [("CONTROL_PAUSED", "operator", first), ("CONTROL_RESUMED", "admin", second)]
        steps = [
            ReplayedStep(number, number, name, KEYS[who].principal, "", "2026-01-01T00:00:00.000+00:00#0", changes)
            for number, (name, who, changes) in enumerate(told, 1)
        ]
        return PastState(upto.index, None, steps)


async def test_diff_shows_what_differs_in_the_end_and_who_changed_it(operator: Operator) -> None:
    operator.node.look_back = Remembers()
    done = await operator.run("diff", "--from", "0")
    assert done.exit_code == 0, done.output
    header, *rows = done.stdout.splitlines()
    assert header.split() == ["FIELD", "BEFORE", "AFTER", "INDEX", "TRANSITION", "BY"]
    assert [row.split() for row in rows] == [["Pause.Reason", "-", "[b]r[/b]", "1", "CONTROL_PAUSED", "operator"]]


async def test_the_time_in_the_log_names_the_state_after_that_step(operator: Operator) -> None:
    class Asked:
        async def read_past_state(self, project: str, upto: LogMark, deadline: float, **_) -> PastState:
            places.append(upto)
            return PastState(upto.index, operator.node.machine.project(project), [])

    places: list[LogMark] = []
    operator.node.look_back = Asked()
    create = ("propose", "PROJECT_CREATED", "--project", "apollo", "--inputs", '{"brief": "b"}')
    assert (await operator.run(*create, "--key", str(operator.key))).exit_code == 0
    record = json.loads((await operator.run("log", "--project", "apollo", "-o", "json")).stdout)
    _, index, time, *_ = (await operator.run("log", "--project", "apollo")).stdout.split()
    done = await operator.run("state", "--project", "apollo", "--at", time)
    assert done.exit_code == 0, done.output
    assert places == [LogMark(int(index), record["timestamp"])]

    day, _, hour = time[:19].partition("T")
    for text, mark in (
        (record["hlc"], LogMark(int(index), LATEST_LOG_POSITION)),
        (f"{day} {hour} UTC", LogMark(int(index), record["timestamp"] // 1_000_000 * 1_000_000)),
    ):
        assert (await operator.run("state", "--project", "apollo", "--at", text)).exit_code == 0
        assert places.pop() == mark
    unknown = await operator.run("state", "--project", "apollo", "--at", f"{record['hlc']}1")
    assert unknown.exit_code == 1 and "no step of apollo has the HLC" in unknown.stderr


async def test_a_node_that_keeps_no_history_says_so(operator: Operator) -> None:
    for command in (("diff", "--from", "0"), ("state", "--at", "1")):
        done = await operator.run(*command)
        assert done.exit_code == 1 and "keeps no earlier states" in done.stderr, done.output


@pytest.fixture
def stores(tmp_path: Path) -> tuple[str, str]:
    """Two stopped nodes. The second was stopped earlier."""
    for name, upto in (("one", LAST), ("other", 40)):
        (tmp_path / name).mkdir()
        with closing(RocksKeyValue.create(tmp_path / name / "store")) as kv:
            recorded(kv, upto)
    return str(tmp_path / "one"), str(tmp_path / "other")


@pytest.mark.slow
async def test_bisect_compares_stores_and_nodes(operator: Operator, stores: tuple[str, str]) -> None:
    async def bisect(*sides: str) -> Result:
        return await typed("bisect", *sides)

    node = operator.url
    for sides, upto in ((stores, 40), ((node, node), 1)):
        done = await bisect(*sides)
        assert (done.exit_code, done.stdout) == (0, f"no difference up to entry {upto}\n"), done.output
    for project in ("apollo", "hera"):
        create = ("propose", "PROJECT_CREATED", "--project", project, "--inputs", '{"brief": "b"}')
        assert (await operator.run(*create, "--key", str(operator.key))).exit_code == 0
    other_cluster = await bisect(node, stores[0])
    assert other_cluster.exit_code == 1 and "first difference: entry " in other_cluster.stdout
    assert (await bisect(stores[0], "nowhere")).exit_code == 2


async def test_commands_say_that_records_were_removed(operator: Operator) -> None:
    operator.node.does("atlas", "PROJECT_CREATED", {"brief": "b"}, "proposer")
    created = json.loads((await operator.run("log", "--project", "atlas", "-o", "json")).stdout)
    operator.node.removes("atlas", 1)
    done = await operator.run("log", "--project", "atlas")
    assert done.exit_code == 0 and "Records 1 to 1 were removed" in done.stderr
    assert [line.split()[0] for line in done.stdout.splitlines()] == ["2", "3"]
    assert (await operator.run("log", "--project", "atlas", "--from", "2")).stderr == ""
    done = await operator.run("state", "--project", "atlas", "--at", created["hlc"])
    assert done.exit_code == 1 and "except for 1 that were removed" in done.stderr


async def test_bisect_compares_what_two_nodes_still_keep(operator: Operator) -> None:
    other = UnreplicatedNode()
    for node, brief in ((operator.node, "one"), (other, "other")):
        node.does("atlas", "PROJECT_CREATED", {"brief": brief}, "proposer")
    other.removes("atlas", 1)
    async with listening(other) as url:
        behind = await typed("bisect", operator.url, url)
        operator.node.removes("atlas", 2)
        differs = await typed("bisect", operator.url, url)
    assert behind.exit_code == 0 and "has removed all records that the other has: atlas" in behind.stderr
    assert differs.exit_code == 1 and "project atlas, record 3\nit may have begun earlier" in differs.stdout
