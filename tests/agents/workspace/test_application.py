"""A workspace has its own name and variables, is torn down, and does not disturb a check for good."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from cluster.agents.checks.interference import list_interference_notices
from cluster.agents.checks.running import run_check
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.interfaces import SetupFailed
from cluster.agents.local.cleaning.repository import list_repository_cleanup_items
from cluster.agents.local.databases import confirm_shared_databases
from cluster.agents.workspace import env_files, teardown
from cluster.agents.workspace.agent_runs import AgentRunLock
from cluster.agents.workspace.settings import WorkspaceOptions
from cluster.runtime.clock import SystemClock
from tests.helpers.agents.launching import until
from tests.helpers.agents.workspaces import ADA, COMMIT, RULES, inside, user

__all__ = ["user"]
CREATE = "mkdir ~/$DB_NAME"
DROP = "rmdir ~/$DB_NAME"


async def configure(user, command=DROP, **variables):
    WorkspaceOptions({"DB_NAME": "{workspace}", **variables}, command).store(await user.home())
    return teardown.Teardowns(await user.home(), SystemClock())


def databases(user):
    return [each.name for each in user.home_folder.glob("swoosh_*")]


def include_env_file(user, content):
    (user.folder / "real.env").write_bytes(content)
    user.sh(f"ln -s ../real.env .env; echo .env | tee .gitignore > .worktreeinclude; {COMMIT} Include")


async def test_variables_win_over_a_copied_file_and_the_users_own_stays(user, monkeypatch):
    rest = b'# \xff\r\nKEEP="one\r\nDB_NAME=text"\r\n'
    original = b'\xef\xbb\xbfexport DB_NAME = "shop" # mine\r\n' + rest + b"URL='a'b\r\nDB_NAME=again"
    include_env_file(user, original)
    monkeypatch.setenv("DB_NAME", "inherited")
    await configure(user, URL="x:{port}&y", NEW="1")
    workspace = await user.open()
    name, same, port = inside(workspace, "echo $SWOOSH_WORKSPACE $DB_NAME $SWOOSH_PORT").encode().split()
    assert name == same and re.fullmatch(rb"swoosh_[0-9a-f]{16}", name)
    expected = b"export DB_NAME=%b\r\n%bURL='x:%b&y'\r\nDB_NAME=%b" % (name, rest, port, name)
    assert (workspace.folder / ".env").read_bytes() == expected
    assert (user.top / ".env").read_bytes() == original and not workspace.application.shared_databases


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_a_file_in_utf_16_is_read_and_changed_as_any_other(tmp_path, encoding):
    file = tmp_path / ".env"
    file.write_bytes("\ufeffDB_NAME=shop\r\nOWNER=Zoë\r\n".encode(encoding))
    assert env_files.read_env_file(file) == {"DB_NAME": "shop", "OWNER": "Zoë"}
    env_files.override_variables(file, {"DB_NAME": "own"})
    assert file.read_bytes() == "DB_NAME=own\r\nOWNER=Zoë\r\n".encode()


async def test_after_a_crash_the_teardown_runs_as_recorded_and_sees_no_file(user, monkeypatch):
    monkeypatch.setenv("SERVER", "first")
    monkeypatch.setenv("MODEL_API_KEY", "not-for-the-disk")
    teardowns = await configure(user, f'test -z "$(ls -A)$LATER" && test $SERVER = first && {DROP}')
    workspace = await user.open(setup=CREATE)
    await workspace.run_setup(replace(RULES, setup=CREATE))
    assert databases(user) == [workspace.record.name]
    assert "not-for-the-disk" not in teardowns.get_record_path(workspace.record.name).read_text()
    await configure(user, "false", DB_NAME="shop")
    monkeypatch.setenv("SERVER", "second")
    monkeypatch.setenv("LATER", "1")
    assert await (await user.repository()).recover_abandoned_workspaces([ADA]) == []
    assert not databases(user) and not list(teardowns.folder.iterdir())


async def test_a_failed_setup_is_torn_down_and_shows_no_password(user):
    await configure(user, URL="pg://me:abc@db/{workspace}", PGPASSWORD="correct-horse")
    with pytest.raises(SetupFailed, match=r"pg://me:\[REDACTED\]@db/swoosh_\w+ \[REDACTED\]"):
        await user.open(setup=f"{CREATE}; echo $URL $PGPASSWORD; false")
    assert not databases(user)


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "text"), [("exit 3", "exit code 3"), ("sleep 600", "was stopped")])
async def test_a_teardown_that_fails_or_hangs_is_named_and_tried_again(user, monkeypatch, fault, text):
    teardowns = await configure(user, f"echo $PGPASSWORD; test -e ~/up || {fault}; {DROP}", PGPASSWORD="correct-horse")
    workspace = await user.open(setup=CREATE)
    with monkeypatch.context() as patch:
        if "sleep" in fault:
            patch.setattr(teardown, "TEARDOWN_TIMEOUT_SECONDS", 0.1)
        await workspace.remove()
    warning = teardowns.describe_failures()
    assert databases(user)[0] in warning and text in warning and "horse" not in warning
    assert not workspace.folder.exists()
    user.sh("touch ~/up")
    await teardowns.retry_failed()
    assert not databases(user) and teardowns.describe_failures() is None


async def test_cleaning_gives_up_a_teardown_and_names_what_is_left(user):
    teardowns = await configure(user, "false")
    await run_check(await user.workspaces(), "main", replace(RULES, check=CREATE), 60)
    items = await list_repository_cleanup_items(await user.home(), SystemClock(), print)
    (item,) = (each for each in items if "teardown" in each.what)
    with pytest.raises(OSError, match=databases(user)[0]):
        await item.remove(list(item.parts))
    assert not teardowns.read_failures()


@pytest.mark.slow
async def test_sharing_a_database_is_asked_until_the_user_agrees(user, monkeypatch):
    include_env_file(user, b"export DB_NAME='shop'\r\n")
    home = await user.home()
    warnings = []
    answers = [True, False]

    async def confirm(_):
        return answers.pop()

    for way_to_ask in (None, confirm):
        with pytest.raises(ValueError, match="nothing was run"):
            await confirm_shared_databases(home, warnings.append, way_to_ask)
    for _ in range(2):
        await confirm_shared_databases(home, warnings.append, confirm)
    assert len(warnings) == 3 and "DB_NAME in .env names the database shop\n" in warnings[0]
    monkeypatch.setenv("DATABASE_URL", "postgres://db/other")
    with pytest.raises(ValueError, match="name it with --env"):
        await confirm_shared_databases(home, warnings.append, None)
    assert "DATABASE_URL in the environment" in warnings[3] and "shop" not in warnings[3]
    assert len((await user.open()).application.shared_databases) == 2
    WorkspaceOptions({"DATABASE_URL": "postgres://db/other"}).store(home)
    await confirm_shared_databases(home, warnings.append, None)


@pytest.mark.parametrize(("output", "is_final"), [("EADDRINUSE", False), ("wrong", True)])
@pytest.mark.parametrize("before_review", [False, True])
async def test_a_check_that_an_agent_may_have_disturbed_is_repeated_without_agents(
    user, output, is_final, before_review
):
    workspaces = await user.workspaces()
    rules = replace(RULES, check=f"echo {output}; test -e ~/free")
    lock = AgentRunLock(workspaces.home.folder, SystemClock())
    async with lock.hold_for_run():
        checking = asyncio.ensure_future(
            GitEvidenceChecker(workspaces, 60).run_command_on_commit(
                "main", rules, rules.check, alone=True, with_report=False, is_final=is_final
            )
            if before_review
            else run_check(workspaces, "main", rules, 60, is_final=is_final)
        )
        await until(lambda: lock.are_runs_held_back, checking)
        user.sh("touch ~/free")
    async with lock.hold_for_run():
        user.sh("rm ~/free")
        assert (await checking).passed and list_interference_notices(workspaces.home)


async def test_an_ordinary_failure_makes_no_agent_wait(user):
    workspaces = await user.workspaces()
    async with AgentRunLock(workspaces.home.folder, SystemClock()).hold_for_run():
        assert not (await run_check(workspaces, "main", replace(RULES, check="false"), 60)).passed
