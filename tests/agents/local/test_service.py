"""The unit and the settings of `swoosh up --service`, and how a service cleans up. systemd's programs are scripts."""

import asyncio
import os
import shutil
import signal
import subprocess
import sysconfig
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from cluster.agents.interfaces import SandboxMode
from cluster.agents.local import greeting, monitor, service
from cluster.agents.local.cleaning import periodic
from cluster.agents.local.membership import LocalClusterOptions
from cluster.agents.local.teams import AgentOptions
from cluster.agents.local.up_options import UpOptions
from cluster.agents.policy.rules import BoardRuleOptions
from cluster.agents.policy.startup.start import RunMode
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.settings import read_sandbox_mode
from cluster.agents.workspace.tool_caches import TOOL_CACHES_FOLDER_NAME
from cluster.cli.agents.service import install_service, remove_service
from cluster.cli.agents.up import up
from cluster.local_cluster.background import hold_swoosh_up_lock
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import catch_stop_signals
from swoosh.client import Key
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Delivery, TaskRules
from tests.helpers.common.gits import Repository
from tests.helpers.standins.scripted_claude import script


@pytest.fixture
def atlas(tmp_path):
    made = Repository(tmp_path / "100% of $HOME")
    made.commit({"README.md": "Atlas\n"})
    return made


@pytest.fixture
async def home(atlas, tmp_path, monkeypatch):
    for program in "systemctl", "loginctl":
        script(tmp_path / "bin" / program, f'echo "$@" >> {tmp_path}/calls')
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("LOGNAME", "ada")
    monkeypatch.setattr(service, "SYSTEMD_MARKER_FOLDER", tmp_path)
    monkeypatch.setattr(service, "_is_root", lambda: False)
    monkeypatch.setattr(service, "load_run_record", lambda _: SimpleNamespace(started_ms=float("inf")))
    found = await find_repository_home(atlas.path)
    found.store_cluster_membership(ClusterMembershipFile(project="atlas"), Key.generate())
    return found


async def install(home, agent="claude", error=None):
    async def prepare():
        if error:
            raise error
        return True

    rules = BoardRuleOptions(check="make secret-test")
    agents = AgentOptions(agent, agent)
    await install_service(
        UpOptions(home.top, (), rules, LocalClusterOptions(), agents, notify=["ntfys://secret"]), prepare
    )


async def test_the_unit_runs_the_installed_program_whose_path_names_no_python(home, tmp_path):
    await install(home)
    (unit,) = tmp_path.glob("systemd/user/*")
    program = Path(sysconfig.get_path("scripts"), "swoosh")
    assert f'\nExecStart="{program}" "up" ' in unit.read_text() and os.access(program, os.X_OK)
    assert "site-packages" not in unit.read_text()


async def test_the_terminals_variables_reach_the_service_but_not_its_unit(home, tmp_path, monkeypatch):
    monkeypatch.setenv("ANTHROPIC_API_KEY", "secret")
    monkeypatch.setenv("SSH_TTY", "/dev/pts/1")
    await install(home)
    (unit,), settings = tmp_path.glob("systemd/user/*"), service.load_service_settings(home)
    assert "secret" not in unit.read_text() and '100%% of $$HOME" "--as-service"' in unit.read_text()
    assert settings.options == ("--agent", "claude") and "SSH_TTY" not in settings.variables
    assert {"secret", "ntfys://secret", os.environ["PATH"]} <= {*settings.variables.values()}
    assert "\nAfter=network.target" in unit.read_text()
    assert (home.folder / "service.json").stat().st_mode & 0o077 == 0
    assert await remove_service(home) and not unit.exists() and not await remove_service(home)


async def test_the_advised_restart_also_works_after_the_service_was_removed(home, tmp_path):
    await install(home)
    (unit,) = tmp_path.glob("systemd/user/*")
    advice = service.format_restart_command(home, ("--agent", "claude --model opus"))
    assert advice.startswith(f"systemctl --user restart {unit.name} || ")
    script(tmp_path / "bin/systemctl", f'[ "$2" != restart ] || {{ [ -e "{unit.parent}/$3" ] && echo restarted; }}')
    script(tmp_path / "bin/swoosh", 'printf "%s\\n" "$@"')

    async def follow_advice():
        printed = await asyncio.to_thread(subprocess.check_output, ["/bin/sh", "-c", advice], text=True)
        return printed.splitlines()

    assert await follow_advice() == ["restarted"]
    await remove_service(home)
    assert await follow_advice() == ["up", str(home.top), "--agent", "claude --model opus", "--service"]


