"""What a task's pull request must hold, and how its branch gets there. The drivers supply the facts.

    the base branch  ←  one commit for each unmerged dependency  ←  the task's own commits

Without commits of people, the task has one commit, which each submission replaces. With them, a submission is added on
top where that gives the right files. Otherwise their commits are copied, as `git rebase` does. SWOOSH never writes a
merge commit there, so every merge style brings the same work.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.policy.commits.change_trailer import ChangeName
from cluster.agents.policy.commits.model import SigningSettings
from cluster.agents.policy.tasks.unmerged_dependencies import TASKS_NAMED, recorded_dependencies, unmerged_dependencies
from cluster.agents.policy.text import listed, named_files, short_line
from cluster.agents.pull_requests.policy.branch import Branch, BranchCommit, Kind
from swoosh.state import BoardTask, Dependency


def is_due(name: str, tasks: Mapping[str, BoardTask]) -> bool:
    """Whether an accepted submission is in no request yet, or in one that was built with other dependencies."""
    task = tasks[name]
    if not task.is_delivered:
        return True
    can_record = task.pull_request and task.pull_request.content  # else an earlier release or statechart is involved
    return bool(can_record) and recorded_dependencies(task) != unmerged_dependencies(name, tasks)


# --- the branch -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Plan:
    """The ways in which a branch can get a submission. The first that gives the checked files is taken.

    Attributes:
        keep: the commit with which the branch has the submission already, on the right dependencies.
        may_append: whether one more commit on top may do.
        earlier: commits whose changes the submission includes. A new branch has copies of those that still apply.
        later: commits that people have added to the submission. A new branch must have a copy of each.
        abandons: whether a new branch leaves out work that must be kept elsewhere.
    """

    keep: str | None = None
    may_append: bool = False
    earlier: tuple[BranchCommit, ...] = ()
    later: tuple[BranchCommit, ...] = ()
    abandons: bool = False


@dataclass(frozen=True, slots=True)
class PeoplesWork:
    """The submission cannot be delivered without losing this commit of a person. An agent must combine the two."""

    commit: str


def plan(
    task: BoardTask,
    branch: Branch,
    dependencies: Sequence[Dependency],
    in_submission: Collection[str],
    *,
    has_request: bool,
) -> Plan | PeoplesWork:
    """How to deliver a task's accepted submission, which contains the commits ``in_submission`` of the branch."""
    latest = commit_with_submission(task, branch)
    included = branch.ancestors(latest.id) if latest else in_submission
    before, after = ([each for each in branch.own if (each.id in included) is wanted] for wanted in (True, False))
    added = tuple(each for each in after if each.is_peoples)
    if added and not latest and has_request:
        return PeoplesWork(added[0].id)
    wanted = [ChangeName.of(each.task, each.commit) for each in dependencies if each.commit]
    is_current = [each.name for each in branch.dependencies] == wanted
    has_peoples = any(each.is_peoples for each in before)
    may_stay = is_current and (has_request or all(each.kind is not Kind.AGENTS for each in branch.own))
    copied = (each for each in before if len(each.parents) == 1 and not (each == latest and each.name))
    replaced = task.pull_request.pushed if task.pull_request else None
    unknown = [each for each in after if each.kind is Kind.AGENTS and branch.tip != replaced]
    return Plan(
        keep=latest.id if latest and may_stay and (latest.kind is not Kind.AGENTS or task.is_delivered) else None,
        may_append=may_stay and has_peoples and not added and not latest,
        earlier=tuple(copied) if has_peoples else (),
        later=added if latest else (),
        abandons=bool(unknown or (added and not latest)),
    )


def commit_with_submission(task: BoardTask, branch: Branch) -> BranchCommit | None:
    """The newest commit of the branch that is the task's submission, or was written for it."""
    record, name = task.pull_request, ChangeName.of(branch.task, task.commit)
    known = {task.commit, *([record.pushed] if record and record.commit == task.commit else [])}
    return next((each for each in reversed(branch.own) if each.id in known or each.name == name), None)


