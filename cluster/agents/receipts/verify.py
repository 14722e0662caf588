"""Verifies the receipt of one merge commit against trusted keys. Pure.

The types here are also the JSON output of `swoosh audit`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum

import msgspec

from cluster.agents.policy.submissions.approvals import LOWERED_HASH
from cluster.agents.receipts import format as receipts
from cluster.agents.receipts.evidence import parse_evidence
from cluster.agents.receipts.format import Commit, Identity, Receipt
from cluster.agents.receipts.trust import AGENT, MERGING_ROLES, OPERATOR, Trust, invitations_in, proven_roles, reaches
from swoosh import statements
from swoosh.errors import Malformed
from swoosh.hashing import PREFIX
from swoosh.state import CheckOutcome, EvidenceRun, Finding

APPROVE = "approve"


class FaultCode(StrEnum):
    """Why a commit fails the audit."""

    MALFORMED = "malformed"
    ALTERED = "altered"
    HIDDEN = "hidden"
    UNKNOWN_KEY = "unknown_key"
    INVITATION_REUSED = "invitation_reused"
    NOT_A_MERGER = "not_a_merger"
    FORGED_STATEMENT = "forged_statement"
    OWN_APPROVAL = "own_approval"
    TOO_FEW_APPROVALS = "too_few_approvals"
    UNCHECKED = "unchecked"
    NO_RECEIPT = "no_receipt"
    INCOMPLETE = "incomplete"


class Fault(msgspec.Struct, frozen=True):
    """One reason why a commit fails the audit."""

    commit: str
    code: FaultCode
    reason: str


class Party(msgspec.Struct, frozen=True):
    """Somebody in a merge. Unless ``known``, the key leads to no trusted one, and name and roles are only claimed."""

    name: str
    key: str
    roles: tuple[str, ...]
    known: bool


class ApprovalKind(StrEnum):
    """What an approval is worth."""

    INDEPENDENT = "independent"
    """By an agent that wrote no part of the submission."""
    OPERATOR = "operator"
    """By an operator who wrote no part of it. That is enough by itself."""
    OPERATOR_OWN_WORK = "operator_own_work"
    """By an operator who is one of the authors. That is enough, too."""
    LOWERED = "lowered"
    """No review: `swoosh up` accepted the task because the user had lowered the number of approvals."""
    OWN_WORK = "own_work"
    """By an author who is no operator. The audit fails."""
    NO_ROLE = "no_role"
    """By somebody who was neither agent nor operator of the project at the time of the merge. It does not count."""


class Approval(msgspec.Struct, frozen=True):
    """An approval of exactly the submitted commit. Unless it is ``signed``, only the merger vouches for it."""

    by: Party
    kind: ApprovalKind
    signed: bool
    reason_hash: str


class Check(msgspec.Struct, frozen=True):
    """The check that passed on ``tree``, for ``batch_size`` merges. ``command`` is empty if the project had none."""

    number: int
    setup: str
    command: str
    tree: str
    output_hash: str | None
    batch_size: int


class Merge(msgspec.Struct, frozen=True):
    """A merge whose receipt fits its commit. It is ``verified`` if the audit has found no fault in it.

    ``checked_at`` is the commit that has the checked tree: this one, or a later one of its batch. It is None if the
    audited history lacks that commit. ``invited`` has the invitation of each invited key in the receipt.
    ``findings`` and ``runs`` are what the worker has reported with the submission.
    """

    commit: str
    project: str
    task: str
    submission: str
    verified: bool
    merger: Party
    submitter: Party
    submission_signed: bool
    authors: tuple[Party, ...]
    approvals: tuple[Approval, ...]
    approvals_required: int
    approvals_required_at_merge: int
    check: Check
    batch_position: int
    checked_at: str | None
    invited: dict[str, str]
    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()

    @property
    def work(self) -> tuple[str, str, str]:
        """What it has in common with every other merge of the same submission."""
        return self.project, self.task, self.submission

    @property
    def parties(self) -> list[Party]:
        """Everybody who wrote, approved or merged it."""
        return [*self.authors, *(each.by for each in self.approvals), self.merger]


def verify(commit: Commit, trust: Trust) -> tuple[Merge | None, list[Fault]]:
    """What a commit's receipt says, and what is wrong with it. A receipt that does not fit its commit says nothing."""
    try:
        receipt, covered, signature, submission = receipts.parse_receipt(commit)
        findings, runs = parse_evidence(commit.message)
    except Malformed as error:
        return None, [Fault(commit.id, FaultCode.MALFORMED, error.reason)]
    if not statements.verify(receipt.identities[0].principal, covered, signature.hex()):
        reason = "tree, parents or message were changed after the merge, or the receipt was copied from another commit"
        return None, [Fault(commit.id, FaultCode.ALTERED, reason)]
    merge = _merge(commit, receipt, submission, parties_of(receipt.identities, receipt.project, trust))
    faults = [Fault(commit.id, *each) for each in (*_key_faults(merge), *_step_faults(merge, receipt))]
    return msgspec.structs.replace(merge, verified=not faults, findings=findings, runs=runs), faults


