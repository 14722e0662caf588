"""Implements ``Repository``, the drivers' interface to the user's repository, with real git."""

import os
import platform
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.branches import (
    SharedBranches,
    build_task_branch_patterns,
    format_rework_branch_name,
    format_task_branch_name,
)
from cluster.agents.git.dependencies import commit_unmerged_dependencies, find_own_change_base
from cluster.agents.git.history import read_commits
from cluster.agents.git.remote import PushBanned, PushContentRefused, PushNotCompleted, RefUpdate, RemoteAccessRefused
from cluster.agents.interfaces import (
    AgentIdentity,
    DependencyMergeMissing,
    GateRefusal,
    PullRequestHistory,
    RemoteUnavailable,
    SavedWork,
    Submission,
    SubmissionDiff,
)
from cluster.agents.names import try_lock_agent_name
from cluster.agents.policy.merging.forgotten_merges import TaskMerge, format_merge_subject
from cluster.agents.policy.merging.target import format_missing_merge_question, list_attempt_start_branches
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.agents.workspace.discarded import DiscardedTargetTips
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate import run_submission_gate
from cluster.agents.workspace.pull_request_branch import (
    find_unpushed_user_commits,
    rebase_submission_onto_pushed_commits,
)
from cluster.agents.workspace.records import WorkspaceRecord
from cluster.agents.workspace.resume import choose_pull_request_work_to_resume, choose_work_to_resume
from cluster.agents.workspace.transfer import format_saved_work_ref
from cluster.agents.workspace.unpushed import TaskOwnerWork, UnpushedWorkRefs
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.common.text import SHORT_COMMIT_DIGITS, to_one_line
from cluster.git.command import AGENT_EMAIL_SUFFIX, Git, GitError
from cluster.git.errors import RepositoryError
from cluster.local_cluster import resources
from swoosh.state import TaskRules
from swoosh.text import replace_unprintable

DIFF_BYTES_MAX = 4 << 20
SEARCHED_COMMITS_MAX = 2_000


