"""Each real agent, started by its adapter: what it may run, and what its events say. REWRITE=1 records the events."""

import json
import os
import subprocess
import time
from itertools import count

import pytest

from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.registry import create_adapter
from cluster.agents.interfaces import ShellAccess
from cluster.agents.mcp.install import plan_mcp_install_changes
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.runtime.clock import SystemClock
from swoosh.state import AttemptCause, AttemptRole
from tests.helpers.agents import recordings
from tests.helpers.agents.launching import Folder, job
from tests.helpers.standins.model import Call, Failure, Script
from tests.real_agents.programs import TOOLS, runs, subscribe, writes

pytestmark = pytest.mark.system
REWRITE = bool(os.environ.get("REWRITE"))
PLAIN = {
    "claude": ["claude", "-p"],
    "codex": ["codex", "exec", "-"],
    "gemini": ["gemini", "--skip-trust"],
    "opencode": ["opencode", "run"],
}


@pytest.fixture
def workspace(root, model):
    made = Folder(root)
    (made.folder / "check.sh").write_text('echo "$@" >> checked\n')
    subprocess.run(["git", "init", "-q", made.folder], check=True)
    return made


async def launch(adapter, workspace, **about):
    execution = AgentProcessLauncher(adapter, workspace.scratch_folder / "logs", SystemClock()).prepare_agent_run(
        job(**about), workspace
    )
    return await execution.run(), execution


def situation(name, case):
    """How the model answers."""
    requests = count()
    reply = recordings.REPLIES.get(case)
    calls = {
        "work": [writes(name, "note.txt", "hello"), runs(name, "sh check.sh")],
        "review": [runs(name, "sh check.sh")],
    }

    def decide(_):
        if case == "recovered" and next(requests) == 0:
            return Failure(429, int(time.time()) + 1)
        if reply:
            return Script(calls.get(case, ()), reply)
        if case.endswith("bad-key"):
            return Failure(401)
        return Failure(429, int(time.time()) + recordings.reset_seconds(name, case), case.endswith("usage-limit"))

    return decide


@pytest.mark.parametrize("case", recordings.CASES)
async def test_the_events_say_what_happened(name, case, model, workspace, root, monkeypatch):
    model.decide = situation(name, case)
    if case.endswith("usage-limit"):
        subscribe(name, monkeypatch)
    if case == "plain-bad-key":
        monkeypatch.setenv("CLAUDE_CODE_MAX_RETRIES", "1")  # nobody stops a plain command early
    adapter = PlainCommandAdapter(PLAIN[name]) if case.startswith("plain") else create_adapter(name)
    role = AttemptRole.REVIEW if case == "review" else AttemptRole.WORK
    began = time.time_ns() // 1_000_000
    run, execution = await launch(adapter, workspace, role=role, check="sh check.sh")
    ended = time.time_ns() // 1_000_000
    output = execution.transcript.read_text()
    if REWRITE:
        output = output.replace(str(root), "/scratch").replace(str(TOOLS), "/tools")
        recordings.write(name, case, run.exit, began, ended, output.replace(root.name, "scratch"))
    print(output)
    recordings.check(name, case, run, execution.usage, began, ended)
    assert (workspace.folder / "checked").exists() == (case in ("work", "review"))


@pytest.mark.parametrize("role", AttemptRole)
@pytest.mark.parametrize(
    ("check", "is_simple"),
    [
        ("sh check.sh one && sh check.sh two | tail -n 1", True),
        ("cd . && A=one sh -c 'sh check.sh $A' > /dev/null; for x in $(echo two); do sh check.sh \"$x\"; done", False),
    ],
    ids=["compound", "script"],
)
async def test_it_can_run_the_check_and_no_more_than_its_prompt_promises(
    name, role, check, is_simple, model, workspace
):
    if name == "opencode":  # its own default allows everything
        (workspace.folder / "opencode.json").write_text('{"permission": {"bash": "ask"}}')
    command = check if is_simple or name == "codex" else f"sh {workspace.scratch_folder}/check.sh"
    model.decide = lambda _: Script([runs(name, "python3 -c \"open('other', 'w')\""), runs(name, command)], "Over.")
    run, _ = await launch(create_adapter(name), workspace, role=role, check=check)
    assert command in json.dumps(model.requests[0]) or command == check, "the prompt names the script"
    assert run.reply == "Over.", "a refusal neither waits nor ends the run"
    assert (workspace.folder / "checked").read_text() == "one\ntwo\n", model.answers
    assert (workspace.folder / "other").exists() == (name == "codex")


