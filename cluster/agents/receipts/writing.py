"""Builds the receipt for a merge from the data on the board. It sends no request."""

import re
from collections.abc import Sequence

from cluster.agents.receipts.evidence import ReceiptEvidence
from cluster.agents.receipts.format import (
    BatchCheck,
    Receipt,
    ReceiptApproval,
    ReceiptCertificate,
    ReceiptIdentity,
    ReceiptSubmission,
)
from cluster.agents.receipts.trust import do_roles_apply_in_project, is_admin
from cluster.agents.receipts.verify import APPROVE, ApprovalKind, are_approvals_sufficient, classify_approval
from cluster.common.text import get_secret_scanner
from cluster.identities import IdentityCache
from swoosh import principal, statements
from swoosh.hashing import HASH_PREFIX, is_hex
from swoosh.state import BoardTask, Check, Finding, TaskRules

_FINDING_SUBJECTS_PER_RECEIPT_MAX = 3
_SECRET_OPTION_NAME_PATTERN = (
    r"(?:token|secret|passw(?:or)?d|passphrase|credentials?|(?<![a-z])(?:api)?key|(?<![a-z])(?:pass|auth))"
)
_SHELL_VALUE_PATTERN = r"""(?![$`]|"[$`])(?:"[^"]*"|'[^']*'|[^\s;&|)"']+)"""
_COMMAND_SECRET_PATTERNS = (
    re.compile(
        rf"({_SECRET_OPTION_NAME_PATTERN}(?![a-z])[\w-]{{0,40}}=|--[\w-]{{0,40}}"
        rf"{_SECRET_OPTION_NAME_PATTERN} +(?!-)){_SHELL_VALUE_PATTERN}",
        re.IGNORECASE,
    ),
    re.compile(r"(://)[^/\s@]+(?=@)"),
    re.compile(rf"(\b(?:Bearer|Basic) +|(?:token|key): +){_SHELL_VALUE_PATTERN}", re.IGNORECASE),
)
"""These patterns match passwords and tokens in a command line, which are masked in receipts.

The replicated log accepts such values, but commit messages have more readers than the log.
"""


def mask_secrets_in_command(command: str) -> str:
    """Return a command with ``***`` in place of each likely secret."""
    for pattern in _COMMAND_SECRET_PATTERNS:
        command = pattern.sub(r"\1***", command)
    return get_secret_scanner().redact_text(command)


def build_batch_check(check: Check, rules: TaskRules, size: int) -> BatchCheck:
    """Return the description of a check that goes into the receipts of a batch of ``size`` merges."""
    setup = mask_secrets_in_command(rules.setup or "")
    command = mask_secrets_in_command(rules.check)
    output = check.output.removeprefix(HASH_PREFIX)
    output_hash = bytes.fromhex(output) if is_hex(output, 64) else b""
    return BatchCheck(check.number, setup, command, check.outcome, bytes.fromhex(check.tree), output_hash, size)


def build_receipt(
    project: str,
    name: str,
    task: BoardTask,
    merger: str,
    registry: IdentityCache,
    *,
    approvals: int,
    check: BatchCheck,
    position: int,
) -> Receipt:
    """Build the receipt for the merge of the task ``name`` by the key ``merger``.

    ``approvals`` is the number of approvals that the rules require at the time of the merge.
    """
    authors = list(dict.fromkeys([task.owner, *(task.authors or ())]))
    verdicts = {key: each for key, each in task.verdicts.items() if each.verdict == APPROVE}
    keys, identities = _collect_identities_with_issuers([merger, *authors, *verdicts], registry)
    given = []
    kinds = []
    for key, verdict in verdicts.items():
        reason_hash = statements.hash_free_text(verdict.reason)
        identity = identities[keys.index(key)]
        statement = statements.verdict(project, name, task.commit, APPROVE, reason_hash)
        signature = _decode_signature_if_valid(key, statement, verdict.signature or "")
        given.append(ReceiptApproval(keys.index(key), bytes.fromhex(reason_hash.removeprefix(HASH_PREFIX)), signature))
        roles = identity.roles if do_roles_apply_in_project(identity, project) else ()
        kinds.append(classify_approval(reason_hash, roles, is_author=key in authors))
    submitted = _decode_signature_if_valid(
        task.owner, statements.build_submission_statement(project, name, task.commit), task.signature or ""
    )
    return Receipt(
        project=project,
        task=name,
        identities=identities,
        authors=tuple(map(keys.index, authors)),
        submission=ReceiptSubmission(keys.index(task.owner), submitted),
        approvals=tuple(given),
        # An accepted task stays accepted when the rule is raised, and the board does not keep the earlier rule.
        required=approvals if are_approvals_sufficient(kinds, approvals) else kinds.count(ApprovalKind.INDEPENDENT),
        required_at_merge=approvals,
        check=check,
        position=position,
    )


