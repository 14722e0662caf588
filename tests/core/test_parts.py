"""A step holds while the part of the project that its caller looked at is unchanged, whatever else happens."""

from functools import cache
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import drive
from cluster.config import packaged_chart
from swoosh import canonical, state, wal
from swoosh.catalog import check_chart_names_registered
from swoosh.client import State
from swoosh.errors import ChartError
from swoosh.hashing import GENESIS_STATE_HASH, HASH_PREFIX, hash_collection_entries
from swoosh.hlc import HLC
from swoosh.outcome import Accepted, Code, Refused
from swoosh.state import ProjectRegions

TASKS = ("t1", "t2", "t3")
AGENTS = ("alice", "bob", "carol")


@cache
def working() -> Solo:
    """A project of three agents and three open tasks."""
    solo = Solo(the_chart(), settings={"window_source": "always_open"})
    drive(solo, lambda r: r.execution.phase == "WORK")
    return solo


def last_record(solo: Solo) -> wal.WalRecord:
    return wal.decode_wal_record(solo.source.records[solo.project][-1])


def task_hash(solo: Solo, name: str) -> str:
    return hash_collection_entries({name: solo.regions().execution.tasks[name]})


def claim(solo: Solo, task: str, agent: str, **how: Any) -> Accepted | Refused:
    return solo.propose("EXECUTION_TASK_CLAIMED", {"task": task}, signer=agent, **how)


# --- the promise ------------------------------------------------------------------------------------------------------

# (transition, inputs, signers) of steps on tasks, on other regions, and on all tasks at once.
STEPS: list[tuple[str, dict[str, Any], tuple[str, ...]]] = [
    *(("EXECUTION_TASK_CLAIMED", {"task": task}, AGENTS) for task in TASKS),
    *(("EXECUTION_TASK_RELEASED", {"task": task}, ("op",)) for task in TASKS),
    *(("EXECUTION_TASK_COMPLETED", {"task": task, "evidence": "ucxl://it"}, AGENTS) for task in TASKS),
    ("EXECUTION_PLAN_CHANGED", {"reason": "another"}, ("op",)),
    ("CONTROL_PAUSED", {"reason": "a break"}, ("op",)),
    ("CONTROL_RESUMED", {"reason": "go on"}, ("op",)),
]


def looked_at(regions: ProjectRegions, transition: str, inputs: dict[str, Any]) -> tuple[Any, str]:
    """What a caller of ``GET /state`` sees of the part that a step concerns, and the hash that it computes of it."""
    if "task" in inputs:
        name = inputs["task"]
        seen = regions.execution.tasks.get(name)
        return seen, hash_collection_entries({name: seen})
    region = "pause" if transition.startswith("CONTROL") else "execution"
    return getattr(regions, region), ""


@pytest.mark.extended
@given(st.data())
def test_a_decision_never_rests_on_a_state_of_its_part_that_the_caller_has_not_seen(data: st.DataObject) -> None:
    solo = working().fork()
    transition, inputs, signers = data.draw(st.sampled_from(STEPS), label="the caller's step")
    seen, named = looked_at(solo.regions(), transition, inputs)
    held = solo.machine.project(solo.project)
    assert held is not None
    named = named or HASH_PREFIX + held.region_hashes["Pause" if transition.startswith("CONTROL") else "Execution"]
    for other, others_inputs, by in data.draw(
        st.lists(st.sampled_from(STEPS), max_size=4), label="what others do meanwhile"
    ):
        solo.propose(other, others_inputs, signer=data.draw(st.sampled_from(by)))
    present = looked_at(solo.regions(), transition, inputs)[0]
    outcome = solo.propose(transition, inputs, signer=data.draw(st.sampled_from(signers)), head=named)
    if present != seen:
        assert isinstance(outcome, Refused)
        assert outcome.code is Code.STALE_STATE
    else:
        assert isinstance(outcome, Accepted) or outcome.code is not Code.STALE_STATE


def test_a_region_that_was_never_used_can_be_named_too() -> None:
    solo = working().fork()
    task = {"tasks": [{"id": "parser", "title": "Write the parser"}]}
    blind = solo.propose("TASKS_ADDED", task, signer="op", head=HASH_PREFIX + "0" * 64)
    assert isinstance(blind, Refused) and blind.code is Code.STALE_STATE
    assert isinstance(solo.propose("TASKS_ADDED", task, signer="op", head=blind.part_hash), Accepted)


# --- agents at work ---------------------------------------------------------------------------------------------------


