"""Simulates and checks runs in which the remote refuses pushes, and work with a secret stays on its machine.

The real ``TaskAttempt`` and ``SubmissionPusher`` use a repository that withholds and refuses as the real one does. The
checks read the remote's branches themselves, whoever has moved those.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from chaos.simulation.agents.git import split_lines
from chaos.simulation.agents.repository import FakeRepository, FakeWorkspace, find_added_secrets
from chaos.simulation.agents.world import SECRET, Guarantee, World
from chaos.simulation.patching import substitute, wrap_attribute
from cluster.agents.git.remote import (
    PushBanned,
    PushBlockedByScan,
    PushNotCompleted,
    RemoteAccessRefused,
    raise_if_pushes_banned,
)
from cluster.agents.interfaces import AgentIdentity, ResumedWork, SavedWork, Submission
from cluster.agents.policy.submissions.pushes import PushScanOptions, format_approval_requirements, is_ci_file
from cluster.agents.workers.attempt import TaskAttempt
from cluster.git.errors import RepositoryError
from swoosh.approvals import Approvals
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptOutcome, BoardTask, TaskState

REFUSAL = "Authentication failed"
WITHHELD = "submission that was withheld"
WAITED = "submission that waited for the remote"


class ScanningRepository(FakeRepository):
    """Pushes no new secret or CI file, and nothing in a quarantine or while the remote refuses."""

    def __init__(self, world: World, *parts: Any) -> None:
        super().__init__(*parts)
        self._world = world
        self._ban: PushBanned | None = None

    async def _reach_branches(self) -> None:
        await super()._reach_branches()
        try:
            if self.clone.asks_before_pushing:
                await raise_if_pushes_banned()
            self._ban = None
        except PushBanned as error:
            self._ban = error

    async def open(self, agent: AgentIdentity, task: str, number: int, *more: Any, **named: Any) -> FakeWorkspace:
        workspace = await super().open(agent, task, number, *more, **named)
        left = self.clone.refs.get(_format_unpushed_ref(task))
        if left is None or (workspace.resumed and not self._objects.has_ancestor(left, workspace.resumed.commit)):
            return workspace
        self.clone.workspaces.remove(workspace)
        files, conflicts = self._objects.apply_change(workspace.base, left)
        return FakeWorkspace(self, agent, task, workspace.base, files, ResumedWork(left, conflicts), number)

    async def publish_work_on_branch(
        self, task: str, saved: SavedWork, submission: Submission | None, **how: Any
    ) -> str | None:
        await self._reach_branches()
        if not (submission or saved.changed or saved.strays):
            return None
        try:
            self._raise_if_push_refused(*saved.strays, submission.commit if submission else saved.snapshot)
        except PushNotCompleted:
            self.clone.refs[_format_unpushed_ref(task)] = saved.snapshot
            raise
        branch = super()._publish_now(task, saved, submission, owner=how["owner"])
        if branch:
            self._world.on_push(self.clone.branches[branch])
        if how["owner"] and branch:
            self.clone.refs.pop(_format_unpushed_ref(task), None)
        await self.pause()
        return branch

    def _publish_now(self, task: str, saved: SavedWork, submission: Submission | None, *, owner: bool) -> str | None:
        """Push the work of another workspace if that is allowed. Otherwise it stays on its private ref."""
        with suppress(PushNotCompleted):
            self._raise_if_push_refused(*saved.strays, saved.snapshot)
            if branch := super()._publish_now(task, saved, submission, owner=owner):
                self._world.on_push(self.clone.branches[branch])
            return branch
        return None

    async def push_delayed_submission(
        self, task: str, commit: str, scan: PushScanOptions, *, rework: bool
    ) -> str | None:
        await self._reach_branches()
        if commit not in self.clone.refs.values():
            return None
        self._raise_if_push_refused(*{commit}.difference(scan.cleared))
        branches = self.clone.branches
        own = f"swoosh/tasks/{task}"
        if (old := branches.get(own, commit)) != commit:
            branches[f"swoosh/kept/{task}/{old[:10]}"] = old
        branches[own] = commit
        self._world.on_push(commit)
        self.clone.refs.pop(_format_unpushed_ref(task), None)
        await self.pause()
        return own

    def _raise_if_push_refused(self, *commits: str) -> None:
        published = self._find_forbidden_content(list(self.clone.branches.values()))
        secrets, workflows = (
            new - old for new, old in zip(self._find_forbidden_content(commits), published, strict=True)
        )
        if reasons := format_approval_requirements(secrets, ci_files=(path for path, _ in workflows)):
            raise PushBlockedByScan("nothing was pushed", reasons)
        if self._ban:
            raise self._ban
        if self._world.now < self._world.refuses_pushes_until:
            raise RemoteAccessRefused(REFUSAL, REFUSAL)

    def _find_forbidden_content(self, tips: Sequence[str]) -> tuple[set[tuple[str, str]], ...]:
        """Return the secrets in these commits and their ancestors, and the versions of CI files."""
        files = {
            item for commit in self._objects.find_reachable(*tips) for item in self._objects.read_files(commit).items()
        }
        secrets = {found for path, content in files for found in find_added_secrets({}, {path: content})}
        return secrets, {(path, str(content)) for path, content in files if is_ci_file(path)}


def _format_unpushed_ref(task: str) -> str:
    return f"refs/swoosh/unpushed/{task}"


def _find_files_with_secret(world: World, tips: Sequence[str]) -> set[str]:
    """Return the files with the secret in these commits or their ancestors. Each task writes it to its own file."""
    trees = (world.objects.read_files(each) for each in world.objects.find_reachable(*tips))
    return {path for files in trees for path, content in files.items() if SECRET in split_lines(content)}


class PushChecks:
    """Checks the pushes of one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._report_violation = report_violation
        self._person = world.context.client_keys["operator"].principal
        self._allowed: set[str] = set()
        self.seen: set[str] = set()

    def on_entry(self, before: BoardSnapshot) -> None:
        """Check the board and the remote after an entry of the log."""
        world = self._world
        if not world.scans_pushes:
            return
        for name, task in world.board.tasks.items():
            is_approved = task.state == TaskState.ACCEPTED and self._person in task.verdicts
            if is_approved or (task.unpushed and task.unpushed.allowed):
                self._allowed |= _find_files_with_secret(world, [task.commit])
            if task.awaited_push:
                self.seen.add(WITHHELD if task.is_withheld else WAITED)
            is_pushed = not task.unpushed and before.tasks.get(name, task).awaited_push
            if is_pushed and task.commit not in world.objects.find_reachable(*world.branches.values()):
                self._report_violation(Guarantee.NOTHING_LOST, f"{name} counts as pushed, and is on no branch")
            last = task.ended_claim
            if last and last.outcome == AttemptOutcome.UNAVAILABLE and last.reason.startswith(REFUSAL):
                self._report_violation(
                    Guarantee.PROGRESS, f"an agent must do {name} again, only because its push was refused"
                )
        if published := _find_files_with_secret(world, list(world.branches.values())) - self._allowed:
            self._report_violation(
                Guarantee.SECRETS_STAY, f"the remote has the secret in {min(published)}, and nobody allowed it"
            )


# --- planted bugs -----------------------------------------------------------------------------------------------------


def push_withheld_work() -> None:
    """Plant a bug: each submission that waits for its push counts as allowed."""
    substitute(BoardTask, "is_push_allowed", property(lambda task: task.awaited_push is not None))
    substitute(Approvals, "is_push_allowed", lambda *_: True)


def redo_refused_work() -> None:
    """Plant a bug: a refused push ends the attempt, as any other error of the repository does."""

    def make_patch(original: Any) -> Any:
        async def publish(self: TaskAttempt, saved: SavedWork, submission: Submission | None = None) -> str | None:
            branch: str | None = await original(self, saved, submission)
            if submission and REFUSAL in (self.unpushed_reason or ""):
                raise RepositoryError(REFUSAL)
            return branch

        return publish

    wrap_attribute(TaskAttempt, "publish_on_task_branch", make_patch)
