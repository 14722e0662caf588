"""A submission is approved only by a clear verdict of somebody who wrote no part of it."""

import asyncio
from dataclasses import replace

import pytest

from cluster.agents.interfaces import AgentIdentity
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.workers.reviewer import Reviewer
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.command import AGENT_EMAIL_SUFFIX
from cluster.git.errors import RepositoryError
from cluster.runtime.randomness import SystemEntropy
from swoosh.state import TaskRules
from swoosh.status.task_waits import TaskWait
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until
from tests.helpers.agents.worker_world import PROJECT, sdk

pytestmark = pytest.mark.system


@pytest.fixture
async def story(tmp_path, monkeypatch):
    """Alice has submitted the parser."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = ScriptedTeam(tmp_path)
    await story.add("parser")
    assert await story.run("alice", "echo x > parser.py; echo one > readme")
    return story


@pytest.mark.parametrize(
    ("script", "state", "reason"),
    [
        ("test -f parser.py", "DONE", None),
        ("echo 'This change is broken. Do not merge it.'", "DONE", None),
        ("echo 'It is fine.'; echo '**APPROVE**'", "ACCEPTED", None),
        ("rm -rf .git; test -f parser.py && echo APPROVE", "ACCEPTED", None),
        ("test -f parser.py && echo '2 tests failed'; exit 1", "OPEN", "2 tests failed"),
        ("echo 'REJECT: left are'; echo '- APPROVED'", "OPEN", "left are\n- APPROVED"),
        ("echo 'I cannot APPROVE this'", "DONE", None),
        (": claude; echo 'It lacks a test.'", "DONE", None),
        ("kill -9 $$", "DONE", None),
        ("echo 'GIVING UP: I cannot read it'", "DONE", None),
    ],
)
async def test_verdicts(story, script, state, reason):
    assert await story.review("bob", script) == (state != "DONE")
    task = await story.task("parser")
    assert (task.state, task.reasons) == (state, (reason,) if reason else ())
    review = task.attempts[-1]
    assert (review.role, review.agent, review.outcome) == (
        "review",
        "bob",
        "failed" if state == "DONE" else "submitted",
    )
    assert not story.workspaces


async def test_a_reviewer_gets_the_diff_and_a_command_that_shows_it(story):
    show = """grep -qx -- -two "$SWOOSH_TASK_FILE" && $(grep -o 'git diff [0-9a-f]* HEAD') --name-only"""
    await story.review("bob", f"{show}; exit 1")
    assert (await story.task("parser")).reasons == ("parser.py\nreadme",)


async def test_who_wrote_an_earlier_part_does_not_review(story):
    await story.review("bob", "echo REJECT: no test")
    assert await story.run("carol", "echo x > test_parser.py")
    board = await story.board().read()
    wanted = {}
    for name in ("alice", "bob", "carol"):
        async with story.agent(name, ":", kind=Reviewer) as agent:
            wanted[name] = agent.list_candidate_tasks(board)
    assert wanted == {"alice": [], "bob": ["parser"], "carol": []}


@pytest.mark.parametrize("script", ["echo 'make: not found'; exit 127", ": claude; echo 'Usage limit reached'; exit 1"])
async def test_a_reviewer_that_cannot_work_rejects_nothing(story, script):
    assert not await story.review("bob", script)
    task = await story.task("parser")
    assert (task.state, task.failures, task.attempts[-1].outcome) == ("DONE", 0, "unavailable")


@pytest.mark.parametrize(("script", "reviews"), [("echo 'Verdict: hm'", 3), ("echo 'QUESTION: Is that wanted?'", 1)])
async def test_a_submission_without_a_verdict_is_left_to_a_person(story, monkeypatch, script, reviews):
    monkeypatch.setattr("cluster.agents.policy.scheduling.review_limits.REVIEW_RETRY_SECONDS", 0)
    assert await story.run("bob", script, kind=Reviewer, once=False, until_done=True)
    board = await story.board().read()
    task = board.tasks["parser"]
    assert (task.state, task.failures, len(task.attempts)) == ("DONE", 0, 1 + reviews)
    assert scheduler.find_wait("parser", board) is TaskWait.UNDECIDED_REVIEW


async def test_reviewers_with_the_same_command_do_not_repeat_a_review_without_a_verdict(story):
    async with story.agent("bob", "echo 'QUESTION: Is that wanted?'", kind=Reviewer, once=True) as bob:
        carol = Reviewer(AgentIdentity("carol", "carol"), sdk(story.world, "carol", SystemEntropy()), PROJECT, bob.pool)
        assert carol.list_candidate_tasks(await story.board().read()) == ["parser"]
        await bob.run()
        assert carol.list_candidate_tasks(await story.board().read()) == []


async def test_workers_stay_until_a_new_reviewer_has_looked_at_what_was_left_to_a_person(story, monkeypatch):
    monkeypatch.setattr("cluster.agents.workers.pool.IDLE_POLL_SECONDS", 0.05)
    await story.review("bob", "echo 'QUESTION: Is that wanted?'")
    async with (
        story.agent("carol", "test -f test.py || echo 'REJECT: no test'", kind=Reviewer, once=True) as carol,
        story.agent("alice", "echo x > test.py", once=True, until_done=True) as alice,
    ):
        alice.pool.shared.running = carol.pool.shared.running
        await asyncio.gather(carol.run(), alice.run())
    assert "test.py" in story.files("swoosh/tasks/parser")


async def test_a_verdict_that_the_command_has_signed_itself_counts(story, tmp_path):
    script = f": claude; touch {tmp_path}/began; while test -e {tmp_path}/began; do sleep 0.01; done"
    async with story.running("bob", script, kind=Reviewer, once=True) as running:
        await until((tmp_path / "began").exists)
        sure(await story.board("bob").judge("parser", (await story.task("parser")).commit, "approve"))
        (tmp_path / "began").unlink()
        assert await running
    assert story.said[-1] == "bob approves parser"


async def test_a_workspace_that_cannot_be_deleted_does_not_end_the_review(story, monkeypatch):
    async def fail(_):
        raise RepositoryError("failed to delete")

    monkeypatch.setattr(GitWorkspace, "remove", fail)
    assert not await story.review("bob", "kill -9 $$")
    assert await story.review("bob", "test -f parser.py && echo APPROVE")


@pytest.mark.parametrize(("author", "state"), [("bob-laptop", "DONE"), ("bob", "ACCEPTED")])
async def test_an_invited_reviewer_knows_its_commits_by_its_name_on_the_board(story, author, state):
    """Another machine had the name bob first. The board does not know that a commit was taken from another task."""
    await story.add("docs")
    who = f"GIT_AUTHOR_EMAIL={author}{AGENT_EMAIL_SUFFIX} GIT_COMMITTER_EMAIL={author}{AGENT_EMAIL_SUFFIX}"
    assert await story.run("alice", f"echo x > docs; git add docs; {who} git commit -qm 'Write the docs'")
    async with story.agent("bob", "echo APPROVE", kind=Reviewer) as agent:
        agent.identity = replace(agent.identity, public_name="bob-laptop")
        await agent.attempt_task("docs", await story.board().read())
        assert agent.list_candidate_tasks(await story.board().read()) == ["parser"]
    assert (await story.task("docs")).state == state


async def test_a_submission_is_judged_after_fewer_approvals_are_wanted(story):
    sure(await story.board().configure(TaskRules("main", "merged", approvals=2)))
    assert await story.review("bob", "echo APPROVE")
    sure(await story.board().configure(TaskRules("main", "merged", approvals=1)))
    assert await story.review("carol", "echo APPROVE")
    assert (await story.task("parser")).state == "ACCEPTED"


@pytest.mark.parametrize(
    ("setup", "state", "outcome"),
    [
        ("test ! -e parser.py", "OPEN", "submitted"),
        ("echo 502 Bad Gateway; test ! -e parser.py", "DONE", "failed"),
        ('! mkdir "$XDG_CACHE_HOME/once"', "ACCEPTED", "submitted"),
        ("false", "DONE", "unavailable"),
    ],
)
async def test_a_reviewer_pauses_only_if_the_setup_fails_without_the_work_too(story, setup, state, outcome):
    sure(await story.board().change_rules(setup=f"echo uv builds | tr b B; {setup}"))
    async with story.agent("bob", "echo APPROVE", kind=Reviewer, once=True) as bob:
        await bob.run()
        assert bool(bob.availability.cooldown) == (outcome == "unavailable")
    task = await story.task("parser")
    assert (task.state, task.attempts[-1].outcome) == (state, outcome)
    assert ("uv Builds" in "".join((*task.reasons, task.attempts[-1].reason))) == (state != "ACCEPTED")