def approval_kind(reason_hash: str, roles: Sequence[str], *, is_author: bool) -> ApprovalKind:
    """What an approval is worth if its signer has these roles in the project."""
    if is_author and OPERATOR not in roles:
        return ApprovalKind.OWN_WORK
    if reason_hash == LOWERED_HASH:
        return ApprovalKind.LOWERED
    if OPERATOR in roles:
        return ApprovalKind.OPERATOR_OWN_WORK if is_author else ApprovalKind.OPERATOR
    return ApprovalKind.INDEPENDENT if AGENT in roles else ApprovalKind.NO_ROLE


def are_enough(kinds: Sequence[ApprovalKind], required: int) -> bool:
    """Whether these approvals accept a task, by the same rule as on the board."""
    by_operator = ApprovalKind.OPERATOR in kinds or ApprovalKind.OPERATOR_OWN_WORK in kinds
    return by_operator or kinds.count(ApprovalKind.INDEPENDENT) >= required


def parties_of(identities: Sequence[Identity], project: str, trust: Trust) -> list[Party]:
    """The identities of a receipt with their roles in a project. The first one has signed the receipt."""
    proven = proven_roles(identities, trust)
    return [
        Party(
            each.name,
            each.principal,
            tuple(sorted(proven.get(index, each.roles))) if reaches(each, project) else (),
            known=index in proven,
        )
        for index, each in enumerate(identities)
    ]


def signer_faults(signer: Party, project: str) -> Iterator[tuple[FaultCode, str]]:
    """Why this key cannot sign receipts of a project."""
    if not signer.known:
        yield FaultCode.UNKNOWN_KEY, f"signed by the unknown key {signer.key}, which calls itself {signer.name}"
    elif not set(signer.roles) & set(MERGING_ROLES):
        yield FaultCode.NOT_A_MERGER, f"signed by {signer.name}, who may not merge in the project {project}"


def _merge(commit: Commit, receipt: Receipt, submission: str, parties: Sequence[Party]) -> Merge:
    approvals = []
    for each in receipt.approvals:
        party, reason_hash = parties[each.identity], PREFIX + each.reason_hash.hex()
        kind = approval_kind(reason_hash, party.roles, is_author=each.identity in receipt.authors)
        approvals.append(Approval(party, kind, bool(each.signature), reason_hash))
    check = receipt.check
    output_hash = PREFIX + check.output_hash.hex() if check.output_hash else None
    return Merge(
        commit=commit.id,
        project=receipt.project,
        task=receipt.task,
        submission=submission,
        verified=False,
        merger=parties[0],
        submitter=parties[receipt.submission.identity],
        submission_signed=bool(receipt.submission.signature),
        authors=tuple(parties[each] for each in receipt.authors),
        approvals=tuple(approvals),
        approvals_required=receipt.required,
        approvals_required_at_merge=receipt.required_at_merge,
        check=Check(check.number, check.setup, check.command, check.tree.hex(), output_hash, check.size),
        batch_position=receipt.position,
        checked_at=commit.id if commit.tree == check.tree.hex() else None,
        invited=invitations_in(receipt.identities),
    )


def _key_faults(merge: Merge) -> Iterator[tuple[FaultCode, str]]:
    yield from signer_faults(merge.merger, merge.project)
    if not merge.merger.known:
        return
    for party in dict.fromkeys(merge.parties):
        if not party.known:
            yield FaultCode.UNKNOWN_KEY, f"names the unknown key {party.key} as {party.name}"


def _step_faults(merge: Merge, receipt: Receipt) -> Iterator[tuple[FaultCode, str]]:
    about = merge.work
    signatures = [("submission", merge.submitter, statements.submission(*about), receipt.submission.signature)]
    for approval, written in zip(merge.approvals, receipt.approvals, strict=True):
        statement = statements.verdict(*about, APPROVE, approval.reason_hash)
        signatures.append(("approval", approval.by, statement, written.signature))
        if approval.kind is ApprovalKind.OWN_WORK:
            yield FaultCode.OWN_APPROVAL, f"{approval.by.name} approved their own work, and is no operator"
    for what, party, statement, signature in signatures:
        if signature and not statements.verify(party.key, statement, signature.hex()):
            yield FaultCode.FORGED_STATEMENT, f"the signature of {party.name} is not that of this {what}"
    kinds = [each.kind for each in merge.approvals]
    if not are_enough(kinds, receipt.required):
        count = kinds.count(ApprovalKind.INDEPENDENT)
        yield FaultCode.TOO_FEW_APPROVALS, f"has {count} of the {receipt.required} approvals that were required"
    if receipt.check.outcome != CheckOutcome.PASSED:
        yield FaultCode.UNCHECKED, "its check has not passed"
    if receipt.position == receipt.check.size and merge.checked_at is None:
        yield FaultCode.UNCHECKED, "it ends a batch, but its tree is not the one that was checked"
