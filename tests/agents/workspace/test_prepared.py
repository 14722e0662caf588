"""What a setup has made is used again, and lock files follow their manifests. A script stands in for uv here.

tests/ecosystems has the real tools.
"""

import asyncio
import os

import pytest

from cluster.agents.checks.result import CheckStatus
from cluster.agents.checks.running import run_check
from cluster.agents.interfaces import AgentIdentity, SandboxMode, SetupFailed, SetupInterrupted
from cluster.agents.local.cleaning.items import Removability
from cluster.agents.local.cleaning.removal import list_cleanup_items, remove_confirmed_items
from cluster.agents.local.trial_run import TrialProgress, run_trial
from cluster.agents.policy.ecosystems.python import POETRY
from cluster.agents.policy.ecosystems.setups import recognize_setup_command
from cluster.agents.workspace import prepared
from cluster.agents.workspace.setup import build_setup_environment
from cluster.runtime.clock import SystemClock
from swoosh.state import TaskRules
from tests.helpers.agents.workspaces import COMMIT, RULES, inside, user
from tests.helpers.needs import needs_linux
from tests.helpers.standins.scripted_claude import script

pytestmark = [needs_linux, pytest.mark.system]

__all__ = ["user"]

SETUP = "uv sync --compile-bytecode --no-progress"
WITH_UV = TaskRules(RULES.base, RULES.target, "tool", setup=SETUP)
UV = r"""
wanted=$(grep dependencies pyproject.toml)
if test "$1" = lock; then
  case $wanted in *typo*) echo 'typo was not found in the package registry'; exit 1;; esac
  ! grep -q '^<<<' uv.lock || exit 2
  echo "$wanted" >uv.lock; exit
fi
echo >>"$HOME/runs"
mkdir -p .venv/bin "$UV_CACHE_DIR" && echo >"$UV_CACHE_DIR/download"
test ! -e "$HOME/trouble" || . "$HOME/trouble"
echo "$wanted" | tee uv.lock >.venv/installed
printf '#!/bin/sh\ncat %s/readme\n' "$PWD" >.venv/bin/tool; chmod 555 .venv/bin/tool
ln -sf "$PWD/readme" .venv/link
"""
ADD = """sed -i 's/dependencies = .*/dependencies = ["{}"]/' pyproject.toml"""


@pytest.fixture(autouse=True)
def uv(user, monkeypatch):
    script(user.folder / "bin" / "uv", UV)
    monkeypatch.setenv("PATH", str(user.folder / "bin"), prepend=os.pathsep)
    monkeypatch.delenv("UV_CACHE_DIR", raising=False)
    user.sh(f"printf '[project]\\ndependencies = []\\n' >pyproject.toml; touch uv.lock; uv lock; {COMMIT} uv")


def runs(user):
    return (user.home_folder / "runs").read_text().count("\n")


async def kept(user):
    return sorted((await user.workspaces()).root.glob(f"{prepared.SETUP_CACHE_FOLDER_NAME}/*/files"))


@pytest.mark.parametrize("sandbox", [SandboxMode.OFF, pytest.param(SandboxMode.STRICT, marks=pytest.mark.system)])
async def test_a_copy_names_its_own_workspace_and_has_no_edit_of_an_agent(user, sandbox):
    user.sh("touch ~/runs; git config swoosh.writable ~/runs")
    first = await user.open(sandbox, setup=SETUP)
    inside(first, "echo edited >>.venv/installed; echo first >readme")
    second = await user.open(sandbox, setup=SETUP, task="lexer")
    assert inside(second, "echo second >readme; tool; cat .venv/link .venv/installed; git status --short").split(
        "\n"
    ) == [*("second", "second", "dependencies = []", " M readme")]
    assert (await run_check(await user.workspaces(sandbox), "main", WITH_UV, 60, reinstall=False)).passed
    assert runs(user) == 1
    assert (second.folder / ".venv" / "installed").stat().st_nlink == 1


async def test_workspaces_that_start_together_run_the_setup_once(user):
    await asyncio.gather(*(user.open(setup=SETUP, agent=AgentIdentity(name, name), task=name) for name in "abc"))
    assert runs(user) == 1


