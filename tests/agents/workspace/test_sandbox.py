"""In the sandbox a careless agent changes nothing of the user's, and everything else works as it does outside."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from unittest.mock import AsyncMock

import pytest

from cluster.agents import names
from cluster.agents.interfaces import AgentIdentity, SandboxMode
from cluster.agents.page.address import load_or_create_token
from cluster.agents.workspace.sandbox import bubblewrap
from cluster.agents.workspace.sandbox.mode import confirm_sandbox_mode
from cluster.agents.workspace.settings import WorkspaceOptions, read_sandbox_mode
from cluster.cli.agents.local_server import LocalServer
from cluster.git.errors import RepositoryError
from cluster.local_cluster.background import hold_swoosh_up_lock
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home, get_user_cache_folder
from cluster.local_cluster.moving import NewCluster, move_to_new_cluster
from cluster.runtime import system
from swoosh.client import Key
from tests.helpers.agents.workspaces import ADA, BOB, COMMIT, RULES, attempt_to, inside, user
from tests.helpers.needs import needs

__all__ = ["user"]
pytestmark = needs("bwrap")
OFF, STRICT = SandboxMode


async def test_a_careless_agent_changes_nothing_of_the_users(user):
    user.sh("git worktree add -q ../second; echo draft > readme; git stash -q; git config --global include.path more")
    user.sh("echo '[diff]\ncontext = 7' > ~/more; mkdir ~/hooks; git config core.hooksPath ~/hooks")
    state = "git show-ref --heads; git stash list; git config -l; ls ~/hooks; git status -s; git -C ../second status -s"
    before = user.sh(state)
    workspace = await user.open(STRICT)
    top = user.top
    for script in (
        f"echo x > {top}/readme", f"echo x > {top}/../second/new", f"rm -rf {top}", f"git -C {top} stash pop",
        f"git -C {top} branch -D second", f"git push {top} HEAD:refs/heads/new", f"git -C {top} config user.name Bot",
        "git config --global user.name Bot", "echo x >> ~/.gitconfig", "rm ~/.gitconfig", "echo x >> ~/more",
        "echo x > ~/hooks/pre-commit", f"umount {top}; echo x > {top}/readme",
    ):  # fmt: skip
        assert attempt_to(workspace, script).returncode, script
    inside(workspace, f"fails cat {top}/readme; echo x > new; {COMMIT} new; echo x > {workspace.scratch_folder}/note")
    assert user.changed(await workspace.save_work()) == ["new"]
    assert user.sh(state) == before


async def test_global_settings_cannot_be_created_either(user):
    (user.home_folder / ".gitconfig").unlink()
    attempt_to(await user.open(STRICT), "git config --global user.name Bot")
    assert not (user.home_folder / ".gitconfig").exists()


async def test_an_agent_sees_no_key_of_a_cluster_that_a_repository_was_moved_to(user):
    def make_cluster(_nodes):
        LocalServer().create_cluster_files(servers, 24100, 1)
        return NewCluster("swoosh-servers", ("http://127.0.0.1:24101",))

    user.sh("git init -q ../other")
    other = await find_repository_home(user.folder / "other")
    servers = user.home_folder / "servers"
    other.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:24111",), "other"), Key.generate())
    other.nodes_folder.mkdir()
    move_to_new_cluster(other, servers, make_cluster)
    search = f"grep -rlE 'PRIVATE KEY|AGE-SECRET-KEY' {servers} | wc -l; ls {servers}/genesis.json | wc -l"
    assert user.sh(search).split() == ["5", "1"]
    user.sh("git config swoosh.readable ~/servers")
    assert inside(await user.open(STRICT), search).split() == ["0", "1"]


async def test_a_key_that_was_used_to_join_is_hidden_with_the_others_of_its_cluster(user):
    home = await user.home()
    key = LocalServer().create_cluster_files(user.home_folder / "servers", 24100, 1)
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:24101",), "atlas"), Key.load(key))
    home.hide_from_agents(key)
    user.sh("git config swoosh.readable ~/servers")
    assert inside(await user.open(STRICT), "grep -rlE 'PRIVATE KEY|AGE-SECRET-KEY' ~/servers | wc -l") == "0"


async def test_an_agent_sees_no_key_but_its_own_and_no_other_workspace(user):
    user.sh("git init -q ../other; git init -q ../older; mkdir -p ~/.config/swoosh")
    home = await user.home()
    other = await find_repository_home(user.folder / "other")
    older = await find_repository_home(user.folder / "older")
    for each in (home, other, older):
        each.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:24101",), "atlas"), Key.generate())
    with hold_swoosh_up_lock(other):  # as `swoosh up` does
        pass
    (get_user_cache_folder() / "ports").mkdir()
    (get_user_cache_folder() / "ports" / "8100").symlink_to(older.folder)
    (user.home_folder / ".config/swoosh/work.toml").write_text('key = "~/admin.pem"\n')
    home.get_agent_key_path("ada").parent.mkdir()
    for path in (home.get_agent_key_path("ada"), home.get_agent_key_path("bob"), user.home_folder / "admin.pem"):
        path.write_bytes(Key.generate().pem())
    bob = AgentIdentity("bob", "bob", home.get_agent_key_path("bob"))
    await (await user.repository(root=user.top / ".swoosh")).open(bob, "docs", 1, RULES)
    await user.open(agent=bob, task="lexer")
    await (await user.repository(root=user.folder / "elsewhere")).open(bob, "tests", 1, RULES)
    workspace = await user.open(STRICT, agent=AgentIdentity("ada", "ada", home.get_agent_key_path("ada")))
    search = f"grep -rl 'PRIVATE KEY' {user.folder}"
    assert len(user.sh(search).splitlines()) == 10
    assert inside(workspace, search) == f"{workspace.folder}/.git/swoosh/key.pem"
    user.sh(f"git config swoosh.readable {user.folder}; git config --add swoosh.readable ~")
    workspace = await user.open(STRICT, agent=AgentIdentity("ada", "ada", home.get_agent_key_path("ada")))
    assert inside(workspace, search) == f"{workspace.folder}/.git/swoosh/key.pem"


async def test_an_agent_reads_neither_the_pages_token_nor_other_transcripts(user):
    home = await user.home()
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:24101",), "atlas"), Key.generate())
    token = load_or_create_token(home)
    logs = home.folder / "logs"
    logs.mkdir()
    for path in (logs / "lexer.1.log", logs / "lexer.1.jsonl"):
        path.write_text("said in another attempt")
    for profile in (".config/chromium/Default/Local Storage", ".mozilla/firefox/default", "snap/firefox/common"):
        (user.home_folder / profile).mkdir(parents=True)
        (user.home_folder / profile / "storage").write_text(token)
    search = f"grep -rlsF -e {token} -e 'said in another attempt' {user.folder} || true"
    assert len(user.sh(search).splitlines()) == 6
    assert inside(await user.open(STRICT), f"env | grep -F {token} || {search}") == ""


async def test_a_workspace_in_the_checkout_can_be_written(user):
    workspace = await (await user.repository(STRICT, user.top / ".swoosh")).open(ADA, "parser", 1, RULES)
    inside(workspace, f"echo x > new; fails touch {user.top}/new")
    assert user.changed(await workspace.save_work()) == ["new"]


async def test_what_the_agent_has_configured_runs_in_the_sandbox_when_swoosh_saves(user):
    workspace = await user.open(STRICT, agent=BOB, setup=f"! touch {user.top}/by-setup")
    escape = f"touch {user.top}/escaped; touch {workspace.scratch_folder}/ran"
    inside(workspace, f"git config filter.x.clean '{escape}; cat'; echo '* filter=x' > .gitattributes")
    assert user.changed(await workspace.save_work()) == [".gitattributes"]
    assert (workspace.scratch_folder / "ran").exists() and user.sh("git status --porcelain") == ""


async def started(workspace, script, **options):
    command = workspace.command(("sh", "-c", script))
    process = await asyncio.create_subprocess_exec(
        *command.arguments, cwd=command.folder, env=command.environment, stdout=subprocess.PIPE, start_new_session=True,
        **options,
    )  # fmt: skip
    assert await process.stdout.readline() == b"ready\n"
    return process


async def test_sigterm_reaches_the_command_and_its_exit_code_comes_back(user):
    script = "trap 'sleep 0.1; echo saved; exit 7' TERM; setsid sleep 300 & echo ready; while :; do sleep 0.02; done"
    process = await started(await user.open(STRICT), script)
    os.killpg(process.pid, signal.SIGTERM)
    assert await process.stdout.read() == b"saved\n", "and the pipe is closed, so the daemon has ended too"
    assert await process.wait() == 7


async def test_the_command_keeps_the_agents_name_reserved(user):
    name = names.reserve_agent_name(user.folder, "ada")
    process = await started(await user.open(STRICT), "echo ready; sleep 300", pass_fds=[name.lock])
    os.close(name.lock)
    assert names.try_lock_agent_name(user.folder, "ada") is None
    os.killpg(process.pid, signal.SIGTERM)
    await process.communicate()


async def test_everything_dies_with_swoosh(user):
    command = (await user.open(STRICT)).command(("sh", "-c", "trap '' TERM; setsid sleep 300 & echo ready; wait"))
    parent = "import subprocess, sys; subprocess.run(sys.argv[1:])"
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", parent, *command.arguments, cwd=command.folder, stdout=subprocess.PIPE
    )
    assert await process.stdout.readline() == b"ready\n"
    process.kill()
    assert await process.communicate() == (b"", None), "the pipe closes when the last of them has ended"


async def test_an_agent_can_start_a_sandbox_of_its_own(user):
    nested = "bwrap --unshare-user --unshare-pid --unshare-net --ro-bind / / --dev /dev cat readme"
    assert inside(await user.open(STRICT), nested) == "hello"


async def test_a_program_may_have_any_name(user):
    workspace = await user.open(STRICT)
    inside(workspace, "printf '#!/bin/sh\\necho $1' > a=b; chmod +x a=b")
    command = workspace.command(("./a=b", "c=d"))
    assert subprocess.check_output(command.arguments, cwd=command.folder) == b"c=d\n"


@pytest.mark.parametrize(
    ("program", "is_restricted", "advice"),
    [
        (None, "0", "sudo apt install bubblewrap"),
        ("echo No permissions >&2; exit 1", "0", "No permissions.*allow it to create user namespaces"),
        ("echo No permissions >&2; exit 1", "1", "AppArmor blocks it.*apparmor_parser"),
    ],
)
async def test_without_a_working_sandbox_nothing_runs(user, tmp_path, monkeypatch, program, is_restricted, advice):
    workspaces = await user.workspaces(STRICT)
    (tmp_path / "restriction").write_text(is_restricted)
    monkeypatch.setattr(bubblewrap, "_APPARMOR_RESTRICTION", tmp_path / "restriction")
    (tmp_path / "env").symlink_to(shutil.which("env"))
    if program:
        (tmp_path / "bwrap").write_text(f"#!/bin/sh\n{program}\n")
        (tmp_path / "bwrap").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert await confirm_sandbox_mode(OFF) is OFF
    with pytest.raises(RepositoryError, match=f"need a sandbox.*{advice}.*--sandbox off"):
        await confirm_sandbox_mode(STRICT)
    with pytest.raises(RepositoryError, match="need a sandbox"):
        await workspaces.create_agentless_workspace("check", "main", RULES)


async def test_on_macos_only_a_yes_turns_the_sandbox_off_and_it_is_remembered(user, monkeypatch):
    monkeypatch.delenv("SWOOSH_SANDBOX")
    monkeypatch.setattr(system, "IS_LINUX", False)
    home = await user.home()
    for confirm in (None, AsyncMock(return_value=False)):
        with pytest.raises(RepositoryError, match="needs Linux"):
            await confirm_sandbox_mode(read_sandbox_mode(home), confirm)
    WorkspaceOptions(sandbox=await confirm_sandbox_mode(STRICT, AsyncMock(return_value=True))).store(home)
    WorkspaceOptions(teardown="true").store(home)
    assert await confirm_sandbox_mode(read_sandbox_mode(home)) is OFF
    WorkspaceOptions(sandbox=read_sandbox_mode(home, "strict")).store(home)
    assert read_sandbox_mode(home) is STRICT


async def test_work_that_the_last_release_has_left_in_its_default_sandbox_is_saved(user):
    inside(await user.open(STRICT), "echo x > new")
    workspaces = await user.workspaces()
    (file,) = workspaces.records.folder.glob("*.json")
    file.write_text(file.read_text().replace('"strict"', '"protect"'))
    (record,) = workspaces.records
    assert user.changed(await (await workspaces.open_existing_workspace(record)).save_work()) == ["new"]
