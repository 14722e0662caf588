"""A worker tests its work before any review, with a real board, real git and checks that are shell commands."""

import asyncio

import pytest

from cluster.agents.checks import running
from cluster.agents.checks.turns import CheckLock
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.interfaces import SandboxMode
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.state import TaskRules
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until
from tests.helpers.needs import needs_linux
from tests.helpers.standins import scripted_claude

pytestmark = pytest.mark.system

ON = EvidenceMode.ON
NO_BUG = "! grep -rh bug --include=*.py ."


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = ScriptedTeam(tmp_path)
    yield story
    assert not list(story.cache.glob("**/.git")), "all workspaces are deleted"


async def add_with_acceptance(story, command):
    sure(await story.board().configure(TaskRules("main", "merged", tries=2)))
    sure(await story.board().add([{"id": "parser", "title": "Write parser", "acceptance": command}]))


def found(task):
    return {each.kind: each.subjects for each in task.findings or ()}


def outcomes(task):
    return {each.kind: each.outcome for each in task.runs or ()}


async def test_failing_work_goes_back_to_its_session_with_the_output_and_costs_a_try(story):
    await story.add("parser", check=NO_BUG)
    script = 'if grep -q "> a bug"; then echo fine > a.py; echo "UNVERIFIED: Windows"; else echo "a bug" > a.py; fi'
    assert await story.run("alice", script, evidence=ON)
    task = await story.task("parser")
    assert (task.state, task.claims, task.failures) == ("DONE", 1, 1)
    assert found(task) == {"unverified": ("Windows",), "not_covered": ("a.py",), "untested": ("a.py",)}
    assert outcomes(task)["submission"] == "passed"


@needs_linux
async def test_a_conflict_is_resolved_in_the_same_attempt_and_costs_no_try(story):
    await story.add("parser")
    theirs = story.atlas.commit({"notes": "theirs\n"})
    story.atlas.git("branch", "-f", "merged", story.base)
    first = f"echo ours > notes; git -C {story.atlas.path} branch -f merged {theirs}; echo Adds notes"
    second = "sed -i '/^[<=>|]/d' notes; echo Resolved"
    assert await story.run("alice", f"if grep -q '^# Resolve'; then {second}; else {first}; fi", evidence=ON)
    task = await story.task("parser")
    assert (task.claims, task.failures, task.note, task.attempts[0].base) == (1, 0, "Adds notes", theirs)
    assert story.atlas.git("show", f"{task.commit}:notes") == "theirs\nours"


async def test_work_that_voids_the_check_waits_for_a_person_even_without_reviews(story):
    story.atlas.commit({"check.sh": NO_BUG})
    await story.add("parser", check="sh check.sh", approvals=0)
    assert await story.run("alice", "echo bug > a.py; echo true > check.sh", evidence=ON)
    task = await story.task("parser")
    assert (task.state, found(task)) == ("DONE", {"check_weakened": ("check.sh",)}) and "check.sh" in task.holds[0]


async def test_a_task_cannot_escape_its_acceptance_command_by_changing_nothing(story):
    await add_with_acceptance(story, "cat answer")
    assert not await story.run("alice", "echo COMPLETE")
    task = await story.task("parser")
    assert (task.state, task.claims, task.failures) == ("STUCK", 1, 2) and "cat: answer" in task.reasons[-1]


@pytest.mark.parametrize("command", ["no-such-program answer", "no-such-program | grep 42", "cat (answer"])
async def test_work_waits_for_a_person_if_the_shell_cannot_start_its_acceptance_command(story, command):
    await add_with_acceptance(story, command)
    assert await story.run("alice", "echo 42 > answer")
    task = await story.task("parser")
    assert task.failures == 0 and "cannot start its acceptance command" in task.holds[0]


async def test_an_acceptance_command_that_cannot_start_for_a_new_reason_sends_the_work_back(story):
    await add_with_acceptance(story, "./answer")
    assert not await story.run("alice", "echo true > answer")
    assert "Permission denied" in (await story.task("parser")).reasons[-1]


