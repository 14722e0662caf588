"""Audits a git history.

The audit verifies every receipt, finds the checked tree of each batch of merges, and lists the commits that no receipt
covers.

A receipt covers its merge commit and the commits of its submission. A commit that can be reached from a tip without
entering a submission did not come through the merge queue. Such a commit may still contain the change of a task (see
changes.py). This module is pure.
"""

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
from cluster.agents.receipts.changes import (
    AuditedChange,
    ChangeVerifier,
    CommitSeries,
    ReceiptMatch,
    UnverifiedStatus,
    attach_passed_checks,
)
from cluster.agents.receipts.format import RawCommit
from cluster.agents.receipts.trust import Trust
from cluster.agents.receipts.verify import (
    ApprovalKind,
    AuditedMerge,
    AuditFailure,
    AuditFailureCode,
    verify_merge_receipt,
)
from swoosh.principal import CANONICAL_PREFIX

MERGER_EMAIL = "swoosh@swoosh.invalid"
_TASK_OR_NAME_TRAILER_PATTERN = re.compile(r"^(Task|Done-by|Written-by|Approved-by): (.+)$", re.MULTILINE)
_AGENT_AND_KEY_NAME_PATTERN = re.compile(r"(.+) \((.+)\)")
"""Matches the two names in a ``Done-by`` trailer: the name that an agent gave itself, and the name of its key."""


class AuditedHistory(NamedTuple):
    """Holds the commits to audit, by id, each before its parents.

    ``cut`` lists the commits whose parents are missing because the clone is shallow. ``excluded`` lists the start ``A``
    of each range ``A..B``.
    """

    tips: Sequence[str]
    commits: Mapping[str, RawCommit]
    cut: Sequence[str] = ()
    excluded: Sequence[str] = ()


class AuditRepositoryFacts(NamedTuple):
    """Holds the facts that an audit needs from git, in addition to the commits themselves.

    Attributes:
        stored: These are the receipts of changes that the repository stores.
        fingerprints: It holds the fingerprint of each series of commits that may match one of those receipts.
        merges: It holds the result of repeating each merge commit that has no receipt.
        outside_head: These are the audited commits that HEAD does not contain.
    """

    stored: Sequence[StoredReceipt]
    fingerprints: Mapping[CommitSeries, ChangeFingerprint]
    merges: Mapping[str, UnverifiedStatus]
    outside_head: frozenset[str]


_EMPTY_REPOSITORY_FACTS = AuditRepositoryFacts((), {}, {}, frozenset())
_FAILURE_REASON_BY_STATUS = {
    UnverifiedStatus.NO_RECEIPT: "has no receipt",
    UnverifiedStatus.RECEIPT_NOT_FOUND: "names a task whose receipt this repository lacks",
    UnverifiedStatus.CONTEXT_DIFFERS: "has the lines of a task in another context",
    UnverifiedStatus.SEVERAL_TASKS: "has several tasks in one commit",
    UnverifiedStatus.CHANGED_MERGE: "has no receipt, and differs from git's own merge of its parents",
    UnverifiedStatus.MERGE_NOT_COMPARED: "has no receipt, and git cannot repeat this merge",
}


class AuditRequirements(NamedTuple):
    """Holds what an audit requires in addition to valid receipts.

    With ``strict``, receipts must cover every commit, and no batch or history may be incomplete. Each merge needs at
    least ``approvals`` signed approvals from reviewers who are not its authors.
    """

    strict: bool = False
    approvals: int = 0


class UnverifiedCommitOrigin(StrEnum):
    """Names the apparent origin of a commit without a receipt.

    The origin is derived from the committer, which anybody can set.
    """

    TASK_MERGE = "task_merge"
    """The commit looks like a merger's merge of a task, made by a version of SWOOSH that wrote no receipts."""
    BASE_MERGE = "base_merge"
    """The commit looks like a merger's merge of the base branch, or its restoration of merged work."""
    MERGE = "merge"
    COMMIT = "commit"


class UnverifiedCommit(msgspec.Struct, frozen=True):
    """A commit that no receipt covers.

    ``names`` come from its trailers Done-by, Written-by and Approved-by, and are not verified.
    """

    commit: str
    origin: UnverifiedCommitOrigin
    committer: str
    subject: str
    names: tuple[str, ...]
    status: UnverifiedStatus
    author: str = ""


class AuditResult(msgspec.Struct, frozen=True):
    """Holds the result of an audit, with commits listed oldest first.

    ``ok`` is true if there are no ``faults``. ``cut`` lists the commits whose parents are missing because the clone is
    shallow. ``not_in_head`` lists the verified merges whose work HEAD lacks, both as a merge and as one of the
    ``changes``.
    """

    ok: bool
    merges: list[AuditedMerge]
    others: list[UnverifiedCommit]
    faults: list[AuditFailure]
    cut: list[str]
    changes: list[AuditedChange]
    not_in_head: list[str]


