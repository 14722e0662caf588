"""Whatever a command does with a task, the board learns how the attempt ended, and the work is on a branch."""

import os
import signal
import sys
from pathlib import Path

import pytest

from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.attempts import availability
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER
from cluster.agents.workers import connection, prompts
from cluster.agents.workspace.repository import GitRepository
from cluster.git.errors import RepositoryError
from cluster.runtime.backoff import ExponentialBackoff
from swoosh.client import Refused
from swoosh.hashing import compute_file_digest
from swoosh.outcome import Code
from swoosh.state import TaskRules
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until

pytestmark = pytest.mark.system

WAIT = "echo half > half; echo 'half way'; sleep 60"
LIMIT = "echo 'Usage limit reached. Try again later.'"


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(availability, "COOLDOWN_MS_FIRST", 10)
    story = ScriptedTeam(tmp_path)
    yield story
    assert not story.workspaces, "every agent deletes its workspace"


def has_printed(story, log="parser.1"):
    path = story.atlas.path / f".git/swoosh/logs/{log}.log"
    return lambda: path.exists() and bool(path.read_text())


# --- submissions ------------------------------------------------------------------------------------------------------


async def test_a_command_does_a_task_and_the_log_records_the_attempt(story):
    await story.add("parser", check="make test")
    script = 'cat > text; cmp text "$SWOOSH_TASK_FILE" && echo "$SWOOSH_ROLE $SWOOSH_TASK_ID $SWOOSH_TASK_TITLE" > told'
    assert await story.run("alice", f"{script}; echo All good")
    task = await story.task("parser")
    assert (task.state, task.branch, task.note) == ("DONE", "swoosh/tasks/parser", "All good")
    assert story.atlas.git("rev-parse", task.branch) == task.commit
    message = story.atlas.git("show", "-s", "--format=%an: %B", task.commit)
    assert message == "alice: Write parser\n\nAll good\n\nTask: parser"
    assert story.atlas.git("show", f"{task.commit}:told") == "work parser Write parser"
    assert "`make test`" in story.atlas.git("show", f"{task.commit}:text")
    assert story.atlas.git("status", "--porcelain") == "" and story.atlas.git("branch", "--show-current") == "main"
    (attempt,) = task.attempts
    assert (attempt.agent, attempt.outcome, attempt.base) == ("alice", "submitted", story.base)
    assert attempt.transcript == compute_file_digest([b"All good\n"])


async def test_a_command_can_take_the_prompt_as_an_argument(story):
    await story.add("parser")
    assert await story.run("alice", 'printf %s "$1" > text; cat > input', "{}")
    commit = (await story.task("parser")).commit
    assert story.atlas.git("show", f"{commit}:text").startswith("# Write parser\n")
    assert story.atlas.git("show", f"{commit}:input") == ""


async def test_a_change_to_a_protected_path_awaits_a_person_also_if_no_approval_is_needed(story):
    await story.add("parser", approvals=0)
    sure(await story.board().change_rules(protected=["check"]))
    assert await story.run("alice", "echo x > check")
    task = await story.task("parser")
    assert (task.state, task.failures) == ("DONE", 0) and "check" in task.holds[0]
    assert story.has_said("it needs your approval")


async def test_an_agent_that_may_not_run_git_can_give_the_subject_that_a_hook_wants(story):
    await story.add("parser")
    story.atlas.hook("grep -q '^feat: ' $1 || { echo no type; exit 1; }", "commit-msg")
    assert not await story.run("alice", "echo x > parser.py")
    assert await story.run("bob", "grep -q 'no type' && echo '**SUBJECT:** `feat: parser`' && echo COMPLETE")
    assert story.atlas.git("show", "-s", "--format=%s", (await story.task("parser")).commit) == "feat: parser"


async def test_a_title_that_a_hook_refuses_gets_a_type_without_another_run(story):
    await story.add("parser")
    story.atlas.hook("grep -q '^chore: ' $1", "commit-msg")
    assert await story.run("alice", "echo x > parser.py")
    assert story.atlas.git("show", "-s", "--format=%s", (await story.task("parser")).commit).startswith("chore: ")