# --- obstacles --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class DependencyConflict:
    """The work on another task conflicts with the base branch, or with the dependencies before it."""

    task: str
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class OwnConflict:
    """The task's change, or a person's ``commit`` on top of it, conflicts with the base branch or a dependency."""

    commit: str
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Failure:
    """The task is to blame, as when it fails the check and the base branch with its dependencies passes."""

    reason: str


Obstacle = DependencyConflict | OwnConflict | Failure | PeoplesWork


def why_wait(name: str, obstacle: Obstacle, dependencies: Sequence[Dependency]) -> str | None:
    """Why a task waits at an obstacle. None if it goes back to an agent, who can do something about it."""
    if isinstance(obstacle, DependencyConflict):
        return (
            f"{name} waits for its dependency {obstacle.task}, whose work conflicts with the base branch or with "
            f"another dependency in {named_files(obstacle.files)}. It goes on when they are reworked or merged"
        )
    if missing := [each.task for each in dependencies if each.commit is None]:
        return (
            f"{name} needs the work on {listed(missing, TASKS_NAMED)}, which is in no open pull request. Its own work "
            "is kept, and it goes on by itself when that request is reopened, or that task is retried or dropped"
        )
    return None


# --- signing ----------------------------------------------------------------------------------------------------------


class SignatureRule(Enum):
    """Whether the forge takes only signed commits into the base branch."""

    REQUIRED = auto()
    NOT_REQUIRED = auto()
    UNKNOWN = auto()
    """The token may not read that."""


class Signing(Enum):
    """Whether SWOOSH signs the commits of a pull request."""

    NO = auto()
    IF_POSSIBLE = auto()
    YES = auto()


def signing(rule: SignatureRule, settings: SigningSettings) -> Signing:
    """Nobody may be there to touch a key or type a passphrase, so ``commit.gpgSign`` alone is not enough."""
    if settings.asked is not None:
        return Signing.YES if settings.asked else Signing.NO
    if rule is SignatureRule.UNKNOWN and settings.signs_own_commits:
        return Signing.IF_POSSIBLE
    return Signing.YES if rule is SignatureRule.REQUIRED else Signing.NO


# --- after the merge --------------------------------------------------------------------------------------------------


class Arrival(Enum):
    """What the base branch has of a task's change, once the forge calls its request merged."""

    WHOLE = auto()
    ALTERED = auto()
    MISSING = auto()


class Remainder(NamedTuple):
    """The result of applying a change once more, to the base branch after the merge.

    ``files`` are those of the change, ``lacking`` those that would change again, and ``conflicts`` those that the base
    branch has changed in another way.
    """

    files: frozenset[str]
    lacking: frozenset[str] = frozenset()
    conflicts: frozenset[str] = frozenset()


def arrival(remainder: Remainder, *, has_merge: bool, has_additions: bool) -> Arrival:
    """``has_merge``: the base branch contains the forge's merge. ``has_additions``: people added commits before it."""
    if not (remainder.lacking or remainder.conflicts):
        return Arrival.ALTERED if has_additions else Arrival.WHOLE
    if not has_merge or (not remainder.conflicts and len(remainder.lacking) >= len(remainder.files)):
        return Arrival.MISSING
    return Arrival.ALTERED


def why_missing(pull: ForgePull, base: str, *, has_merge: bool) -> str:
    """The reason with which a task waits for a person when its change is ``MISSING``."""
    if has_merge:
        what = f"was merged, but {base} has none of its change: somebody has taken that out before the merge"
    elif pull.base != base:
        what = f"was merged into {short_line(pull.base)}, and {base} lacks its change"
    else:
        what = f"was merged, but {base} has lost that merge since"
    return f"its pull request {what}: {pull.url}. Retry the task for a new request, or drop it"
