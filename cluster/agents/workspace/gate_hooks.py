"""Runs the repository's commit hooks on a submission, in a workspace that no agent has touched.

The hooks come from the user's configuration and from the base commit. While the hooks run, their files stay at the base
commit's version, so a submission cannot switch them off. The hooks are called as `git commit` would call them. `git
commit` itself is not used, because post-commit hooks must not announce or push commits that are only being tried.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from cluster.agents.interfaces import SetupFailed, SetupFailureUnexplained, SetupInterrupted
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.runs import CommandEndCause
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.process import CommandOutputFile, run_command
from cluster.agents.workspace.gate_facts import AgentCommit, TreeDiffEntry, parse_diff_tree_output
from cluster.agents.workspace.includes import build_hook_command
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.command import Git, build_author_variables, join_nul_terminated
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.state import TaskRules

COMMIT_HOOK_NAMES = ("pre-commit", "prepare-commit-msg", "commit-msg")
HOOK_TIMEOUT_SECONDS = 1800.0
_LINES = 30
_CHARS = 3_000


@dataclass(frozen=True, slots=True)
class InstalledHooks:
    """Holds the names of a repository's commit hooks, and patterns that match the hooks' tracked files."""

    names: tuple[str, ...]
    files: tuple[str, ...]


async def find_installed_hooks(home: RepositoryHome, base: str) -> InstalledHooks:
    """Return the commit hooks that the user's checkout has, or that a checkout of ``base`` would have."""
    top = home.top.resolve()
    git = Git(home.top)

    def tracked_path(place: Path) -> str | None:
        is_inside = place.is_relative_to(top) and not place.is_relative_to(home.git_folder.resolve() / "hooks")
        return str(place.relative_to(top)) if is_inside and place != top else None

    folder = (top / await git("rev-parse", "--git-path", "hooks")).resolve()
    names = set(_list_executable_hooks(folder))
    if paths := [path for name in COMMIT_HOOK_NAMES if (path := tracked_path(folder / name))]:
        names |= {
            Path(path).name
            for path in await git.read_nul_terminated_entries("ls-tree", "-z", "--name-only", base, "--", *paths)
        }
    places = (folder, *((folder / name).resolve() for name in names))  # a hook may be a link to a tracked script
    files = gate_rules.build_hook_file_patterns(*filter(None, map(tracked_path, places)))
    return InstalledHooks(tuple(name for name in COMMIT_HOOK_NAMES if name in names), files)


def _list_executable_hooks(folder: Path) -> list[str]:
    return [name for name in COMMIT_HOOK_NAMES if os.access(folder / name, os.X_OK)]


class HookRefused(Exception):
    """Signals that a hook did not accept a commit. The message contains the hook's last lines of output."""

    def __init__(self, text: str, *, timed_out: bool = False) -> None:
        super().__init__(text)
        self.timed_out = timed_out