async def test_agents_that_a_git_alias_starts_keep_to_their_folder(story, monkeypatch):
    await story.add("parser")
    monkeypatch.setenv("GIT_DIR", str(story.atlas.path / ".git"))
    monkeypatch.setenv("GIT_WORK_TREE", str(story.atlas.path))
    assert await story.run("alice", "echo new > new; git add . && git commit -qm new")
    assert story.files("main") == {"check", "readme"} and "new" in story.files("swoosh/tasks/parser")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells in which folder a process works")
async def test_what_a_command_leaves_running_in_its_folder_ends_with_it(story, tmp_path, monkeypatch):
    (tmp_path / "link").symlink_to(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "link" / "cache"))
    await story.add("parser")
    left = "setsid sh -c 'echo $$ > $0; exec sleep 60' {0} & until test -s {0}; do sleep 0.01; done"
    server = tmp_path / "server"
    daemon = tmp_path / "daemon"
    assert await story.run("alice", f"echo new > new; {left.format(server)}; cd /; {left.format(daemon)}")
    await until(lambda: not Path("/proc", server.read_text().strip(), "cwd").exists())
    os.kill(int(daemon.read_text()), signal.SIGKILL)  # it works elsewhere, perhaps for others, too


# --- failures ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo half > half; echo 'no such page' >&2; exit 3", "no such page"),
        ("echo half > half; exit 3", "it ended with exit code 3 and printed nothing"),
        ("echo half > half; echo 'GIVING UP: nobody knows'", "nobody knows"),
        ("echo half > half; kill -9 $$", "it was ended by signal 9; it printed nothing"),
        ("echo 'All is well.'", "nothing was changed; the last output was: All is well."),
        ("echo half > half; ln -s /etc settings", "settings"),
    ],
)
async def test_a_failed_task_is_open_again_with_the_reason(story, script, reason):
    await story.add("parser")
    assert not await story.run("alice", script)
    task = await story.task("parser")
    assert (task.state, task.failures, task.attempts[0].outcome) == ("OPEN", 1, "failed")
    assert reason in task.reasons[0]
    assert ("half" in script) == bool(await story.branches.read_branch_tip("swoosh/tasks/parser"))


async def test_a_command_that_takes_too_long_has_failed(story):
    await story.add("parser")
    assert not await story.run("alice", "sleep 60", seconds=0.1)
    task = await story.task("parser")
    assert task.failures == 1 and task.reasons[0].startswith("it was stopped after")


async def test_the_next_attempt_goes_on_with_the_work_and_its_submission_has_no_snapshot(story):
    await story.add("parser")
    await story.run("alice", "echo half > half; echo 'no such page'; exit 1")
    assert await story.run("bob", "cat > text; echo whole > whole")
    commit = (await story.task("parser")).commit
    assert {"half", "whole"} <= story.files(commit)
    assert "- no such page" in story.atlas.git("show", f"{commit}:text")
    assert story.atlas.git("rev-parse", f"{commit}^@") == story.base
    assert list(await story.branches.read_branch_tips("swoosh/**")) == ["swoosh/tasks/parser"]


async def test_a_task_for_which_those_before_it_have_left_nothing_is_reviewed_without_a_commit(story):
    await story.add("parser")
    sure(await story.board().add([{"id": "verify", "title": "Run all tests", "after": ["parser"]}]))
    sure(await story.board().drop("parser", "done by hand"))
    assert not await story.run("alice", "echo They pass.")
    assert await story.run("bob", "grep -q COMPLETE && echo They pass. && echo COMPLETE")
    task = await story.task("verify")
    assert (task.state, task.commit, task.evidence, task.failures) == ("DONE", "", f"unchanged:{story.base}", 1)
    assert "It has changed nothing" in prompts.build_review_prompt(task, None, TaskRules(), ShellAccess.NONE).text
    sure(await story.board().judge("verify", task.evidence, "approve"))
    assert (await story.task("verify")).is_finished