@pytest.mark.parametrize("name", ["codex"], indirect=True)
async def test_a_model_that_asks_for_a_login_shell_is_refused_and_goes_on(name, model, workspace, root):
    """In a login shell, /etc/profile would take the project's tools off the PATH."""
    in_login_shell = Call("exec_command", {"cmd": "sh check.sh login", "login": True})
    model.decide = lambda _: Script([in_login_shell, runs(name, 'sh check.sh "$PATH"')], "Over.")
    run, _ = await launch(create_adapter(name), workspace, check="sh check.sh")
    assert run.reply == "Over."
    assert "login shell is disabled" in str(model.answers)
    [path] = (workspace.folder / "checked").read_text().splitlines()
    assert str(root / "home" / "bin") in path.split(":")


async def test_flags_of_the_user_choose_the_model_and_allow_more(name, model, workspace):
    flags, wanted = {
        "claude": ("--allowedTools Bash --model", "claude-haiku-4-5"),
        "codex": ("--sandbox danger-full-access -m", "another"),
        "gemini": ("--yolo -m", "gemini-2.5-pro"),
        "opencode": ("--model", "anthropic/claude-haiku-4-5"),
    }[name]
    model.decide = lambda _: Script([runs(name, "python3 -c \"open('other', 'w')\"")])
    adapter = create_adapter(f"{name} {flags} {wanted}")
    run, execution = await launch(adapter, workspace, check="sh check.sh")
    assert run.exit.succeeded and adapter.resolve_shell_access(ShellAccess.CHECK) is ShellAccess.ANY
    assert (workspace.folder / "other").exists(), model.answers
    assert wanted.rpartition("/")[2] in json.loads(model.requests[-1]).get("model", execution.transcript.read_text())


async def test_it_leaves_no_files_of_its_own(name, model, workspace):
    """Also in a project that has settings for it."""
    for change in plan_mcp_install_changes(workspace.folder, name, "true"):
        change.path.parent.mkdir(exist_ok=True)
        change.path.write_text(change.text)
    (workspace.folder / f".{name}").mkdir(exist_ok=True)
    (workspace.folder / f".{name}" / "notes.txt").write_text("ours\n")
    subprocess.run("git add . && git commit -qm Begin", shell=True, cwd=workspace.folder, check=True)
    model.decide = lambda _: Script([writes(name, "note.txt", "hello"), runs(name, "sh check.sh")])
    await launch(create_adapter(name), workspace, check="sh check.sh")
    status = subprocess.check_output(["git", "status", "--short", "-uall"], cwd=workspace.folder, text=True)
    assert status.splitlines() == ["?? checked", "?? note.txt"]


async def test_a_missing_login_is_told_with_the_next_step(name, model, workspace, monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY")
    monkeypatch.delenv("GEMINI_API_KEY")
    model.decide = lambda _: Failure(401)
    run, execution = await launch(create_adapter(name), workspace)
    assert run.unavailable and run.unavailable.cause is AttemptCause.LOGIN, execution.transcript.read_text()
    assert f"Run `{name}" in run.unavailable.message


async def test_a_flag_that_it_does_not_know_is_a_clear_error(name, model, workspace):
    run, _ = await launch(create_adapter(f"{name} --no-such-flag"), workspace)
    assert "Check the flags of --agent" in run.error and run.unavailable is None
