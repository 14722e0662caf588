"""What a project's page reads: phases, next steps with their guards, and tasks."""

import pytest

from cluster.http import tasks
from swoosh import state
from swoosh.catalog import GUARDS, passed
from swoosh.merkle import MerkleMap
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller


async def test_the_phases_and_the_last_step_are_shown(node: UnreplicatedNode, ask: Caller) -> None:
    node.elect()
    body = (await ask.get("/next-steps")).body
    regions = {region["name"]: region for box in body["boxes"] for region in box["regions"]}
    assert regions["council"]["phases"] == ["PLAN_ROLES", "ELECT", "TOOLING_SYNC", "READY"]
    assert (regions["council"]["phase"], regions["execution"]["phase"]) == ("ELECT", None)
    assert [box["name"] for box in body["boxes"] if box["is_active"]] == ["PROJECT_LIFECYCLE"]
    last = body["last"]
    assert (last["transition"], last["source"], last["target"]) == ("COUNCIL_ROLE_CLAIMED", "ELECT", "ELECT")
    assert last["signer"] == KEYS["agent"].principal


async def test_the_page_gets_reasons_in_the_words_of_the_manual(
    node: UnreplicatedNode, ask: Caller, monkeypatch
) -> None:
    node.elect()
    monkeypatch.setitem(GUARDS, "regions_ready", lambda c: passed("no assets that could be ill"))
    guards = {each["name"]: each for step in (await ask.get("/next-steps")).body["steps"] for each in step["guards"]}
    assert guards["regions_ready"]["reasons"] == ["no assets that could be ill"]
    assert guards["regions_ready"]["shown_reasons"] == ["no assets to check"]


async def test_each_next_step_says_what_it_lacks(node: UnreplicatedNode, ask: Caller) -> None:
    node.elect()
    steps = {step["transition"]: step for step in (await ask.get("/next-steps")).body["steps"]}
    assert steps["INGESTION_SOURCES_RESOLVED"]["is_open"] and steps["INGESTION_SOURCES_RESOLVED"]["targets"] == [
        "FETCH"
    ]
    assert not steps["EXECUTION_BEGUN"]["is_open"]
    guard = next(guard for guard in steps["EXECUTION_BEGUN"]["guards"] if guard["name"] == "regions_ready")
    assert guard["ok"] is False and "council is in phase ELECT, not yet READY" in guard["reasons"]


async def test_the_cluster_has_steps_but_no_picture(ask: Caller) -> None:
    body = (await ask.get("/next-steps?project=@cluster")).body
    assert body["boxes"] == [] and "SETTING_SET" in {step["transition"] for step in body["steps"]}


async def test_tasks_are_counted_and_the_active_ones_come_first(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = {f"t{number:04}": state.Task(f"task {number}") for number in range(2 * tasks.TASKS_PER_SLICE)}
    plan |= {"a": state.Task("<b>", state="DONE"), "z": state.Task("last", state="CLAIMED", owner="al")}
    regions = state.ProjectRegions(execution=state.Execution(tasks=MerkleMap(plan)))
    monkeypatch.setattr(node.machine, "project", lambda project_id: state.build_new_project("busy", regions))
    body = (await ask.get("/tasks?project=busy&limit=2")).body
    assert body["counts"] == {"CLAIMED": 1, "OPEN": 2 * tasks.TASKS_PER_SLICE, "DONE": 1}
    assert [(task["id"], task["Owner"]) for task in body["tasks"]] == [("z", "al"), ("t0000", "")]


async def test_what_needs_somebody_comes_first_on_a_board(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    board = {
        "parser": state.BoardTask("Write it", number=1, text="long", state="DONE", commit="1" * 40),
        "docs": state.BoardTask("Describe it", number=2, after=("parser",)),
        "old": state.BoardTask("Choose", number=3, state="MERGED", since_ms=1),
        "new": state.BoardTask("Count", number=4, state="MERGED", since_ms=2),
        "hard": state.BoardTask("Prove it", number=5, state="STUCK", reasons=("no idea",)),
    }
    regions = state.ProjectRegions(tasks=state.Tasks(entries=MerkleMap(board)), epoch={"Tasks": 1})
    monkeypatch.setattr(node.machine, "project", lambda project_id: state.build_new_project("busy", regions))
    body = (await ask.get("/tasks?project=busy")).body
    assert body["board"] and body["counts"]["MERGED"] == 2 and body["counts"]["CLAIMED"] == 0
    assert [task["id"] for task in body["tasks"]] == ["hard", "parser", "docs", "new", "old"]
    few = (await ask.get("/tasks?project=busy&each=1")).body
    assert ([task["id"] for task in few["tasks"]], few["counts"]) == (["hard", "parser", "docs", "new"], body["counts"])
    assert [(task["Text"], task["WaitsFor"]) for task in body["tasks"][1:3]] == [("", []), ("", ["parser"])]
