"""Makes the workspaces of one repository, and finds those that exist.

ROOT/REPOSITORY-DIGITS/agents/NAME/TASK.N           attempt N at a task
ROOT/REPOSITORY-DIGITS/agents/NAME/review-TASK.N    a review
ROOT/REPOSITORY-DIGITS/_checks/PURPOSE.N            a check, a trial merge, or the hooks of the gate
ROOT/REPOSITORY-DIGITS/_caches/                     what is kept between checks (checks/caches.py)
ROOT/REPOSITORY-DIGITS/_packages/                   what package managers have downloaded (tool_caches.py)
ROOT/REPOSITORY-DIGITS/_prepared/                   what the setup has made (prepared.py)
"""

import os
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cached_property
from itertools import count
from pathlib import Path

from cluster.agents.interfaces import AgentIdentity, SandboxMode
from cluster.agents.workspace.folders import delete_folders
from cluster.agents.workspace.location import choose_workspace_root
from cluster.agents.workspace.records import WorkspaceRecord, WorkspaceRecordStore
from cluster.agents.workspace.resume import EarlierWork
from cluster.agents.workspace.sandbox.mode import require_working_sandbox
from cluster.agents.workspace.source import SourceRepository
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.command import MERGER_NAME
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import try_lock_file
from swoosh.hashing import is_commit
from swoosh.state import TaskRules

_CHECKS_FOLDER_NAME = "_checks"
"""Names the folder that holds the workspaces of checks.

The name is not a valid agent name, so it cannot collide with an agent's folder.
"""
_WORKSPACE_NAME_PATTERN = re.compile(r"[a-z]+\.\d+(?:\.scratch|\.private)?")


