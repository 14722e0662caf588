"""A node serves the page's views of a board, and its figures as metrics."""

import asyncio

import pytest
from msgspec.structs import replace

from cluster.agents.policy.views.cards import PageActionName
from cluster.common.slices import run_without_pauses
from cluster.http import board_metrics
from cluster.node import boards
from cluster.node.boards import IndexedBoardCache
from swoosh import state
from swoosh.client.task_index import IndexedTasks
from swoosh.client.tasks import BoardSnapshot
from swoosh.merkle import MerkleMap
from swoosh.outcome import Code, build_not_admitted_response
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.read_stand_ins import Patient, Remembers

VIEWS = ["/view/board", "/view/task?task=parser", "/view/usage", "/view/graph"]
WORK = "1" * 40
TASKS = [{"id": "parser", "title": "Write it", "text": "**Now**"}, {"id": "docs", "title": "Docs", "after": ["parser"]}]


@pytest.fixture
def project(node):
    node.begins("atlas")
    node.does("atlas", "TASKS_ADDED", dict(tasks=TASKS))
    return "atlas"


async def metrics(ask, **options):
    lines = (await ask.get("/metrics", **options)).text.splitlines()
    return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if "project=" in line}


async def test_the_views_follow_the_board(node, ask, project):
    assert (await ask.get("/view/board?project=atlas")).body["needs"] == []
    node.does(project, "TASK_CLAIMED", dict(task="parser", agent="ada", lease_ms=60_000))
    node.does(project, "TASK_MESSAGED", dict(task="parser", text="Be brief"))
    node.does(project, "TASK_DONE", dict(task="parser", commit=WORK))
    board = (await ask.get("/view/board?project=atlas&state=done")).body
    assert [(need["kind"], need["task"]) for need in board["needs"]] == [("review", "parser")]
    assert [card["id"] for column in board["columns"] for card in column["cards"]] == ["parser"]
    task = (await ask.get("/view/task?project=atlas&task=parser")).body
    assert task["body"] == [{"tag": "p", "children": [{"tag": "strong", "children": ["Now"]}]}]
    assert [(each["by"], each["text"]) for each in task["messages"]] == [("operator", "Be brief")]
    assert (await ask.get("/view/usage?project=atlas")).body["total"]["text"] == "usage unknown"
    assert (await ask.get("/view/graph?project=atlas")).body["edges"] == [
        {"from": "parser", "to": "docs", "met": False}
    ]


STEPS = {
    "claim": ("TASK_CLAIMED", {"agent": "ada", "lease_ms": 60_000}),
    "request": ("TASK_REQUEST_MADE", {"kind": "question", "text": "Which?"}),
    "ask": ("TASK_RETURNED", {"outcome": "question", "reason": "Which?"}),
    "submit": ("TASK_DONE", {"commit": WORK}),
    "merge": ("TASK_MERGED", {"commit": WORK, "merged": WORK}),
    "answer": ("TASK_ANSWERED", {"answer": "This"}),
    "answer-request": ("TASK_REQUEST_ANSWERED", {"attempt": 1, "number": 1, "answer": "This"}),
    "approve": ("TASK_JUDGED", {"commit": WORK, "verdict": "approve"}),
    "reject": ("TASK_JUDGED", {"commit": WORK, "verdict": "reject", "reason": "No"}),
    "message": ("TASK_MESSAGED", {"text": "Hurry"}),
    "edit": ("TASK_EDITED", {"title": "Other"}),
    "stop": ("TASK_STOPPED", {"reason": "No"}),
    "retry": ("TASK_REOPENED", {"reason": "Again"}),
    "drop": ("TASK_DROPPED", {"reason": "No"}),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "story",
    [
        "",
        "claim",
        "claim request",
        "claim ask",
        "stop",
        "drop",
        "claim submit",
        "claim submit approve",
        "claim submit approve merge",
    ],
)
async def test_a_task_offers_exactly_the_actions_that_the_statechart_accepts(node, ask, project, story):
    for transition, inputs in map(STEPS.get, story.split()):
        node.does(project, transition, {"task": "parser", **inputs})
    accepted = set()
    for action in STEPS.keys() & set(PageActionName):
        transition, inputs = STEPS[action]
        more = {"project": project, "inputs": {"task": "parser", **inputs}, "hlc": node.now_hlc(ahead_ms=100)}
        reply = await ask.post(
            "/transition?dry_run=true", node.signed(node.draft(transition, action, "operator", **more)), checked=False
        )
        accepted |= {action} if reply.status == 200 else set()
    if story.endswith("merge"):  # these two add a task, and are no step of the merged one
        accepted |= {"follow-up", "revert"}
    assert set((await ask.get("/view/task?project=atlas&task=parser")).body["actions"]) == accepted


