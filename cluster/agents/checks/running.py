"""Runs the project's setup command and check on a commit, each time in a new workspace.

Of the files that a check writes, only the configured caches are preserved, and only if the check passes. A command that
failed or was stopped may have left them half written, and the next task would be blamed for that.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from cluster.agents.checks.caches import CheckCaches
from cluster.agents.checks.interference import AgentInterference
from cluster.agents.checks.output import get_running_output_path, store_check_output
from cluster.agents.checks.result import CheckResult, CheckStartCallback, CheckStatus
from cluster.agents.checks.turns import CheckLock
from cluster.agents.policy.ecosystems.failures import (
    ADVICE_BY_SETUP_FAILURE,
    SetupFailureCause,
    classify_setup_failure,
    was_killed,
)
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from cluster.agents.policy.submissions.acceptance import find_shell_start_error
from cluster.agents.process import CommandOutputFile, run_command
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from swoosh.state import TaskRules
from swoosh.text import replace_unprintable

_LINES = 30
_CHARS = 3_000
_SECONDS_FILE = "check-seconds"
_COMMAND_NOT_FOUND_EXIT_CODE = 127
"""Is the shell's exit code for a program that does not exist."""


async def run_check(
    workspaces: WorkspaceFactory,
    commit: str,
    rules: TaskRules,
    seconds: float,
    on_start: CheckStartCallback = None,
    *,
    reinstall: bool = True,
    is_final: bool = False,
) -> CheckResult:
    """Create a workspace, call ``on_start``, and run the setup command and then the check for at most ``seconds``.

    If the check fails while another check was running, the two may have disturbed each other, so it is repeated alone.
    The same goes for running agents: see ``AgentInterference``, also for ``is_final``.
    Only without ``reinstall`` may a cached result replace the setup command.

    Raises:
        RepositoryError, OSError: the workspace cannot be created, or the output cannot be written.
    """
    lock = CheckLock(workspaces.home, workspaces.clock, seconds)
    run = partial(_run_check_once, workspaces, commit, rules, seconds, on_start, reinstall=reinstall)
    interference = AgentInterference(workspaces.home, workspaces.clock)
    async with lock.hold_shared() as was_alone:
        result = await run()
        is_confirmed = result.passed or was_alone()
    if not is_confirmed:
        async with lock.hold_exclusive():
            result = await run()
    if not result.passed and await interference.may_explain_failure(result.text, is_final=is_final):
        async with interference.exclude_agents(), lock.hold_exclusive():
            if (result := await run()).passed:
                interference.confirm()
    return result


async def _run_check_once(
    workspaces: WorkspaceFactory,
    commit: str,
    rules: TaskRules,
    seconds: float,
    on_start: CheckStartCallback,
    *,
    reinstall: bool,
) -> CheckResult:
    await workspaces.remove_files_beside_check_workspaces()
    workspace = await workspaces.create_agentless_workspace("check", commit, rules, setup=False)
    try:
        if on_start:
            await on_start()
        caches = CheckCaches(workspaces.root, workspace.folder, rules.caches or ())
        await caches.move_into_workspace()
        result = await run_setup_and_check(
            workspaces, workspace, rules.setup or "", rules.check, seconds, reinstall=reinstall
        )
        if result.passed:
            result = replace(result, rewritten=await list_modified_tracked_files(workspace))
            caches.move_out_of_workspace()
        return result
    finally:
        await workspace.remove_ignoring_errors()


async def run_setup_and_check(
    workspaces: WorkspaceFactory,
    workspace: GitWorkspace,
    setup: str,
    command: str,
    seconds: float,
    *,
    on_line: Callable[[str], None] | None = None,
    reinstall: bool = True,
) -> CheckResult:
    """Run a setup command and, if that succeeds, a check, and store their output. Either command may be empty."""
    result = CheckResult()
    outputs = dict[Path, str]()

    def open_output(script: str) -> CommandOutputFile:
        path = get_running_output_path(workspaces.home, f"{workspace.folder.name}-{len(outputs)}")
        outputs[path] = script
        return CommandOutputFile(path, on_line)

    workspace.record_teardown()
    if setup:
        output = open_output(setup)
        if not (ended := await workspace.run_or_restore_setup_script(setup, output, reinstall=reinstall)).succeeded:
            result = _describe_failed_setup(setup, ended, output)
            result = replace(result, text=result.text + workspace.explain_failure(output))
    if command and result.passed:
        output = open_output(command)
        prepared = workspace.command(("sh", "-c", command))
        if not (ended := await run_command(prepared, output=output, seconds=seconds, clock=workspaces.clock)).succeeded:
            result = _describe_failed_check(command, ended, output)
            result = replace(result, text=result.text + workspace.explain_failure(output))
    if not outputs:
        return result
    return replace(result, output=store_check_output(workspaces.home, outputs, failed=not result.passed))


def _describe_failed_setup(script: str, ended: CommandExit, output: CommandOutputFile) -> CheckResult:
    status = CheckStatus.SETUP_FAILED
    text = f"the setup command {_format_failure(script, ended, output)}"
    if (cause := classify_setup_failure(script, ended, output.read_raw_tail())) is SetupFailureCause.UNKNOWN:
        status = CheckStatus.SETUP_UNEXPLAINED
    elif cause is not SetupFailureCause.PROJECT:
        status = CheckStatus.SETUP_INCONCLUSIVE
        text = f"{text}\n{ADVICE_BY_SETUP_FAILURE[cause]}"
    return CheckResult(status, text, has_command_finished=False)


def _describe_failed_check(script: str, ended: CommandExit, output: CommandOutputFile) -> CheckResult:
    has_exited = ended.stop is CommandEndCause.EXITED and not was_killed(ended)
    return CheckResult(
        CheckStatus.PROGRAM_MISSING if ended.code == _COMMAND_NOT_FOUND_EXIT_CODE else CheckStatus.FAILED,
        _format_failure(script, ended, output),
        has_command_finished=has_exited and not find_shell_start_error(script, ended, output.read_raw_tail()),
    )


def _format_failure(script: str, ended: CommandExit, output: CommandOutputFile) -> str:
    return f"`{script}` {ended}:\n{output.read_sanitized_tail(_LINES, _CHARS) or '(it printed nothing)'}"


async def list_modified_tracked_files(workspace: GitWorkspace) -> tuple[str, ...]:
    """Return the tracked files that have changed since the workspace was created."""
    options = ("-z", "--name-only", "--no-renames", "--ignore-submodules=dirty")
    try:
        listed = await workspace.git("diff", *options, workspace.base, "--")
    except RepositoryError:  # a check may do anything to its own repository
        return ()
    return tuple(map(replace_unprintable, listed.split("\0")[:-1]))


def store_check_timeout(home: RepositoryHome, seconds: float) -> None:
    """Store how long a check may take, so that agents that work through MCP can read it."""
    if read_check_timeout(home) != seconds:
        _store_setting(home.folder / _SECONDS_FILE, str(seconds))


def read_check_timeout(home: RepositoryHome) -> float:
    """Return the ``--check-timeout`` of the last `swoosh up`, in seconds."""
    with suppress(FileNotFoundError, ValueError):
        return float((home.folder / _SECONDS_FILE).read_text())
    return CHECK_SECONDS


def _store_setting(file: Path, text: str) -> None:
    file.parent.mkdir(mode=0o700, exist_ok=True)  # a helper's new clone does not have the folder yet
    with replace_file_atomically(file, sync=False) as draft:
        draft.write_text(text)