def audit_history(
    history: AuditedHistory,
    trust: Trust,
    requirements: AuditRequirements,
    facts: AuditRepositoryFacts = _EMPTY_REPOSITORY_FACTS,
) -> AuditResult:
    """Audit all commits of a history. Without ``facts``, only the receipts of merge commits count."""
    outside = find_commits_outside_submissions(history)
    verifier = ChangeVerifier(facts.stored, facts.fingerprints, trust)
    merges: dict[str, AuditedMerge] = {}
    rest: list[RawCommit] = []
    failures: list[AuditFailure] = []
    for commit in reversed(list(history.commits.values())):
        if commit.has_receipt and not (commit.id in outside and verifier.is_cherry_picked_merge(commit)):
            merge, new_failures = verify_merge_receipt(commit, trust)
            if new_failures and commit.id not in outside and not (merge and merge.merger.known):
                reason = "it is part of a submission, and has a receipt that no trusted merger signed for it"
                merge = None
                new_failures = [AuditFailure(commit.id, AuditFailureCode.HIDDEN, reason), *new_failures]
            failures += new_failures
            if merge:
                merges[commit.id] = merge
        elif commit.id in outside:
            rest.append(commit)
    _propagate_checked_commit_within_batches(merges, history)
    changes, others, new_failures = _audit_commits_without_receipt(rest, history, verifier, facts)
    receipts = merges | {each.commit: each.merge for each in changes}
    failures += [
        *new_failures,
        *_find_reused_invitations(receipts),
        *_find_merges_with_too_few_approvals(requirements.approvals, receipts),
    ]
    if requirements.strict:
        failures += _find_strict_mode_failures(merges.values(), others, history.cut)
    failed = {each.commit for each in failures}
    listed = [replace(each, verified=each.commit not in failed) for each in merges.values()]
    changes = [replace(each, verified=each.commit not in failed) for each in changes]
    absent = _find_merges_not_in_head(listed, changes, facts.outside_head)
    return AuditResult(not failures, listed, others, failures, list(history.cut), changes, absent)


def _audit_commits_without_receipt(
    commits: Sequence[RawCommit], history: AuditedHistory, verifier: ChangeVerifier, facts: AuditRepositoryFacts
) -> tuple[list[AuditedChange], list[UnverifiedCommit], list[AuditFailure]]:
    """Audit the ``commits`` that have no receipt in their own message.

    Compare them with the stored receipts of changes. Return the matched changes, the unverified commits and the
    failures, each oldest first.
    """
    matches = list[ReceiptMatch]()
    others = list[UnverifiedCommit]()
    failures = list[AuditFailure]()
    children = Counter([*history.tips, *(parent for each in history.commits.values() for parent in each.parents)])
    covered: set[str] = set()
    for commit in (each for each in reversed(commits) if each.id not in covered):
        result: ReceiptMatch | UnverifiedStatus | AuditFailure = UnverifiedStatus.NO_RECEIPT
        if len(commit.parents) > 1:
            result = facts.merges.get(commit.id, UnverifiedStatus.MERGE_NOT_COMPARED)
        elif commit.id not in history.cut:
            result = verifier.verify_commit(commit, history.commits)
        match result:
            case ReceiptMatch():
                matches.append(result)
                failures += reversed(result.faults)
                # A branch from the middle of a series has files that the series as a whole may not have.
                covered.update(takewhile(lambda each: children[each] == 1, reversed(result.change.commits[:-1])))
            case AuditFailure():
                failures.append(result)
            case UnverifiedStatus():
                others.append(_describe_unverified_commit(commit, result))
    return list(attach_passed_checks(matches, history.commits))[::-1], others[::-1], failures[::-1]


def _find_merges_not_in_head(
    merges: Sequence[AuditedMerge], changes: Sequence[AuditedChange], outside_head: Collection[str]
) -> list[str]:
    present = {each.merge.submission_key for each in changes if each.verified and each.commit not in outside_head}
    present |= {each.submission_key for each in merges if each.verified and each.commit not in outside_head}
    return [each.commit for each in merges if each.verified and each.submission_key not in present]


def filter_audit_by_agent(result: AuditResult, agent: str) -> AuditResult:
    """Reduce an audit's result to the work that an agent wrote or approved, but keep all failures.

    ``agent`` is the agent's name or key.
    """

    def is_wanted(merge: AuditedMerge) -> bool:
        parties = (*merge.authors, *(each.by for each in merge.approvals))
        return any({agent, CANONICAL_PREFIX + agent} & {each.name, each.key} for each in parties)

    merges = {each.commit: each for each in result.merges if is_wanted(each)}
    return replace(
        result,
        merges=list(merges.values()),
        others=[each for each in result.others if agent in each.names],
        changes=[each for each in result.changes if is_wanted(each.merge)],
        not_in_head=[each for each in result.not_in_head if each in merges],
    )