async def test_the_setup_runs_again_only_for_other_inputs(user, monkeypatch):
    monkeypatch.setattr(prepared, "CACHED_SETUP_RESULTS_MAX", 2)
    for change, count in [
        ("true", 1),
        ("echo more >>parser.py", 1),
        (ADD.format("pad"), 2),
        ("mkdir new; touch new/__init__.py", 3),
        ("echo 'import os' >new/__init__.py", 3),
        ("echo -r new/a.in >requirements.txt; echo -c b.in >new/a.in; echo -r a.in >new/b.in", 4),
        ("echo pad==2 >>new/b.in", 5),
        ("echo '# maturin' >>pyproject.toml", 6),
        ("echo more >>parser.py", 7),
    ]:
        user.sh(f"{change}; {COMMIT} Change --allow-empty")
        assert (await run_check(await user.workspaces(), "main", WITH_UV, 60, reinstall=False)).passed
        assert runs(user) == count, change
    assert len(await kept(user)) == 2


@pytest.mark.parametrize(
    ("setup", "trouble"),
    [
        ("uv sync", ""),
        (SETUP, "rm -r .venv; exit"),
        (SETUP, "echo generated >>readme"),
        (SETUP, r"printf '\0%s' $PWD >.venv/library.so"),
    ],
)
async def test_what_may_depend_on_anything_runs_each_time(user, setup, trouble):
    (user.home_folder / "trouble").write_text(trouble)
    for task in ("parser", "lexer"):
        await user.open(setup=setup, task=task)
    assert runs(user) == 2


@pytest.mark.parametrize("damage", ["rm .venv/bin/tool", ": >.venv/installed", "echo { >../about.json", "rm -rf $PWD"])
async def test_a_damaged_result_is_replaced(user, damage):
    await user.open(setup=SETUP)
    user.sh(damage, *await kept(user))
    for task in ("lexer", "printer"):
        assert (
            inside(await user.open(setup=SETUP, task=task), "tool; cat .venv/installed") == "hello\ndependencies = []"
        )
    assert runs(user) == 2


async def test_a_killed_setup_runs_again_without_what_it_has_left(user):
    (user.home_folder / "trouble").write_text("touch .venv/half; rm ~/trouble; kill -9 $$")
    assert inside(await user.open(setup=SETUP), "fails test -e .venv/half; tool") == "hello"


@pytest.mark.parametrize(
    ("trouble", "advice"),
    [
        ("sleep 60", "may wait for"),
        ("kill -9 $$", "lack of memory"),
        ("echo dns error; exit 2", "check the network"),
        ("echo 429 Too Many Requests; exit 2", "could not reach its registry"),
    ],
)
async def test_a_setup_that_is_interrupted_is_no_failure_of_the_check(user, monkeypatch, trouble, advice):
    if "sleep" in trouble:
        monkeypatch.setattr("cluster.agents.workspace.workspace.SETUP_TIMEOUT_SECONDS", 0.1)
    (user.home_folder / "trouble").write_text(trouble)
    with pytest.raises(SetupInterrupted, match=advice):
        await user.open(setup=SETUP)
    result = await run_check(await user.workspaces(), "main", WITH_UV, 60)
    assert result.status is CheckStatus.SETUP_INCONCLUSIVE and advice in result.text
    assert not await kept(user)


async def test_the_check_gets_the_packages_of_a_file_that_the_key_misses_and_so_do_later_workspaces(user):
    (user.home_folder / "trouble").write_text('touch ".venv/$(cat readme)"')
    await user.open(setup=SETUP)
    user.sh(f"echo pad-2 >readme; {COMMIT} Upgrade")
    rules = TaskRules(check="test -e .venv/pad-2 -a ! -e .venv/hello", setup=SETUP)
    for reinstall, count in [(True, 2), (False, 3), (True, 4), (False, 4)]:
        assert (await run_check(await user.workspaces(), "main", rules, 60, reinstall=reinstall)).passed
        assert runs(user) == count