class CommitHookExecutor:
    """Runs the repository's commit hooks in a clean workspace of the base commit.

    ``author`` is the author name that the hooks see. ``identity`` has environment variables such as GIT_AUTHOR_NAME,
    which replace that name with a person's name.
    """

    def __init__(
        self,
        workspace: GitWorkspace,
        clock: Clock,
        installed: InstalledHooks,
        author: str,
        rules: TaskRules,
        identity: Mapping[str, str] | None = None,
    ) -> None:
        self._workspace = workspace
        self._clock = clock
        self._files = installed.files
        self._rules = rules
        self._signed = build_author_variables(author, **{"core.hooksPath": os.devnull}) | dict(identity or {})
        self._folder: Path | None = None

    async def list_present_hooks(self) -> list[str]:
        """Return the names of the commit hooks that this workspace has."""
        return _list_executable_hooks(await self._find_hooks_folder())

    async def do_hooks_accept_commit(self, commit: AgentCommit, own: Sequence[TreeDiffEntry]) -> bool:
        """Return whether the commit hooks accept ``commit`` without changing its files.

        ``own`` lists the changes that the commit itself makes. For a merge commit, the hooks see only these changes.
        """
        before = await self._revert_changes_in_tree(commit.tree, own) if len(commit.parents) > 1 else commit.parents[0]
        try:
            staged = await self._stage_diff_for_hooks(before, commit.tree)
            if own:
                await self.run_pre_commit_hook()
            await self.run_message_hooks(commit.message)
        except HookRefused:
            return False
        return await self._run_git("write-tree") == staged

    async def commit_with_hooks(self, parent: str, tree: str, messages: Sequence[str]) -> str:
        """Run the commit hooks on ``tree``, commit it on ``parent`` with any fixes that the hooks make, and return the
        commit's id. Use the first of ``messages`` that the hooks accept.

        Raises:
            HookRefused: The hooks refuse the files, or all the messages.
        """
        staged = await self._stage_diff_for_hooks(parent, tree)
        try:
            await self._run_pre_commit_with_retry()
        except HookRefused as refusal:
            if refusal.timed_out or not self._rules.setup:
                raise
            try:  # the work may need packages that the base commit does not
                await self._workspace.run_setup(self._rules)
            except SetupFailureUnexplained:
                if await self._workspace.do_dependencies_differ(self._workspace.base, tree):
                    raise
                raise refusal from None  # the hook has had all packages
            except SetupInterrupted:
                raise
            except SetupFailed as failure:
                raise HookRefused(f"{refusal}\nWith this work, {failure}") from None
            await self._run_pre_commit_with_retry()
        message = await self._find_message_accepted_by_hooks(messages)
        mended = await self._diff_trees(staged, await self._run_git("write-tree"))
        tree = await self._write_modified_tree(tree, [(each.new_mode, each.new_object, each.path) for each in mended])
        return await self._run_git("commit-tree", tree, "-p", parent, send=message)

    async def run_pre_commit_hook(self) -> None:
        """Run pre-commit on the staged files. Raise ``HookRefused`` if it fails."""
        await self._run_hook("pre-commit")

    async def run_message_hooks(self, message: str) -> str:
        """Run the prepare-commit-msg and commit-msg hooks on ``message``, and return the message with any edits that
        they make.

        Raise ``HookRefused`` if a hook fails.
        """
        file = self._workspace.folder / ".git" / "COMMIT_EDITMSG"
        file.write_text(message, errors="surrogateescape")
        await self._run_hook("prepare-commit-msg", ".git/COMMIT_EDITMSG", "message")
        await self._run_hook("commit-msg", ".git/COMMIT_EDITMSG")
        return file.read_text(errors="replace")

    async def _run_pre_commit_with_retry(self) -> None:
        """Run the pre-commit hook.

        If the hook fails, stage its changes and run it again, because formatters fix the files and fail on their first
        run.
        """
        before = await self._list_unstaged_files()
        try:
            await self.run_pre_commit_hook()
        except HookRefused as refusal:
            if refusal.timed_out:
                raise
            mended = join_nul_terminated(await self._list_unstaged_files() - before)
            await self._run_git("update-index", "--add", "--remove", "-z", "--stdin", send=mended)
            await self.run_pre_commit_hook()

    async def _list_unstaged_files(self) -> set[str]:
        listed = await self._run_git("ls-files", "-z", "--modified", "--others", "--exclude-standard")
        return set(listed.split("\0")[:-1])

    async def _find_message_accepted_by_hooks(self, messages: Sequence[str]) -> str:
        try:
            return await self.run_message_hooks(messages[0])
        except HookRefused as refusal:
            if refusal.timed_out:
                raise
            if messages[1:]:
                return await self._find_message_accepted_by_hooks(messages[1:])
            advice = "Give a commit subject that the hook accepts, or commit the work yourself with such a message."
            raise HookRefused(f"{refusal}\n{advice}") from None

    async def _stage_diff_for_hooks(self, before: str, after: str) -> str:
        """Set up the workspace so that the difference from ``before`` to ``after`` is staged, and return the staged
        tree. On both sides, the hook files have the base commit's version.

        HEAD is detached, so that hooks which protect a branch do not object.
        """
        old, new = await self._restore_base_hooks(before), await self._restore_base_hooks(after)
        if await self._run_git("cat-file", "-t", old) == "tree":
            old = await self._run_git("commit-tree", old, "-p", self._workspace.base, "-m", "Before the commit")
        await self._run_git("read-tree", "--reset", "-u", new)
        await self._run_git("update-ref", "--no-deref", "HEAD", old)
        return new

    async def _restore_base_hooks(self, tree: str) -> str:
        changed = await self._diff_trees(self._workspace.base, tree)
        return await self._revert_changes_in_tree(
            tree, [each for each in changed if matches_path_patterns(self._files, each.path)]
        )

    async def _revert_changes_in_tree(self, tree: str, entries: Sequence[TreeDiffEntry]) -> str:
        gone = [("0", each.new_object, each.path) for each in entries]
        return await self._write_modified_tree(
            tree, gone + [(each.old_mode, each.old_object, each.old_path) for each in entries]
        )

    async def _write_modified_tree(self, tree: str, files: Sequence[tuple[str, str, str]]) -> str:
        """Apply the (mode, object id, path) entries ``files`` to the git ``tree``, and return the id of the
        resulting tree. Mode 0 deletes a path.
        """
        if not files:
            return tree
        index = str(self._workspace.scratch_folder / "index")
        await self._run_git("read-tree", tree, GIT_INDEX_FILE=index)
        lines = join_nul_terminated(f"{mode} {blob}\t{path}" for mode, blob, path in files)
        await self._run_git("update-index", "-z", "--index-info", send=lines, GIT_INDEX_FILE=index)
        return await self._run_git("write-tree", GIT_INDEX_FILE=index)

    async def _diff_trees(self, old: str, new: str) -> list[TreeDiffEntry]:
        return parse_diff_tree_output(await self._run_git("diff-tree", "-r", "-z", old, new))

    async def _find_hooks_folder(self) -> Path:
        if self._folder is None:
            self._folder = self._workspace.folder / await self._workspace.git("rev-parse", "--git-path", "hooks")
        return self._folder

    async def _run_hook(self, name: str, *arguments: str) -> None:
        if name not in await self.list_present_hooks():
            return
        command = self._workspace.command(
            build_hook_command(await self._find_hooks_folder() / name, *arguments), is_hook=True
        )
        variables = {name: value for name, value in self._signed.items() if not name.startswith("GIT_CONFIG")}
        variables |= {"GIT_EDITOR": ":", "GIT_INDEX_FILE": ".git/index"}
        command = replace(command, environment={**command.environment, **variables})
        output = CommandOutputFile(self._workspace.scratch_folder / "hook.log")
        ended = await run_command(command, output=output, seconds=HOOK_TIMEOUT_SECONDS, clock=self._clock)
        if not ended.succeeded:
            text = (
                f"the repository's {name} hook {ended}:\n"
                f"{output.read_sanitized_tail(_LINES, _CHARS) or '(it printed nothing)'}"
            )
            raise HookRefused(text, timed_out=ended.stop is CommandEndCause.TIMEOUT)

    async def _run_git(self, *words: str, send: str = "", **variables: str) -> str:
        return await self._workspace.git(*words, send=send, **self._signed, **variables)