def find_commits_outside_submissions(history: AuditedHistory) -> set[str]:
    """Return the commits of ``history`` that are not part of any merged submission.

    To find them, walk the history from each tip. At a commit with a receipt, follow only the first parent.
    """
    reached = set(history.tips)
    for commit in history.commits.values():
        if commit.id in reached:
            reached.update(commit.parents[:1] if commit.has_receipt else commit.parents)
    return reached


def _propagate_checked_commit_within_batches(merges: dict[str, AuditedMerge], history: AuditedHistory) -> None:
    """Copy ``checked_at`` from the last merge of each batch to its earlier merges. ``merges`` are oldest first."""
    for commit in reversed(merges):
        later, earlier = merges[commit], merges.get(history.commits[commit].parents[0])
        if (
            earlier
            and not earlier.checked_at
            and (earlier.merger.key, earlier.project, earlier.check) == (later.merger.key, later.project, later.check)
            and earlier.batch_position + 1 == later.batch_position
        ):
            merges[earlier.commit] = replace(earlier, checked_at=later.checked_at)


def _find_reused_invitations(receipts: Mapping[str, AuditedMerge]) -> Iterator[AuditFailure]:
    """Yield an audit failure for each receipt that names a key from a reused invitation.

    An invitation is reused if it has certified more than one key. The cluster accepts an invitation only once, but
    anybody who has kept its text can still sign certificates with it.
    """
    keys: dict[str, set[str]] = {}
    trusted = {commit: merge for commit, merge in receipts.items() if merge.merger.known}
    for merge in trusted.values():
        for key, invitation in merge.invited.items():
            keys.setdefault(invitation, set()).add(key)
    for commit, merge in trusted.items():
        for key, invitation in merge.invited.items():
            if len(keys[invitation]) > 1:
                reason = f"names {key}, whose invitation has also certified another key; only one of them has joined"
                yield AuditFailure(commit, AuditFailureCode.INVITATION_REUSED, reason)


def _describe_unverified_commit(commit: RawCommit, status: UnverifiedStatus) -> UnverifiedCommit:
    subject, _, body = commit.message.decode(errors="replace").partition("\n")
    trailers = _TASK_OR_NAME_TRAILER_PATTERN.findall(body)
    origin = UnverifiedCommitOrigin.MERGE if len(commit.parents) > 1 else UnverifiedCommitOrigin.COMMIT
    if commit.committer_email == MERGER_EMAIL and origin is UnverifiedCommitOrigin.MERGE:
        origin = (
            UnverifiedCommitOrigin.TASK_MERGE
            if any(key == "Task" for key, _ in trailers)
            else UnverifiedCommitOrigin.BASE_MERGE
        )
    names: list[str] = []
    for key, value in trailers:
        if key != "Task":
            both = _AGENT_AND_KEY_NAME_PATTERN.fullmatch(value[:1_000])
            names += both.groups() if both else [value]
    return UnverifiedCommit(
        commit.id, origin, commit.committer_email, subject, tuple(names), status, commit.author_email
    )


def _find_merges_with_too_few_approvals(required: int, receipts: Mapping[str, AuditedMerge]) -> Iterator[AuditFailure]:
    for commit, merge in receipts.items():
        kinds = (ApprovalKind.INDEPENDENT, ApprovalKind.OPERATOR)
        count = sum(each.signed and each.kind in kinds for each in merge.approvals)
        if count < required:
            reason = f"has {count} signed approvals from others than its authors, and --approvals is {required}"
            yield AuditFailure(commit, AuditFailureCode.TOO_FEW_APPROVALS, reason)


def _find_strict_mode_failures(
    merges: Collection[AuditedMerge], others: Sequence[UnverifiedCommit], cut: Sequence[str]
) -> Iterator[AuditFailure]:
    for merge in merges:
        if merge.checked_at is None:
            yield AuditFailure(
                merge.commit, AuditFailureCode.INCOMPLETE, "the history lacks the end of its batch, which was checked"
            )
    for other in others:
        if other.status is not UnverifiedStatus.CLEAN_MERGE:
            yield AuditFailure(other.commit, AuditFailureCode.NO_RECEIPT, _FAILURE_REASON_BY_STATUS[other.status])
    yield from (AuditFailure(each, AuditFailureCode.INCOMPLETE, "this shallow clone lacks its parents") for each in cut)
