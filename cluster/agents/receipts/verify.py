"""Verifies the receipt of one merge commit against trusted keys. This module is pure.

Its structs also define the JSON output of `swoosh audit`.
"""

import re
from collections.abc import Iterator, Sequence
from enum import StrEnum

import msgspec

from cluster.agents.receipts import format as receipts
from cluster.agents.receipts.evidence import parse_evidence_trailer
from cluster.agents.receipts.format import RawCommit, Receipt, ReceiptIdentity
from cluster.agents.receipts.trust import Trust, do_roles_apply_in_project, find_proven_roles, map_keys_to_invitations
from cluster.common.roles import AGENT, MERGING_ROLES, OPERATOR
from swoosh import statements
from swoosh.approvals import APPROVALS_LOWERED_REASON_HASH
from swoosh.errors import Malformed
from swoosh.hashing import HASH_PREFIX
from swoosh.state import CheckOutcome, EvidenceRun, Finding

APPROVE = "approve"
_COUNCIL_ROLE_TRAILERS_PATTERN = re.compile(r"^(Done|Approved)-by: (.+)\n\1-as: (.+)$", re.MULTILINE)
"""Matches the two commit trailers that name an author or approver and its role in a council.

The receipt's signature covers these trailers.
"""


class AuditFailureCode(StrEnum):
    """Names the reason why a commit fails the audit."""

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


class AuditFailure(msgspec.Struct, frozen=True):
    """Describes one reason why a commit fails the audit."""

    commit: str
    code: AuditFailureCode
    reason: str


class MergeParticipant(msgspec.Struct, frozen=True):
    """Describes an author, approver or merger that a receipt names.

    Unless ``known`` is set, its key has no chain of trust to a trusted key, and its name and roles are unverified.
    """

    name: str
    key: str
    roles: tuple[str, ...]
    known: bool


class ApprovalKind(StrEnum):
    """Names the kind of an approval in a receipt, which determines whether the approval counts in an audit."""

    INDEPENDENT = "independent"
    """The approver is an agent that wrote no part of the submission."""
    OPERATOR = "operator"
    """The approver is an operator who wrote no part of the submission. This one approval is enough to accept the
    task.
    """
    OPERATOR_OWN_WORK = "operator_own_work"
    """The approver is an operator who is one of the submission's authors.

    This one approval is still enough to accept the task.
    """
    LOWERED = "lowered"
    """There was no review: `swoosh up` accepted the task because the user had lowered the number of approvals."""
    OWN_WORK = "own_work"
    """The approver is one of the submission's authors and is not an operator. Such an approval makes the audit fail."""
    NO_ROLE = "no_role"
    """The approver was neither an agent nor an operator of the project at the merge. The approval does not count."""


class AuditedApproval(msgspec.Struct, frozen=True):
    """Describes an approval of exactly the submitted commit.

    Unless ``signed`` is set, only the merger vouches for the approval.

    ``council_role`` is the approver's role if the approver is a member of a council.
    """

    by: MergeParticipant
    kind: ApprovalKind
    signed: bool
    reason_hash: str
    council_role: str | None = None


class AuditedCheck(msgspec.Struct, frozen=True):
    """Describes the check that passed on ``tree`` for a batch of ``batch_size`` merges.

    ``command`` is empty if the project had no check.
    """

    number: int
    setup: str
    command: str
    tree: str
    output_hash: str | None
    batch_size: int


class AuditedMerge(msgspec.Struct, frozen=True):
    """Describes a merge commit whose receipt matches the commit.

    ``verified`` says that the audit has found no failure in it.

    ``checked_at`` is the commit that has the checked tree: this merge, or a later merge of its batch. It is None if the
    audited history lacks that commit. ``invited`` maps each invited key in the receipt to its invitation. ``findings``
    and ``runs`` are what the worker has reported with the submission. ``council_role`` is the submitter's role in a
    council.
    """

    commit: str
    project: str
    task: str
    submission: str
    verified: bool
    merger: MergeParticipant
    submitter: MergeParticipant
    submission_signed: bool
    authors: tuple[MergeParticipant, ...]
    approvals: tuple[AuditedApproval, ...]
    approvals_required: int
    approvals_required_at_merge: int
    check: AuditedCheck
    batch_position: int
    checked_at: str | None
    invited: dict[str, str]
    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()
    council_role: str | None = None

    @property
    def submission_key(self) -> tuple[str, str, str]:
        """This is the tuple of project, task and submitted commit, which is the same for every merge of one
        submission.
        """
        return self.project, self.task, self.submission

    @property
    def participants(self) -> list[MergeParticipant]:
        """These are all participants who wrote, approved or merged the work."""
        return [*self.authors, *(each.by for each in self.approvals), self.merger]


def verify_merge_receipt(commit: RawCommit, trust: Trust) -> tuple[AuditedMerge | None, list[AuditFailure]]:
    """Verify a commit's receipt, and return the merge that it describes and any failures.

    The merge is None if the receipt is malformed, or does not match the commit.
    """
    try:
        receipt, covered, signature, submission = receipts.parse_receipt(commit)
        findings, runs = parse_evidence_trailer(commit.message)
    except Malformed as error:
        return None, [AuditFailure(commit.id, AuditFailureCode.MALFORMED, error.reason)]
    if not statements.is_statement_signed_by(receipt.identities[0].principal, covered, signature.hex()):
        reason = "tree, parents or message were changed after the merge, or the receipt was copied from another commit"
        return None, [AuditFailure(commit.id, AuditFailureCode.ALTERED, reason)]
    merge = _build_audited_merge(
        commit, receipt, submission, convert_identities_to_participants(receipt.identities, receipt.project, trust)
    )
    failures = [
        AuditFailure(commit.id, *each)
        for each in (*_find_untrusted_key_failures(merge), *_find_approval_and_check_failures(merge, receipt))
    ]
    return msgspec.structs.replace(merge, verified=not failures, findings=findings, runs=runs), failures


