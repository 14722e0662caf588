"""Runs in which the remote refuses pushes for a while, and work with a secret stays on its machine.

The real ``Attempt`` and ``SubmissionPusher`` act on a repository that withholds and refuses as the real one does. The
checks look at the remote's branches themselves, whoever has moved them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from chaos.simulation.agents.git import lines
from chaos.simulation.agents.repository import FakeRepository, FakeWorkspace
from chaos.simulation.agents.truth import SECRET, Guarantee, World
from chaos.simulation.planting import substitute, wrap
from cluster.agents.git.remote import PushBlockedByScan, PushNotCompleted, RemoteAccessRefused
from cluster.agents.interfaces import AgentIdentity, RepositoryError, ResumedWork, SavedWork, Submission
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.agents.runner.attempt import TaskAttempt
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptOutcome, BoardTask, TaskState

REFUSAL = "Authentication failed"
WITHHELD, WAITED = "submission that was withheld", "submission that waited for the remote"


class ScanningRepository(FakeRepository):
    """Pushes nothing with a secret that the remote lacks, and nothing while the remote refuses."""

    def __init__(self, world: World, *parts: Any) -> None:
        super().__init__(*parts)
        self._world = world

    async def open(self, agent: AgentIdentity, task: str, number: int, *more: Any, **named: Any) -> FakeWorkspace:
        workspace, left = await super().open(agent, task, number, *more, **named), self.clone.refs.get(_unpushed(task))
        if left is None or (workspace.resumed and not self._objects.contains(left, workspace.resumed.commit)):
            return workspace
        self.clone.workspaces.remove(workspace)
        files, conflicts = self._objects.apply(workspace.base, left)
        return FakeWorkspace(self, agent, task, workspace.base, files, ResumedWork(left, conflicts), number)

    async def publish_work_on_branch(
        self, task: str, saved: SavedWork, submission: Submission | None, **how: Any
    ) -> str | None:
        await self._reach_branches()
        try:
            self._check(*saved.strays, submission.commit if submission else saved.snapshot)
        except PushNotCompleted:
            self.clone.refs[_unpushed(task)] = saved.snapshot
            raise
        branch = super()._publish(task, saved, submission, owner=how["owner"])
        if how["owner"] and branch:
            self.clone.refs.pop(_unpushed(task), None)
        await self.pause()
        return branch

    def _publish(self, task: str, saved: SavedWork, submission: Submission | None, *, owner: bool) -> str | None:
        """For the work of other workspaces, which stays on its ref if it is not pushed."""
        with suppress(PushNotCompleted):
            self._check(*saved.strays, saved.snapshot)
            return super()._publish(task, saved, submission, owner=owner)
        return None

    async def push_delayed_submission(
        self, task: str, commit: str, scan: PushScanOptions, *, rework: bool
    ) -> str | None:
        await self._reach_branches()
        if commit not in self.clone.refs.values():
            return None
        self._check(*{commit}.difference(scan.cleared))
        branches, own = self.clone.branches, f"swoosh/tasks/{task}"
        if (old := branches.get(own, commit)) != commit:
            branches[f"swoosh/kept/{task}/{old[:10]}"] = old
        branches[own] = commit
        self.clone.refs.pop(_unpushed(task), None)
        await self.pause()
        return own

    def _check(self, *commits: str) -> None:
        if found := _with_secret(self._world, commits) - _with_secret(self._world, list(self.clone.branches.values())):
            raise PushBlockedByScan("nothing was pushed", [f"it adds what looks like a secret to {min(found)}"])
        if self._world.now < self._world.refuses_pushes_until:
            raise RemoteAccessRefused(REFUSAL, REFUSAL)


def _unpushed(task: str) -> str:
    return f"refs/swoosh/unpushed/{task}"


def _with_secret(world: World, tips: Sequence[str]) -> set[str]:
    """The files that have the secret in these commits or their ancestors. Each task writes it to a file of its own."""
    trees = (world.objects.files(each) for each in world.objects.history(*tips))
    return {path for files in trees for path, content in files.items() if SECRET in lines(content)}


class PushChecks:
    """The checks of such a run. ``broken`` notes a violation."""

    def __init__(self, world: World, broken: Callable[[str, str], None]) -> None:
        self._world, self._broken = world, broken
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
                self._allowed |= _with_secret(world, [task.commit])
            if task.awaited_push:
                self.seen.add(WITHHELD if task.is_withheld else WAITED)
            is_pushed = not task.unpushed and before.tasks.get(name, task).awaited_push
            if is_pushed and task.commit not in world.objects.history(*world.branches.values()):
                self._broken(Guarantee.NOTHING_LOST, f"{name} counts as pushed, and is on no branch")
            last = task.ended_claim
            if last and last.outcome == AttemptOutcome.UNAVAILABLE and last.reason.startswith(REFUSAL):
                self._broken(Guarantee.PROGRESS, f"an agent must do {name} again, only because its push was refused")
        if published := _with_secret(world, list(world.branches.values())) - self._allowed:
            self._broken(
                Guarantee.SECRETS_STAY, f"the remote has the secret in {min(published)}, and nobody allowed it"
            )


# --- planted bugs -----------------------------------------------------------------------------------------------------


def push_withheld_work() -> None:
    """Each submission that waits for its push counts as allowed."""
    substitute(BoardTask, "is_push_allowed", property(lambda task: task.awaited_push is not None))


def redo_refused_work() -> None:
    """A refused push ends the attempt, as any error of the repository does."""

    def make(original: Any) -> Any:
        async def publish(self: TaskAttempt, saved: SavedWork, submission: Submission | None = None) -> str | None:
            branch: str | None = await original(self, saved, submission)
            if submission and REFUSAL in (self.unpushed_reason or ""):
                raise RepositoryError(REFUSAL)
            return branch

        return publish

    wrap(TaskAttempt, "publish_on_task_branch", make)
