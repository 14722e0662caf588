"""Merges commits and runs the project's check in a private repository, so that nothing of the user's changes.

Files that git ignores stay from one check to the next, so a check that builds something is quick the second time. After
a failure the workspace is made anew, so that nothing of it spoils the next check.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from cluster.agents.git.command import GitError, git, signing_as
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError, SetupFailed
from cluster.agents.merging.interfaces import CheckResult, CheckStatus, Conflict
from cluster.agents.policy import submission
from cluster.agents.policy.text import listed, short_line
from cluster.agents.process import Output, run
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate_hooks import HookRefused, Hooks, installed_hooks
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.runtime.clock import Clock
from swoosh.state import TaskRules

NAME = "swoosh"
"""The author of merges."""
_LINES, _CHARS = 30, 3_000
_FILES_NAMED = 8
_NOT_FOUND = 127
"""The shell's exit code for a program that does not exist."""


class Checker:
    """Merges and checks in one workspace, which it opens when it is needed and deletes at the end of ``async with``."""

    def __init__(self, workspaces: Workspaces) -> None:
        self._workspaces = workspaces
        self._workspace: GitWorkspace | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def merge(self, tip: str, commit: str, rules: TaskRules) -> str | Conflict:
        """Merge ``commit`` into ``tip``. Returns the merge commit, which is then in the user's repository, on no ref.

        Raises:
            RepositoryError: git failed for another reason.
        """
        try:
            return await self._merge(await self._checkout(tip, rules), commit, "Trial merge")
        except RepositoryError:
            await self.close()  # the cause may be something that an earlier check has left there
            raise

    async def close(self) -> None:
        """Delete the workspace."""
        workspace, self._workspace = self._workspace, None
        if workspace is not None:
            await _remove(workspace)

    async def _merge(self, workspace: GitWorkspace, commit: str, message: str) -> str | Conflict:
        words = ("merge", "--quiet", "--no-ff", "--no-log", "--no-autostash", "--cleanup=whitespace", "-m", message)
        try:
            await workspace.git(*words, commit, **signing_as(NAME, **{"core.hooksPath": os.devnull}))
        except GitError as error:
            files = _paths(await workspace.git("diff", "--name-only", "--diff-filter=U", "-z"))
            if files or "unrelated histories" in str(error):
                return Conflict(tuple(files))
            raise
        merged = await workspace.git("rev-parse", "HEAD")
        ref = f"refs/swoosh/merging/{workspace.folder.name}-{merged}"
        await workspace.export(merged, ref)
        await git(self._workspaces.home.git_folder, "update-ref", "-d", ref)
        return merged

    async def check(self, commit: str, rules: TaskRules, seconds: float) -> CheckResult:
        """Run the setup command and the check on a commit."""
        await self.close()
        workspace = await self._checkout(commit, rules)
        try:
            await workspace.run_setup(rules)
            result = await _run_check(workspace, rules.check, seconds, self._workspaces.clock)
        except SetupFailed as failure:
            result = CheckResult(CheckStatus.SETUP_FAILED, str(failure))
        await self.close()
        return result

    async def _checkout(self, commit: str, rules: TaskRules) -> GitWorkspace:
        if self._workspace is not None:
            with suppress(RepositoryError, OSError):  # a check may leave what stops git, such as files of root
                await self._workspace.checkout(commit)
                return self._workspace
            await self.close()
        self._workspace = await self._workspaces.open_clean("check", commit, rules, setup=False)
        return self._workspace


async def _run_check(workspace: GitWorkspace, check: str, seconds: float, clock: Clock) -> CheckResult:
    if not check:
        return CheckResult()
    output = Output(workspace.scratch / "check.log")
    ended = await run(workspace.command(("sh", "-c", check)), output=output, seconds=seconds, clock=clock)
    if ended.succeeded:
        return CheckResult()
    status = CheckStatus.PROGRAM_MISSING if ended.code == _NOT_FOUND else CheckStatus.FAILED
    return CheckResult(status, f"`{check}` {ended}:\n{output.tail(_LINES, _CHARS) or '(it printed nothing)'}")


