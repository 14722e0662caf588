"""Implements ``Repository`` and ``Workspace`` in memory. tests/agents/workspace/test_contract.py checks them.

Each call takes some virtual time and then takes effect at once, so a process can be killed or cancelled between any two
calls. The gate applies the real rules of ``policy/submissions/gate_rules.py``. Hooks, setup commands and the sandbox
are left out, and pull_workspaces.py adds pull requests.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from chaos.simulation.agents.git import GitObjects, Link, Refs, Tree, list_added_lines, list_changed_paths
from cluster.agents.interfaces import (
    NO_GRANT,
    AgentIdentity,
    ApplicationEnvironment,
    GateRefusal,
    PreparedCommand,
    PullRequestHistory,
    RemoteUnavailable,
    ResumedWork,
    SandboxGrant,
    SavedWork,
    SetupFailed,
    Submission,
    SubmissionDiff,
)
from cluster.agents.policy.merging.forgotten_merges import TaskMerge
from cluster.agents.policy.merging.target import list_attempt_start_branches
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.submissions.gate_rules import FileChange, GateProjectFacts, TreeEntryKind
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.agents.workspace.records import WorkspaceSubmissionRecord
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.errors import RepositoryError
from swoosh.state import TaskRules

IGNORED = "data/"
"""Git ignores this folder in the user's checkout."""
DISK_FULL_MESSAGE = "No space left on device; delete something"


@dataclass
class Clone:
    """Holds the user's repository on one machine, with its workspaces. It outlives the processes that use it.

    Attributes:
        branches: the branches of the remote that all machines share, or the clone's own if there is no remote.
        number: the number of its machine.
        refs: SWOOSH's private refs, which keep all saved work.
        running: the names of the agents that currently have a process.
        is_local: mergers use no remote. Only then do ``checked_out`` and ``reflogs`` matter.
        reflogs: the commits at which each branch has been.
        fetched: the commits that its mergers have fetched or written.
        merger: the repository of the merger that holds the lock.
        on_remove: is called with each workspace that is about to be deleted.
        on_publish: is called with each task and commit that somebody publishes as the task's owner.
        on_review: is called with each workspace that is created for a review.
        asks_before_pushing: each push asks about a quarantine, as real ones do. Other runs save these requests.
    """

    objects: GitObjects
    branches: Refs
    number: int = 0
    refs: Refs = field(default_factory=dict)
    workspaces: list[FakeWorkspace] = field(default_factory=list)
    running: set[str] = field(default_factory=set)
    is_local: bool = False
    checked_out: str = "main"
    reflogs: dict[str, list[str]] = field(default_factory=dict)
    fetched: set[str] = field(default_factory=set)
    merger: object = None
    on_remove: Callable[[FakeWorkspace], None] = lambda _: None
    on_publish: Callable[[str, str], None] = lambda _task, _commit: None
    on_review: Callable[[FakeWorkspace], None] = lambda _: None
    asks_before_pushing: bool = False
    is_remote_away: bool = False
    is_disk_full: bool = False
    is_disk_low: bool = False
    is_setup_broken: bool = False

    def save_on_private_ref(self, commit: str) -> str:
        """Put a commit on a private ref, and return it."""
        self.refs[f"refs/swoosh/{commit}"] = commit
        return commit

    def get_start_commit(self, rules: TaskRules) -> str:
        """Return the commit on which new work begins."""
        return next(self.branches[name] for name in list_attempt_start_branches(rules) if name in self.branches)

    def list_task_branches(self, task: str) -> Refs:
        """Return the branches that have work on a task."""
        own = format_own_branch(task)
        kept = _format_kept_branch(task, "")
        return {name: tip for name, tip in self.branches.items() if name == own or name.startswith(kept)}