def build_receipt_evidence(task: BoardTask) -> ReceiptEvidence:
    """Return the task's findings and test runs for its receipt.

    Each finding keeps only its first few files or tests, so that commit messages stay short.
    """
    findings = []
    for each in task.findings or ():
        kept = tuple(map(mask_secrets_in_command, each.subjects[:_FINDING_SUBJECTS_PER_RECEIPT_MAX]))
        findings.append(Finding(each.kind, kept, each.more + len(each.subjects) - len(kept)))
    return ReceiptEvidence(tuple(findings), task.runs or ())


def build_certificate_chain(key: str, registry: IdentityCache) -> tuple[ReceiptIdentity, ...]:
    """Return the identity of ``key``, followed by the identities of its certificates' issuers.

    Those issuers link the key to an admin.
    """
    return _collect_identities_with_issuers([key], registry)[1]


def list_uncertified_names(receipt: Receipt) -> list[str]:
    """List the names of the identities in ``receipt`` for which neither an admin nor the merger vouches.

    An audit will report their keys as unknown.
    """
    if is_admin(receipt.identities[0]):
        return []
    return [each.name for each in receipt.identities if not each.certificates and not is_admin(each)]


def _decode_signature_if_valid(key: str, statement: bytes, signature: str) -> bytes:
    """Convert the hex ``signature`` to bytes if ``key`` has validly signed ``statement`` with it.

    Otherwise return empty bytes.

    The signature is verified here because the board stores it without verifying it.
    """
    return bytes.fromhex(signature) if statements.is_statement_signed_by(key, statement, signature) else b""


def _collect_identities_with_issuers(
    named: Sequence[str], registry: IdentityCache
) -> tuple[list[str], tuple[ReceiptIdentity, ...]]:
    """Return the ``named`` keys followed by the issuers of their certificates, and the identity of each of those keys.

    The first named key is the merger's. If the merger is an admin, its signature on the receipt vouches for the other
    keys, so they need no certificates.
    """
    keys = list(dict.fromkeys(named))
    vouched = keys[1:] if is_admin(_build_identity(keys[0], registry, ())) else []
    # The merger's chain may lead to an admin.
    vouched = [key for key in vouched if not is_admin(_build_identity(key, registry, ()))]
    entries = []
    for key in keys:  # the list grows while it is walked
        certificates = {} if key in vouched else registry.get_valid_certificates(key)
        keys += [issuer for issuer in certificates if issuer not in keys]
        signed = [ReceiptCertificate(keys.index(issuer), bytes.fromhex(each)) for issuer, each in certificates.items()]
        entries.append(_build_identity(key, registry, signed))
    return keys, tuple(entries)


def _build_identity(key: str, registry: IdentityCache, certificates: Sequence[ReceiptCertificate]) -> ReceiptIdentity:
    raw = principal.parse_public_key(key)
    identity = registry.identities.get(key)
    if raw is None or identity is None:
        return ReceiptIdentity(raw or b"", key, (), ())
    return ReceiptIdentity(raw, identity.name, identity.roles, identity.projects, tuple(certificates))