def test_agents_with_different_clocks_take_different_tasks_with_one_request_each() -> None:
    solo = working().fork()
    solo.tick(1_000)
    clocks = (HLC(solo.now_ms, 0), HLC(solo.now_ms - 400, 0), HLC(solo.now_ms - 400, 0))
    for task, agent, clock in zip(TASKS, AGENTS, clocks, strict=True):
        assert isinstance(claim(solo, task, agent, head=GENESIS_STATE_HASH, hlc=str(clock)), Accepted)
        assert last_record(solo).decided_on == {f"Execution.Tasks.{task}": GENESIS_STATE_HASH}
    stamps = [HLC.parse(wal.decode_wal_record(each).hlc) for each in solo.source.records[solo.project]]
    assert stamps == sorted(set(stamps)), "the steps of a project stay in order"


def test_a_caller_that_looked_at_a_task_is_told_when_it_has_changed() -> None:
    solo = working().fork()
    seen = task_hash(solo, "t1")
    assert isinstance(claim(solo, "t2", "bob"), Accepted), "another task does not disturb it"
    assert isinstance(claim(solo, "t1", "alice", head=seen), Accepted)
    assert last_record(solo).decided_on == {"Execution.Tasks.t1": seen}
    done = {"task": "t1", "evidence": "ucxl://it"}
    stale = solo.propose("EXECUTION_TASK_COMPLETED", done, signer="alice", head=seen)
    assert isinstance(stale, Refused)
    assert (stale.code, stale.part_hash) == (Code.STALE_STATE, task_hash(solo, "t1"))
    assert isinstance(solo.propose("EXECUTION_TASK_COMPLETED", done, signer="alice", head=stale.part_hash), Accepted)


def test_a_verdict_needs_a_look_at_the_work() -> None:
    solo = working().fork()
    drive(solo, lambda r: r.execution.phase == "REVIEW")
    owners = {name: solo.names[task.owner] for name, task in solo.regions().execution.tasks.items()}
    reviewer = owners["t1"]
    named = ["t2", "t3"]
    verdict = {"verdict": "approve", "tasks": named}
    blind = solo.propose("EXECUTION_APPROVAL_RECORDED", verdict, signer=reviewer, head=GENESIS_STATE_HASH)
    assert isinstance(blind, Refused) and blind.part_hash == hash_collection_entries(
        {name: solo.regions().execution.tasks[name] for name in named}
    )
    solo.propose("EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": ["t1"]}, signer=owners["t2"])
    assert isinstance(
        solo.propose("EXECUTION_APPROVAL_RECORDED", verdict, signer=reviewer, head=blind.part_hash), Accepted
    )
    assert last_record(solo).decided_on == {"Execution.Tasks": blind.part_hash}


# --- what stays -------------------------------------------------------------------------------------------------------


def test_a_step_on_head_is_recorded_as_before() -> None:
    solo = working().fork()
    assert isinstance(claim(solo, "t1", "alice"), Accepted)
    assert b"decided_on" not in solo.source.records[solo.project][-1]


def test_an_older_chart_judges_by_head_alone() -> None:
    solo = Solo(next(chart for chart in packaged_chart().others if not chart.supports_part_hashes))
    drive(solo, lambda r: r.execution.phase == "WORK")
    for head in (GENESIS_STATE_HASH, task_hash(solo, "t1")):
        refused = claim(solo, "t1", "alice", head=head)
        assert isinstance(refused, Refused)
        assert (refused.code, refused.part_hash) == (Code.STALE_STATE, "")


def test_a_chart_that_names_an_unknown_entry_is_refused() -> None:
    chart = the_chart()
    row = chart.project.transitions["EXECUTION_TASK_CLAIMED"]._replace(entry=("jobs", "job"))
    project = chart.project._replace(transitions={row.name: row})
    with pytest.raises(ChartError, match=r"Execution has no jobs; .*TaskName has no job"):
        check_chart_names_registered(chart._replace(project=project))


def test_the_sdk_names_the_same_parts() -> None:
    solo = working()
    held = solo.machine.project(solo.project)
    assert held is not None
    served = {"Execution": canonical.parse(b"".join(state.iter_region_json_chunks(held.regions, "Execution")))}
    seen = State(held.state_hash, "", 1, "n1", "n1", "local", served, held.region_hashes)
    assert seen.hash_of("Execution", "Tasks", "t1") == task_hash(solo, "t1")
    pause = solo.propose("CONTROL_PAUSED", {"reason": "x"}, head=GENESIS_STATE_HASH)
    assert isinstance(pause, Refused)
    assert seen.hash_of("Pause") == pause.part_hash
