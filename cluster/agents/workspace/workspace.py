"""A workspace with real git: a folder with a private repository, a sandbox and a range of ports.

Whoever works there controls its git settings and hooks. So every git command that SWOOSH runs there goes through the
same sandbox as the agent's own commands.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path

from cluster.agents.git.command import Git, author_variables, inherited_environment
from cluster.agents.git.settings import Setting
from cluster.agents.home import Home
from cluster.agents.interfaces import (
    AgentIdentity,
    PreparedCommand,
    RepositoryError,
    ResumedWork,
    SandboxMode,
    SavedWork,
    SetupFailed,
    SetupInterrupted,
)
from cluster.agents.policy.ecosystems.setups import ADVICE, KnownSetup, interruption, known_setup
from cluster.agents.policy.rules import NOTIFY_VARIABLE
from cluster.agents.policy.runs import Exit
from cluster.agents.process import OutputFile, run_command
from cluster.agents.workspace import agent_settings, includes, ports, private
from cluster.agents.workspace.folders import delete
from cluster.agents.workspace.ignored import ignored_sources
from cluster.agents.workspace.location import choose_root
from cluster.agents.workspace.lock_files import dependency_changes, update_lock_files
from cluster.agents.workspace.python_path import python_path
from cluster.agents.workspace.records import Record, Records, Start, Submitted
from cluster.agents.workspace.resume import Earlier, resume
from cluster.agents.workspace.sandbox import Sandbox
from cluster.agents.workspace.saving import Saver
from cluster.agents.workspace.setup import Installation, variables_for
from cluster.agents.workspace.snapshot import differences, files_as_tree
from cluster.agents.workspace.source import Source
from cluster.agents.workspace.submodules import check_out_submodules
from cluster.agents.workspace.tool_caches import ToolCaches
from cluster.agents.workspace.transfer import transfer
from cluster.runtime.clock import Clock
from swoosh.state import TaskRules

SETUP_SECONDS = 1_800.0
_FULL = (errno.ENOSPC, errno.EDQUOT)


class GitWorkspace:
    """Implements ``Workspace``. ``Workspaces`` makes new ones, and finds those that a crash has left."""

    def __init__(
        self, home: Home, clock: Clock, source: Source, record: Record, agent: AgentIdentity | None = None
    ) -> None:
        self._home, self._clock, self._source, self._agent = home, clock, source, agent
        self._records, self.record = Records(home), record
        self._sandbox = Sandbox(record.sandbox, home, source, record)
        self._port_variables: dict[str, str] = {}
        self._setup: KnownSetup | None = None
        self._is_removed = self._has_log = False
        self._resumed_files: dict[str, int | None] = {}
        """When each file of the resumed work was last written before the agent started."""
        self.replaced_settings: tuple[str, ...] = ()
        """The coding agents' settings files that were replaced by those of the user's checkout."""
        self.held = ExitStack()
        """Its ports and locks. They are released when it is removed."""

    @property
    def folder(self) -> Path:
        """Where the files are."""
        return self.record.folder

    @property
    def base(self) -> str:
        """The commit that was checked out at the start."""
        return self.record.base

    @property
    def resumed(self) -> ResumedWork | None:
        """The earlier work that it began with, if there was any."""
        return self.record.start.resumed if self.record.start else None

    @property
    def scratch(self) -> Path:
        """A folder for files that are never saved."""
        return self.record.scratch

    @property
    def settings(self) -> Sequence[Setting]:
        """The user's git settings when it was made."""
        return self._source.settings

    @property
    def caches(self) -> Sequence[Path]:
        """The folders outside it that its package managers and build tools must be able to write."""
        return self._tool_caches.writable()

    @property
    def offline_variables(self) -> Mapping[str, str]:
        """The variables with which those tools work without a network."""
        return self._tool_caches.offline_variables()

    @cached_property
    def _tool_caches(self) -> ToolCaches:
        caches = ToolCaches(choose_root(self._home), self.record.sandbox, self._source, self.folder)
        with self._explained("cannot be used"):
            caches.create()
        return caches

    def command(
        self, words: Sequence[str], *, writable: Sequence[Path] = (), hidden: Sequence[Path] = (), is_hook: bool = False
    ) -> PreparedCommand:
        """How to run a program here. A strict sandbox also lets it write those of ``writable`` that exist.

        No sandbox shows it the paths ``hidden``. A check gets ``CI``, since some test runners otherwise wait for
        changes. A hook does not, since some would skip their work.
        """
        removed = (*self._sandbox.removed_variables, NOTIFY_VARIABLE)
        environment = {
            **({} if self.record.agent or is_hook else {"CI": "true"}),
            **self._tool_caches.applied_to(
                {name: value for name, value in inherited_environment().items() if name not in removed}
            ),
            **author_variables(self.record.author),
            **self._port_variables,
            **python_path(self._source.top, self.folder),
            **dict.fromkeys(("PWD", "OLDPWD", "SWOOSH_FOLDER"), str(self.folder)),
            "GIT_CEILING_DIRECTORIES": str(self.folder.parent),
        }
        if self._setup:
            environment = variables_for(self._setup, self.folder, environment)
        sandbox = replace(self._sandbox, caches=(self._tool_caches.folder,))
        return PreparedCommand(sandbox.wrap(words, writable, hidden), self.folder, environment)

    def read(self, name: str, bytes_max: int) -> bytes | None:
        """The beginning of an ordinary file; see ``Workspace.read``."""
        careful = os.O_NOFOLLOW | os.O_NONBLOCK
        try:
            with open(self.folder / name, "rb", opener=lambda path, flags: os.open(path, flags | careful)) as file:
                return file.read(bytes_max) if stat.S_ISREG(os.fstat(file.fileno()).st_mode) else None
        except OSError:
            return None

    def unlink(self, name: str) -> None:
        """Delete a file or a link, if there is one."""
        if (path := self.folder / name).is_symlink() or not path.is_dir():
            path.unlink(missing_ok=True)

    async def git(self, *words: str, send: str = "", **variables: str) -> str:
        """Run ``git WORDS`` here, in the sandbox. Raises GitError."""
        with self._explained("cannot be used"):
            return await self._git()(*words, send=send, **variables)

    def sandboxed_git(self) -> Git:
        """Runs git here, in the sandbox, before any agent or check has. It may download missing files."""
        return self._git(downloads=True)

    async def checkout(self, commit: str) -> None:
        """Make the files those of a commit, on no branch. Of all that was done here, only ignored files stay."""
        with self._explained("cannot be used"):
            git = self._git()
            await self._source.fetch_missing(commit)
            await private.check_out(git, commit)
            await git("clean", "--quiet", "-ffd")
            await check_out_submodules(git, self._source)

    async def run_setup(self, rules: TaskRules, on_line: Callable[[str], None] | None = None) -> None:
        """Run the project's setup command, if it has one.

        Raises:
            SetupFailed: it failed, or took too long.
        """
        if rules.setup:
            with self._explained("cannot be made"):
                output = self._log(on_line)
                if not (ended := await self.set_up(rules.setup, output)).succeeded:
                    raise SetupFailed(_failure(f"the setup command `{rules.setup}`", ended, output))

    async def set_up(self, script: str, output: OutputFile) -> Exit:
        """Run a setup command. Of one that SWOOSH has chosen, an earlier result may be copied instead.

        Raises:
            SetupInterrupted: such a command has failed for a reason that says nothing about the files.
        """
        is_first, self._setup = self._setup is None, known_setup(script)
        command = self.command(("sh", "-c", script))
        if self._setup is None:
            return await self._run(command, output)
        command = replace(command, environment={"CI": "true", **command.environment})  # checks use the result too
        parts = (self._setup, self.record, self._git(), choose_root(self._home), self._clock, output)
        installation = Installation(*parts, partial(self._run, command, output))
        ended = await installation.install(SETUP_SECONDS, is_untouched=is_first)
        _raise_if_interrupted(f"the setup command `{script}`", ended, output)
        return ended

    async def update_dependencies(self, saved: SavedWork, rules: TaskRules) -> bool:
        """See ``Workspace.update_dependencies``."""
        changes = await dependency_changes(self._source.git, self.base, saved.tree, _commands(rules))
        if not changes.manifests or (start := self.record.start) is None:
            return False
        with self._explained("cannot be used"):
            updated = await update_lock_files(self, changes, _commands(rules))
            set_up = dict(start.set_up)
            if rules.setup and (updated or not changes.locks):
                before = await files_as_tree(self._git(), self.scratch, self.base)
                with suppress(SetupFailed):  # the check reports that
                    await self.run_setup(rules)
                after = await files_as_tree(self._git(), self.scratch, self.base)
                for path, (old, new) in (await differences(self._git(), before, after)).items():
                    set_up[path] = (set_up[path][0] if path in set_up and set_up[path][1] == old else old, new)
            for lock in changes.locks:  # it is part of the work now, also if the setup has written it
                set_up.pop(lock.path, None)
            self.record = replace(self.record, start=replace(start, set_up=set_up))
            self._records.write(self.record)
        return True

    async def export(self, commit: str, ref: str) -> None:
        """Bring a commit that was made here, with its Git LFS objects, to a ref of the user's repository."""
        with self._explained("cannot be saved"):
            await transfer(self._git(), self._source, {ref: commit})

    async def save(self) -> SavedWork:
        """Put everything on refs of the user's repository; see ``Workspace.save``."""
        if self.record.start is None:
            raise RepositoryError(f"the workspace {self.folder} belongs to no attempt, so it has nothing to save")
        with self._explained("cannot be saved"):
            saved = await Saver(self._git(), self._source, self.record, self.record.start).save()
        if not self._records.is_live(self.folder):  # some of its files may have been deleted before they were read
            raise RepositoryError(f"the workspace {self.folder} has been removed")
        return replace(saved, rewritten=self._times_written(self._resumed_files) != self._resumed_files)

    def note_submission(self, saved: SavedWork, commit: str) -> None:
        """See ``Workspace.note_submission``."""
        with self._explained("cannot be saved"):
            if self._records.is_live(self.folder):
                self.record = replace(self.record, submitted=Submitted(commit, saved.head, saved.snapshot, saved.tree))
                self._records.write(self.record)

    async def remove(self) -> None:
        """Delete the workspace; see ``Workspace.remove``."""
        if self._is_removed:  # the folder may belong to a newer workspace by now
            return
        with self.held, self._explained("cannot be deleted"):
            self._records.begin_removal(self.folder)
            await delete(self.folder, self.scratch)
            if left := [path for path in (self.folder, self.scratch) if os.path.lexists(path)]:
                raise RepositoryError(f"{left[0]} cannot be deleted; it may have files of root, so use `sudo rm -r`")
            await self._source.git("update-ref", "--stdin", send="".join(f"delete {ref}\n" for ref in self.record.refs))
            self._records.end_removal(self.folder)
            self._is_removed = True

    async def discard(self) -> None:
        """Delete the workspace as far as possible. What is left is deleted later, like a workspace after a crash."""
        with suppress(RepositoryError):
            await self.remove()

    # --- making it ----------------------------------------------------------------------------------------------------

    async def create(self, earlier: Earlier | None = None) -> None:
        """Make the folder and the repository, and check out the base."""
        commits = (self.base, *([earlier.commit] if earlier else []))
        with self._explained("cannot be made"):
            self._records.write(self.record)
            reserved = ports.reserve()
            self.held.callback(reserved.release)
            self._port_variables = reserved.variables
            pins = "".join(f"update {ref} {commit}\n" for ref, commit in zip(self.record.refs, commits, strict=False))
            await self._source.git("update-ref", "--stdin", send=pins)
            await self._source.fetch_missing(self.base)
            for folder in (self.folder, self.scratch):
                folder.mkdir(parents=True, exist_ok=True)
            private.create(self.folder / ".git", self._source, self.base)
            self._home.configure_workspace(self.folder, self._agent)
            git = self._git(downloads=True)
            await private.check_out(git, self.base)
            await includes.copy_hooks(git, self._source)
            await includes.copy_included(git, self._source)
            await check_out_submodules(git, self._source)

    async def prepare(self, rules: TaskRules) -> None:
        """Run the user's post-checkout hook, as `git worktree add` would, and then the setup command."""
        if hook := self._post_checkout_hook():
            words = includes.hook_command(hook, "0" * len(self.base), self.base, "1")
            await self.run_step("the repository's post-checkout hook", words)
        await self.run_setup(rules)
        self.replaced_settings = await agent_settings.apply(self.folder, self._source)

    async def start_attempt(self, task: str, earlier: Earlier | None, rules: TaskRules) -> None:
        """Resume earlier work, prepare the workspace, and record the state from which the agent's changes count."""
        with self._explained("cannot be made"):
            resumed, tree = await self._resume(self._git(downloads=True), earlier)
            if resumed and not resumed.conflicts and rules.setup:  # it may have changed only a manifest
                changes = await dependency_changes(self._git(), self.base, tree, _commands(rules))
                with suppress(SetupFailed):
                    await update_lock_files(self, changes, _commands(rules))
            try:
                await self.prepare(rules)
            except SetupFailed:
                if not resumed:
                    raise
                # The earlier work may break the setup, as conflict markers in package.json do. An agent can mend that.
                await self.checkout(self.base)
                await self.prepare(rules)
                await self.checkout(self.base)
                resumed, tree = await self._resume(self._git(), earlier)
            set_up = {}
            if rules.setup or self.replaced_settings or self._post_checkout_hook():
                git = self._git()
                set_up = await differences(git, tree, await files_as_tree(git, self.scratch, self.base))
            if resumed:
                self._resumed_files = self._times_written(await differences(self._git(), self.base, tree))
            known = tuple(sorted(set(self._source.refs.values())))
            ignored = await ignored_sources(self._git())
            start = Start(task, resumed, tree, set_up, known, self._clock.wall_us() // 1_000_000, ignored)
            self.record = replace(self.record, start=start)
            self._records.write(self.record)

    async def _resume(self, git: Git, earlier: Earlier | None) -> tuple[ResumedWork | None, str]:
        """What was resumed, and the files after that as a tree."""
        if earlier is None:
            return None, await self._source.git("rev-parse", f"{self.base}^{{tree}}")
        resumed = await resume(git, earlier)
        await check_out_submodules(git, self._source)
        return resumed, await files_as_tree(git, self.scratch, self.base)

    def _times_written(self, paths: Iterable[str]) -> dict[str, int | None]:
        """The modification time of each file; None for one that does not exist."""
        times: dict[str, int | None] = dict.fromkeys(paths)
        for path in times:
            with suppress(OSError):
                times[path] = (self.folder / path).lstat().st_mtime_ns
        return times

    def _post_checkout_hook(self) -> Path | None:
        hook = self.folder / (private.hooks_in_checkout(self._source) or ".git/hooks") / "post-checkout"
        return hook if os.access(hook, os.X_OK) else None

    async def run_step(self, what: str, words: Sequence[str]) -> None:
        """Run a command that prepares the workspace. Raises SetupFailed, whose text begins with ``what``."""
        with self._explained("cannot be made"):
            output = self._log()
            ended = await self._run(self.command(words, is_hook=True), output)
            _raise_if_interrupted(what, ended, output)
            if not ended.succeeded:
                raise SetupFailed(_failure(what, ended, output))

    def _log(self, on_line: Callable[[str], None] | None = None) -> OutputFile:
        append, self._has_log = self._has_log, True
        return OutputFile(self._home.folder / "logs" / f"{self.folder.name}.setup.log", on_line, append=append)

    async def _run(self, command: PreparedCommand, output: OutputFile) -> Exit:
        held = [self._agent.lock] if self._agent and self._agent.lock is not None else []
        return await run_command(command, output=output, seconds=SETUP_SECONDS, clock=self._clock, pass_fds=held)

    def _git(self, *, downloads: bool = False) -> Git:
        """Git in the sandbox. A new workspace ``downloads`` files with credentials that it would otherwise hide."""
        sandbox = replace(self._sandbox, downloads=downloads)
        if downloads and sandbox.mode is SandboxMode.STRICT:
            sandbox = replace(sandbox, mode=SandboxMode.PROTECT)
        return Git(self.folder, sandbox.wrap(), author_variables(self.record.author))

    @contextmanager
    def _explained(self, what: str) -> Iterator[None]:
        """Turn errors of the disk, and of a damaged ``cluster.toml``, into the error that callers expect."""
        try:
            yield
        except (OSError, ValueError) as error:
            why = "the disk is full; free some disk space" if getattr(error, "errno", None) in _FULL else error
            raise RepositoryError(f"the workspace {self.folder} {what}: {why}") from None


def _commands(rules: TaskRules) -> str:
    return f"{rules.setup or ''}\n{rules.check}"


def _failure(what: str, ended: Exit, output: OutputFile) -> str:
    return f"{what} {ended} (all output: {output.path}):\n{output.tail() or 'it printed nothing'}"


def _raise_if_interrupted(what: str, ended: Exit, output: OutputFile) -> None:
    if cause := interruption(ended, output.raw_tail()):
        raise SetupInterrupted(f"{_failure(what, ended, output)}\n{ADVICE[cause]}")