async def test_an_earlier_view_leaves_the_present_one_as_it_is(node, ask, project):
    node.look_back = Remembers(node.machine.project(project))
    node.does(project, "TASKS_ADDED", dict(tasks=[{"id": "later", "title": "Later"}]))
    totals = [(await ask.get(f"/view/board?project=atlas{at}")).body["progress"]["total"] for at in ("", "&at=2", "")]
    assert totals == [3, 2, 3]
    assert (await ask.get("/view/task?project=atlas&task=later&at=2")).status == 404
    assert (await ask.get("/view/board?project=atlas&at=0")).status == 410


async def test_faults_of_a_request_are_refused_like_those_of_other_reads(ask, project):
    for path, status, words in [
        ("/view/board?project=none", 404, "none"),
        ("/view/board?project=@cluster", 400, "has no tasks"),
        ("/view/board?project=atlas&limit=501", 400, "limit: expected"),
        ("/view/board?project=atlas&state=late", 400, "state: expected one of OPEN"),
        ("/view/board?project=atlas&more=OPEN", 400, "more: expected"),
        ("/view/board?project=atlas&serch=x", 400, "no query parameter"),
        ("/view/task?project=atlas", 400, "task: give the id"),
        ("/view/task?project=atlas&task=lexer", 404, "there is no task 'lexer'"),
    ]:
        reply = await ask.get(path)
        assert reply.status == status and words in reply.body["error"], path


async def test_views_need_a_token_and_a_leader_where_other_reads_do(serve):
    node = UnreplicatedNode(read_tokens=("sesame",), unreadable=build_not_admitted_response(Code.NO_LEADER, "election"))
    ask = await serve(node)
    for path in ("/view/session", *VIEWS):
        assert (await ask.get(path)).status == 401
    for path in VIEWS:
        assert (await ask.get(path, headers={"Authorization": "Bearer sesame"})).status == 503


async def test_the_session_names_the_only_project_with_a_board(node, ask, serve, project):
    assert (await ask.get("/view/session")).body == {
        "can_act": False,
        "project": "atlas",
        "user": None,
        "can_judge": False,
    }
    restarted = await serve(node)
    node.has_caught_up = False
    assert (await restarted.get("/view/session")).body["project"] is None
    node.has_caught_up = True
    assert (await restarted.get("/view/session")).body["project"] == "atlas"
    node.begins("apollo")
    assert (await ask.get("/view/session")).body["project"] is None


