"""Implements a workspace with real git: a folder with a private repository, a sandbox and a range of ports.

An agent controls the git settings and hooks of its workspace. So every git command that SWOOSH runs in a workspace goes
through the same sandbox as the agent's own commands.
"""

import errno
import os
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path

from cluster.agents.agent_keys import configure_workspace
from cluster.agents.git.migrations import read_migration_conflict
from cluster.agents.git.settings import GitSetting
from cluster.agents.interfaces import (
    NO_GRANT,
    AgentIdentity,
    ApplicationEnvironment,
    PreparedCommand,
    ResumedWork,
    SandboxGrant,
    SavedWork,
    SetupFailed,
    SetupFailureUnexplained,
    SetupInterrupted,
)
from cluster.agents.policy.applications.variables import WORKSPACE_NAME_VARIABLE, fill_placeholders
from cluster.agents.policy.ecosystems.failures import ADVICE_BY_SETUP_FAILURE, SetupFailureCause, classify_setup_failure
from cluster.agents.policy.ecosystems.setups import RecognizedSetupCommand, recognize_setup_command
from cluster.agents.policy.rules import NOTIFY_URLS_VARIABLE, join_check_commands
from cluster.agents.policy.runs import CommandExit
from cluster.agents.policy.scrubbing import list_secret_values
from cluster.agents.process import CommandOutputFile, run_command
from cluster.agents.workspace import agent_settings, env_files, includes, ports, private
from cluster.agents.workspace.agent_runs import AgentRunLock
from cluster.agents.workspace.folders import delete_folders
from cluster.agents.workspace.ignored import list_ignored_source_files
from cluster.agents.workspace.location import choose_workspace_root
from cluster.agents.workspace.lock_files import do_dependencies_differ, find_dependency_changes, update_lock_files
from cluster.agents.workspace.python_path import build_python_path_variables
from cluster.agents.workspace.records import (
    AttemptStartState,
    WorkspaceRecord,
    WorkspaceRecordStore,
    WorkspaceSubmissionRecord,
)
from cluster.agents.workspace.resume import EarlierWork, resume_earlier_work
from cluster.agents.workspace.sandbox.building import Sandbox
from cluster.agents.workspace.saving import WorkspaceSaver
from cluster.agents.workspace.settings import WorkspaceSettings
from cluster.agents.workspace.setup import SetupRun, build_setup_environment
from cluster.agents.workspace.shared_databases import find_shared_databases
from cluster.agents.workspace.snapshot import diff_tree_entries, write_working_files_as_tree
from cluster.agents.workspace.source import SourceRepository
from cluster.agents.workspace.submodules import check_out_submodules
from cluster.agents.workspace.teardown import Teardowns
from cluster.agents.workspace.tool_caches import ToolCaches
from cluster.agents.workspace.transfer import transfer_commits
from cluster.git.command import Git, build_author_variables, build_inherited_environment
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.paths import is_dir, is_symlink
from cluster.runtime.randomness import SystemEntropy
from swoosh.state import TaskRules

SETUP_TIMEOUT_SECONDS = 1_800.0
_DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT)


