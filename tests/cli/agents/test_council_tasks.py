"""An operator reads and judges a council's tasks from any folder, and the commands say what the project waits for."""

import asyncio
import json
import re

import pytest

from cluster.agents.actions.base import ActionError, ActionSender
from cluster.agents.actions.council import CouncilVerdict, RecordCouncilVerdicts
from cluster.cli.agents import council_tasks, review
from cluster.cli.agents import open as open_command
from swoosh.client import Board, Client, Key
from swoosh.hashing import digest
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.council_node import CouncilNode, requests_never_wait  # noqa: F401
from tests.helpers.node.terminal import listening, typed


@pytest.fixture
async def operator(tmp_path, monkeypatch):
    """The tasks ast, lexer and parser are in review."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(review, "is_interactive_terminal", lambda: True)
    node = CouncilNode.seated()
    node.lock("ast", "lexer", "parser")
    node.work()
    node.open_review()
    async with listening(node) as url:
        yield Operator(node, url, key_file(tmp_path, "operator"))


async def signed(operator, *words, **settings):
    return await typed(*words, "--project", "atlas", "--key", operator.key, "--endpoint", operator.url, **settings)


def verdicts(node):
    tasks = node.regions.execution.tasks
    return {name: [(each.verdict, each.reason) for each in task.verdicts.values()] for name, task in tasks.items()}


async def test_review_shows_each_result_and_waits_for_the_window_to_send_the_verdicts(operator, monkeypatch):
    operator.node.clock.move_to("work")

    async def sleep(_, seconds):
        operator.node.clock.move_to("review")

    monkeypatch.setattr(council_tasks, "SystemClock", type("Clock", (), {"sleep": sleep}))
    done = await signed(operator, "review", input="r\nNo tests.\na\nq\n")
    assert done.exit_code == 0, done.output
    assert "Result: Use PEG." in done.stdout and "which opens in 30 s" in done.stderr
    assert verdicts(operator.node) == {"ast": [("reject", "No tests.")], "lexer": [("approve", "")], "parser": []}


async def test_task_approve_ends_the_review_and_the_results_stay_readable(operator):
    for name in ("ast", "lexer", "parser"):
        assert (await signed(operator, "task", "approve", name)).exit_code == 0
    operator.node.deliver()
    listed = await operator.run("tasks", "--project", "atlas")
    assert ["parser", "1", "delivered", "ada", "Write", "the", "parser"] in map(str.split, listed.stdout.splitlines())
    assert "a new plan" in listed.stderr
    shown = await operator.run("task", "show", "parser", "--project", "atlas")
    assert "Result: Use PEG." in shown.stdout and "operator approves" in shown.stdout
    found = json.loads((await operator.run("tasks", "--project", "atlas", "-o", "json")).stdout)
    assert [each["result"] for each in found["council_tasks"]] == ["Use PEG."] * 3
    late = await signed(operator, "task", "reject", "parser", "Too slow.")
    assert late.exit_code == 1 and "takes no verdict" in late.stderr and "parser: Too slow." in late.stderr


async def test_a_verdict_counts_only_for_the_result_that_was_read(operator):
    node = operator.node
    async with Client(operator.url, key=Key.load(operator.key)) as client:
        [read] = (await council_tasks.fetch_council_tasks(client, "atlas", task="ast")).tasks
        rejection = RecordCouncilVerdicts("atlas", (CouncilVerdict("ast", read.result_id, "reject", "No tests."),))
        await rejection.redact_and_perform(ActionSender(Board(client, "atlas"), "once"))
        node.step("EXECUTION_REVIEW_REJECTED")
        assert (
            await rejection.redact_and_perform(ActionSender(Board(client, "atlas"), "once"))
        ).message == "Rejected: ast.", "a repeat"
        node.work("Use LR.")
        node.open_review()
        [other] = (await council_tasks.fetch_council_tasks(client, "atlas", task="lexer")).tasks
        approvals = tuple(CouncilVerdict(each.id, each.result_id, "approve") for each in (read, other))
        with pytest.raises(ActionError, match=r"ast has another result.*Approved: lexer"):
            await RecordCouncilVerdicts("atlas", approvals).redact_and_perform(ActionSender(Board(client, "atlas")))
    assert verdicts(node) == {"ast": [], "lexer": [("approve", "")], "parser": []}


@pytest.mark.parametrize("words", [("status",), ("projects",), ("health", "--project", "atlas")], ids=lambda w: w[0])
async def test_a_review_that_nobody_has_begun_is_shown_with_both_remedies(operator, words):
    said = (await operator.run(*words)).stderr
    assert "verdicts on 3 tasks, which no member has begun to review (from: operator)" in said
    assert "swoosh review --project atlas" in said and '"council_review"' in said


async def test_explain_begins_with_the_step_that_moves_the_project_on(operator):
    lines = (await signed(operator, "explain")).stdout.splitlines()
    assert lines[0] == "atlas waits for:" and lines[1].startswith("  EXECUTION_APPROVAL_RECORDED: ")
    assert len(lines) < 8


async def test_open_serves_a_page_that_signs_with_the_operators_key(operator, monkeypatch):
    assert "name it with --key" in (await operator.run("open", "--project", "atlas")).stderr
    monkeypatch.setattr(open_command, "catch_stop_signals", lambda: asyncio.ensure_future(asyncio.sleep(0)))
    done = await signed(operator, "open", "--print")
    assert re.fullmatch(r"http://127\.0\.0\.1:\d+/#token=\w{48}&to=atlas\n", done.stdout), done.output


async def test_a_reviewer_sees_the_whole_of_a_long_result(operator):
    node, whole = operator.node, "Use PEG. " * 1_000 + "The end."
    done = {
        "artifacts": [digest("test", "notes")],
        "evidence": "ucxl://notes",
        "result": "Use",
        "report": {"text": whole},
    }
    node.step("EXECUTION_SUBMISSION_RECEIVED", done, agent="ada")
    [name] = (each for each in node.regions.execution.tasks if each.startswith("submission"))
    assert f"Result: {whole}" in (await operator.run("task", "show", name, "--project", "atlas")).stdout
    assert f"Result: {whole}" in (await signed(operator, "review", input="s\n" * 4)).stdout