async def _remove(workspace: GitWorkspace) -> None:
    with suppress(RepositoryError):  # what is left is deleted later, like a workspace after a crash
        await workspace.remove()


def _paths(listing: str) -> list[str]:
    return listing.split("\0")[:-1]


# --- the trial run ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Trial:
    """What a trial run has found. Each warning names the next step; one is about the check, if that has failed."""

    check: CheckResult
    warnings: tuple[str, ...]


async def trial_run(workspaces: Workspaces, commit: str, rules: TaskRules, seconds: float) -> Trial:
    """Try workspace, setup, check and commit hooks once on a commit, before any agent spends tokens on them.

    Raises:
        SetupFailed: the setup command failed.
        RepositoryError: no workspace can be made.
    """
    workspace = await workspaces.open_clean("trial", commit, rules, setup=False)
    try:
        at_first = await _unignored(workspace)
        await workspace.run_setup(rules)
        after_setup = await _unignored(workspace)
        result = await _run_check(workspace, rules.check, seconds, workspaces.clock)
        warnings = [] if result.passed else [await _check_warning(workspaces.home, workspace, result)]
        left = {"setup command": after_setup - at_first, "check": await _unignored(workspace) - after_setup - at_first}
        warnings += [
            f"the {what} writes files that git does not ignore, so agents may hand them in as their work: "
            f"{_named(sorted(paths))}. Add them to .gitignore and commit that, or keep the {what} from changing them"
            for what, paths in left.items()
            if paths
        ]
        return Trial(result, (*warnings, *await _hook_warnings(workspaces, workspace, rules)))
    except OSError as error:
        raise RepositoryError(f"the trial run cannot be made: {error}") from None
    finally:
        await _remove(workspace)


async def _unignored(workspace: GitWorkspace) -> set[str]:
    """The changed and new files that git does not ignore; a new folder stands for its files."""
    words = ("ls-files", "-z", "--modified", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    return set(_paths(await workspace.git(*words)))


async def _check_warning(home: Home, workspace: GitWorkspace, result: CheckResult) -> str:
    lines = [f"the check fails in a new workspace, so only work that mends it would be merged: {result.text}"]
    if result.status is CheckStatus.PROGRAM_MISSING:
        lines.append("A program that it needs was not found there.")
    if missing := await _missing_ignored(home, workspace):
        lines.append(f"Your checkout has ignored files that a workspace lacks: {_named(missing)}.")
    lines.append(
        "If it passes in your checkout, install what it needs with `--setup COMMAND`, or name the ignored files that "
        "it needs in .worktreeinclude. Otherwise mend it, or choose another with `--check COMMAND`."
    )
    return "\n".join(lines)


async def _missing_ignored(home: Home, workspace: GitWorkspace) -> list[str]:
    """Ignored files and folders that only the user's checkout has, without caches. Those at the top come first."""
    if home.top == home.git_folder:
        return []
    ignored = _paths(
        await git(home.top, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
    )
    missing = [path for path in ignored if "cache" not in path and not os.path.lexists(workspace.folder / path)]
    return sorted(missing, key=lambda path: path.rstrip("/").count("/"))


async def _hook_warnings(workspaces: Workspaces, workspace: GitWorkspace, rules: TaskRules) -> list[str]:
    installed = await installed_hooks(workspaces.home, workspace.base)
    if not installed.names:
        return []
    await workspace.checkout(workspace.base)
    hooks, warnings = Hooks(workspace, workspaces.clock, installed, NAME, rules), []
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
        await hooks.ask_about_message(submission.title_message("Try the commit hooks", "trial"))
    except HookRefused as refusal:
        warnings.append(
            f"with a task's title as the commit message, {refusal}\nIf it wants a certain form, agents must propose a "
            f"subject, so describe the form in their instructions. If it cannot run, install what it needs {remedy}."
        )
    return warnings


def _named(paths: Sequence[str]) -> str:
    return listed([short_line(path) for path in paths], _FILES_NAMED)