class GitWorkspace:
    """Implements the interface ``Workspace`` with real git.

    ``WorkspaceFactory`` creates new workspaces, and finds the workspaces that a crash has left behind.
    """

    def __init__(
        self,
        home: RepositoryHome,
        clock: Clock,
        source: SourceRepository,
        record: WorkspaceRecord,
        agent: AgentIdentity | None = None,
    ) -> None:
        self._home = home
        self._clock = clock
        self._source = source
        self._agent = agent
        self._records = WorkspaceRecordStore(home)
        self.record = record
        self._sandbox = Sandbox(home, source, record)
        self.application = ApplicationEnvironment()
        self._variables: dict[str, str] = {}
        """Its name, its ports, and the variables of ``--env``."""
        self._teardowns = Teardowns(home, clock)
        self._teardown_command: str | None = None
        self._has_setup_run = False
        self._setup: RecognizedSetupCommand | None = None
        self._is_removed = self._has_log = self._is_overwritten = False
        self._resumed_files: dict[str, int | None] = {}
        """When each file of the resumed work was last written before the agent started."""
        self.replaced_settings: tuple[str, ...] = ()
        """The coding agents' settings files that were replaced by those of the user's checkout."""
        self.held = ExitStack()
        """Its ports and locks. They are released when it is removed."""

    @property
    def folder(self) -> Path:
        """Return the folder that contains the workspace's files."""
        return self.record.folder

    @property
    def base(self) -> str:
        """Return the commit that was checked out when the workspace was created."""
        return self.record.base

    @property
    def resumed(self) -> ResumedWork | None:
        """Return the earlier work that the workspace began with, if there was any."""
        return self.record.start.resumed if self.record.start else None

    @property
    def scratch_folder(self) -> Path:
        """Return the workspace's scratch folder, which holds temporary files that are never saved."""
        return self.record.scratch

    @property
    def git_settings(self) -> Sequence[GitSetting]:
        """Return the user's git settings as they were when the workspace was created."""
        return self._source.settings

    @property
    def caches(self) -> Sequence[Path]:
        """Return the folders outside the workspace that its package managers and build tools must be able to write."""
        return self._tool_caches.list_writable_folders()

    @property
    def offline_variables(self) -> Mapping[str, str]:
        """Return the variables that make package managers and build tools work without a network."""
        return self._tool_caches.build_offline_variables()

    @cached_property
    def _tool_caches(self) -> ToolCaches:
        caches = ToolCaches(choose_workspace_root(self._home), self.record.sandbox, self._source, self.folder)
        with self._convert_to_repository_error("cannot be used"):
            caches.create_cache_folder()
        return caches

    def command(
        self, words: Sequence[str], *, grant: SandboxGrant = NO_GRANT, is_hook: bool = False
    ) -> PreparedCommand:
        """Prepare the command ``words`` to run in this workspace, with the workspace's sandbox and environment.

        In a check's workspace, the variable ``CI`` is set, since some test runners otherwise wait for file changes. It
        is not set if ``is_hook``, since some hooks would then skip their work.
        """
        inherited = self._sandbox.select_variables(build_inherited_environment(), grant)
        inherited.pop(NOTIFY_URLS_VARIABLE, None)
        environment = {
            **({} if self.record.agent or is_hook else {"CI": "true"}),
            **self._tool_caches.add_cache_variables(inherited),
            **build_author_variables(self.record.author),
            **build_python_path_variables(self._source.top, self.folder),
            **self._variables,
            **dict.fromkeys(("PWD", "OLDPWD", "SWOOSH_FOLDER"), str(self.folder)),
            "GIT_CEILING_DIRECTORIES": str(self.folder.parent),
        }
        if self._setup:
            environment = build_setup_environment(self._setup, self.folder, environment)
        arguments = self._sandbox.wrap_command(words, self._tool_caches.folder, grant)
        logins = self._sandbox.locate_login_copies(grant)
        return PreparedCommand(arguments, self.folder, environment, self.application.secrets, logins)

    def explain_failure(self, output: CommandOutputFile) -> str:
        """Return a line to append to a command's failure, if one of the sandbox's settings may remove the cause."""
        return self._sandbox.explain_failure(output.read_raw_tail(), self._variables)

    def read(self, name: str, bytes_max: int) -> bytes | None:
        """Read up to ``bytes_max`` bytes from the start of the workspace's file ``name``.

        Return None if that is not a readable regular file.
        """
        careful = os.O_NOFOLLOW | os.O_NONBLOCK
        try:
            with open(self.folder / name, "rb", opener=lambda path, flags: os.open(path, flags | careful)) as file:
                return file.read(bytes_max) if stat.S_ISREG(os.fstat(file.fileno()).st_mode) else None
        except OSError:
            return None

    def unlink(self, name: str) -> None:
        """Delete the file or link ``name`` in the workspace, if it exists. Leave a folder alone."""
        if is_symlink(path := self.folder / name) or not is_dir(path):
            path.unlink(missing_ok=True)

    async def git(self, *words: str, send: str = "", **variables: str) -> str:
        """Run ``git WORDS`` in the workspace's sandbox. Raise GitError if it fails."""
        with self._convert_to_repository_error("cannot be used"):
            return await self._create_git_runner()(*words, send=send, **variables)

    def create_git_for_downloads(self) -> Git:
        """Return a ``Git`` that runs in the sandbox and may use the user's credentials to download missing files.

        Use it only before any agent or check has run in this workspace.
        """
        return self._create_git_runner(downloads=True)

    async def check_out_commit(self, commit: str) -> None:
        """Check out a commit with a detached HEAD. Discard all changes except ignored files."""
        with self._convert_to_repository_error("cannot be used"):
            git = self._create_git_runner()
            await self._source.fetch_missing_blobs(commit)
            await private.check_out_detached(git, commit)
            await git("clean", "--quiet", "-ffd")
            await check_out_submodules(git, self._source)

    async def overwrite_tracked_files(self, paths: Sequence[str], content: str) -> None:
        """Give the regular files among ``paths`` this ``content``. Call it before any command has run here.

        The files are committed in the private repository, since a check may test HEAD, or refuse uncommitted changes.
        The setup's result is then neither taken from the cache nor stored there.
        """
        self._is_overwritten = True
        with self._convert_to_repository_error("cannot be made"):
            for file in (self.folder / path for path in paths):
                if os.path.realpath(file) == str(file):  # never through a link
                    file.write_text(content)
        options = (*private.NO_HOOKS_OPTIONS, "-c", "maintenance.auto=false")
        await self.git(*options, "commit", "--quiet", "--all", "--no-gpg-sign", "--message=Overwrite files")

    async def run_setup(
        self, rules: TaskRules, on_line: Callable[[str], None] | None = None, *, reinstall: bool = False
    ) -> None:
        """Run the project's setup command, if the project has one. With ``reinstall``, copy no cached result.

        Raises:
            SetupFailed: The command failed, or took too long.
        """
        with self._convert_to_repository_error("cannot be made"):
            self.record_teardown()
            if rules.setup:
                output = self._open_setup_log(on_line)
                ended = await self.run_or_restore_setup_script(rules.setup, output, reinstall=reinstall)
                self._raise_if_failed(f"the setup command `{rules.setup}`", rules.setup, ended, output)

    async def run_or_restore_setup_script(
        self, script: str, output: CommandOutputFile, *, reinstall: bool
    ) -> CommandExit:
        """Run the setup command ``script``, and return how it ended.

        If SWOOSH recognizes the script as a setup command that it has chosen itself, a cached result may be copied
        instead, unless ``reinstall`` is set. If a setup has already run here, its teardown runs first.
        """
        if self._has_setup_run:
            await self._run_teardown()
        self.record_teardown()
        self._has_setup_run = True
        is_untouched = self._setup is None and not self._is_overwritten
        self._setup = recognize_setup_command(script)
        command = self.command(("sh", "-c", script))
        if self._setup is None:
            return await self._run_setup_command(command, output)
        command = replace(command, environment={"CI": "true", **command.environment})  # checks use the result too
        parts = (
            self._setup,
            self.record,
            self._create_git_runner(),
            choose_workspace_root(self._home),
            self._clock,
            output,
        )
        installation = SetupRun(*parts, partial(self._run_setup_command, command, output))
        return await installation.install_packages(
            SETUP_TIMEOUT_SECONDS, is_untouched=is_untouched, reinstall=reinstall
        )

    def record_teardown(self) -> None:
        """Make sure that the user's teardown command will run. Call this before any command of the project runs."""
        if self._teardown_command and self.record.name:
            self._teardowns.record(self.record.name, self._teardown_command, self._variables)

    async def _run_teardown(self) -> None:
        if self.record.name:
            await self._teardowns.run_if_recorded(self.record.name)

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        """Return whether the files of ``after`` may need other packages from a registry than those of ``before``."""
        return await do_dependencies_differ(self._create_git_runner(), before, after)

    async def update_dependencies(self, saved: SavedWork, rules: TaskRules) -> bool:
        """If the ``saved`` work changes the project's dependencies, update the lock files and installed packages.

        Return whether the work changes dependencies.
        """
        changes = await find_dependency_changes(self._source.git, self.base, saved.tree, join_check_commands(rules))
        if not changes.manifests or (start := self.record.start) is None:
            return False
        with self._convert_to_repository_error("cannot be used"):
            updated = await update_lock_files(self, changes, join_check_commands(rules))
            set_up = dict(start.set_up)
            failure = None
            if rules.setup and (updated or not changes.locks):
                before = await write_working_files_as_tree(self._create_git_runner(), self.scratch_folder, self.base)
                try:
                    await self.run_setup(rules)
                except SetupFailed as error:
                    failure = error
                after = await write_working_files_as_tree(self._create_git_runner(), self.scratch_folder, self.base)
                for path, (old, new) in (await diff_tree_entries(self._create_git_runner(), before, after)).items():
                    set_up[path] = (set_up[path][0] if path in set_up and set_up[path][1] == old else old, new)
            for lock in changes.locks:  # it is part of the work now, also if the setup has written it
                set_up.pop(lock.path, None)
            self.record = replace(self.record, start=replace(start, set_up=set_up))
            self._records.write(self.record)
        if isinstance(failure, SetupInterrupted):  # the check reports any other failure
            raise failure
        return True

    async def export_commit_to_user_repository(self, commit: str, ref: str) -> None:
        """Transfer a commit that was made here, with its Git LFS objects, to a ref of the user's repository."""
        with self._convert_to_repository_error("cannot be saved"):
            await transfer_commits(self._create_git_runner(), self._source, {ref: commit})

    async def save_work(self) -> SavedWork:
        """Save all the attempt's work in this workspace on refs of the user's repository, as ``Workspace.save``
        describes.
        """
        if self.record.start is None:
            raise RepositoryError(f"the workspace {self.folder} belongs to no attempt, so it has nothing to save")
        with self._convert_to_repository_error("cannot be saved"):
            saved = await WorkspaceSaver(
                self._create_git_runner(), self._source, self.record, self.record.start
            ).save_work()
        if not self._records.has_record_not_being_removed(self.folder):
            # Some of its files may have been deleted before they were read.
            raise RepositoryError(f"the workspace {self.folder} has been removed")
        return replace(saved, rewritten=self._read_modification_times(self._resumed_files) != self._resumed_files)

    def record_published_submission(self, saved: SavedWork, commit: str) -> None:
        """Record the submission that was published from this workspace."""
        with self._convert_to_repository_error("cannot be saved"):
            if self._records.has_record_not_being_removed(self.folder):
                self.record = replace(
                    self.record, submitted=WorkspaceSubmissionRecord(commit, saved.head, saved.snapshot, saved.tree)
                )
                self._records.write(self.record)

    async def remove(self) -> None:
        """Run the teardown, and delete the workspace, its refs and its record."""
        if self._is_removed:  # the folder may belong to a newer workspace by now
            return
        with self.held, self._convert_to_repository_error("cannot be deleted"):
            self._records.mark_as_being_removed(self.folder)
            await self._run_teardown()
            folders = (self.folder, self.scratch_folder, self.record.private)
            await delete_folders(*folders)
            if left := [path for path in folders if os.path.lexists(path)]:
                raise RepositoryError(f"{left[0]} cannot be deleted; it may have files of root, so use `sudo rm -r`")
            await self._source.git(
                "update-ref", "--stdin", send="".join(f"delete {ref}\n" for ref in self.record.pin_refs)
            )
            self._records.delete_record_after_removal(self.folder)
            self._is_removed = True

    async def remove_ignoring_errors(self) -> None:
        """Delete the workspace as far as possible, and ignore errors.

        Any remaining files are deleted later, like a workspace that a crash has left behind.
        """
        with suppress(RepositoryError):
            await self.remove()

    # --- making it ----------------------------------------------------------------------------------------------------

    async def create_on_disk(self, earlier: EarlierWork | None = None) -> None:
        """Create the folder and its private repository, and check out the base."""
        commits = (self.base, *([earlier.commit] if earlier else []))
        with self._convert_to_repository_error("cannot be made"):
            # Databases and Compose accept this form. It is random, since many machines may use one server.
            name = f"swoosh_{SystemEntropy().generate_token_bytes(8).hex()}"
            self.record = replace(self.record, name=name)
            self._records.write(self.record)
            reserved = ports.reserve_port_range()
            self.held.callback(reserved.release_ports)
            pins = "".join(
                f"update {ref} {commit}\n" for ref, commit in zip(self.record.pin_refs, commits, strict=False)
            )
            await self._source.git("update-ref", "--stdin", send=pins)
            await self._source.fetch_missing_blobs(self.base)
            for folder in (self.folder, self.scratch_folder):
                folder.mkdir(parents=True, exist_ok=True)
            private.create(self.folder / ".git", self._source, self.base)
            configure_workspace(self._home, self.folder, self._agent)
            git = self._create_git_runner(downloads=True)
            await private.check_out_detached(git, self.base)
            await includes.copy_git_hooks(git, self._source)
            await self._set_variables(name, reserved, await includes.copy_worktreeinclude_files(git, self._source))
            await check_out_submodules(git, self._source)
            if earlier is None:  # else its files must be downloaded first
                self._sandbox.adapt_private_git_settings()

    async def _set_variables(self, name: str, reserved: ports.PortReservation, copied: Sequence[str]) -> None:
        """Set the variables of ``--env`` for all commands, and in the ``copied`` files that have them too."""
        settings = WorkspaceSettings.read(self._home)
        variables = fill_placeholders(settings.variables, name, reserved.first)
        secrets = {*list_secret_values(variables)}
        for file in (self.folder / each for each in copied if env_files.is_env_file(each)):
            env_files.override_variables(file, variables)
            secrets |= {*list_secret_values(env_files.read_env_file(file))}
        shared = await find_shared_databases(self._home) if self._agent else ()
        self.application = ApplicationEnvironment(reserved.ports, variables, tuple(secrets), tuple(shared))
        self._variables = {**variables, **reserved.environment_variables, WORKSPACE_NAME_VARIABLE: name}
        self._teardown_command = settings.teardown

    async def run_checkout_hook_and_setup(self, rules: TaskRules) -> None:
        """Run the user's post-checkout hook, as `git worktree add` would, and then the setup command."""
        if hook := self._find_post_checkout_hook():
            words = includes.build_hook_command(hook, "0" * len(self.base), self.base, "1")
            await self.run_preparation_command("the repository's post-checkout hook", words)
        await self.run_setup(rules)
        self.replaced_settings = await agent_settings.copy_user_agent_settings(self.folder, self._source)

    async def start_attempt(self, task: str, earlier: EarlierWork | None, rules: TaskRules) -> None:
        """Resume earlier work, prepare the workspace, and record the state from which the agent's changes count."""
        with self._convert_to_repository_error("cannot be made"):
            resumed, tree = await self._resume_earlier_work(self._create_git_runner(downloads=True), earlier)
            if earlier:
                self._sandbox.adapt_private_git_settings()
            if resumed and not resumed.conflicts and rules.setup:  # it may have changed only a manifest
                changes = await find_dependency_changes(
                    self._create_git_runner(), self.base, tree, join_check_commands(rules)
                )
                with suppress(SetupFailed):
                    await update_lock_files(self, changes, join_check_commands(rules))
            if not resumed:
                await self.run_checkout_hook_and_setup(rules)
            elif not await self._try_setup_with_work(resumed, rules):
                await self.check_out_commit(self.base)
                await self.run_checkout_hook_and_setup(rules)
                await self.check_out_commit(self.base)
                resumed, tree = await self._resume_earlier_work(self._create_git_runner(), earlier)
            set_up = {}
            if rules.setup or self.replaced_settings or self._find_post_checkout_hook():
                git = self._create_git_runner()
                set_up = await diff_tree_entries(
                    git, tree, await write_working_files_as_tree(git, self.scratch_folder, self.base)
                )
            if resumed:
                self._resumed_files = self._read_modification_times(
                    await diff_tree_entries(self._create_git_runner(), self.base, tree)
                )
            known = tuple(sorted(set(self._source.refs.values())))
            ignored = await list_ignored_source_files(self._create_git_runner())
            start = AttemptStartState(task, resumed, tree, set_up, known, self._clock.wall_us() // 1_000_000, ignored)
            self.record = replace(self.record, start=start)
            self._records.write(self.record)

    async def _try_setup_with_work(self, resumed: ResumedWork, rules: TaskRules) -> bool:
        """Run the setup on the files with the ``resumed`` work. Return False if it must run without the work."""
        if resumed.migrations and rules.setup and not recognize_setup_command(rules.setup):
            # The user's setup may apply them, and tools refuse a database with a migration that was renamed since.
            return False
        try:
            await self.run_checkout_hook_and_setup(rules)
        except SetupFailed:  # as with conflict markers in package.json, which an agent can mend
            return False
        return True

    async def _resume_earlier_work(self, git: Git, earlier: EarlierWork | None) -> tuple[ResumedWork | None, str]:
        """Merge the ``earlier`` work, if there is any, into the workspace.

        Return a description of the resumed work or None, and the id of the git tree with the resulting files.
        """
        if earlier is None:
            return None, await self._source.git("rev-parse", f"{self.base}^{{tree}}")
        resumed = await resume_earlier_work(git, earlier)
        await check_out_submodules(git, self._source)
        tree = await write_working_files_as_tree(git, self.scratch_folder, self.base)
        return replace(resumed, migrations=await read_migration_conflict(git, self.base, earlier.commit, tree)), tree

    def _read_modification_times(self, paths: Iterable[str]) -> dict[str, int | None]:
        """Return the modification time in nanoseconds of each of the workspace's files ``paths``, or None for a
        file that does not exist.
        """
        times: dict[str, int | None] = dict.fromkeys(paths)
        for path in times:
            with suppress(OSError):
                times[path] = (self.folder / path).lstat().st_mtime_ns
        return times

    def _find_post_checkout_hook(self) -> Path | None:
        hook = self.folder / (private.find_hooks_folder_in_checkout(self._source) or ".git/hooks") / "post-checkout"
        return hook if os.access(hook, os.X_OK) else None

    async def run_preparation_command(self, what: str, words: Sequence[str]) -> None:
        """Run the command ``words``, which helps to prepare the workspace, such as a hook or a lock file update.

        If the command fails, raise ``SetupFailed`` with a message that begins with the description ``what``.
        """
        with self._convert_to_repository_error("cannot be made"):
            output = self._open_setup_log()
            ended = await self._run_setup_command(self.command(words, is_hook=True), output)
            self._raise_if_failed(what, " ".join(words), ended, output)

    def _open_setup_log(self, on_line: Callable[[str], None] | None = None) -> CommandOutputFile:
        append = self._has_log
        self._has_log = True
        return CommandOutputFile(self._home.folder / "logs" / f"{self.folder.name}.setup.log", on_line, append=append)

    async def _run_setup_command(self, command: PreparedCommand, output: CommandOutputFile) -> CommandExit:
        held = [self._agent.lock] if self._agent and self._agent.lock is not None else []
        async with AgentRunLock(self._home.folder, self._clock).hold_for_run() if self._agent else nullcontext():
            return await run_command(
                command, output=output, seconds=SETUP_TIMEOUT_SECONDS, clock=self._clock, pass_fds=held
            )

    def _create_git_runner(self, *, downloads: bool = False) -> Git:
        """Return a ``Git`` that runs in the workspace's sandbox.

        With ``downloads``, git can use the user's credentials, which the sandbox would otherwise hide.
        """
        wrapper = self._sandbox.build_download_wrapper() if downloads else self._sandbox.build_git_wrapper()
        return Git(self.folder, wrapper, build_author_variables(self.record.author))

    def _raise_if_failed(self, what: str, script: str, ended: CommandExit, output: CommandOutputFile) -> None:
        if ended.succeeded:
            return
        tail = output.read_sanitized_tail() or "it printed nothing"
        message = f"{what} {ended} (all output: {output.path}):\n{tail}{self.explain_failure(output)}"
        if (cause := classify_setup_failure(script, ended, output.read_raw_tail())) is SetupFailureCause.PROJECT:
            raise SetupFailed(message)
        if cause is SetupFailureCause.UNKNOWN:
            raise SetupFailureUnexplained(message, ADVICE_BY_SETUP_FAILURE[cause])
        raise SetupInterrupted(f"{message}\n{ADVICE_BY_SETUP_FAILURE[cause]}")

    @contextmanager
    def _convert_to_repository_error(self, what: str) -> Iterator[None]:
        """Convert errors of the disk, and of a damaged ``cluster.toml``, into a ``RepositoryError``."""
        try:
            yield
        except (OSError, ValueError) as error:
            why = (
                "the disk is full; free some disk space"
                if getattr(error, "errno", None) in _DISK_FULL_ERRNOS
                else error
            )
            raise RepositoryError(f"the workspace {self.folder} {what}: {why}") from None