async def test_earlier_work_is_submitted_unchanged_only_if_the_agent_says_that_it_is_complete(story):
    await story.add("parser")
    await story.run("alice", "echo half > half; exit 1")
    assert not await story.run("bob", "echo Hello")
    assert await story.run("carol", "test -f half && echo COMPLETE")
    assert "half" in story.files((await story.task("parser")).commit)


async def test_a_script_that_repeats_an_interrupted_attempt_submits_its_work(story):
    await story.add("parser")
    async with story.running("alice", "echo whole > whole; echo written; sleep 60"):
        await until(has_printed(story))
    assert await story.run("bob", "echo whole > whole")
    task = await story.task("parser")
    assert task.failures == 0 and "whole" in story.files(task.commit)


async def test_rejected_work_is_not_submitted_again_as_it_was(story):
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    await story.review("bob", "echo REJECT: no test")
    story.atlas.git("branch", "merged", story.atlas.commit({"readme": "new\n"}))
    assert not await story.run("dave", "echo COMPLETE")
    assert (await story.task("parser")).reasons == ("no test", "nothing was changed since it was rejected")
    assert await story.run("dave", "echo x > test_parser.py")


async def test_conflicts_must_be_solved_before_the_task_is_done(story):
    await story.add("parser")
    await story.run("alice", "echo mine > readme; printf 'mine\\0' > logo; exit 1")
    story.atlas.git("branch", "merged", story.atlas.commit({"readme": "theirs\n", "logo": "theirs\0"}))
    assert not await story.run("bob", "grep 'marked in: .*logo' && echo more > more")
    reason = (await story.task("parser")).reasons[-1]
    assert all(name in reason for name in ("readme", "logo.other-version"))
    assert await story.run("alice", "grep '<<<<<<<' readme && echo both > readme; mv logo.other-version logo")
    commit = (await story.task("parser")).commit
    assert story.atlas.git("show", f"{commit}:logo") == "theirs\0"
    assert story.atlas.git("show", f"{commit}:readme") == "both" and "more" in story.files(commit)
    assert await story.branches.has_ancestor(commit, await story.branches.read_branch_tip("merged"))


async def test_text_that_the_nodes_forbid_costs_no_task(story):
    await story.add("parser")
    story.world.forbidden = "ACME"
    assert not await story.run("alice", "echo half > half; echo ACME-1; exit 1")
    assert (await story.task("parser")).reasons == (FORBIDDEN_TEXT_PLACEHOLDER,)
    assert await story.run("alice", "echo ACME-1 | tee parser.py")
    assert (await story.task("parser")).note == FORBIDDEN_TEXT_PLACEHOLDER
    assert await story.review("bob", "echo REJECT: ACME-1")
    assert (await story.task("parser")).state == "OPEN"


async def test_agents_stop_when_their_command_fails_with_every_task(story):
    await story.add(*"abcde")
    assert not await story.run("alice", "echo Nothing to do.", once=False)
    assert [task.failures for task in (await story.tasks()).values()] == [1, 1, 1, 0, 0]


async def test_a_task_with_which_the_command_fails_at_once_is_blamed_and_keeps_no_other_waiting(story):
    await story.add("bad", "good", approvals=0, tries=1)
    async with story.running("alice", "test $SWOOSH_TASK_ID = good || { echo no patch; exit 1; }; touch new"):
        await until(lambda: story.has_said("gives bad back"))
    assert await story.states() == {"bad": "STUCK", "good": "ACCEPTED"}
    assert [each.outcome for each in (await story.task("bad")).attempts] == ["unavailable", "failed"]


# --- outcomes that cost no try ----------------------------------------------------------------------------------------


async def test_agents_wait_out_a_limit_and_go_on_by_themselves(story, tmp_path):
    await story.add("parser", tries=1)
    script = f"test -e half || {{ touch half; {LIMIT}; exit 1; }}; mkdir {tmp_path}/second && {{ {LIMIT}; exit; }}"
    async with story.running("alice", f"{script}; touch whole"):
        await until(lambda: story.has_said("has submitted parser"))
    task = await story.task("parser")
    assert [(each.outcome, each.cause) for each in task.attempts] == [
        *[("unavailable", "limit")] * 2,
        ("submitted", ""),
    ]
    assert task.failures == 0 and {"half", "whole"} <= story.files(task.commit)