@dataclass(eq=False)
class FakeWorkspace:
    """Simulates a workspace. Agents change ``files``, and call ``stash``. A review's workspace is never saved."""

    repository: FakeRepository
    agent: AgentIdentity
    task: str
    base: str
    files: dict[str, str | Link]
    resumed: ResumedWork | None = None
    number: int = 0
    is_review: bool = False
    strays: tuple[str, ...] = ()
    caches: tuple[Path, ...] = ()
    offline_variables: dict[str, str] = field(default_factory=dict)
    replaced_settings: tuple[str, ...] = ()
    application: ApplicationEnvironment = field(default_factory=ApplicationEnvironment)

    def __post_init__(self) -> None:
        self._clone = self.repository.clone
        self._began_with = dict(self.files)
        self._submitted: WorkspaceSubmissionRecord | None = None
        self._clone.workspaces.append(self)

    @property
    def folder(self) -> Path:
        return Path("workspaces", self.agent.name, f"{self.task}.{self.number}")

    @property
    def scratch_folder(self) -> Path:
        return self.folder.with_suffix(".scratch")

    def command(self, words: Sequence[str], *, grant: SandboxGrant = NO_GRANT) -> PreparedCommand:
        return PreparedCommand(tuple(words), self.folder, {})

    def read(self, name: str, bytes_max: int) -> bytes | None:
        content = self.files.get(name)
        return content.encode()[:bytes_max] if isinstance(content, str) else None

    def unlink(self, name: str) -> None:
        self.files.pop(name, None)

    async def update_dependencies(self, saved: SavedWork, rules: TaskRules) -> bool:
        return False

    def record_published_submission(self, saved: SavedWork, commit: str) -> None:
        self._submitted = WorkspaceSubmissionRecord(commit, saved.head, saved.snapshot, saved.tree)

    def stash(self) -> None:
        """Move all changes to a commit that is not checked out, as `git stash --include-untracked` does."""
        objects = self._clone.objects
        self.strays += (objects.write_commit(self.files, [self.base], self.agent.public_name, "stash"),)
        self.files = dict(objects.read_files(self.base))

    async def save_work(self) -> SavedWork:
        await self.repository.pause()
        return self.save_now()

    def save_now(self) -> SavedWork:
        """Do what ``save_work`` does, but without a delay, as a part of another call."""
        clone = self._clone
        objects = self._clone.objects
        if clone.is_disk_full:
            raise RepositoryError(DISK_FULL_MESSAGE)
        if self not in clone.workspaces:
            raise RepositoryError(f"{self.folder} is gone")
        files = {path: content for path, content in self.files.items() if not path.startswith(IGNORED)}
        if not (changed := files != self._began_with):
            snapshot = self.resumed.commit if self.resumed else self.base
        elif self._submitted and self._submitted.tree == objects.write_tree(files):
            snapshot = self._submitted.snapshot
        else:
            earlier = [each.commit for each in (self.resumed, self._submitted) if each]
            snapshot = objects.write_commit(files, [self.base, *earlier], self.agent.public_name, "snapshot")
        strays = tuple(map(clone.save_on_private_ref, self.strays))
        return SavedWork(
            self.base, self.base, clone.save_on_private_ref(snapshot), objects.write_tree(files), changed, strays
        )

    async def remove(self) -> None:
        await self.repository.pause()
        self.remove_now()

    def remove_now(self) -> None:
        """Do what ``remove`` does, but without a delay, as a part of another call."""
        if self in self._clone.workspaces:
            self._clone.on_remove(self)
            self._clone.workspaces.remove(self)


