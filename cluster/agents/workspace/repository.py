"""The user's repository as the drivers see it: ``Repository``, implemented with real git."""

from __future__ import annotations

import os
import platform
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.branches import Branches, rework_branch, task_branch, task_branch_patterns
from cluster.agents.git.command import AGENT_EMAIL_SUFFIX, Git, GitError
from cluster.agents.git.dependencies import commit_dependencies, find_own_change_base
from cluster.agents.git.remote import AccessRefused, ContentRefused, NotPushed, RefUpdate
from cluster.agents.interfaces import (
    AgentIdentity,
    ForgeHistory,
    GateRefusal,
    MergeMissing,
    RemoteUnavailable,
    RepositoryError,
    SavedWork,
    Submission,
    SubmissionDiff,
)
from cluster.agents.names import try_lock_name
from cluster.agents.policy.merging.target import lacks_merge, start_branches
from cluster.agents.policy.submissions.pushes import ALL_PATHS, Scan
from cluster.agents.policy.text import SHORT, one_line
from cluster.agents.workspace import resources
from cluster.agents.workspace.discarded import Discarded
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate import gate
from cluster.agents.workspace.old_worktrees import OldWorktree, old_worktrees
from cluster.agents.workspace.pull_request_branch import stacked, unpushed
from cluster.agents.workspace.records import Record
from cluster.agents.workspace.resume import choose_earlier, choose_for_forge
from cluster.agents.workspace.transfer import saved_ref
from cluster.agents.workspace.unpushed import OwnersWork, UnpushedWork
from cluster.agents.workspace.workspace import GitWorkspace
from swoosh.state import TaskRules
from swoosh.text import legible

DIFF_BYTES_MAX = 4 << 20


