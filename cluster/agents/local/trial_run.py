"""The trial run of `swoosh up`: tries workspace, setup, check and commit hooks once, before any agent spends tokens."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.checks.caches import CheckCaches
from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.checks.running import run_commands
from cluster.agents.git.command import MERGER_NAME, Git
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.text import listed, short_line
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate_hooks import HookRefused, Hooks, installed_hooks
from cluster.agents.workspace.workspace import GitWorkspace
from swoosh.state import TaskRules

_FILES_NAMED = 8


@dataclass(frozen=True, slots=True)
class Trial:
    """What a trial run has found. Each warning names the next step. If the check has failed, the first says so."""

    check: CheckResult
    warnings: tuple[str, ...]


@dataclass(slots=True)
class Progress:
    """What a trial run is doing, and the last line that its setup or check has printed."""

    step: str = "making a workspace"
    line: str | None = None

    def begin(self, step: str) -> None:
        self.step, self.line = step, None

    def printed(self, line: str) -> None:
        self.line = line.strip() or self.line


async def trial_run(workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float, progress: Progress) -> Trial:
    """Try the rules on a commit. No cache is used, as in the workspaces of agents.

    Raises:
        SetupFailed: the setup command failed.
        RepositoryError: no workspace can be made.
    """
    workspace = await workspaces.open_clean("trial", commit, rules, setup=False)
    try:
        at_first = await _unignored(workspace)
        unusable = CheckCaches(workspaces.root, workspace.folder, rules.caches or ()).unusable
        progress.begin(f"running `{rules.setup}`")
        await workspace.run_setup(rules, progress.printed)
        after_setup = await _unignored(workspace)
        progress.begin(f"running `{rules.check}`")
        result = await run_commands(workspaces, workspace, "", rules.check, seconds, on_line=progress.printed)
        warnings = [] if result.passed else [await _check_warning(workspaces.home, workspace, result)]
        left = {"setup command": after_setup - at_first, "check": await _unignored(workspace) - after_setup - at_first}
        warnings += [
            f"the {what} writes files that git does not ignore, so agents may hand them in as their work: "
            f"{_named(sorted(paths))}. Add them to .gitignore and commit that, or keep the {what} from changing them"
            for what, paths in left.items()
            if paths
        ]
        if unusable:
            warnings.append(
                f"{_named(unusable)} cannot be kept between checks, because a new workspace has tracked or included "
                "files there, or a link on the way. Give --cache a folder that only the setup or the check makes"
            )
        progress.begin("running your commit hooks")
        return Trial(result, (*warnings, *await _hook_warnings(workspaces, workspace, rules)))
    except OSError as error:
        raise RepositoryError(f"the trial run cannot be made: {error}") from None
    finally:
        await workspace.discard()


async def _unignored(workspace: GitWorkspace) -> set[str]:
    """The changed and new files that git does not ignore; a new folder stands for its files."""
    words = ("ls-files", "-z", "--modified", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    return set((await workspace.git(*words)).split("\0")[:-1])


async def _check_warning(home: Home, workspace: GitWorkspace, result: CheckResult) -> str:
    lines = [f"the check fails in a new workspace, so only work that fixes it would be merged: {result.text}"]
    if result.status is CheckStatus.PROGRAM_MISSING:
        lines.append("A program that it needs was not found there.")
    if missing := await _missing_ignored(home, workspace):
        lines.append(f"Your checkout has ignored files that a workspace lacks: {_named(missing)}.")
    lines.append(
        "If it passes in your checkout, install what it needs with `--setup COMMAND`, or name the ignored "
        "files that it needs in .worktreeinclude. Otherwise fix it, or choose another with `--check COMMAND`."
    )
    return "\n".join(lines)


async def _missing_ignored(home: Home, workspace: GitWorkspace) -> list[str]:
    """Ignored files and folders that only the user's checkout has, without caches. Those at the top come first."""
    if home.top == home.git_folder:
        return []
    ignored = await Git(home.top).read_entries(
        "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"
    )
    missing = [path for path in ignored if "cache" not in path and not os.path.lexists(workspace.folder / path)]
    return sorted(missing, key=lambda path: path.rstrip("/").count("/"))


async def _hook_warnings(workspaces: Workspaces, workspace: GitWorkspace, rules: TaskRules) -> list[str]:
    installed = await installed_hooks(workspaces.home, workspace.base)
    if not installed.names:
        return []
    await workspace.checkout(workspace.base)
    hooks, warnings = Hooks(workspace, workspaces.clock, installed, MERGER_NAME, rules), []
    remedy = "with `--setup COMMAND`, or name the ignored files that it needs in .worktreeinclude"
    if absent := sorted(set(installed.names) - set(await hooks.present())):
        warnings.append(
            f"a workspace lacks your hook {listed(absent)}, so it would not see the work of agents. Commit the hook, "
            f"install it {remedy}"
        )
    try:
        await hooks.ask_about_files()
    except HookRefused as refusal:
        warnings.append(
            f"even without any change, {refusal}\nSo all work would be refused. Install what the hook needs {remedy}."
        )
    try:
        await hooks.ask_about_message(gate_rules.title_message("Try the commit hooks", "trial"))
    except HookRefused as refusal:
        warnings.append(
            f"with a task's title as the commit message, {refusal}\nIf it wants a certain form, agents must propose a "
            f"subject, so describe the form in their instructions. If it cannot run, install what it needs {remedy}."
        )
    return warnings


def _named(paths: Sequence[str]) -> str:
    return listed([short_line(path) for path in paths], _FILES_NAMED)