async def test_a_failed_change_leaves_the_earlier_service_running(home, tmp_path):
    await install(home)
    with pytest.raises(ValueError, match="not installed"):
        await install(home, "codex", ValueError("codex is not installed"))
    assert [line.split()[1] for line in (tmp_path / "calls").read_text().splitlines()[-2:]] == ["stop", "start"]
    assert service.load_service_settings(home).options == ("--agent", "claude")


async def test_without_systemd_the_supervisor_must_stop_the_service_before_a_change(home, monkeypatch):
    monkeypatch.setenv("SYSTEMD_OFFLINE", "1")
    await install(home)
    with hold_swoosh_up_lock(home), pytest.raises(OSError, match="Stop it with your supervisor"):
        await install(home, "codex")
    assert service.load_service_settings(home).options == ("--agent", "claude")
    await install(home, "codex")
    assert service.load_service_settings(home).options == ("--agent", "codex")


async def test_without_options_the_stored_options_and_variables_are_used_again(home, monkeypatch):
    service.save_service_settings(home, ("--agent", "claude --model opus"), {"API_KEY": "old", "EDITOR": "old"})
    monkeypatch.setenv("EDITOR", "new")
    execute = Mock(side_effect=SystemExit(0))
    monkeypatch.setattr(os, "execve", execute)
    await asyncio.to_thread(CliRunner().invoke, up, [str(home.top), "--service"])
    _, command, variables = execute.call_args.args
    assert command[-3:] == ("--agent", "claude --model opus", "--service")
    assert (variables["API_KEY"], variables["EDITOR"]) == ("old", "new")


def test_a_first_service_needs_options(atlas):
    assert "--service needs --agent" in CliRunner().invoke(up, [str(atlas.path), "--service"]).output


async def test_each_dropped_option_is_named_without_a_secret(home, capsys):
    options = ("--agent", "claude --model opus", "--allow-commands", "--count", "7")
    service.save_service_settings(home, options, {service.NOTIFY_URLS_VARIABLE: "ntfys://earlier"})
    await install(home)
    assert "options: --agent 'claude --model opus', --allow-commands, --count 7, --notify\n" in capsys.readouterr().err
    await install(home)
    assert "no longer" not in capsys.readouterr().err


async def test_a_removal_says_that_the_stored_variables_are_gone(home, capsys):
    await install(home)
    await remove_service(home)
    assert service.load_service_settings(home) is None
    assert "stored variables, such as API keys, are deleted" in capsys.readouterr().err


async def test_each_dropped_variable_and_folder_of_programs_is_named_without_a_secret(home, capsys):
    service.save_service_settings(home, (), {"API_KEY": "secret", "PATH": f"/opt/node/bin:{os.environ['PATH']}"})
    await install(home)
    assert "no longer has them: API_KEY, the folder /opt/node/bin in PATH\n" in capsys.readouterr().err


async def test_node_from_fnm_is_found_after_a_reboot(home, tmp_path, monkeypatch):
    script(tmp_path / "v22/bin/node", "true")
    links = tmp_path / "fnm_multishells"
    links.mkdir()
    (links / "1").symlink_to("/dev/null/installation")  # after `fnm use system`
    (links / "2").symlink_to(tmp_path / "v22")
    monkeypatch.setenv("PATH", f"{links}/1/bin:{links}/2/bin:{os.environ['PATH']}")
    await install(home)
    shutil.rmtree(links)
    stored = service.load_service_settings(home).variables["PATH"]
    assert shutil.which("node", path=stored) == str(tmp_path / "v22/bin/node")


async def test_no_service_is_installed_that_would_end_at_logout(home, tmp_path):
    script(tmp_path / "bin/loginctl", "echo Access denied >&2; exit 1")
    with pytest.raises(OSError, match="sudo loginctl enable-linger ada"):
        await install(home)
    assert service.load_service_settings(home) is None


@pytest.mark.parametrize("option", ["--run-budget=5usd", "--until-done", "--detach"])
def test_options_for_one_run_are_refused(option):
    result = CliRunner().invoke(up, ["--service", "--agent", "claude", option])
    assert result.exit_code == 2 and option.partition("=")[0] in result.output


