"""Classifies the commits on the branch of a pull request by who made them.

SWOOSH commits to that branch in the user's name, so the committer does not identify SWOOSH's commits. Instead, each of
them has a trailer with its own change id. A commit that a person has amended no longer matches its trailer, and counts
as that person's commit.
"""

from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple

from cluster.agents.policy.commits.change_trailer import SubmissionReference


class PullCommitOrigin(Enum):
    """Says who made a commit on the branch of a pull request."""

    DELIVERED = auto()
    """SWOOSH wrote the commit for a pull request."""
    AGENTS = auto()
    """An agent wrote the commit, as part of a submission or of unfinished work."""
    PEOPLES = auto()
    PLAIN_MERGE = auto()
    """The commit is a merge without changes of its own. The button "Update branch" creates such commits."""
    EDITED_MERGE = auto()
    """The commit is a person's merge with edits, such as the resolution of a conflict."""


class BranchCommit(NamedTuple):
    """Describes one commit on the branch of a pull request.

    ``name`` refers to the submission for which SWOOSH wrote the commit, and is None unless ``kind`` is ``DELIVERED``.
    """

    id: str
    parents: tuple[str, ...]
    kind: PullCommitOrigin
    name: SubmissionReference | None = None

    @property
    def has_human_work(self) -> bool:
        """Return whether the commit contains a person's work."""
        return self.kind in (PullCommitOrigin.PEOPLES, PullCommitOrigin.EDITED_MERGE)


@dataclass(frozen=True)
class PullBranch:
    """Holds the commits on the branch of ``task`` that the base branch lacks, oldest first.

    ``tip`` is None if the branch is gone.
    """

    task: str
    tip: str | None
    commits: tuple[BranchCommit, ...] = ()

    @cached_property
    def dependency_commits(self) -> list[BranchCommit]:
        """These are the commits at the start of the pull request's branch that hold the work of the task's unmerged
        dependencies.
        """
        found = []
        later = set[str]()
        for each in self.commits:
            if each.name and each.name.task != self.task and later.isdisjoint(each.parents):
                found.append(each)
            else:
                later.add(each.id)
        return found

    @cached_property
    def own_commits(self) -> list[BranchCommit]:
        """These are the commits of the pull request's branch that do not belong to the task's dependencies.

        If a person has added a commit of another task, that commit counts as the person's.
        """
        return [
            BranchCommit(each.id, each.parents, PullCommitOrigin.PEOPLES)
            if each.name and each.name.task != self.task
            else each
            for each in self.commits
            if each not in self.dependency_commits
        ]

    def collect_commit_and_ancestors(self, commit: str) -> set[str]:
        """Return a commit of the branch together with all its ancestors on the branch."""
        found = {commit}
        for each in reversed(self.commits):
            if each.id in found:
                found.update(each.parents)
        return found
