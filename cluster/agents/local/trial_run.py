"""Performs the trial run of `swoosh up`: it tries workspace, setup, check and commit hooks once, before any agent
spends tokens.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.checks.caches import CheckCaches
from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.checks.running import run_setup_and_check
from cluster.agents.policy.applications.databases import COPIED_DATABASE_CAUTION, format_shared_database_warning
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_hooks import CommitHookExecutor, HookRefused, find_installed_hooks
from cluster.agents.workspace.settings import WorkspaceSettings
from cluster.agents.workspace.shared_databases import find_databases_in_files
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.common.text import format_name_list, to_short_line
from cluster.git.command import MERGER_NAME, Git
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from swoosh.state import TaskRules

_LISTED_FILES_MAX = 8


@dataclass(frozen=True, slots=True)
class TrialRunResult:
    """Holds the result of a trial run of the project's setup, check and commit hooks.

    Each warning tells the user what to do next. If the check has failed, the first warning says so.
    """

    check: CheckResult
    warnings: tuple[str, ...]


@dataclass(slots=True)
class TrialProgress:
    """Tracks a trial run's current step, and the last line that its setup or check has printed."""

    step: str = "making a workspace"
    line: str | None = None

    def begin_step(self, step: str) -> None:
        self.step = step
        self.line = None

    def record_output_line(self, line: str) -> None:
        self.line = line.strip() or self.line


async def run_trial(
    workspaces: WorkspaceFactory, commit: str, rules: TaskRules, seconds: float, progress: TrialProgress
) -> TrialRunResult:
    """Try the rules on a commit. No cache is used, as in the workspaces of agents.

    Raises:
        SetupFailed: the setup command failed.
        RepositoryError: no workspace can be made.
    """
    workspace = await workspaces.create_agentless_workspace("trial", commit, rules, setup=False)
    try:
        at_first = await _list_unignored_changes(workspace)
        unusable = CheckCaches(workspaces.root, workspace.folder, rules.caches or ()).unusable
        progress.begin_step(f"running `{rules.setup}`")
        await workspace.run_setup(rules, progress.record_output_line)
        after_setup = await _list_unignored_changes(workspace)
        progress.begin_step(f"running `{rules.check}`")
        result = await run_setup_and_check(
            workspaces, workspace, "", rules.check, seconds, on_line=progress.record_output_line
        )
        warnings = [] if result.passed else [await _format_failed_check_warning(workspaces.home, workspace, result)]
        left = {
            "setup command": after_setup - at_first,
            "check": await _list_unignored_changes(workspace) - after_setup - at_first,
        }
        tracked = set((await workspace.git("ls-files", "-z")).split("\0"))
        for what, paths in left.items():
            if new := sorted(paths - tracked):
                warnings.append(
                    f"the {what} writes files that git does not ignore, so agents may submit them as their work: "
                    f"{_format_path_list(new)}. Add them to .gitignore and commit that"
                )
            if rewritten := sorted(paths & tracked):
                warnings.append(
                    f"the {what} rewrites committed files: {_format_path_list(rewritten)}. "
                    f"Run it in your checkout and commit the result, or keep the {what} from changing them"
                )
        if unusable:
            warnings.append(
                f"{_format_path_list(unusable)} cannot be kept between checks, "
                "because a new workspace has tracked or included "
                "files there, or a link on the way. Give --cache a folder that only the setup or the check makes"
            )
        progress.begin_step("running your commit hooks")
        return TrialRunResult(result, (*warnings, *await _try_commit_hooks(workspaces, workspace, rules)))
    except OSError as error:
        raise RepositoryError(f"the trial run cannot be made: {error}") from None
    finally:
        progress.begin_step("removing the workspace")
        await workspace.remove_ignoring_errors()


async def _list_unignored_changes(workspace: GitWorkspace) -> set[str]:
    """Return the changed and new files that git does not ignore. A new folder is listed in place of its files."""
    words = ("ls-files", "-z", "--modified", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    return set((await workspace.git(*words)).split("\0")[:-1])


async def _format_failed_check_warning(home: RepositoryHome, workspace: GitWorkspace, result: CheckResult) -> str:
    lines = [f"the check fails in a new workspace, so only work that fixes it would be merged: {result.text}"]
    if result.status is CheckStatus.PROGRAM_MISSING:
        lines.append("A program that it needs was not found there.")
    if missing := await _find_missing_ignored_files(home, workspace):
        lines.append(f"Your checkout has ignored files that a workspace lacks: {_format_path_list(missing)}.")
    lines.append(
        "If it passes in your checkout, install what it needs with `--setup COMMAND`, or name the ignored "
        "files that it needs in .worktreeinclude. Otherwise fix it, or choose another with `--check COMMAND`."
    )
    if databases := find_databases_in_files(home.top, missing, WorkspaceSettings.read(home).variables):
        lines.append(f"Take care if you copy these files. {format_shared_database_warning(databases)}")
    else:
        lines.append(COPIED_DATABASE_CAUTION)
    return "\n".join(lines)


async def _find_missing_ignored_files(home: RepositoryHome, workspace: GitWorkspace) -> list[str]:
    """Return the ignored files and folders that the user's checkout has and the workspace lacks.

    Leave out caches. Paths at the top level come first.
    """
    if home.top == home.git_folder:
        return []
    ignored = await Git(home.top).read_nul_terminated_entries(
        "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"
    )
    missing = [path for path in ignored if "cache" not in path and not os.path.lexists(workspace.folder / path)]
    return sorted(missing, key=lambda path: path.rstrip("/").count("/"))


async def _try_commit_hooks(workspaces: WorkspaceFactory, workspace: GitWorkspace, rules: TaskRules) -> list[str]:
    installed = await find_installed_hooks(workspaces.home, workspace.base)
    if not installed.names:
        return []
    await workspace.check_out_commit(workspace.base)
    hooks = CommitHookExecutor(workspace, workspaces.clock, installed, MERGER_NAME, rules)
    warnings = []
    remedy = (
        "with `--setup COMMAND`, or name the ignored files that it needs in .worktreeinclude. "
        + COPIED_DATABASE_CAUTION
    )
    if absent := sorted(set(installed.names) - set(await hooks.list_present_hooks())):
        warnings.append(
            f"a workspace lacks your hook {format_name_list(absent)}, so it would not see the work of agents. "
            "Commit the hook, "
            f"install it {remedy}"
        )
    try:
        await hooks.run_pre_commit_hook()
    except HookRefused as refusal:
        warnings.append(
            f"even without any change, {refusal}\nSo all work would be refused. Install what the hook needs {remedy}"
        )
    try:
        await hooks.run_message_hooks(gate_rules.build_gate_commit_message("Try the commit hooks", "trial"))
    except HookRefused as refusal:
        warnings.append(
            f"with a task's title as the commit message, {refusal}\nIf it wants a certain form, agents must propose a "
            f"subject, so describe the form in their instructions. If it cannot run, install what it needs {remedy}"
        )
    return warnings


def _format_path_list(paths: Sequence[str]) -> str:
    return format_name_list([to_short_line(path) for path in paths], _LISTED_FILES_MAX)