class FakeRepository:
    """Simulates a clone, as one process uses it. ``pause`` lets the time of one call pass."""

    def __init__(self, clone: Clone, pause: Callable[[], Awaitable[None]]) -> None:
        self.clone = clone
        self.pause = pause
        self._objects = clone.objects

    async def _reach_branches(self) -> None:
        await self.pause()
        if self.clone.is_remote_away:
            raise RemoteUnavailable("the remote does not answer")

    def _prepare_workspace(self) -> None:
        if self.clone.is_disk_full:
            raise RepositoryError(DISK_FULL_MESSAGE)
        if self.clone.is_setup_broken:
            raise SetupFailed("the setup command failed: the package registry does not answer")

    async def open(
        self,
        agent: AgentIdentity,
        task: str,
        number: int,
        rules: TaskRules,
        discarded: Sequence[str] = (),
        history: PullRequestHistory | None = None,
        bases: Sequence[str] = (),
        start: str | None = None,
    ) -> FakeWorkspace:
        assert history is None, "see FakeForgeRepository"
        await self._before_opening(task)
        tip = self.clone.get_start_commit(rules)
        base = self.clone.save_on_private_ref(start if start and self._objects.has_ancestor(tip, start) else tip)
        done = self._objects.find_reachable(base, *discarded)
        work = {name: tip for name, tip in self.clone.list_task_branches(task).items() if tip not in done}
        if not work:
            return FakeWorkspace(self, agent, task, base, dict(self._objects.read_files(base)), number=number)
        own = work.get(format_own_branch(task))
        newest = max(
            (tip for tip in work.values() if own is None or self._objects.has_ancestor(tip, own)),
            key=list(self._objects.commits).index,
        )
        lost = self._objects.find_reachable(*discarded, *bases) - self._objects.find_reachable(base)
        files, conflicts = (
            self._objects.apply_change if lost & self._objects.find_reachable(newest) else self._objects.merge_commits
        )(base, self.clone.save_on_private_ref(newest))
        others = tuple(name for name, tip in work.items() if not self._objects.has_ancestor(newest, tip))
        return FakeWorkspace(self, agent, task, base, files, ResumedWork(newest, conflicts, others), number)

    async def _before_opening(self, task: str) -> None:
        """Publish what other workspaces of this machine have on a task."""
        await self._reach_branches()
        self._prepare_workspace()
        for other in self.clone.workspaces:
            if other.task == task and not other.is_review:
                self._publish_now(task, other.save_now(), None, owner=False)

    async def open_review(self, agent: AgentIdentity, task: str, commit: str | None, rules: TaskRules) -> FakeWorkspace:
        await self._reach_branches()
        self._prepare_workspace()
        base = self._require_commit(commit or self.clone.save_on_private_ref(self.clone.get_start_commit(rules)))
        workspace = FakeWorkspace(self, agent, task, base, dict(self._objects.read_files(base)), is_review=True)
        self.clone.on_review(workspace)
        return workspace

    async def find_task_merge(self, task: str, rules: TaskRules) -> TaskMerge | None:
        """Return None. The simulated cluster never loses a record, so the board knows of every merge."""
        return None

    async def adopt_commit_as_work(self, revision: str, rules: TaskRules) -> SavedWork:
        await self._reach_branches()
        commit = self.clone.save_on_private_ref(self.clone.branches.get(revision) or self._require_commit(revision))
        return SavedWork(
            self._objects.get_first_parent(commit), commit, commit, self._objects.commits[commit].tree, changed=True
        )

    async def run_submission_gate(
        self,
        agent: AgentIdentity,
        task: str,
        saved: SavedWork,
        title: str,
        rules: TaskRules,
        pushed: str | None = None,
        body: str = "",
    ) -> Submission | GateRefusal:
        await self.pause()
        old, new = self._objects.read_files(saved.base), self._objects.trees[saved.tree]
        changes = [_build_file_change(path, old, new) for path in list_changed_paths(old, new)]
        found = gate_rules.apply_gate_rules(
            changes, GateProjectFacts(protected=rules.protected or (), ignored=[IGNORED])
        )
        if found.refusals:
            return GateRefusal(found.refusals)
        message = gate_rules.build_gate_commit_message(title, task, body)
        commit = self._objects.write_commit(new, [saved.base], agent.public_name, message, dated=True)
        return Submission(
            self.clone.save_on_private_ref(commit),
            f"{len(changes)} files changed",
            found.approval_requirements,
            found.remarks,
            found.changes,
            base=saved.base,
        )

    async def publish_work_on_branch(
        self,
        task: str,
        saved: SavedWork,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
    ) -> str | None:
        await self._reach_branches()
        branch = self._publish_now(task, saved, submission, owner=owner)
        await self.pause()
        return branch

    async def push_delayed_submission(
        self, task: str, commit: str, scan: PushScanOptions, *, rework: bool
    ) -> str | None:
        return None

    @property
    def machine(self) -> str:
        return f"machine-{self.clone.number}"

    def _publish_now(self, task: str, saved: SavedWork, submission: Submission | None, *, owner: bool) -> str | None:
        branches = self.clone.branches
        for stray in saved.strays:
            branches[_format_kept_branch(task, stray)] = stray
        if submission is None and not saved.changed:
            return _format_kept_branch(task, saved.strays[0]) if saved.strays else None
        commit = submission.commit if submission else saved.snapshot
        if not owner:
            branches[_format_kept_branch(task, commit)] = commit
            return _format_kept_branch(task, commit)
        self.clone.on_publish(task, commit)
        included = self._objects.find_reachable(saved.snapshot, commit)
        for name, tip in self.clone.list_task_branches(task).items():
            if name == format_own_branch(task) and tip not in included:
                branches[_format_kept_branch(task, tip)] = tip
            elif submission and tip in included:
                self.clone.save_on_private_ref(branches.pop(name))
        branches[format_own_branch(task)] = commit
        return format_own_branch(task)

    async def read_submission_diff(self, commit: str, branch: str, rules: TaskRules) -> SubmissionDiff:
        await self._reach_branches()
        if branch in self.clone.branches:
            self.clone.save_on_private_ref(self.clone.branches[branch])
        since = self._objects.get_first_parent(self._require_commit(commit))
        old, new = self._objects.read_files(since), self._objects.read_files(commit)
        paths = list_changed_paths(old, new)
        diff = "".join(
            f"+++ b/{path}\n" + "".join(f"+{line}\n" for line in list_added_lines(old.get(path), new.get(path)))
            for path in paths
        )
        return SubmissionDiff(since, tuple(paths), diff, (self._objects.commits[commit].author,))

    async def recover_abandoned_workspaces(self, agents: Sequence[AgentIdentity]) -> list[str]:
        await self.pause()
        in_use = self.clone.running - {agent.name for agent in agents}
        staying = []
        for workspace in [each for each in self.clone.workspaces if each.agent.name not in in_use]:
            try:
                if not workspace.is_review:
                    saved = workspace.save_now()
                    await self._reach_branches()
                    self._publish_now(workspace.task, saved, None, owner=False)
                workspace.remove_now()
            except RepositoryError as error:
                staying.append(f"{workspace.folder} stays: {error}")
        return staying

    def shortage(self) -> str | None:
        return "the disk is nearly full; delete something" if self.clone.is_disk_low else None

    def _require_commit(self, commit: str) -> str:
        """Return the commit. Raise RepositoryError unless this clone has it or can fetch it."""
        if commit not in self._objects.find_reachable(*self.clone.refs.values(), *self.clone.branches.values()):
            raise RepositoryError(f"there is no commit {commit}; push its branch")
        return commit


def format_own_branch(task: str) -> str:
    """Return the name of a task's own branch."""
    return f"swoosh/tasks/{task}"


def _format_kept_branch(task: str, commit: str) -> str:
    return f"swoosh/kept/{task}/{commit[:SHORT_COMMIT_DIGITS]}"


def find_added_secrets(before: Tree, after: Tree) -> set[tuple[str, str]]:
    """Return the path and the rule of each secret that the real scanner finds in the added lines."""
    changes = (_build_file_change(path, before, after) for path in list_changed_paths(before, after))
    return {(change.path, secret.rule) for change in changes for secret in change.lines.secrets}


def _classify_entry(tree: Tree, path: str) -> TreeEntryKind | None:
    if (entry := tree.get(path)) is None:
        return None
    return TreeEntryKind.LINK if isinstance(entry, Link) else TreeEntryKind.FILE


def _build_file_change(path: str, before: Tree, after: Tree) -> FileChange:
    old, new = before.get(path), after.get(path)
    was = _classify_entry(before, path)
    kind = _classify_entry(after, path)
    found = gate_rules.scan("\n".join(list_added_lines(old, new)), "\n".join(list_added_lines(new, old)))
    return FileChange(path, was, kind, found, link=new.target if isinstance(new, Link) else "")