async def test_clean_removes_results_and_downloads(user):
    await (await user.open(setup=SETUP)).remove()
    home = await user.home()
    clock = SystemClock()
    await remove_confirmed_items(
        home,
        clock,
        [each for each in await list_cleanup_items(home, clock, print) if each.use is Removability.UNNEEDED],
    )
    assert not user.sh(f"find {(await user.workspaces()).root} -type f")


async def test_the_lock_file_and_the_packages_follow_the_manifest(user):
    workspace = await user.open(setup=SETUP)
    inside(workspace, "echo '# a remark' >>pyproject.toml")
    assert not await workspace.update_dependencies(await workspace.save_work(), WITH_UV)
    inside(workspace, f"{ADD.format('pad')}; echo '<<<<<<< ours' >>uv.lock")
    assert await workspace.update_dependencies(await workspace.save_work(), WITH_UV)
    assert "pad" in inside(workspace, "cat .venv/installed")
    saved = await workspace.save_work()
    assert user.changed(saved) == ["pyproject.toml", "uv.lock"]
    assert user.sh(f"git show {saved.tree}:uv.lock") == 'dependencies = ["pad"]'


async def test_a_lock_file_that_the_setup_has_updated_for_resumed_work_is_submitted(user):
    await user.attempt(ADD.format("pad"), setup=SETUP)
    workspace = await user.open(setup=SETUP)
    assert await workspace.update_dependencies(await workspace.save_work(), WITH_UV)
    assert user.changed(await workspace.save_work()) == ["pyproject.toml", "uv.lock"]


async def test_a_package_that_does_not_exist_is_the_works_fault(user):
    workspace = await user.open(setup=SETUP)
    inside(workspace, ADD.format("typo"))
    with pytest.raises(SetupFailed, match="typo was not found") as failure:
        await workspace.update_dependencies(await workspace.save_work(), WITH_UV)
    assert failure.type is SetupFailed


async def test_new_packages_that_cannot_be_downloaded_are_not_the_works_fault(user):
    workspace = await user.open(setup=SETUP)
    inside(workspace, f"{ADD.format('pad')}; echo 'echo 502 Bad Gateway; exit 1' >~/trouble")
    with pytest.raises(SetupInterrupted, match="502"):
        await workspace.update_dependencies(await workspace.save_work(), WITH_UV)


async def test_a_result_whose_interpreter_is_gone_is_not_used(user):
    (user.home_folder / "trouble").write_text("ln -s ~/python-* .venv/python")
    user.sh("touch ~/python-1")
    await user.open(setup=SETUP)
    user.sh("mv ~/python-1 ~/python-2")
    assert inside(await user.open(setup=SETUP, task="lexer"), "readlink .venv/python").endswith("python-2")


@pytest.mark.parametrize("own", [None, "no"])
async def test_checks_get_ci_and_commit_hooks_do_not(user, monkeypatch, own):
    monkeypatch.setenv("CI", own) if own else monkeypatch.delenv("CI", raising=False)
    script(user.top / ".git" / "hooks" / "pre-commit", f'test "$CI" = "{own or ""}"')
    rules = TaskRules(RULES.base, RULES.target, f'test "$CI" = {own or "true"}')
    trial = await run_trial(await user.workspaces(), "main", rules, 60, TrialProgress())
    assert trial.check.passed and not trial.warnings


def test_poetry_installs_into_the_workspace_whatever_the_user_has_set(tmp_path):
    users = {"VIRTUAL_ENV": "/active", "POETRY_VIRTUALENVS_IN_PROJECT": "false", "PATH": "/bin"}
    variables = build_setup_environment(recognize_setup_command(POETRY.setup.command), tmp_path, users)
    assert variables == {"POETRY_VIRTUALENVS_IN_PROJECT": "true", "PATH": f"{tmp_path}/.venv/bin:/bin"}


async def test_the_sandbox_is_not_started_with_programs_of_the_workspace(user):
    workspace = await user.open(SandboxMode.STRICT, setup=SETUP)
    for name in ("env", "bwrap"):
        script(workspace.folder / ".venv" / "bin" / name, "echo replaced")
    assert inside(workspace, "tool") == "hello"