async def test_metrics_show_usage_budgets_and_the_queue(node, ask, project):
    before = await metrics(ask)
    assert before['swoosh_tasks{project="atlas",state="OPEN"}'] == 2
    assert before['swoosh_today_tokens{project="atlas"}'] == 0
    node.does(project, "BUDGETS_SET", dict(day={"tokens": 1_000}, task={"cost_micros": 2_500_000}))
    node.does(project, "TASK_CLAIMED", dict(task="parser", agent="ada", lease_ms=60_000))
    report = {"number": 1, "usage": {"input_tokens": 900, "output_tokens": 100}}
    node.does(project, "TASK_DONE", dict(task="parser", commit=WORK, attempt=report))
    node.does(project, "TASK_JUDGED", dict(task="parser", commit=WORK, verdict="approve"))
    node.does(project, "AGENTS_PAUSED", dict())
    found = {name.replace('project="atlas"', ""): value for name, value in (await metrics(ask)).items()}
    expected = {
        'swoosh_agent_tokens_total{kind="input",}': 900,
        'swoosh_agent_attempts_unreported{figure="cost",}': 1,
        'swoosh_budget_dollars{,scope="task"}': 2.5,
        "swoosh_agent_attempts_total{}": 1,
        "swoosh_merge_queue_length{}": 1,
        "swoosh_agents_paused{}": 1,
        "swoosh_target_broken{}": 0,
    }
    assert {name: found.get(name) for name in expected} == expected
    assert "swoosh_agent_cost_dollars_total{}" not in found, "an unknown cost is not zero"


async def test_metrics_name_few_projects_and_none_without_a_token(node, ask, project, monkeypatch):
    monkeypatch.setattr(board_metrics, "MEASURED_PROJECTS_MAX", 1)
    node.begins("apollo")
    node.does("apollo", "TASKS_ADDED", dict(tasks=TASKS))
    node.config.read_tokens = ("sesame",)
    assert await metrics(ask) == {}
    shown = await metrics(ask, headers={"Authorization": "Bearer sesame"})
    assert shown and all('project="apollo"' in name for name in shown)


async def test_a_board_is_indexed_in_slices_and_then_only_updated(serve, monkeypatch):
    monkeypatch.setattr(boards, "TASKS_PER_SLICE", 2)
    node = UnreplicatedNode(clock=Patient())
    ask = await serve(node)
    node.begins("atlas")
    node.does("atlas", "TASKS_ADDED", dict(tasks=[{"id": f"t{n}", "title": "x"} for n in range(60)]))

    async def pauses():
        before = node.clock.pauses
        await ask.get("/view/board?project=atlas")
        return node.clock.pauses - before

    first = await pauses()
    node.does("atlas", "TASK_DROPPED", dict(task="t7", reason="no"))
    assert first - await pauses() == 60 + 2, "ranking the tasks takes two"
    node.does("atlas", "TASKS_ADDED", dict(tasks=[{"id": f"u{n}", "title": "x"} for n in range(5)]))
    replies = await asyncio.gather(*(ask.get("/view/board?project=atlas") for _ in range(3)))
    assert [reply.body["progress"]["counts"]["OPEN"] for reply in replies] == [64] * 3


def test_the_index_is_right_whichever_versions_came_before(node, monkeypatch):
    monkeypatch.setattr(boards, "TASKS_PER_SLICE", 2)
    first = {"a": state.BoardTask("A", 1, after=("e",)), "b": state.BoardTask("B", 2), "c": state.BoardTask("C", 3)}
    first |= {"d": state.BoardTask("D", 4, after=("b",)), "e": state.BoardTask("E", 5, state="DROPPED")}
    second = first | {"b": replace(first["b"], state="MERGED"), "f": state.BoardTask("F", 6)}
    indexed = IndexedBoardCache()
    project = node.machine.project("default")
    for tasks in (first, second, first, {}, second):
        regions = replace(project.regions, tasks=state.Tasks(entries=MerkleMap(tasks)))
        board = run_without_pauses(indexed.build_snapshot_in_steps(replace(project, regions=regions))).board
        expected = BoardSnapshot(board.rules, IndexedTasks.from_tasks(tasks))
        assert (list(board.tasks), board.ready, board.totals.finished) == (
            list(tasks),
            expected.ready,
            expected.totals.finished,
        )


@pytest.mark.parametrize("path", ["/tasks?limit=9", "/board/excerpt?each=9", "/view/board?q="])
async def test_no_route_ranks_the_tasks_in_one_piece(ask, project, monkeypatch, path):
    monkeypatch.delattr("swoosh.client.task_order.compute_start_order_ranks")
    assert '"parser"' in (await ask.get(f"{path}&project={project}", checked=False)).text
