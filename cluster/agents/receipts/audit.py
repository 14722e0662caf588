"""Audits a history: verifies every receipt, follows each batch to its checked tree, and finds the other commits. Pure.

A receipt stands for its merge and for the commits of its submission. Every other commit came another way: it can be
reached from a tip without going into a submission. Such a commit may still have the change of a task (changes.py).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import takewhile
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.git.change_id import ChangeFingerprint
from cluster.agents.receipts.change_format import StoredReceipt
from cluster.agents.receipts.changes import Change, ChangeVerifier, Match, Series, Status, with_checks
from cluster.agents.receipts.format import Commit
from cluster.agents.receipts.trust import Trust
from cluster.agents.receipts.verify import ApprovalKind, Fault, FaultCode, Merge, verify
from swoosh.principal import CANONICAL

MERGER_EMAIL = "swoosh@swoosh.invalid"
_TRAILER = re.compile(r"^(Task|Done-by|Approved-by): (.+)$", re.MULTILINE)
_TWO_NAMES = re.compile(r"(.+) \((.+)\)")
"""In ``Done-by``: what an agent called itself, and the name of its key."""


class History(NamedTuple):
    """The commits to audit by id, each before its parents. A shallow clone lacks the parents of those in ``cut``.

    ``excluded`` are the commits after which ranges begin.
    """

    tips: Sequence[str]
    commits: Mapping[str, Commit]
    cut: Sequence[str] = ()
    excluded: Sequence[str] = ()


class Comparison(NamedTuple):
    """What git knows of a history beyond its commits. ``merges`` has the result of each repeated merge."""

    stored: Sequence[StoredReceipt]
    fingerprints: Mapping[Series, ChangeFingerprint]
    merges: Mapping[str, Status]
    outside_head: frozenset[str]


_NOT_COMPARED = Comparison((), {}, {}, frozenset())
_NOT_COVERED = {
    Status.NO_RECEIPT: "has no receipt",
    Status.RECEIPT_NOT_FOUND: "names a task whose receipt this repository lacks",
    Status.CONTEXT_DIFFERS: "has the lines of a task in another context",
    Status.SEVERAL_TASKS: "has several tasks in one commit",
    Status.CHANGED_MERGE: "has no receipt, and differs from git's own merge of its parents",
    Status.MERGE_NOT_COMPARED: "has no receipt, and git cannot repeat this merge",
}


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
    status: Status
    author: str = ""


class Audit(msgspec.Struct, frozen=True):
    """The result, with commits oldest first. It is ``ok`` if there are no faults. ``cut`` is as in ``History``.

    ``not_in_head`` are the verified merges that HEAD has neither as such nor as one of the ``changes``.
    """

    ok: bool
    merges: list[Merge]
    others: list[Other]
    faults: list[Fault]
    cut: list[str]
    changes: list[Change]
    not_in_head: list[str]


def audit(history: History, trust: Trust, demands: Demands, comparison: Comparison = _NOT_COMPARED) -> Audit:
    """Audit all commits of a history. Without a ``comparison``, only the receipts of merge commits count."""
    outside, verifier = outside_submissions(history), ChangeVerifier(comparison.stored, comparison.fingerprints, trust)
    merges: dict[str, Merge] = {}
    rest: list[Commit] = []
    faults: list[Fault] = []
    for commit in reversed(list(history.commits.values())):
        if commit.has_receipt and not (commit.id in outside and verifier.is_copy(commit)):
            merge, found = verify(commit, trust)
            if found and commit.id not in outside and not (merge and merge.merger.known):
                reason = "it is part of a submission, and has a receipt that no trusted merger signed for it"
                merge, found = None, [Fault(commit.id, FaultCode.HIDDEN, reason), *found]
            faults += found
            if merge:
                merges[commit.id] = merge
        elif commit.id in outside:
            rest.append(commit)
    _follow_batches(merges, history)
    changes, others, found = _audit_rest(rest, history, verifier, comparison)
    receipts = merges | {each.commit: each.merge for each in changes}
    faults += [*found, *_reused_invitations(receipts), *_too_few_approvals(demands.approvals, receipts)]
    if demands.strict:
        faults += _not_covered(merges.values(), others, history.cut)
    failed = {each.commit for each in faults}
    listed = [replace(each, verified=each.commit not in failed) for each in merges.values()]
    changes = [replace(each, verified=each.commit not in failed) for each in changes]
    absent = _not_in_head(listed, changes, comparison.outside_head)
    return Audit(not faults, listed, others, faults, list(history.cut), changes, absent)


def _audit_rest(
    commits: Sequence[Commit], history: History, verifier: ChangeVerifier, comparison: Comparison
) -> tuple[list[Change], list[Other], list[Fault]]:
    """Sort the commits without a receipt of their own. All lists are oldest first."""
    matches, others, faults = list[Match](), list[Other](), list[Fault]()
    children = Counter([*history.tips, *(parent for each in history.commits.values() for parent in each.parents)])
    covered: set[str] = set()
    for commit in (each for each in reversed(commits) if each.id not in covered):
        result: Match | Status | Fault = Status.NO_RECEIPT
        if len(commit.parents) > 1:
            result = comparison.merges.get(commit.id, Status.MERGE_NOT_COMPARED)
        elif commit.id not in history.cut:
            result = verifier.verify(commit, history.commits)
        match result:
            case Match():
                matches.append(result)
                faults += reversed(result.faults)
                # A branch from the middle of a series has files that the series as a whole may not have.
                covered.update(takewhile(lambda each: children[each] == 1, reversed(result.change.commits[:-1])))
            case Fault():
                faults.append(result)
            case Status():
                others.append(_other(commit, result))
    return list(with_checks(matches, history.commits))[::-1], others[::-1], faults[::-1]


def _not_in_head(merges: Sequence[Merge], changes: Sequence[Change], outside_head: Collection[str]) -> list[str]:
    present = {each.merge.work for each in changes if each.verified and each.commit not in outside_head}
    present |= {each.work for each in merges if each.verified and each.commit not in outside_head}
    return [each.commit for each in merges if each.verified and each.work not in present]


def work_of(found: Audit, agent: str) -> Audit:
    """Only the work that an agent wrote or approved. ``agent`` is its name or its key. All faults stay."""

    def is_wanted(merge: Merge) -> bool:
        parties = (*merge.authors, *(each.by for each in merge.approvals))
        return any({agent, CANONICAL + agent} & {each.name, each.key} for each in parties)

    merges = {each.commit: each for each in found.merges if is_wanted(each)}
    return replace(
        found,
        merges=list(merges.values()),
        others=[each for each in found.others if agent in each.names],
        changes=[each for each in found.changes if is_wanted(each.merge)],
        not_in_head=[each for each in found.not_in_head if each in merges],
    )


def outside_submissions(history: History) -> set[str]:
    """The commits that can be reached from a tip without going into a submission."""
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


def _reused_invitations(receipts: Mapping[str, Merge]) -> Iterator[Fault]:
    """The cluster takes an invitation only once, but whoever has kept its text can still sign certificates with it."""
    keys: dict[str, set[str]] = {}
    trusted = {commit: merge for commit, merge in receipts.items() if merge.merger.known}
    for merge in trusted.values():
        for key, invitation in merge.invited.items():
            keys.setdefault(invitation, set()).add(key)
    for commit, merge in trusted.items():
        for key, invitation in merge.invited.items():
            if len(keys[invitation]) > 1:
                reason = f"names {key}, whose invitation has also certified another key; only one of them has joined"
                yield Fault(commit, FaultCode.INVITATION_REUSED, reason)


def _other(commit: Commit, status: Status) -> Other:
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
    return Other(commit.id, origin, commit.committer_email, subject, tuple(names), status, commit.author_email)


def _too_few_approvals(wanted: int, receipts: Mapping[str, Merge]) -> Iterator[Fault]:
    for commit, merge in receipts.items():
        kinds = (ApprovalKind.INDEPENDENT, ApprovalKind.OPERATOR)
        count = sum(each.signed and each.kind in kinds for each in merge.approvals)
        if count < wanted:
            reason = f"has {count} signed approvals from others than its authors, and --approvals is {wanted}"
            yield Fault(commit, FaultCode.TOO_FEW_APPROVALS, reason)


def _not_covered(merges: Collection[Merge], others: Sequence[Other], cut: Sequence[str]) -> Iterator[Fault]:
    for merge in merges:
        if merge.checked_at is None:
            yield Fault(merge.commit, FaultCode.INCOMPLETE, "the history lacks the end of its batch, which was checked")
    for other in others:
        if other.status is not Status.CLEAN_MERGE:
            yield Fault(other.commit, FaultCode.NO_RECEIPT, _NOT_COVERED[other.status])
    yield from (Fault(each, FaultCode.INCOMPLETE, "this shallow clone lacks its parents") for each in cut)