async def test_agents_that_work_until_done_end_if_nobody_logs_in(story, monkeypatch):
    monkeypatch.setattr(availability, "COOLDOWN_MS_FIRST", 60_000)
    monkeypatch.setitem(availability.COOLDOWNS_BEFORE_GIVING_UP, "login", 1)
    await story.add("parser")
    assert not await story.run(
        "alice", "echo 'Invalid API key · Please run /login'; exit 1", once=False, until_done=True
    )
    task = await story.task("parser")
    assert (task.state, task.failures, task.wait.outcome) == ("OPEN", 0, "unavailable")
    assert story.said[-1].startswith("alice stops: ")


async def test_a_setup_command_that_fails_costs_no_try(story):
    await story.add("parser")
    sure(await story.board().change_rules(setup="echo no such package; exit 1"))
    assert not await story.run("alice", "touch new")
    task = await story.task("parser")
    assert (task.failures, task.attempts[0].cause) == (0, "machine") and "no such package" in task.wait.reason


async def test_a_question_waits_for_its_answer_which_the_next_attempt_gets(story):
    await story.add("parser", tries=1)
    assert await story.run("alice", "touch half; echo 'QUESTION: Which format?'", once=False, until_done=True)
    task = await story.task("parser")
    assert (task.state, task.failures, task.wait.reason) == ("STUCK", 0, "Which format?")
    sure(await story.board().answer("parser", "TOML"))
    assert await story.run("bob", "test -f half && grep TOML > format")


async def test_a_task_that_came_too_early_waits_for_the_one_that_it_needs(story):
    await story.add("parser", "lexer")
    assert not await story.run("alice", "echo 'GIVING UP: no lexer'; echo 'NEEDS: lexer'")
    task = await story.task("parser")
    assert (task.state, task.failures, task.after, task.wait.outcome) == ("OPEN", 0, ("lexer",), "blocked")
    assert not task.is_written_by(story.world.solo.principals["alice"]), "so she may review it later"


async def test_tasks_that_all_give_up_end_with_a_person(story):
    await story.add("a", "b", tries=1)
    sure(await story.board("alice").add([{"id": "docs", "title": "Describe it", "after": ["a"]}]))
    assert await story.run("alice", "echo GIVING UP: nobody knows", once=False, until_done=True)
    assert await story.states() == {"a": "STUCK", "b": "STUCK", "docs": "OPEN"}


async def test_a_stopped_agent_gives_its_task_back_at_once(story):
    await story.add("parser")
    async with story.running("alice", WAIT):
        await until(has_printed(story))
    task = await story.task("parser")
    assert (task.state, task.failures, task.reasons) == ("OPEN", 0, ("the agent was stopped",))
    assert task.attempts[0].transcript and "half" in story.files("swoosh/tasks/parser")


async def test_an_agent_that_has_lost_its_task_stops_and_does_not_touch_the_branch(story):
    await story.add("parser")
    async with story.running("alice", WAIT, lease=1, once=True) as running:
        await until(has_printed(story))
        sure(await story.board("op").give_back("parser", "it takes too long"))
        sure(await story.board("bob").claim("parser", agent="bob", seconds=60))
        assert not await running
    task = await story.task("parser")
    assert (task.agent, task.attempts[0].base) == ("bob", story.base)
    (beside,) = await story.branches.read_branch_tips("swoosh/tasks/*", "swoosh/kept/parser/*")
    assert beside.startswith("swoosh/kept/parser/") and "half" in story.files(beside)
    assert beside in story.said[-1]