def classify_approval(reason_hash: str, roles: Sequence[str], *, is_author: bool) -> ApprovalKind:
    """Classify an approval by the hash of its reason, the approver's ``roles`` in the project, and whether the
    approver is an author of the work.
    """
    if is_author and OPERATOR not in roles:
        return ApprovalKind.OWN_WORK
    if reason_hash == APPROVALS_LOWERED_REASON_HASH:
        return ApprovalKind.LOWERED
    if OPERATOR in roles:
        return ApprovalKind.OPERATOR_OWN_WORK if is_author else ApprovalKind.OPERATOR
    return ApprovalKind.INDEPENDENT if AGENT in roles else ApprovalKind.NO_ROLE


def are_approvals_sufficient(kinds: Sequence[ApprovalKind], required: int) -> bool:
    """Return whether approvals of these ``kinds`` are enough to accept a task.

    One approval by an operator is enough, and so are ``required`` independent approvals. The board uses the same rule.
    """
    by_operator = ApprovalKind.OPERATOR in kinds or ApprovalKind.OPERATOR_OWN_WORK in kinds
    return by_operator or kinds.count(ApprovalKind.INDEPENDENT) >= required


def convert_identities_to_participants(
    identities: Sequence[ReceiptIdentity], project: str, trust: Trust
) -> list[MergeParticipant]:
    """Convert a receipt's ``identities`` to participants, with their roles in ``project`` and whether their keys are
    trusted.

    The first participant is the signer of the receipt.
    """
    proven = find_proven_roles(identities, trust)
    return [
        MergeParticipant(
            each.name,
            each.principal,
            tuple(sorted(proven.get(index, each.roles))) if do_roles_apply_in_project(each, project) else (),
            known=index in proven,
        )
        for index, each in enumerate(identities)
    ]


def find_signer_failures(signer: MergeParticipant, project: str) -> Iterator[tuple[AuditFailureCode, str]]:
    """Yield an audit failure for each reason why ``signer`` may not sign receipts for ``project``.

    Each failure is a pair of a code and a reason.
    """
    if not signer.known:
        yield AuditFailureCode.UNKNOWN_KEY, f"signed by the unknown key {signer.key}, which calls itself {signer.name}"
    elif not set(signer.roles) & set(MERGING_ROLES):
        yield AuditFailureCode.NOT_A_MERGER, f"signed by {signer.name}, who may not merge in the project {project}"


def _build_audited_merge(
    commit: RawCommit, receipt: Receipt, submission: str, parties: Sequence[MergeParticipant]
) -> AuditedMerge:
    approvals = []
    named = _COUNCIL_ROLE_TRAILERS_PATTERN.findall(commit.message.decode(errors="replace"))
    approver_roles = {name: role for step, name, role in named if step == "Approved"}
    for each in receipt.approvals:
        party = parties[each.identity]
        reason_hash = HASH_PREFIX + each.reason_hash.hex()
        kind = classify_approval(reason_hash, party.roles, is_author=each.identity in receipt.authors)
        approvals.append(
            AuditedApproval(party, kind, bool(each.signature), reason_hash, approver_roles.get(party.name))
        )
    check = receipt.check
    output_hash = HASH_PREFIX + check.output_hash.hex() if check.output_hash else None
    return AuditedMerge(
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
        check=AuditedCheck(check.number, check.setup, check.command, check.tree.hex(), output_hash, check.size),
        batch_position=receipt.position,
        checked_at=commit.id if commit.tree == check.tree.hex() else None,
        invited=map_keys_to_invitations(receipt.identities),
        council_role=next((role for step, _, role in named if step == "Done"), None),
    )


def _find_untrusted_key_failures(merge: AuditedMerge) -> Iterator[tuple[AuditFailureCode, str]]:
    yield from find_signer_failures(merge.merger, merge.project)
    if not merge.merger.known:
        return
    for party in dict.fromkeys(merge.participants):
        if not party.known:
            yield AuditFailureCode.UNKNOWN_KEY, f"names the unknown key {party.key} as {party.name}"


def _find_approval_and_check_failures(merge: AuditedMerge, receipt: Receipt) -> Iterator[tuple[AuditFailureCode, str]]:
    work = merge.submission_key
    signatures = [
        ("submission", merge.submitter, statements.build_submission_statement(*work), receipt.submission.signature)
    ]
    for approval, written in zip(merge.approvals, receipt.approvals, strict=True):
        statement = statements.verdict(*work, APPROVE, approval.reason_hash)
        signatures.append(("approval", approval.by, statement, written.signature))
        if approval.kind is ApprovalKind.OWN_WORK:
            yield AuditFailureCode.OWN_APPROVAL, f"{approval.by.name} approved their own work, and is no operator"
    for what, party, statement, signature in signatures:
        if signature and not statements.is_statement_signed_by(party.key, statement, signature.hex()):
            yield AuditFailureCode.FORGED_STATEMENT, f"the signature of {party.name} is not that of this {what}"
    kinds = [each.kind for each in merge.approvals]
    if not are_approvals_sufficient(kinds, receipt.required):
        count = kinds.count(ApprovalKind.INDEPENDENT)
        yield AuditFailureCode.TOO_FEW_APPROVALS, f"has {count} of the {receipt.required} approvals that were required"
    if receipt.check.outcome != CheckOutcome.PASSED:
        yield AuditFailureCode.UNCHECKED, "its check has not passed"
    if receipt.position == receipt.check.size and merge.checked_at is None:
        yield AuditFailureCode.UNCHECKED, "it ends a batch, but its tree is not the one that was checked"
