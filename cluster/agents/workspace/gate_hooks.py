"""Runs the repository's commit hooks on a submission, in a workspace that no agent has touched.

The hooks are those of the user's configuration and of the base commit: while they run, the files that make them up
stay at the base's version, so a submission cannot switch them off. They are called as `git commit` calls them, but
without it, because post-commit hooks must not announce or push commits that are only being tried.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from cluster.agents.git.command import Git, author_variables, join_nul_terminated
from cluster.agents.home import Home
from cluster.agents.interfaces import SetupFailed
from cluster.agents.policy.paths import matches
from cluster.agents.policy.runs import Stop
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.process import OutputFile, run_command
from cluster.agents.workspace.gate_facts import Commit, Entry, parse_entries
from cluster.agents.workspace.includes import hook_command
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.runtime.clock import Clock
from swoosh.state import TaskRules

NAMES = ("pre-commit", "prepare-commit-msg", "commit-msg")
HOOK_SECONDS = 1800.0
_LINES, _CHARS = 30, 3_000


@dataclass(frozen=True, slots=True)
class Installed:
    """The commit hooks of a repository: their names, and patterns for the tracked files that make them up."""

    names: tuple[str, ...]
    files: tuple[str, ...]


async def installed_hooks(home: Home, base: str) -> Installed:
    """The hooks that the user's checkout has, or that a checkout of ``base`` would have."""
    top, git = home.top.resolve(), Git(home.top)

    def tracked_path(place: Path) -> str | None:
        is_inside = place.is_relative_to(top) and not place.is_relative_to(home.git_folder.resolve() / "hooks")
        return str(place.relative_to(top)) if is_inside and place != top else None

    folder = (top / await git("rev-parse", "--git-path", "hooks")).resolve()
    names = set(_executable(folder))
    if paths := [path for name in NAMES if (path := tracked_path(folder / name))]:
        names |= {
            Path(path).name for path in await git.read_entries("ls-tree", "-z", "--name-only", base, "--", *paths)
        }
    places = (folder, *((folder / name).resolve() for name in names))  # a hook may be a link to a tracked script
    files = gate_rules.hook_files(*filter(None, map(tracked_path, places)))
    return Installed(tuple(name for name in NAMES if name in names), files)


def _executable(folder: Path) -> list[str]:
    return [name for name in NAMES if os.access(folder / name, os.X_OK)]


class HookRefused(Exception):
    """A hook did not accept a commit. The text has its last lines."""

    def __init__(self, text: str, *, timed_out: bool = False) -> None:
        super().__init__(text)
        self.timed_out = timed_out