def test_a_service_has_the_strict_sandbox_by_default(atlas, monkeypatch):
    monkeypatch.delenv("SWOOSH_SANDBOX")
    requests = []
    monkeypatch.setattr("cluster.cli.agents.up._run_up_with_options", requests.append)
    result = CliRunner().invoke(up, [str(atlas.path), "--service", "--agent", "claude"])
    assert result.exit_code == 0, result.output
    assert read_sandbox_mode(None, requests[0].sandbox) is SandboxMode.STRICT


async def test_only_old_caches_and_the_work_on_tasks_that_were_merged_long_ago_are_removed(home, atlas):
    clock = SystemClock()
    states = {"old": ("MERGED", 0), "new": ("MERGED", clock.wall_us() // 1000), "dropped": ("DROPPED", 0)}
    tasks = {name: BoardTask(title=name, number=1, state=state, since_ms=ms) for name, (state, ms) in states.items()}
    for name in tasks:
        atlas.git("branch", f"swoosh/tasks/{name}")
    (cache := WorkspaceFactory(home, clock, SandboxMode.OFF).root / TOOL_CACHES_FOLDER_NAME).mkdir(parents=True)
    for is_kept in True, False:
        await periodic.remove_outdated_items(home, BoardSnapshot(TaskRules(), tasks), clock)
        assert cache.exists() == is_kept
        os.utime(home.folder / "caches-cleared", (0, 0))
    assert atlas.git("branch", "--list", "swoosh/*").split() == ["swoosh/tasks/dropped", "swoosh/tasks/new"]


@pytest.mark.parametrize("local_text", ["old", "edited on the runner"])
async def test_the_checkout_follows_the_base_branch_unless_that_loses_changes(atlas, tmp_path, local_text):
    atlas.commit({"Makefile": "old"})
    atlas.git("clone", ".", str(clone := tmp_path / "clone"))
    (clone / "Makefile").write_text(local_text)
    atlas.commit({"Makefile": "new"})
    board = AsyncMock()
    clock = AsyncMock()
    board.excerpt.return_value.board = BoardSnapshot(TaskRules(base=atlas.git("branch", "--show-current")), {})
    clock.sleep.side_effect = asyncio.CancelledError
    with pytest.raises(asyncio.CancelledError):
        await periodic.keep_checkout_current(Mock(top=clone, git_folder=clone / ".git", remote="origin"), board, clock)
    assert (clone / "Makefile").read_text() == local_text.replace("old", "new")


async def test_the_log_is_rotated_without_a_restart(home, monkeypatch):
    monkeypatch.setattr(monitor, "LOG_BYTES_MAX", 100)
    log = monitor.RunLog(home, None, SystemClock())
    for _ in range(20):
        log.write_to_file("It works.")
    assert [path.stat().st_size < 200 for path in home.folder.glob("up.log*")] == [True, True]


async def test_the_wait_for_the_unit_can_be_interrupted(home, monkeypatch):
    handlers = []

    def load_run_record(_):
        handlers.extend(map(signal.getsignal, (signal.SIGINT, signal.SIGTERM)))
        return SimpleNamespace(started_ms=float("inf"))

    monkeypatch.setattr(service, "load_run_record", load_run_record)
    catch_stop_signals().cancel()  # as the trial run does
    await install(home)
    assert handlers == [signal.default_int_handler, signal.SIG_DFL]


@pytest.mark.parametrize("has_systemd", [True, False])
async def test_the_setup_says_that_the_project_is_ready_only_if_systemd_starts_it(home, monkeypatch, has_systemd):
    monkeypatch.setattr(greeting, "has_systemd", lambda: has_systemd)
    rules = TaskRules(delivery=Delivery("github"))
    board = SimpleNamespace(rules=rules, hold=None, ready=["parser"], council=None)
    lines = await greeting.build_ready_message(
        home, board, None, None, SandboxMode.OFF, "http://page", mode=RunMode.SERVICE_SETUP, runs_nodes=False
    )
    assert ("is ready" in lines[0]) is has_systemd
    assert ("does not run yet" in lines[0]) is not has_systemd
    assert ("can begin now" in str(lines)) is has_systemd
