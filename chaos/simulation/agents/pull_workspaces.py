"""Implements the part of ``Repository`` that is about pull requests, in memory: unmerged dependencies, and rework."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from chaos.simulation.agents.git import GitObjects, Link, Refs, Tree, merge_trees
from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.repository import FakeRepository, FakeWorkspace
from cluster.agents.git.branches import format_kept_branch_name, format_rework_branch_name, format_task_branch_name
from cluster.agents.interfaces import (
    AgentIdentity,
    GateRefusal,
    PullRequestHistory,
    ResumedWork,
    SavedWork,
    Submission,
    UnusableDependencies,
)
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer
from cluster.agents.policy.tasks.unmerged_dependencies import (
    DEPENDENCIES_TRAILER_KEY,
    PullRequestCommitRange,
    format_start_commit_message,
)
from swoosh.state import TaskRules


class FakeForgeRepository(FakeRepository):
    """Simulates a clone in a project that may have a forge. A submission has people's commits as its second parent."""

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
        if history is None:
            return await super().open(agent, task, number, rules, discarded, history, bases)
        await self._before_opening(task)
        base = self.clone.save_on_private_ref(
            with_dependencies(self._objects, self.clone.get_start_commit(rules), history.dependencies)
        )
        files, resumed = merge_earlier_work(
            self._objects, task, self.clone.list_task_branches(task), base, history.delivered
        )
        for commit in filter(None, (resumed.commit, resumed.pushed) if resumed else ()):
            self.clone.save_on_private_ref(commit)
        return FakeWorkspace(self, agent, task, base, files, resumed, number)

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
        result = await super().run_submission_gate(agent, task, saved, title, rules, pushed, body)
        if pushed is None or isinstance(result, GateRefusal):
            return result
        made = self._objects.commits[result.commit]
        files = self._objects.read_files(result.commit)
        commit = self._objects.write_commit(files, [*made.parents, pushed], made.author, made.message, dated=True)
        return replace(result, commit=self.clone.save_on_private_ref(commit))

    async def publish_work_on_branch(
        self,
        task: str,
        saved: SavedWork,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
    ) -> str | None:
        branch = await super().publish_work_on_branch(task, saved, submission, owner=owner and not rework)
        commit = submission.commit if submission else saved.snapshot
        branches = self.clone.branches
        if not (owner and rework) or branches.get(branch or "") != commit:
            return branch
        included = self._objects.find_reachable(saved.snapshot, commit)
        for name, tip in self.clone.list_task_branches(task).items():
            if name == format_rework_branch_name(task) and tip not in included:
                branches[format_kept_branch_name(task, tip)] = tip
            elif name == branch or (submission and tip in included and name != format_task_branch_name(task)):
                self.clone.save_on_private_ref(branches.pop(name))
        branches[format_rework_branch_name(task)] = commit
        return format_rework_branch_name(task)


class InitialFiles(NamedTuple):
    """Holds the files with which a workspace begins, and the earlier work that they come from."""

    files: dict[str, str | Link]
    resumed: ResumedWork | None


def with_dependencies(objects: GitObjects, base: str, work: Sequence[PullRequestCommitRange]) -> str:
    """Return one commit on top of ``base`` with this work. Raise UnusableDependencies if the work conflicts."""
    files = objects.read_files(base)
    for each in work:
        before = each.base or objects.get_first_parent(each.head)
        files, conflicts = merge_trees(objects.read_files(before), files, objects.read_files(each.head), by_entry=True)
        if conflicts:
            raise UnusableDependencies(f"the unmerged work on {each.task} conflicts in {', '.join(conflicts)}")
    return (
        base
        if files == objects.read_files(base)
        else objects.write_commit(files, [base], "swoosh", format_start_commit_message(work))
    )


def has_dependencies(objects: GitObjects, commit: str) -> bool:
    """Return whether ``with_dependencies`` has made this commit."""
    return DEPENDENCIES_TRAILER_KEY in objects.commits[commit].message


def merge_earlier_work(objects: GitObjects, task: str, own: Refs, base: str, delivered: str | None) -> InitialFiles:
    """Merge a task's newest work, and people's pushes to its pull request, onto ``base``. ``own`` are its branches."""
    head = own.get(format_task_branch_name(task), delivered)
    pushed = (
        head
        if delivered and head and any(_is_human_commit(objects, x) for x in _find_commits_beyond(objects, head, base))
        else None
    )
    first = own.get(format_rework_branch_name(task), head) if delivered else head
    later = [tip for tip in own.values() if first is None or objects.has_ancestor(tip, first)]
    newest = max(later, key=list(objects.commits).index, default=first)
    if newest is None or objects.has_ancestor(base, newest):
        return InitialFiles(dict(objects.read_files(base)), None)
    files, conflicts = merge_trees(
        _read_files_before_work(objects, task, newest, base), objects.read_files(base), objects.read_files(newest)
    )
    if pushed and delivered and not objects.has_ancestor(newest, pushed):
        shared = objects.find_merge_bases(pushed, newest)[-1:]
        since = next((each for each in shared if objects.has_ancestor(each, delivered)), delivered)
        files, more = merge_trees(objects.read_files(since), files, objects.read_files(pushed))
        conflicts = tuple(sorted({*conflicts, *more}))
    others = tuple(name for name, tip in own.items() if tip != head and not objects.has_ancestor(newest, tip))
    return InitialFiles(files, ResumedWork(newest, conflicts, others, pushed))


def _read_files_before_work(objects: GitObjects, task: str, work: str, base: str) -> Tree:
    """Return the files from which ``work`` differs only by the task's own change."""
    if objects.commits[work].author != PERSON:
        return objects.read_files(objects.get_first_parent(work))
    start = objects.find_merge_bases(work, base)[-1]
    for commit in objects.sort_oldest_first(_find_commits_beyond(objects, work, base)):
        if not (trailer := parse_delivery_trailer(objects.commits[commit].message)) or trailer.name.task == task:
            break
        start = commit
    return objects.read_files(start)


def _find_commits_beyond(objects: GitObjects, tip: str, base: str) -> set[str]:
    return objects.find_reachable(tip) - objects.find_reachable(base)


def _is_human_commit(objects: GitObjects, commit: str) -> bool:
    return objects.commits[commit].author == PERSON and not parse_delivery_trailer(objects.commits[commit].message)