class GitRepository:
    """Implements ``Repository``, where the methods are described."""

    def __init__(self, workspaces: Workspaces) -> None:
        self._workspaces, self._home = workspaces, workspaces.home
        self._branches = Branches(self._home.git_folder, self._home.remote)
        self._git, self._discarded = Git(self._home.top), Discarded(self._branches)

    async def base(self, rules: TaskRules) -> str:
        """The commit on which new work begins: that of the target, else of the base branch, else the user's HEAD."""
        names = start_branches(rules)
        return await self._base_among(await self._branches.tips(*names) if names else {}, rules)

    async def open(
        self,
        agent: AgentIdentity,
        task: str,
        number: int,
        rules: TaskRules,
        discarded: Sequence[str] = (),
        history: ForgeHistory | None = None,
        bases: Sequence[str] = (),
    ) -> GitWorkspace:
        """A workspace for an attempt, with the earlier work on the task."""
        await self._save_other_workspaces(task)
        tips = await self._branches.tips(*start_branches(rules), *task_branch_patterns(task))
        base = await self._base_among(tips, rules)
        own, kept = task_branch(task), task_branch_patterns(task)[1].removesuffix("*")
        work = {name: commit for name, commit in tips.items() if name == own or name.startswith(kept)}
        work = await self._with_unpushed(
            task, work, rework_branch(task) if history and history.delivered else own, base
        )
        discarded = await self._discarded.note(discarded)
        if history is None:
            earlier = await choose_earlier(self._branches, task, work, base, discarded, bases)
        else:
            for other, merge in history.merges.items():
                if not await self._branches.contains(base, merge):
                    raise MergeMissing(lacks_merge(rules, other, merge))
            if history.dependencies:
                base = await commit_dependencies(self._branches, base, history.dependencies)
            earlier = await choose_for_forge(self._branches, task, work, base, discarded, history, rules.base)
        return await self._workspaces.open_attempt(agent, task, number, base, earlier, rules)

    async def open_review(self, agent: AgentIdentity, task: str, commit: str | None, rules: TaskRules) -> GitWorkspace:
        """A workspace with the files of ``commit``, or else of the target."""
        if commit:
            await self._get(commit, *task_branch_patterns(task))
        return await self._workspaces.open_review(agent, task, commit or await self.base(rules), rules)

    async def adopt(self, revision: str, rules: TaskRules) -> SavedWork:
        """A commit of the user's repository, as if it had been saved from a workspace."""
        commit = await self._git.resolve(f"{revision}^{{commit}}")
        if commit is None:
            raise RepositoryError(f"the repository has no commit {one_line(revision)}; commit your work, and name that")
        base = await self._branches.merge_base(await self.base(rules), commit)
        await self._git("update-ref", f"refs/swoosh/adopted/{commit}", commit)
        return SavedWork(
            base, commit, commit, await self._git("rev-parse", f"{commit}^{{tree}}"), changed=commit != base
        )

    async def gate(
        self,
        agent: AgentIdentity,
        task: str,
        saved: SavedWork,
        title: str,
        rules: TaskRules,
        pushed: str | None = None,
        body: str = "",
    ) -> Submission | GateRefusal:
        """Inspect saved work, and make the submission.

        Discarded and unpushed work is looked for first: if the gate made one commit of it all, no merger could
        recognize it.
        """
        if back := await self._discarded.brought_back(saved.head, saved.base, rules.base):
            reason = (
                f"the work contains commit {back[0][:SHORT]}, which was discarded from the target; "
                "do the task on the target as it is now, and do not merge or check out older branches"
            )
            return GateRefusal((reason,))
        if rules.delivery and (private := await self._unpushed(saved, rules, pushed)):
            reason = (
                f"the work contains commit {private[0][:SHORT]} of the user's own {rules.base}, which is not pushed; "
                "do the task on the commit that was checked out, and do not merge or check out other branches"
            )
            return GateRefusal((reason,))
        result = await gate(self._workspaces, agent, task, saved, title, rules, body)
        if pushed is None or isinstance(result, GateRefusal):
            return result
        commit = await stacked(self._branches, result.commit, pushed, saved.base, agent.public_name)
        await self._git("update-ref", saved_ref(task, commit), commit)
        return replace(result, commit=commit)

    async def publish(
        self,
        task: str,
        saved: SavedWork,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
        protected: Sequence[str] = ALL_PATHS,
    ) -> str | None:
        """Put the submission, or else the snapshot, on a branch, and the strays on branches of their own."""
        commit, scan = submission.commit if submission else saved.snapshot, Scan(protected, [saved.base])
        strays = [await self._keep_stray(task, stray, scan) for stray in saved.strays]
        if not submission and not saved.changed:
            return next(filter(None, strays), None)
        work, here = OwnersWork(commit, saved.snapshot), UnpushedWork(self._branches, task)
        note_published = partial(self._git, "update-ref", _published_ref(task, saved.snapshot), saved.snapshot)
        try:
            if owner:
                branch = await self._keep(task, work, scan, rework=rework, is_submission=submission is not None)
            else:
                branch = await self._branches.publish_on_kept_branch(task, commit, scan)
        except NotPushed as error:
            if not (submission and isinstance(error, ContentRefused)):  # its agent goes on, in the same workspace
                await (here.keep(work) if owner else here.keep_separately(commit))
                await note_published()
            if isinstance(error, AccessRefused):  # that may have come before the scan, whose findings matter more
                await self._branches.shared.scan_updates([RefUpdate(f"refs/heads/{task_branch(task)}", commit)], scan)
            raise
        await note_published()
        return branch

    async def push(self, task: str, commit: str, scan: Scan, *, rework: bool) -> str | None:
        """Put a submission that has waited for its push on the task's branch."""
        if not (self._home.remote and await self._branches.has_commit(commit)):
            return None
        work, _ = await UnpushedWork(self._branches, task).read()
        work = work if work and work.commit == commit else OwnersWork(commit, commit)
        return await self._keep(task, work, scan, rework=rework, is_submission=True)

    @property
    def machine(self) -> str:
        """The host, and the folder of the repository."""
        return legible(f"{platform.node()}:{self._home.top}")

    async def _keep(self, task: str, work: OwnersWork, scan: Scan, *, rework: bool, is_submission: bool) -> str:
        branch = await self._branches.publish_task_work(task, work.commit, scan, snapshot=work.snapshot, rework=rework)
        if self._home.remote:
            await UnpushedWork(self._branches, task).note_pushed(work)
        if is_submission:
            await self._delete_superseded(task, work.snapshot, branch)
        return branch

    async def _keep_stray(self, task: str, commit: str, scan: Scan) -> str | None:
        """The branch with a stray commit; None if it stays on this machine. It must not hold up the other work."""
        try:
            return await self._branches.publish_on_kept_branch(task, commit, scan)
        except NotPushed:
            await UnpushedWork(self._branches, task).keep_separately(commit)
            return None

    async def _with_unpushed(self, task: str, work: dict[str, str], own: str, base: str) -> dict[str, str]:
        """The ``work`` on a task's branches, with that which only this machine has.

        What its owner has left here takes the place of the branch ``own``, unless the task has moved on without it.
        """
        left, others = await UnpushedWork(self._branches, task).read() if self._home.remote else (None, {})
        if left is None:
            return work | others
        as_other = {left.commit[:SHORT]: left.commit}
        if tip := work.get(own):
            is_newest = any([await self._branches.contains(each, tip) for each in (left.commit, left.snapshot)])
        else:
            is_newest = await choose_earlier(self._branches, task, as_other, base) is not None
        return work | others | ({own: left.commit} if is_newest else as_other)

    async def change(self, commit: str, branch: str, rules: TaskRules) -> SubmissionDiff:
        """What a submission changes."""
        await self._get(commit, *filter(None, [branch]))
        tip = await self.base(rules)
        since = await find_own_change_base(self._branches, rules, tip, commit) or await self._branches.merge_base(
            tip, commit
        )
        files = await self._git.read_entries("diff-tree", "-r", "-z", "--name-only", "--no-renames", since, commit)
        addresses = (await self._git("log", "--format=%ae%n%ce", f"{since}..{commit}", "--")).split("\n")
        authors = sorted(
            {each.removesuffix(AGENT_EMAIL_SUFFIX) for each in addresses if each.endswith(AGENT_EMAIL_SUFFIX)}
        )
        return SubmissionDiff(
            since, tuple(map(legible, files)), await self._diff(since, commit), tuple(map(legible, authors))
        )

    async def recover(self, agents: Sequence[AgentIdentity]) -> list[str]:
        """Save, publish and delete the workspaces that these agents, and any that no longer run, have left behind."""
        left, own = await self._workspaces.remove_abandoned(), {agent.name for agent in agents}
        for found in self._agents_workspaces():
            with self._reserved(found.agent, own) as is_abandoned:
                try:
                    if is_abandoned:
                        await self._recover(found)
                except (RepositoryError, OSError) as error:
                    left.append(f"{found.folder} is left: {error}")
        return left

    def shortage(self) -> str | None:
        """Why no attempt should start now, if disk space or memory is low."""
        try:
            return resources.shortage([self._workspaces.root, self._home.git_folder])
        except RepositoryError as error:
            return str(error)

    async def _base_among(self, tips: Mapping[str, str], rules: TaskRules) -> str:
        commit = next((tips[name] for name in start_branches(rules) if name in tips), None)
        if commit is None and rules.delivery and self._home.remote:  # HEAD may have commits that are not pushed
            raise RepositoryError(f"{self._home.remote} has no branch {rules.base} for agents to begin on; push it")
        commit = commit or await self._git.resolve("HEAD")
        if commit is None:
            raise RepositoryError(f"{self._home.top} has no commit yet; make one with `git commit --allow-empty`")
        return commit

    async def _unpushed(self, saved: SavedWork, rules: TaskRules, pushed: str | None) -> list[str]:
        """The user's unpushed commits in the work, unless they are the work: a person may hand in their own commit."""
        if saved.head == saved.base:
            return []
        known = [saved.base, *filter(None, [pushed])]
        with suppress(AccessRefused):  # finished work is handed in even so
            known.insert(0, await self.base(rules))
        is_adopted = await self._git.resolve(f"refs/swoosh/adopted/{saved.head}")
        found = await unpushed(self._branches, saved.head, rules.base, known)
        return [each for each in found if not (is_adopted and each == saved.head)]

    async def _get(self, commit: str, *branches: str) -> None:
        """Make sure that a commit is here. If it is not, these branches of the remote are fetched."""
        wanted = f"{commit}^{{commit}}"
        if await self._git.resolve(wanted):
            return
        if branches:
            await self._branches.tips(*branches)
        if not await self._git.resolve(wanted):
            advice = (
                "push it to the remote" if self._home.remote else "machines share work by `git config swoosh.remote`"
            )
            raise RepositoryError(f"commit {commit[:SHORT]} is not in this repository; {advice}")

    async def _diff(self, since: str, commit: str) -> str:
        with TemporaryDirectory() as folder:
            file = Path(folder, "diff")
            await self._git("-c", "core.quotePath=false", "diff-tree", "-p", "-M", f"--output={file}", since, commit)
            with file.open("rb") as diff:
                text = diff.read(DIFF_BYTES_MAX).decode(errors="replace")
                return text + ("\n[The rest of the diff is cut off.]\n" if diff.read(1) else "")

    async def _delete_superseded(self, task: str, snapshot: str, spared: str) -> None:
        """Delete the kept branches that a submitted snapshot contains. Its own ref keeps their commits."""
        with suppress(GitError):  # the remote may allow nobody to delete branches
            for branch, commit in (await self._branches.tips(task_branch_patterns(task)[1])).items():
                if branch != spared and await self._branches.contains(snapshot, commit):
                    await self._branches.move(branch, "", commit)

    # --- workspaces that their agents cannot save ---------------------------------------------------------------------

    def _agents_workspaces(self) -> list[Record | OldWorktree]:
        return [*(each for each in self._workspaces.records if each.agent), *old_worktrees(self._home)]

    @contextmanager
    def _reserved(self, agent: str | None, own: set[str]) -> Iterator[bool]:
        """Whether no program of this agent can be running. If so, none starts during the block."""
        lock = None if agent is None or agent in own else try_lock_name(self._home.folder / "agents", agent)
        try:
            yield agent in own or lock is not None
        finally:
            if lock is not None:
                os.close(lock)

    async def _recover(self, found: Record | OldWorktree) -> None:
        if isinstance(found, Record):  # its agent may have gone on between the listing and the lock
            folder = found.folder
            if not (now := [each for each in self._workspaces.records if each.folder == folder]):
                return
            found = now[0]
        await self._rescue(found)
        await (found if isinstance(found, OldWorktree) else await self._workspaces.existing(found)).remove()

    async def _save_other_workspaces(self, task: str) -> None:
        """Publish what this machine's workspaces have on a task. One that cannot be read hinders no new attempt."""
        for found in self._agents_workspaces():
            if found.task == task:
                try:
                    await self._rescue(found)
                except RemoteUnavailable:
                    raise
                except (RepositoryError, OSError):
                    continue

    async def _rescue(self, found: Record | OldWorktree) -> None:
        """Put the work in a workspace on kept branches, unless it has been published before."""
        if isinstance(found, OldWorktree):
            for commit in await found.work():
                await self._git("update-ref", saved_ref(found.task, commit), commit)
                await self._keep_stray(found.task, commit, Scan(ALL_PATHS))
        elif found.task and self._workspaces.records.is_live(found.folder):
            saved = await (await self._workspaces.existing(found)).save()
            if await self._git.resolve(_published_ref(found.task, saved.snapshot)):
                saved = replace(saved, changed=False)
            with suppress(NotPushed):  # it is kept on this machine
                await self.publish(found.task, saved, None, owner=False)


def _published_ref(task: str, snapshot: str) -> str:
    """Marks a snapshot that needs no branch any more: it has had one, or a submission was made from it."""
    return f"refs/swoosh/published/{task}/{snapshot}"
