"""Runs the project's setup command and check on a commit, each time in a new workspace.

Of what a check writes in its workspace, nothing survives but the caches that the user names, and those only after a
pass: a command that failed or was stopped may have left them half written, and the next task would be blamed for that.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cluster.agents.checks.caches import Caches
from cluster.agents.checks.output import keep_output, running_file
from cluster.agents.checks.result import CheckResult, CheckStatus, OnStart
from cluster.agents.checks.turns import Turns
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.process import Output, run
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.workspace import GitWorkspace
from swoosh.state import TaskRules
from swoosh.text import legible

_LINES, _CHARS = 30, 3_000
_SANDBOX_FILE, _SECONDS_FILE = "check-sandbox", "check-seconds"
_NOT_FOUND = 127
"""The shell's exit code for a program that does not exist."""


async def check(
    workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float, on_start: OnStart = None
) -> CheckResult:
    """Make a workspace, call ``on_start``, run the setup command, and then the check for at most ``seconds``.

    If it fails while a worker's check was running, that may be the cause. It is then repeated alone.

    Raises:
        RepositoryError, OSError: the workspace cannot be made, or the output cannot be written.
    """
    turns = Turns(workspaces.home, workspaces.clock, seconds)
    async with turns.shared() as was_alone:
        result = await _check_once(workspaces, commit, rules, seconds, on_start)
        if result.passed or was_alone():
            return result
    async with turns.alone():
        return await _check_once(workspaces, commit, rules, seconds, on_start)


async def _check_once(
    workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float, on_start: OnStart
) -> CheckResult:
    await workspaces.remove_strays()
    workspace = await workspaces.open_clean("check", commit, rules, setup=False)
    try:
        if on_start:
            await on_start()
        caches = Caches(workspaces.root, workspace.folder, rules.caches or ())
        await caches.move_in()
        result = await run_commands(workspaces, workspace, rules.setup or "", rules.check, seconds)
        if result.passed:
            result = replace(result, rewritten=await rewritten_files(workspace))
            caches.move_out()
        return result
    finally:
        await workspace.discard()


async def run_commands(
    workspaces: Workspaces,
    workspace: GitWorkspace,
    setup: str,
    command: str,
    seconds: float,
    *,
    on_line: Callable[[str], None] | None = None,
) -> CheckResult:
    """Run a setup command and, if that succeeds, a check. Either may be empty. Their output is kept.

    Raises:
        SetupInterrupted: the setup has failed for a reason that says nothing about the files.
    """
    status, text, outputs = CheckStatus.PASSED, "", dict[Path, str]()
    steps = (
        (setup, CheckStatus.SETUP_FAILED, f"the setup command `{setup}`"),
        (command, CheckStatus.FAILED, f"`{command}`"),
    )
    for script, failure, name in steps:
        if not script:
            continue
        output = Output(running_file(workspaces.home, f"{workspace.folder.name}-{len(outputs)}"), on_line)
        outputs[output.path] = script
        if failure is CheckStatus.SETUP_FAILED:
            ended = await workspace.set_up(script, output)
        else:
            words = workspace.command(("sh", "-c", script))
            ended = await run(words, output=output, seconds=seconds, clock=workspaces.clock)
        if not ended.succeeded:
            is_missing = failure is CheckStatus.FAILED and ended.code == _NOT_FOUND
            status = CheckStatus.PROGRAM_MISSING if is_missing else failure
            text = f"{name} {ended}:\n{output.tail(_LINES, _CHARS) or '(it printed nothing)'}"
            break
    return CheckResult(status, text, keep_output(workspaces.home, outputs, failed=bool(text)) if outputs else "")


async def rewritten_files(workspace: GitWorkspace) -> tuple[str, ...]:
    """The tracked files that commands have changed in a new workspace."""
    options = ("-z", "--name-only", "--no-renames", "--ignore-submodules=dirty")
    try:
        listed = await workspace.git("diff", *options, workspace.base, "--")
    except RepositoryError:  # a check may do anything to its own repository
        return ()
    return tuple(map(legible, listed.split("\0")[:-1]))


def remember_sandbox(home: Home, mode: SandboxMode) -> None:
    """Note the sandbox of the merge queue's checks, for the workers in other processes."""
    if sandbox_for_checks(home, SandboxMode.OFF) is not mode:
        _note(home.folder / _SANDBOX_FILE, mode.value)


def remember_seconds(home: Home, seconds: float) -> None:
    """Note how long a check may take, for the agents that work through MCP."""
    if seconds_for_checks(home) != seconds:
        _note(home.folder / _SECONDS_FILE, str(seconds))


def seconds_for_checks(home: Home) -> float:
    """The ``--check-timeout`` of the last `swoosh up`."""
    with suppress(FileNotFoundError, ValueError):
        return float((home.folder / _SECONDS_FILE).read_text())
    return CHECK_SECONDS


def _note(file: Path, text: str) -> None:
    draft = file.with_suffix(".new")
    draft.write_text(text)
    draft.replace(file)


def sandbox_for_checks(home: Home, own: SandboxMode) -> SandboxMode:
    """The sandbox of the merge queue's checks, or the caller's ``own`` if that is stricter."""
    with suppress(FileNotFoundError, ValueError):
        return max(own, SandboxMode((home.folder / _SANDBOX_FILE).read_text()), key=list(SandboxMode).index)
    return own