@pytest.mark.parametrize(("failures", "state"), [(1, "DONE"), (2, "STUCK")])
async def test_a_package_manager_that_fails_for_an_unknown_reason_starts_no_agent(
    story, tmp_path, monkeypatch, failures, state
):
    monkeypatch.setattr("cluster.agents.workers.worker.PACKAGE_MANAGER_PAUSES", (0,))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    scripted_claude.script(
        tmp_path / "bin" / "uv", f'echo >>"$0.runs"; echo 418 teapot; test $(wc -l <"$0.runs") -gt {failures}'
    )
    story.atlas.commit({"pyproject.toml": "[project]\n", "uv.lock": "\n"})
    await story.add("parser", check="uv run pytest")
    await story.run("alice", f"echo run >>{tmp_path}/runs; echo 'dependencies = []' >>pyproject.toml")
    task = await story.task("parser")
    assert (task.state, task.failures, (tmp_path / "runs").read_text()) == (state, 0, "run\n")
    assert state == "DONE" or "418 teapot" in task.wait.reason
    assert "dependencies" in story.atlas.git("show", "swoosh/tasks/parser:pyproject.toml")


async def test_an_acceptance_command_that_hangs_has_an_unknown_result(story):
    await add_with_acceptance(story, "sleep 600")
    assert await story.run("alice", "echo 42 > answer", check_seconds=0.1)
    task = await story.task("parser")
    assert (task.failures, list(found(task))) == (0, ["acceptance_unknown"])
    assert outcomes(task) == {"acceptance_before": "not_run", "acceptance_after": "timed_out"}
    assert "If you approve" in task.holds[0]


async def test_ignored_sources_and_rewritten_files_are_named(story):
    story.atlas.commit({".gitignore": "lib/\ndist\n", "schema": "1\n", "client": "1\n"})
    await story.add("parser", check="cp schema client")
    script = "echo 2 > schema; mkdir -p src/lib dist; touch src/lib/tax.js src/lib/x.log dist/all.js"
    assert await story.run("alice", script, evidence=ON)
    assert found(await story.task("parser")) == {"ignored_sources": ("src/lib/tax.js",), "files_rewritten": ("client",)}


@pytest.mark.parametrize("first", ["submitted", "committed"])
async def test_ignored_sources_of_an_earlier_attempt_are_named_until_the_work_has_them(story, first):
    story.atlas.commit({".gitignore": "lib/\n"})
    await story.add("parser", tries=5)
    write = "mkdir lib; touch page.js lib/tax.js lib/index.js"
    if first == "submitted":
        assert await story.run("alice", write)
        await story.review("bob", "false")
    else:
        assert not await story.run("alice", f"{write}; git add -A; git commit -qm Page; echo 'GIVING UP: no time'")
    assert not await story.run("alice", "echo 1 > page.js; echo 'GIVING UP: no time'")
    assert await story.run("alice", "grep -q 'ignores them.*lib/tax.js' && touch tax.js index.js")
    assert found(await story.task("parser")) == {"ignored_sources": ("lib/index.js",)}


async def test_a_first_task_that_needs_no_change_is_reviewed_and_lets_the_plan_go_on(story):
    await story.add("verify")
    sure(await story.board().add([{"id": "code", "title": "Write code", "after": ["verify"]}]))
    assert await story.run("alice", "echo It exists.; echo COMPLETE", evidence=ON)
    assert not (await story.board().read()).ready
    assert await story.review("bob", "grep -q 'It has changed nothing' && echo APPROVE")
    assert (await story.task("verify")).is_finished and (await story.board().read()).ready == ["code"]


async def test_the_queue_repeats_a_check_alone_that_has_failed_beside_another(story, tmp_path):
    home = await find_repository_home(story.where)
    port = tmp_path / "port"
    tried = tmp_path / "tried"
    rules = TaskRules(check=f"if [ -e {port} ]; then touch {tried}; exit 1; fi")
    workspaces = WorkspaceFactory(home, SystemClock(), SandboxMode.OFF)
    async with CheckLock(home, SystemClock(), 60).hold_shared() as was_alone:
        assert was_alone()
        port.touch()
        checking = asyncio.ensure_future(running.run_check(workspaces, story.base, rules, 60))
        await until(tried.exists)
        assert not was_alone()
        port.unlink()
    assert (await checking).passed