class GitRepository:
    """Gives the drivers access to the user's repository, using real git.

    The interface ``Repository`` documents the methods.
    """

    def __init__(self, workspaces: WorkspaceFactory) -> None:
        self._workspaces = workspaces
        self._home = workspaces.home
        self._branches = SharedBranches(self._home.git_folder, self._home.remote)
        self._git = Git(self._home.top)
        self._discarded = DiscardedTargetTips(self._branches)

    async def find_start_commit(self, rules: TaskRules) -> str:
        """Return the commit on which new work begins.

        This is the tip of the target branch if it exists, else the tip of the base branch, else the user's HEAD.
        """
        names = list_attempt_start_branches(rules)
        return await self._choose_start_commit(await self._branches.read_branch_tips(*names) if names else {}, rules)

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
    ) -> GitWorkspace:
        """Create a workspace for an attempt, with the earlier work on the task."""
        await self._publish_work_from_other_workspaces(task)
        tips = await self._branches.read_branch_tips(
            *list_attempt_start_branches(rules), *build_task_branch_patterns(task)
        )
        base = await self._choose_start_commit(tips, rules)
        if start and start != base and await self._branches.has_ancestor(base, start):
            base = start
        own = format_task_branch_name(task)
        kept = build_task_branch_patterns(task)[1].removesuffix("*")
        work = {name: commit for name, commit in tips.items() if name == own or name.startswith(kept)}
        work = await self._include_unpushed_work(
            task, work, format_rework_branch_name(task) if history and history.delivered else own, base
        )
        discarded = await self._discarded.record_discarded_tips(discarded)
        if history is None:
            earlier = await choose_work_to_resume(self._branches, task, work, base, discarded, bases)
        else:
            for other, merge in history.merges.items():
                if not await self._branches.has_ancestor(base, merge):
                    raise DependencyMergeMissing(format_missing_merge_question(rules, other, merge))
            if history.dependencies:
                base = await commit_unmerged_dependencies(self._branches, base, history.dependencies)
            earlier = await choose_pull_request_work_to_resume(
                self._branches, task, work, base, discarded, history, rules.base
            )
        return await self._workspaces.create_attempt_workspace(agent, task, number, base, earlier, rules)

    async def open_review(self, agent: AgentIdentity, task: str, commit: str | None, rules: TaskRules) -> GitWorkspace:
        """Create a workspace for a review, with the files of ``commit``.

        If ``commit`` is None, use the commit on which new work begins, which is usually the tip of the target branch.
        """
        if commit:
            await self._ensure_commit_present(commit, *build_task_branch_patterns(task))
        return await self._workspaces.open_review(agent, task, commit or await self.find_start_commit(rules), rules)

    async def find_task_merge(self, task: str, rules: TaskRules) -> TaskMerge | None:
        """Return the newest merge of ``task`` among the target branch's recent commits, if there is one."""
        tip = (await self._branches.read_branch_tips(rules.target)).get(rules.target) if rules.target else None
        if tip is None:
            return None
        git = Git(self._home.git_folder)
        listed = await git("rev-list", "--first-parent", f"--max-count={SEARCHED_COMMITS_MAX}", "--pretty=oneline", tip)
        tips_since = []
        for line in listed.split("\n"):
            commit, _, subject = line.partition(" ")
            tips_since.append(commit)
            if subject.startswith(format_merge_subject(task)):
                [merge] = await read_commits(git, [commit])
                if len(merge.parents) != 2:
                    return None
                return TaskMerge(merge, await self._branches.find_merge_base(*merge.parents), tips_since)
        return None

    async def adopt_commit_as_work(self, revision: str, rules: TaskRules) -> SavedWork:
        """Wrap the commit ``revision`` of the user's repository as ``SavedWork``, so that it can be submitted like
        work from a workspace.
        """
        commit = await self._git.resolve_revision(f"{revision}^{{commit}}")
        if commit is None:
            raise RepositoryError(
                f"the repository has no commit {to_one_line(revision)}; commit your work, and name that"
            )
        base = await self._branches.find_merge_base(await self.find_start_commit(rules), commit)
        await self._git("update-ref", f"refs/swoosh/adopted/{commit}", commit)
        return SavedWork(
            base, commit, commit, await self._git("rev-parse", f"{commit}^{{tree}}"), changed=commit != base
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
        """Run the submission gate on saved work, and return the submission or the reasons for refusing the work.

        First refuse work that contains commits which were discarded from the target branch, or which the user has not
        pushed. Once the gate has squashed the work into one commit, no merger could recognize those commits.
        """
        if back := await self._discarded.find_reintroduced_commits(saved.head, saved.base, rules.base):
            reason = (
                f"the work contains commit {back[0][:SHORT_COMMIT_DIGITS]}, which was discarded from the target; "
                "do the task on the target as it is now, and do not merge or check out older branches"
            )
            return GateRefusal((reason,))
        if rules.delivery and (private := await self._find_unpushed_user_commits(saved, rules, pushed)):
            reason = (
                f"the work contains commit {private[0][:SHORT_COMMIT_DIGITS]} of the user's own {rules.base}, "
                "which is not pushed; "
                "do the task on the commit that was checked out, and do not merge or check out other branches"
            )
            return GateRefusal((reason,))
        result = await run_submission_gate(self._workspaces, agent, task, saved, title, rules, body)
        if pushed is None or isinstance(result, GateRefusal):
            return result
        commit = await rebase_submission_onto_pushed_commits(
            self._branches, result.commit, pushed, saved.base, agent.public_name
        )
        await self._git("update-ref", format_saved_work_ref(task, commit), commit)
        return replace(result, commit=commit)

    async def publish_work_on_branch(
        self,
        task: str,
        saved: SavedWork,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
    ) -> str | None:
        """Put the submission on a branch, and return the branch's name.

        If there is no submission, use the snapshot of the ``saved`` work instead. Put each commit of ``saved.strays``
        on a separate branch.
        """
        commit = submission.commit if submission else saved.snapshot
        scan = PushScanOptions([saved.base])
        strays = [await self._publish_stray_commit(task, stray, scan) for stray in saved.strays]
        if not submission and not saved.changed:
            return next(filter(None, strays), None)
        work = TaskOwnerWork(commit, saved.snapshot)
        here = UnpushedWorkRefs(self._branches, task)
        note_published = partial(
            self._git, "update-ref", _format_published_snapshot_ref(task, saved.snapshot), saved.snapshot
        )
        try:
            if owner:
                branch = await self._publish_on_task_branch(
                    task, work, scan, rework=rework, is_submission=submission is not None
                )
            else:
                branch = await self._branches.publish_on_kept_branch(task, commit, scan)
        except PushNotCompleted as error:
            if not (submission and isinstance(error, PushContentRefused)):  # its agent goes on, in the same workspace
                await (here.store_owner_work(work) if owner else here.store_other_work(commit))
                await note_published()
            if isinstance(error, RemoteAccessRefused | PushBanned):  # the scan's findings matter more
                await self._branches.shared.raise_if_push_unsafe(
                    [RefUpdate(f"refs/heads/{format_task_branch_name(task)}", commit)], scan
                )
            raise
        await note_published()
        return branch

    async def push_delayed_submission(
        self, task: str, commit: str, scan: PushScanOptions, *, rework: bool
    ) -> str | None:
        """Push the submitted ``commit`` to the task's branch, after an earlier push has failed.

        Return the branch's name. Return None if there is no remote, or if this repository lacks the commit.
        """
        if not (self._home.remote and await self._branches.has_commit(commit)):
            return None
        work, _ = await UnpushedWorkRefs(self._branches, task).read()
        work = work if work and work.commit == commit else TaskOwnerWork(commit, commit)
        return await self._publish_on_task_branch(task, work, scan, rework=rework, is_submission=True)

    @property
    def machine(self) -> str:
        """Return a label for this machine and repository, in the form ``HOST:FOLDER``."""
        return replace_unprintable(f"{platform.node()}:{self._home.top}")

    async def _publish_on_task_branch(
        self, task: str, work: TaskOwnerWork, scan: PushScanOptions, *, rework: bool, is_submission: bool
    ) -> str:
        branch = await self._branches.publish_task_work(task, work.commit, scan, snapshot=work.snapshot, rework=rework)
        if self._home.remote:
            await UnpushedWorkRefs(self._branches, task).mark_as_pushed(work)
        if is_submission:
            await self._delete_superseded_branches(task, work.snapshot, branch)
        return branch

    async def _publish_stray_commit(self, task: str, commit: str, scan: PushScanOptions) -> str | None:
        """Put a ``commit`` that lies outside the task's main work on a separate branch, and return the branch's name.

        If the push fails, store the commit on this machine and return None, since the failure must not hold up the
        other work.
        """
        try:
            return await self._branches.publish_on_kept_branch(task, commit, scan)
        except PushNotCompleted:
            await UnpushedWorkRefs(self._branches, task).store_other_work(commit)
            return None

    async def _include_unpushed_work(self, task: str, work: dict[str, str], own: str, base: str) -> dict[str, str]:
        """Add the task's unpushed work on this machine to ``work``, and return the result.

        ``work`` maps the task's branches to their commits.

        Unpushed work of the task's owner replaces the commit of the branch ``own``, unless the task has moved on
        without that work.
        """
        left, others = await UnpushedWorkRefs(self._branches, task).read() if self._home.remote else (None, {})
        if left is None:
            return work | others
        as_other = {left.commit[:SHORT_COMMIT_DIGITS]: left.commit}
        if tip := work.get(own):
            is_newest = any([await self._branches.has_ancestor(each, tip) for each in (left.commit, left.snapshot)])
        else:
            is_newest = await choose_work_to_resume(self._branches, task, as_other, base) is not None
        return work | others | ({own: left.commit} if is_newest else as_other)

    async def read_submission_diff(self, commit: str, branch: str, rules: TaskRules) -> SubmissionDiff:
        """Return the diff, changed files and authors of a submission."""
        await self._ensure_commit_present(commit, *filter(None, [branch]))
        tip = await self.find_start_commit(rules)
        since = await find_own_change_base(self._branches, rules, tip, commit) or await self._branches.find_merge_base(
            tip, commit
        )
        files = await self._git.read_nul_terminated_entries(
            "diff-tree", "-r", "-z", "--name-only", "--no-renames", since, commit
        )
        addresses = (await self._git("log", "--format=%ae%n%ce", f"{since}..{commit}", "--")).split("\n")
        authors = sorted(
            {each.removesuffix(AGENT_EMAIL_SUFFIX) for each in addresses if each.endswith(AGENT_EMAIL_SUFFIX)}
        )
        return SubmissionDiff(
            since,
            tuple(map(replace_unprintable, files)),
            await self._read_diff_text(since, commit),
            tuple(map(replace_unprintable, authors)),
        )

    async def recover_abandoned_workspaces(self, agents: Sequence[AgentIdentity]) -> list[str]:
        """Save, publish and delete the workspaces that were left behind by ``agents``, or by other agents that no
        longer run. Return a message for each workspace that could not be removed.
        """
        left = await self._workspaces.remove_abandoned_workspaces()
        own = {agent.name for agent in agents}
        for found in self._list_agent_workspaces():
            with self._lock_agent_if_idle(found.agent, own) as is_abandoned:
                try:
                    if is_abandoned:
                        await self._save_work_and_remove_workspace(found)
                except (RepositoryError, OSError) as error:
                    left.append(f"{found.folder} is left: {error}")
        return left

    def shortage(self) -> str | None:
        """Return a message that says why no attempt should start now, if disk space is low or no folder for
        workspaces can be written. Otherwise return None.
        """
        try:
            return resources.describe_disk_shortage([self._workspaces.root, self._home.git_folder])
        except RepositoryError as error:
            return str(error)

    async def _choose_start_commit(self, tips: Mapping[str, str], rules: TaskRules) -> str:
        commit = next((tips[name] for name in list_attempt_start_branches(rules) if name in tips), None)
        if commit is None and rules.delivery and self._home.remote:  # HEAD may have commits that are not pushed
            raise RepositoryError(f"{self._home.remote} has no branch {rules.base} for agents to begin on; push it")
        commit = commit or await self._git.resolve_revision("HEAD")
        if commit is None:
            raise RepositoryError(f"{self._home.top} has no commit yet; make one with `git commit --allow-empty`")
        return commit

    async def _find_unpushed_user_commits(self, saved: SavedWork, rules: TaskRules, pushed: str | None) -> list[str]:
        """Return the commits in the ``saved`` work that the user has made and not pushed.

        Leave out the work's head if it was adopted from the user's repository, since a person may submit their own
        commit.
        """
        if saved.head == saved.base:
            return []
        known = [saved.base, *filter(None, [pushed])]
        with suppress(RemoteAccessRefused):  # finished work is submitted even so
            known.insert(0, await self.find_start_commit(rules))
        is_adopted = await self._git.resolve_revision(f"refs/swoosh/adopted/{saved.head}")
        found = await find_unpushed_user_commits(self._branches, saved.head, rules.base, known)
        return [each for each in found if not (is_adopted and each == saved.head)]

    async def _ensure_commit_present(self, commit: str, *branches: str) -> None:
        """Make sure that ``commit`` is in this repository, and fetch ``branches`` from the remote if it is missing.

        Raise ``RepositoryError`` if the commit is still missing.
        """
        wanted = f"{commit}^{{commit}}"
        if await self._git.resolve_revision(wanted):
            return
        if branches:
            await self._branches.read_branch_tips(*branches)
        if not await self._git.resolve_revision(wanted):
            advice = (
                "push it to the remote" if self._home.remote else "machines share work by `git config swoosh.remote`"
            )
            raise RepositoryError(f"commit {commit[:SHORT_COMMIT_DIGITS]} is not in this repository; {advice}")

    async def _read_diff_text(self, since: str, commit: str) -> str:
        with TemporaryDirectory() as folder:
            file = Path(folder, "diff")
            await self._git("-c", "core.quotePath=false", "diff-tree", "-p", "-M", f"--output={file}", since, commit)
            with file.open("rb") as diff:
                text = diff.read(DIFF_BYTES_MAX).decode(errors="replace")
                return text + ("\n[The rest of the diff is cut off.]\n" if diff.read(1) else "")

    async def _delete_superseded_branches(self, task: str, snapshot: str, spared: str) -> None:
        """Delete the task's branches under ``swoosh/kept/`` that the submitted ``snapshot`` already contains.

        Keep the branch ``spared``.

        The snapshot's own ref keeps their commits reachable.
        """
        with suppress(GitError):  # the remote may allow nobody to delete branches
            for branch, commit in (await self._branches.read_branch_tips(build_task_branch_patterns(task)[1])).items():
                if branch != spared and await self._branches.has_ancestor(snapshot, commit):
                    await self._branches.move_branch_if_unchanged(branch, "", commit)

    # --- workspaces that their agents cannot save ---------------------------------------------------------------------

    def _list_agent_workspaces(self) -> list[WorkspaceRecord]:
        return [each for each in self._workspaces.records if each.agent]

    @contextmanager
    def _lock_agent_if_idle(self, agent: str | None, own: set[str]) -> Iterator[bool]:
        """Yield True if ``agent`` is among the caller's agents ``own``, or if no other process runs that agent.

        In the second case, hold the agent's lock during the block, so that no process starts the agent.
        """
        lock = None if agent is None or agent in own else try_lock_agent_name(self._home.folder / "agents", agent)
        try:
            yield agent in own or lock is not None
        finally:
            if lock is not None:
                os.close(lock)

    async def _save_work_and_remove_workspace(self, found: WorkspaceRecord) -> None:
        # Its agent may have gone on between the listing and the lock.
        current = next((each for each in self._workspaces.records if each.folder == found.folder), None)
        if current is None:
            return
        await self._save_work_to_kept_branches(current)
        workspace = await self._workspaces.open_existing_workspace(current)
        await workspace.remove()

    async def _publish_work_from_other_workspaces(self, task: str) -> None:
        """Publish the work on ``task`` that other workspaces on this machine contain.

        Skip a workspace that cannot be read, so that it does not block a new attempt.
        """
        for found in self._list_agent_workspaces():
            if found.task == task:
                try:
                    await self._save_work_to_kept_branches(found)
                except RemoteUnavailable:
                    raise
                except RepositoryError, OSError:
                    continue

    async def _save_work_to_kept_branches(self, found: WorkspaceRecord) -> None:
        """Save the work in the workspace ``found`` and put it on branches under ``swoosh/kept/``, unless that work
        has been published before.
        """
        if found.task and self._workspaces.records.has_record_not_being_removed(found.folder):
            saved = await (await self._workspaces.open_existing_workspace(found)).save_work()
            if await self._git.resolve_revision(_format_published_snapshot_ref(found.task, saved.snapshot)):
                saved = replace(saved, changed=False)
            with suppress(PushNotCompleted):  # it is kept on this machine
                await self.publish_work_on_branch(found.task, saved, None, owner=False)


def _format_published_snapshot_ref(task: str, snapshot: str) -> str:
    """Return the name of the ref that marks ``snapshot`` as published, so that it is not put on a branch again.

    A snapshot counts as published once it has been on a branch, or a submission was made from it.
    """
    return f"refs/swoosh/published/{task}/{snapshot}"
