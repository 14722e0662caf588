"""Audits a history: verifies every receipt, follows each batch to its checked tree, and finds the other commits. Pure.

A receipt stands for its merge and for the commits of its submission. Every other commit came another way: it can be
reached from a tip without going into a submission.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.receipts.format import Commit
from cluster.agents.receipts.trust import Trust
from cluster.agents.receipts.verify import ApprovalKind, Fault, FaultCode, Merge, verify
from swoosh.principal import CANONICAL

MERGER_EMAIL = "swoosh@swoosh.invalid"
_TRAILER = re.compile(r"^(Task|Done-by|Approved-by): (.+)$", re.MULTILINE)
_TWO_NAMES = re.compile(r"(.+) \((.+)\)")
"""In ``Done-by``: what an agent called itself, and the name of its key."""


class History(NamedTuple):
    """The commits to audit by id, each before its parents. A shallow clone lacks the parents of those in ``cut``."""

    tips: Sequence[str]
    commits: Mapping[str, Commit]
    cut: Sequence[str] = ()


class Demands(NamedTuple):
    """What must hold, besides that no receipt is forged.

    ``strict``: nothing came another way, and no batch or history is incomplete. ``approvals``: each merge has so many
    signed approvals from others than its authors.
    """

    strict: bool = False
    approvals: int = 0


class Origin(StrEnum):
    """How a commit without a receipt seems to have come. That is read from its committer, which anybody can set."""

    TASK_MERGE = "task_merge"
    """A merger's commit for a task, from a version that wrote no receipts."""
    BASE_MERGE = "base_merge"
    """A merger's commit that took in the base branch, or restored merged work."""
    MERGE = "merge"
    COMMIT = "commit"


class Other(msgspec.Struct, frozen=True):
    """A commit that came another way. ``names`` are those in its trailers Done-by and Approved-by, unproven."""

    commit: str
    origin: Origin
    committer: str
    subject: str
    names: tuple[str, ...]


class Audit(msgspec.Struct, frozen=True):
    """The result, with commits oldest first. It is ``ok`` if there are no faults. ``cut`` is as in ``History``."""

    ok: bool
    merges: list[Merge]
    others: list[Other]
    faults: list[Fault]
    cut: list[str]


def audit(history: History, trust: Trust, demands: Demands) -> Audit:
    """Audit all commits of a history."""
    outside_submissions = _outside_submissions(history)
    merges: dict[str, Merge] = {}
    others: list[Other] = []
    faults: list[Fault] = []
    for commit in reversed(list(history.commits.values())):
        if commit.has_receipt:
            merge, found = verify(commit, trust)
            if found and commit.id not in outside_submissions and not (merge and merge.merger.known):
                reason = "it is part of a submission, and has a receipt that no trusted merger signed for it"
                merge, found = None, [Fault(commit.id, FaultCode.HIDDEN, reason), *found]
            faults += found
            if merge:
                merges[commit.id] = merge
        elif commit.id in outside_submissions:
            others.append(_other(commit))
    _follow_batches(merges, history)
    faults += _reused_invitations(merges.values())
    faults += _unmet(demands, merges.values(), others, history.cut)
    failed = {each.commit for each in faults}
    listed = [replace(each, verified=each.commit not in failed) for each in merges.values()]
    return Audit(not faults, listed, others, faults, list(history.cut))


def work_of(found: Audit, agent: str) -> Audit:
    """Only the work that an agent wrote or approved. ``agent`` is its name or its key. All faults stay."""
    wanted = {agent, CANONICAL + agent}
    merges = [
        merge
        for merge in found.merges
        if any(wanted & {each.name, each.key} for each in (*merge.authors, *(each.by for each in merge.approvals)))
    ]
    return replace(found, merges=merges, others=[each for each in found.others if agent in each.names])


def _outside_submissions(history: History) -> set[str]:
    reached = set(history.tips)
    for commit in history.commits.values():
        if commit.id in reached:
            reached.update(commit.parents[:1] if commit.has_receipt else commit.parents)
    return reached


def _follow_batches(merges: dict[str, Merge], history: History) -> None:
    """Pass ``checked_at`` from the end of each batch back to its earlier merges. ``merges`` are oldest first."""
    for commit in reversed(merges):
        later, earlier = merges[commit], merges.get(history.commits[commit].parents[0])
        if (
            earlier
            and not earlier.checked_at
            and (earlier.merger.key, earlier.project, earlier.check) == (later.merger.key, later.project, later.check)
            and earlier.batch_position + 1 == later.batch_position
        ):
            merges[earlier.commit] = replace(earlier, checked_at=later.checked_at)


def _reused_invitations(merges: Collection[Merge]) -> Iterator[Fault]:
    """The cluster takes an invitation only once, but whoever has kept its text can still sign certificates with it."""
    keys: dict[str, set[str]] = {}
    trusted = [merge for merge in merges if merge.merger.known]
    for merge in trusted:
        for key, invitation in merge.invited.items():
            keys.setdefault(invitation, set()).add(key)
    for merge in trusted:
        for key, invitation in merge.invited.items():
            if len(keys[invitation]) > 1:
                reason = f"names {key}, whose invitation has also certified another key; only one of them has joined"
                yield Fault(merge.commit, FaultCode.INVITATION_REUSED, reason)


def _other(commit: Commit) -> Other:
    subject, _, body = commit.message.decode(errors="replace").partition("\n")
    trailers = _TRAILER.findall(body)
    origin = Origin.MERGE if len(commit.parents) > 1 else Origin.COMMIT
    if commit.committer_email == MERGER_EMAIL and origin is Origin.MERGE:
        origin = Origin.TASK_MERGE if any(key == "Task" for key, _ in trailers) else Origin.BASE_MERGE
    names: list[str] = []
    for key, value in trailers:
        if key != "Task":
            both = _TWO_NAMES.fullmatch(value[:1_000])
            names += both.groups() if both else [value]
    return Other(commit.id, origin, commit.committer_email, subject, tuple(names))


def _unmet(demands: Demands, merges: Collection[Merge], others: Sequence[Other], cut: Sequence[str]) -> Iterator[Fault]:
    for merge in merges:
        kinds = (ApprovalKind.INDEPENDENT, ApprovalKind.OPERATOR)
        count = sum(each.signed and each.kind in kinds for each in merge.approvals)
        if count < demands.approvals:
            reason = (
                f"has {count} signed approvals from others than its authors, and --approvals is {demands.approvals}"
            )
            yield Fault(merge.commit, FaultCode.TOO_FEW_APPROVALS, reason)
        if demands.strict and merge.checked_at is None:
            yield Fault(merge.commit, FaultCode.INCOMPLETE, "the history lacks the end of its batch, which was checked")
    if demands.strict:
        yield from (Fault(each.commit, FaultCode.NO_RECEIPT, "has no receipt") for each in others)
        yield from (Fault(each, FaultCode.INCOMPLETE, "this shallow clone lacks its parents") for each in cut)