async def test_an_agent_that_the_cluster_refuses_begins_nothing_again(story, tmp_path):
    await story.add("parser")
    starts = tmp_path / "starts"
    async with story.running("alice", f"echo x >> {starts}; {WAIT}", lease=1):
        await until(has_printed(story))
        alice = {"principal": story.world.solo.principals["alice"], "reason": "gone"}
        story.world.solo.propose("IDENTITY_REVOKED", alice, project="@cluster")
        await until(lambda: story.has_said("cannot take parser") or len(starts.read_text()) > 2)
    assert starts.read_text() == "x\n", story.said


async def test_after_a_crash_an_agent_ends_its_old_attempt_and_makes_a_new_one(story):
    await story.add("parser")
    sure(await story.board("alice").claim("parser", agent="alice", seconds=60))
    assert await story.run("alice", "echo new > new")
    task = await story.task("parser")
    assert ([each.outcome for each in task.attempts], task.failures) == (["interrupted", "submitted"], 0)


async def test_work_that_cannot_be_published_stays_in_its_workspace_for_the_next_attempt(story, monkeypatch):
    async def full(*_, **__):
        raise RepositoryError("No space left on device")

    await story.add("parser")
    with monkeypatch.context() as patched:
        patched.setattr(GitRepository, "publish_work_on_branch", full)
        assert not await story.run("alice", "echo half > half")
    (left,) = story.workspaces
    assert story.has_said(f"leaves its work on parser in {left}") and (await story.task("parser")).failures == 0
    assert await story.run("bob", "test -f half && echo whole > whole")
    async with story.agent("alice", ":") as agent:
        assert await agent.pool.repository.recover_abandoned_workspaces([agent.identity]) == []


# --- other machines ---------------------------------------------------------------------------------------------------


async def test_machines_share_their_work_through_a_remote(story):
    await story.add("parser")
    story.where = clone = story.clone("clone", "--no-bare")
    assert not await story.run("alice", "echo half > half; exit 1")
    story.where = story.atlas.path
    assert await story.run("bob", "test -f half && echo whole > whole")
    story.where = clone
    assert await story.review("carol", "test -f whole && echo APPROVE")
    assert (await story.task("parser")).state == "ACCEPTED"


async def test_an_agent_waits_for_a_remote_that_is_away(story, tmp_path, monkeypatch):
    await story.add("parser")
    story.where, away = story.clone("clone", "--no-hardlinks"), tmp_path / "away"
    monkeypatch.setattr(connection, "ExponentialBackoff", lambda *_: ExponentialBackoff(0.01, 0.01))
    async with story.running("alice", f"echo new > new; mv {story.atlas.path} {away}", once=True) as running:
        await until(lambda: running.done() or story.has_said("waits for the remote: git fetch"))
        assert not running.done() and (await story.task("parser")).state == "CLAIMED"
        away.rename(story.atlas.path)
        assert await running
    assert "new" in story.files((await story.task("parser")).commit)


async def test_an_agent_whose_claims_are_refused_does_not_try_for_ever(story, monkeypatch):
    async def refuse(*_, **__):
        return next(refusals)

    monkeypatch.setattr(availability, "COOLDOWN_MS_FIRST", 600_000)
    refusals = iter([Refused(Code.NOT_AUTHORISED, ("the key is revoked",))])
    await story.add("parser")
    async with story.agent("alice", "true", once=True) as alice:
        alice.connection.board.claim = refuse
        assert not await alice.run()
    assert story.statuses[-1].cause == "login" and "the key is revoked" in story.statuses[-1].detail


async def test_a_held_submission_stays_held_if_its_text_is_forbidden(story):
    await story.add("parser", approvals=0)
    sure(await story.board().change_rules(protected=["check"]))
    story.world.forbidden = "ACME"
    assert await story.run("alice", "echo ACME-1 | tee check")
    task = await story.task("parser")
    assert (task.state, task.holds) == ("DONE", (FORBIDDEN_TEXT_PLACEHOLDER,))


async def test_an_agent_whose_only_work_is_stashed_counts_as_an_author(story):
    await story.add("parser")
    assert not await story.run("alice", "echo half > readme; git stash -q; echo 'QUESTION: Go on?'")
    assert (await story.task("parser")).is_written_by(story.board("alice").client.principal)
