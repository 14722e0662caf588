"""Runs the project's setup command and check on a commit, each time in a new workspace.

Nothing survives from one check to the next but the caches that the user names, and those only after a pass: a command
that failed or was stopped may have left them half written, and the next task would be blamed for that.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from cluster.agents.merging.caches import Caches
from cluster.agents.merging.check_output import keep_output, running_file
from cluster.agents.merging.interfaces import CheckResult, CheckStatus, OnStart
from cluster.agents.process import Output, run
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.workspace import SETUP_SECONDS, GitWorkspace
from swoosh.state import TaskRules

_LINES, _CHARS = 30, 3_000
_NOT_FOUND = 127
"""The shell's exit code for a program that does not exist."""


async def check(
    workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float, on_start: OnStart = None
) -> CheckResult:
    """Make a workspace, call ``on_start``, run the setup command, and then the check for at most ``seconds``.

    Raises:
        RepositoryError, OSError: the workspace cannot be made, or the output cannot be written.
    """
    await workspaces.remove_strays()
    workspace = await workspaces.open_clean("check", commit, rules, setup=False)
    try:
        if on_start:
            await on_start()
        caches = Caches(workspaces.root, workspace.folder, rules.caches or ())
        await caches.move_in()
        result = await run_commands(workspaces, workspace, rules.setup or "", rules.check, seconds)
        if result.passed:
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
    """Run a setup command and, if that succeeds, a check. Either may be empty. Their output is kept."""
    status, text, outputs = CheckStatus.PASSED, "", dict[Path, str]()
    steps = (
        (setup, SETUP_SECONDS, CheckStatus.SETUP_FAILED, f"the setup command `{setup}`"),
        (command, seconds, CheckStatus.FAILED, f"`{command}`"),
    )
    for script, limit, failure, name in steps:
        if not script:
            continue
        output = Output(running_file(workspaces.home, f"{workspace.folder.name}-{len(outputs)}"), on_line)
        outputs[output.path] = script
        ended = await run(workspace.command(("sh", "-c", script)), output=output, seconds=limit, clock=workspaces.clock)
        if not ended.succeeded:
            is_missing = failure is CheckStatus.FAILED and ended.code == _NOT_FOUND
            status = CheckStatus.PROGRAM_MISSING if is_missing else failure
            text = f"{name} {ended}:\n{output.tail(_LINES, _CHARS) or '(it printed nothing)'}"
            break
    return CheckResult(status, text, keep_output(workspaces.home, outputs, failed=bool(text)) if outputs else "")