class Hooks:
    """The commit hooks in a clean workspace of the base commit. ``author`` is the name under which they see commits.

    ``identity`` has variables such as GIT_AUTHOR_NAME, which replace that name with a person's.
    """

    def __init__(
        self,
        workspace: GitWorkspace,
        clock: Clock,
        installed: Installed,
        author: str,
        rules: TaskRules,
        identity: Mapping[str, str] | None = None,
    ) -> None:
        self._workspace, self._clock, self._files, self._rules = workspace, clock, installed.files, rules
        self._signed = author_variables(author, **{"core.hooksPath": os.devnull}) | dict(identity or {})
        self._folder: Path | None = None

    async def present(self) -> list[str]:
        """The names of the hooks that this workspace has."""
        return _executable(await self._hooks_folder())

    async def accept(self, commit: Commit, own: Sequence[Entry]) -> bool:
        """Whether the hooks accept a commit as it is. ``own`` is what it changes; of a merge they see no more."""
        before = await self._reverted(commit.tree, own) if len(commit.parents) > 1 else commit.parents[0]
        try:
            staged = await self._stage(before, commit.tree)
            if own:
                await self.ask_about_files()
            await self.ask_about_message(commit.message)
        except HookRefused:
            return False
        return await self._git("write-tree") == staged

    async def commit(self, parent: str, tree: str, messages: Sequence[str]) -> str:
        """Commit ``tree`` as the hooks leave it, with the first of the messages that they accept.

        Raises:
            HookRefused: they refuse the files, or all the messages.
        """
        staged = await self._stage(parent, tree)
        try:
            await self._ask_twice()
        except HookRefused as refusal:
            if refusal.timed_out or not self._rules.setup:
                raise
            try:  # the work may need packages that the base commit does not
                await self._workspace.run_setup(self._rules)
            except SetupFailed as failure:
                raise HookRefused(f"{refusal}\nWith this work, {failure}") from None
            await self._ask_twice()
        message = await self._first_accepted(messages)
        mended = await self._entries(staged, await self._git("write-tree"))
        tree = await self._with(tree, [(each.new_mode, each.new_object, each.path) for each in mended])
        return await self._git("commit-tree", tree, "-p", parent, send=message)

    async def ask_about_files(self) -> None:
        """Run pre-commit on what is staged. Raises HookRefused."""
        await self._run("pre-commit")

    async def ask_about_message(self, message: str) -> str:
        """Run the hooks for a message, and return it as they leave it. Raises HookRefused."""
        file = self._workspace.folder / ".git" / "COMMIT_EDITMSG"
        file.write_text(message, errors="surrogateescape")
        await self._run("prepare-commit-msg", ".git/COMMIT_EDITMSG", "message")
        await self._run("commit-msg", ".git/COMMIT_EDITMSG")
        return file.read_text(errors="replace")

    async def _ask_twice(self) -> None:
        """Formatters mend the files and refuse once. What they have changed is staged, and they are asked again."""
        before = await self._unstaged()
        try:
            await self.ask_about_files()
        except HookRefused as refusal:
            if refusal.timed_out:
                raise
            mended = join_nul_terminated(await self._unstaged() - before)
            await self._git("update-index", "--add", "--remove", "-z", "--stdin", send=mended)
            await self.ask_about_files()

    async def _unstaged(self) -> set[str]:
        listed = await self._git("ls-files", "-z", "--modified", "--others", "--exclude-standard")
        return set(listed.split("\0")[:-1])

    async def _first_accepted(self, messages: Sequence[str]) -> str:
        try:
            return await self.ask_about_message(messages[0])
        except HookRefused as refusal:
            if refusal.timed_out:
                raise
            if messages[1:]:
                return await self._first_accepted(messages[1:])
            advice = "Give a commit subject that the hook accepts, or commit the work yourself with such a message."
            raise HookRefused(f"{refusal}\n{advice}") from None

    async def _stage(self, before: str, after: str) -> str:
        """Check out ``after`` as staged changes to ``before``, both with the base's hooks. Returns the staged tree.

        HEAD is on no branch, so that hooks which protect a branch have nothing to say.
        """
        old, new = await self._with_base_hooks(before), await self._with_base_hooks(after)
        if await self._git("cat-file", "-t", old) == "tree":
            old = await self._git("commit-tree", old, "-p", self._workspace.base, "-m", "Before the commit")
        await self._git("read-tree", "--reset", "-u", new)
        await self._git("update-ref", "--no-deref", "HEAD", old)
        return new

    async def _with_base_hooks(self, tree: str) -> str:
        changed = await self._entries(self._workspace.base, tree)
        return await self._reverted(tree, [each for each in changed if matches(self._files, each.path)])

    async def _reverted(self, tree: str, entries: Sequence[Entry]) -> str:
        gone = [("0", each.new_object, each.path) for each in entries]
        return await self._with(tree, gone + [(each.old_mode, each.old_object, each.old_path) for each in entries])

    async def _with(self, tree: str, files: Sequence[tuple[str, str, str]]) -> str:
        """The tree with these (mode, object, path) in it. Mode 0 deletes a path."""
        if not files:
            return tree
        index = str(self._workspace.scratch / "index")
        await self._git("read-tree", tree, GIT_INDEX_FILE=index)
        lines = join_nul_terminated(f"{mode} {blob}\t{path}" for mode, blob, path in files)
        await self._git("update-index", "-z", "--index-info", send=lines, GIT_INDEX_FILE=index)
        return await self._git("write-tree", GIT_INDEX_FILE=index)

    async def _entries(self, old: str, new: str) -> list[Entry]:
        return parse_entries(await self._git("diff-tree", "-r", "-z", old, new))

    async def _hooks_folder(self) -> Path:
        if self._folder is None:
            self._folder = self._workspace.folder / await self._workspace.git("rev-parse", "--git-path", "hooks")
        return self._folder

    async def _run(self, name: str, *arguments: str) -> None:
        if name not in await self.present():
            return
        command = self._workspace.command(hook_command(await self._hooks_folder() / name, *arguments), is_hook=True)
        variables = {name: value for name, value in self._signed.items() if not name.startswith("GIT_CONFIG")}
        variables |= {"GIT_EDITOR": ":", "GIT_INDEX_FILE": ".git/index"}
        command = replace(command, environment={**command.environment, **variables})
        output = OutputFile(self._workspace.scratch / "hook.log")
        ended = await run_command(command, output=output, seconds=HOOK_SECONDS, clock=self._clock)
        if not ended.succeeded:
            text = f"the repository's {name} hook {ended}:\n{output.tail(_LINES, _CHARS) or '(it printed nothing)'}"
            raise HookRefused(text, timed_out=ended.stop is Stop.TIMEOUT)

    async def _git(self, *words: str, send: str = "", **variables: str) -> str:
        return await self._workspace.git(*words, send=send, **self._signed, **variables)
