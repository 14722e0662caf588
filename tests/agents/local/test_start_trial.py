"""No night is unchecked by accident, and the user learns what agents will not see."""

import os
from pathlib import Path

import pytest

from cluster.agents.interfaces import SandboxMode, SetupFailed
from cluster.agents.local import trial
from cluster.agents.local.trial import TrialRuns
from cluster.agents.local.unseen import UncommittedFileFinder, resolve_start_folder
from cluster.agents.policy.startup.start import (
    ProjectRights,
    RunMode,
    RunnerRole,
    StartupBoardOptions,
    decide_startup,
)
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, PlanOrigin, TaskRules
from tests.helpers.common.gits import Repository
from tests.helpers.standins.scripted_claude import script

pytestmark = pytest.mark.system

START = decide_startup(
    StartupBoardOptions(), ProjectRights.COLLEAGUE, RunMode.FOREGROUND, RunnerRole.NONE, has_agents=True
)
RULES = TaskRules("main", "swoosh/merged")


@pytest.fixture
def atlas(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    made = Repository(tmp_path / "atlas")
    made.commit({"Makefile": f"test:\n\techo ran >>{tmp_path}/runs\n\tgrep good value\n", "value": "good\n"})
    return made


async def start(atlas, confirm=None, say=print, seconds=60, **rules):
    workspaces = WorkspaceFactory(await find_repository_home(atlas.path), SystemClock(), SandboxMode.OFF)
    return await TrialRuns(workspaces, seconds, say, confirm).complete_and_try_rules(
        TaskRules("main", RULES.target, **rules), START
    )


def merge_unchecked(atlas, files):
    atlas.git("switch", "-c", RULES.target)
    atlas.commit(files)
    atlas.git("switch", "main")


async def no(question):
    assert "WITHOUT A CHECK" in question
    return False


async def yes(_question):
    return True


@pytest.mark.parametrize("damage", [{"value": "bad\n"}, {"Makefile": "all:\n"}])
async def test_a_check_that_passes_on_the_users_branch_stays_on(atlas, damage):
    merge_unchecked(atlas, damage)
    tried = await start(atlas, no)
    assert tried.rules.check == "make test"
    assert tried.warnings[0].startswith("swoosh/merged is broken: `make test` passes on your branch main")


async def test_a_setup_that_agents_have_broken_is_not_blamed_on_the_user(atlas):
    merge_unchecked(atlas, {"value": "bad\n"})
    with pytest.raises(SetupFailed, match="swoosh/merged is broken"):
        await start(atlas, setup="grep good value")


async def test_only_the_user_decides_about_a_detected_check_that_fails(atlas):
    atlas.commit({"value": "bad\n"})
    with pytest.raises(ValueError, match="No agent was started"):
        await start(atlas, no)
    with pytest.raises(ValueError, match=r"(?s)already fails on your branch main.*No agent was started"):
        await start(atlas)
    tried = await start(atlas, yes)
    assert not tried.rules.check and "already fails on your branch main" in tried.warnings[0]
    assert tried.allows_untested_work
    assert (await start(atlas, no, check="make test")).rules.check == "make test"


async def test_a_trial_that_passed_is_repeated_only_after_a_change(atlas, tmp_path, monkeypatch):
    async def runs():
        assert (await start(atlas)).rules.check == "make test"
        return (tmp_path / "runs").read_text().count("ran")

    (tmp_path / "bin").mkdir()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    assert [await runs(), await runs()] == [1, 1]
    (tmp_path / "bin" / "tox").touch()
    assert await runs() == 2
    atlas.commit({"value": "very good\n"})
    assert await runs() == 3


async def test_a_trial_shows_what_the_check_prints(atlas, tmp_path, monkeypatch):
    def say(text):
        if text.endswith(": test 7 of 9"):
            (tmp_path / "shown").touch()

    monkeypatch.setattr(trial, "PROGRESS_INTERVALS_SECONDS", [0.05] * 2_000)
    check = f"echo test 7 of 9; until test -e {tmp_path}/shown; do sleep 0.1; done"
    assert not (await start(atlas, say=say, check=check)).warnings


async def test_the_check_has_the_users_time_limit(atlas):
    assert "the check fails" in (await start(atlas, seconds=0.1, check="sleep 50")).warnings[0]


async def test_files_that_tasks_name_are_reported_until_they_are_committed(atlas):
    atlas.commit({".gitignore": "dist/\n*.local\n", ".worktreeinclude": "env.local\n", "api/main.py": ""})
    missed = ["api/notes.md", "docs/the spec.md", "idea.local", "specs/1/spec.md"]
    for name in (*missed, "specs/1/tasks.md", "dist/app.js", "env.local", "unrelated.md"):
        (atlas.path / name).parent.mkdir(parents=True, exist_ok=True)
        (atlas.path / name).touch()
    text = "See `docs/the spec.md`, idea.local, env.local, specs/1/tasks.md and ../x. Write new.py, main.py and dist/."
    board = BoardSnapshot(
        RULES, {"one": BoardTask("Follow notes.md.", text=text, origin=PlanOrigin("specs/1/tasks.md"))}
    )
    home = await find_repository_home(atlas.path)
    said = []
    assert resolve_start_folder(home, atlas.path) == Path()
    unseen = UncommittedFileFinder(home, resolve_start_folder(home, atlas.path / "api"), said.append)
    await unseen.warn_of_uncommitted_files(board)
    await unseen.warn_of_uncommitted_files(BoardSnapshot(RULES, {}))
    [notice] = unseen.list_uncommitted_file_notices()
    assert said == [f"Warning: {notice.text}"] and f": {', '.join(missed)}. Commit" in notice.text
    atlas.git("add", "-f", *missed)
    atlas.git("commit", "-m", "Add the specs")
    await unseen.warn_of_uncommitted_files(board)
    assert not unseen.list_uncommitted_file_notices()


async def test_a_missing_package_manager_stops_the_start(atlas, monkeypatch):
    monkeypatch.setattr("shutil.which", lambda _: None)
    atlas.git("rm", "Makefile")
    atlas.commit({"build.zig": ""})
    with pytest.raises(SetupFailed, match=r"`zig build test`, as build\.zig shows, but zig is not on your PATH"):
        await start(atlas)


async def test_another_way_to_run_the_tests_is_tried(atlas, tmp_path, monkeypatch):
    script(tmp_path / "bin" / "tox", "exit 1")
    script(tmp_path / "bin" / "python3", "exit 0")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    atlas.git("rm", "Makefile")
    atlas.commit({"tox.ini": "[testenv]\n[pytest]\n"})
    tried = await start(atlas, no)
    assert (tried.rules.check, tried.rules.setup or None, tried.warnings) == ("python3 -m pytest", None, ())


async def test_a_suggested_command_runs_only_after_the_user_has_seen_it_and_agreed(atlas, tmp_path):
    async def refuse(question):
        questions.append(question)
        return False

    async def only_start(question):
        return "WITHOUT A CHECK" in question

    questions = []
    atlas.git("rm", "Makefile")
    atlas.commit({"AGENTS.md": "Run `sh all-tests`, or `sh all-tests $NAME`.", "all-tests": f"touch {tmp_path}/ran"})
    with pytest.raises(ValueError, match=r"(?s)--check 'sh all-tests'.*No agent was started"):
        await start(atlas)
    unchecked = await start(atlas, only_start)
    assert not unchecked.rules.check and unchecked.check_suggestion == "--check 'sh all-tests'"
    with pytest.raises(ValueError, match="No agent was started"):
        await start(atlas, refuse)
    assert "\n  sh all-tests\n" in questions[0] and "WITHOUT A CHECK" in questions[1]
    assert not (tmp_path / "ran").exists()
    assert (await start(atlas, yes)).rules.check == "sh all-tests" and (tmp_path / "ran").exists()


async def test_a_linter_alone_does_not_keep_the_agents_from_starting(atlas):
    atlas.git("rm", "Makefile")
    atlas.commit({"AGENTS.md": "Run `ruff check`."})
    started = await start(atlas)
    assert not started.rules.check and not started.allows_untested_work


async def test_a_failed_setup_for_an_unusual_layout_is_left_out_if_the_user_agrees(atlas, tmp_path, monkeypatch):
    script(tmp_path / "bin" / "go", "exit 1")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    atlas.git("rm", "Makefile")
    atlas.commit({"server/go.mod": ""})
    with pytest.raises(ValueError, match="No agent was started"):
        await start(atlas)
    tried = await start(atlas, yes)
    assert not (tried.rules.check or tried.rules.setup) and "WITHOUT A CHECK" in tried.warnings[0]


@pytest.mark.parametrize("confirm", [yes, None])
async def test_a_project_without_tests_starts_but_that_does_not_cover_later_tests(atlas, confirm):
    atlas.commit({"Makefile": "all:\n"})
    tried = await start(atlas, confirm)
    assert not (tried.rules.check or tried.allows_untested_work)


async def test_a_check_that_leaves_out_a_language_needs_the_users_consent(atlas, tmp_path, monkeypatch):
    script(tmp_path / "bin" / "go", "exit 1")
    script(tmp_path / "bin" / "zig", "exit 0")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    atlas.git("rm", "Makefile")
    atlas.commit({"build.zig": "", "server/go.mod": ""})
    said = []
    with pytest.raises(SetupFailed, match="No agent was started"):
        await start(atlas, say=said.append)
    assert said[-1].endswith("tests found in server/go.mod. To use it anyway: --check 'zig build test'")
    assert "`zig build test` does NOT run the tests found in server/go.mod" in (await start(atlas, yes)).warnings[0]


async def test_a_package_that_the_check_may_leave_out_is_named(atlas):
    atlas.commit({"client/package.json": "{", "client/sum.test.js": ""})
    assert (await start(atlas)).warnings[0].startswith("`make test` may leave out the tests in client. ")