class WorkspaceFactory:
    """Creates and finds the workspaces of the repository ``home``.

    If ``root`` is given, an agent's new workspaces are created in ``root/NAME`` instead of the default location, where
    NAME is the agent's name.
    """

    def __init__(self, home: RepositoryHome, clock: Clock, sandbox: SandboxMode, *, root: Path | None = None) -> None:
        self.home = home
        self.clock = clock
        self.sandbox = sandbox
        self._root = root
        self._is_sandbox_tried = False
        self.records = WorkspaceRecordStore(home)
        self._made: dict[Path, GitWorkspace] = {}

    @cached_property
    def root(self) -> Path:
        """Return the folder below which new workspaces are created.

        Raises:
            RepositoryError: no such folder can be written.
        """
        return self._root.resolve() if self._root else choose_workspace_root(self.home)

    async def create_attempt_workspace(
        self, agent: AgentIdentity, task: str, number: int, base: str, earlier: EarlierWork | None, rules: TaskRules
    ) -> GitWorkspace:
        """Create a workspace in which an agent works on a task."""
        async with self._allocate_workspace(agent, task, number, base) as workspace:
            await workspace.create_on_disk(earlier)
            await workspace.start_attempt(task, earlier, rules)
        return workspace

    async def open_review(self, agent: AgentIdentity, task: str, commit: str, rules: TaskRules) -> GitWorkspace:
        """Create a workspace in which an agent reviews ``commit``. Changes in that workspace are never saved."""
        async with self._allocate_workspace(agent, f"review-{task}", 1, commit) as workspace:
            await workspace.create_on_disk()
            await workspace.run_checkout_hook_and_setup(rules)
        return workspace

    async def create_agentless_workspace(
        self, purpose: str, commit: str, rules: TaskRules, *, setup: bool = True
    ) -> GitWorkspace:
        """Create a workspace that has no agent and no agent's key, for a check or the submission gate.

        Changes in that workspace are never saved.

        Raises:
            SetupFailed: The setup command failed.
        """
        await self.remove_abandoned_workspaces()
        async with self._allocate_workspace(None, purpose, 1, commit) as workspace:
            await workspace.create_on_disk()
            if setup:
                await workspace.run_setup(rules)
        return workspace

    async def open_existing_workspace(self, record: WorkspaceRecord) -> GitWorkspace:
        """Return the existing workspace that ``record`` describes. The workspace may belong to another process."""
        made = self._made.get(record.folder)
        if made and made.record == record:
            return made
        return GitWorkspace(self.home, self.clock, await self._read_source_repository(), record)

    async def remove_abandoned_workspaces(self) -> list[str]:
        """Delete the workspaces that have no agent and whose process has ended.

        Return an error message for each workspace that could not be deleted.
        """
        left = []
        for record in self.records:
            if (
                record.agent is None
                and (lock := try_lock_file(self.records.get_lock_file_path(record.folder))) is not None
            ):
                try:
                    await (await self.open_existing_workspace(record)).remove()
                except RepositoryError as error:
                    left.append(str(error))
                finally:
                    os.close(lock)
        return left

    async def remove_files_beside_check_workspaces(self) -> None:
        """Delete the files that checks without a sandbox have written beside their workspaces, such as
        ``../node_modules``.

        Many tools look for settings and packages in parent folders, so these files would affect the next check.
        """
        if strays := [
            each
            for each in (self.root / _CHECKS_FOLDER_NAME).glob("*")
            if not _WORKSPACE_NAME_PATTERN.fullmatch(each.name)
        ]:
            await delete_folders(*strays)

    @asynccontextmanager
    async def _allocate_workspace(
        self, agent: AgentIdentity | None, name: str, first: int, commit: str
    ) -> AsyncIterator[GitWorkspace]:
        """Choose a folder for a new workspace, and yield the workspace object.

        The ``async with`` block must create the workspace on disk.

        If the block fails or is cancelled, remove the workspace completely.
        """
        if not self._is_sandbox_tried:
            await require_working_sandbox(self.sandbox)
            self._is_sandbox_tried = True
        source = await self._read_source_repository()
        if agent is None:  # what is checked must be what every clone gets
            source = source.copy_without_replace_refs()
        if not is_commit(commit):
            commit = await source.git("rev-parse", "--verify", "--end-of-options", f"{commit}^{{commit}}")
        try:
            folder, lock = self._reserve_free_workspace_folder(agent, name, first)
        except OSError as error:
            raise RepositoryError(f"no workspace can be made in {self.root}: {error}") from None
        owner, author = (agent.name, agent.public_name) if agent else (None, MERGER_NAME)
        record = WorkspaceRecord(str(folder), str(self.home.git_folder), commit, self.sandbox, owner, author)
        workspace = self._made[folder] = GitWorkspace(self.home, self.clock, source, record, agent)
        workspace.held.callback(self._made.pop, folder, None)
        if lock is not None:
            workspace.held.callback(os.close, lock)
        try:
            yield workspace
        except BaseException:
            await workspace.remove_ignoring_errors()
            raise

    def _reserve_free_workspace_folder(
        self, agent: AgentIdentity | None, name: str, first: int
    ) -> tuple[Path, int | None]:
        """Find the first unused workspace folder ``NAME.N``, counting from ``first``.

        Return the folder and the descriptor of a lock on it.

        The descriptor is None for an agent's workspace, which the agent's name already reserves. Some numbers may be
        taken by workspaces with unsaved work.
        """
        if self._root:
            self.root.mkdir(parents=True, exist_ok=True)
            (self.root / ".gitignore").write_text("*\n")
        agents_folder = self.root if self._root else self.root / "agents"
        parent = agents_folder / agent.name if agent else self.root / _CHECKS_FOLDER_NAME
        for number in count(first):
            folder = parent / f"{name}.{number}"
            if self.records.has_record(folder) or any(
                os.path.lexists(f"{folder}{end}") for end in ("", ".scratch", ".private")
            ):
                continue
            if agent:
                return folder, None
            self.home.folder.mkdir(mode=0o700, exist_ok=True)
            if (lock := try_lock_file(self.records.get_lock_file_path(folder))) is not None:
                return folder, lock
        raise AssertionError

    async def _read_source_repository(self) -> SourceRepository:
        return await SourceRepository.read(self.home.top, self.home.git_folder)
