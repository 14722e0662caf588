"""Builds the receipt for a merge from the data on the board. It sends no request."""

from __future__ import annotations

import re
from collections.abc import Sequence

from cluster.agents.policy.text import get_secret_scanner
from cluster.agents.receipts.evidence import ReceiptEvidence
from cluster.agents.receipts.format import (
    BatchCheck,
    Receipt,
    ReceiptApproval,
    ReceiptCertificate,
    ReceiptIdentity,
    ReceiptSubmission,
)
from cluster.agents.receipts.registry import IdentityCache
from cluster.agents.receipts.trust import has_roles_in, is_admin
from cluster.agents.receipts.verify import APPROVE, ApprovalKind, are_approvals_sufficient, classify_approval
from swoosh import principal, statements
from swoosh.hashing import HASH_PREFIX, is_hex
from swoosh.state import BoardTask, Check, Finding, TaskRules

_SUBJECTS_MAX = 3
_SECRET_NAME = r"(?:token|secret|passw(?:or)?d|passphrase|credentials?|(?<![a-z])(?:api)?key|(?<![a-z])(?:pass|auth))"
_VALUE = r"""(?![$`]|"[$`])(?:"[^"]*"|'[^']*'|[^\s;&|)"']+)"""
_LIKELY_SECRETS = (
    re.compile(rf"({_SECRET_NAME}(?![a-z])[\w-]{{0,40}}=|--[\w-]{{0,40}}{_SECRET_NAME} +(?!-)){_VALUE}", re.IGNORECASE),
    re.compile(r"(://)[^/\s@]+(?=@)"),
    re.compile(rf"(\b(?:Bearer|Basic) +|(?:token|key): +){_VALUE}", re.IGNORECASE),
)
"""These match values that commands pass as passwords. The log accepts them, but commit messages have more readers."""


def mask_secrets(command: str) -> str:
    """Return a command with ``***`` in place of each likely secret."""
    for pattern in _LIKELY_SECRETS:
        command = pattern.sub(r"\1***", command)
    return get_secret_scanner().redact_text(command)


def build_batch_check(check: Check, rules: TaskRules, size: int) -> BatchCheck:
    """Return the description of a check that goes into the receipts of a batch of ``size`` merges."""
    setup, command = mask_secrets(rules.setup or ""), mask_secrets(rules.check)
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
    """Build the receipt for a task that the key ``merger`` merges while the rules require so many ``approvals``."""
    authors = list(dict.fromkeys([task.owner, *(task.authors or ())]))
    verdicts = {key: each for key, each in task.verdicts.items() if each.verdict == APPROVE}
    keys, identities = _collect_identities([merger, *authors, *verdicts], registry)
    given, kinds = [], []
    for key, verdict in verdicts.items():
        reason_hash, identity = statements.hash_free_text(verdict.reason), identities[keys.index(key)]
        statement = statements.verdict(project, name, task.commit, APPROVE, reason_hash)
        signature = _signature_if_valid(key, statement, verdict.signature or "")
        given.append(ReceiptApproval(keys.index(key), bytes.fromhex(reason_hash.removeprefix(HASH_PREFIX)), signature))
        roles = identity.roles if has_roles_in(identity, project) else ()
        kinds.append(classify_approval(reason_hash, roles, is_author=key in authors))
    submitted = _signature_if_valid(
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
    """Return the evidence for a task's receipt. Each finding keeps only its first subjects, to keep messages short."""
    findings = []
    for each in task.findings or ():
        kept = tuple(map(mask_secrets, each.subjects[:_SUBJECTS_MAX]))
        findings.append(Finding(each.kind, kept, each.more + len(each.subjects) - len(kept)))
    return ReceiptEvidence(tuple(findings), task.runs or ())


def certificate_chain(key: str, registry: IdentityCache) -> tuple[ReceiptIdentity, ...]:
    """Return the identity of a key, followed by those of the issuers that link it to an admin."""
    return _collect_identities([key], registry)[1]


def list_uncertified_names(receipt: Receipt) -> list[str]:
    """Return the names in a receipt for which neither an admin nor the merger vouches. An audit will not know them."""
    if is_admin(receipt.identities[0]):
        return []
    return [each.name for each in receipt.identities if not each.certificates and not is_admin(each)]


def _signature_if_valid(key: str, statement: bytes, signature: str) -> bytes:
    """Return the signature as bytes, or no bytes if it is missing or invalid. The board does not verify it."""
    return bytes.fromhex(signature) if statements.verify(key, statement, signature) else b""


def _collect_identities(named: Sequence[str], registry: IdentityCache) -> tuple[list[str], tuple[ReceiptIdentity, ...]]:
    """Return the ``named`` keys followed by the issuers of their certificates, and the identity of each key.

    The first key is the merger's. A merger that is an admin vouches for the others by signing the receipt, so they need
    no certificates.
    """
    keys = list(dict.fromkeys(named))
    vouched = keys[1:] if is_admin(_build_identity(keys[0], registry, ())) else []
    vouched = [
        key for key in vouched if not is_admin(_build_identity(key, registry, ()))
    ]  # the merger's chain may lead there
    entries = []
    for key in keys:  # the list grows while it is walked
        certificates = {} if key in vouched else registry.certificates(key)
        keys += [issuer for issuer in certificates if issuer not in keys]
        signed = [ReceiptCertificate(keys.index(issuer), bytes.fromhex(each)) for issuer, each in certificates.items()]
        entries.append(_build_identity(key, registry, signed))
    return keys, tuple(entries)


def _build_identity(key: str, registry: IdentityCache, certificates: Sequence[ReceiptCertificate]) -> ReceiptIdentity:
    raw, identity = principal.parse_public_key(key), registry.identities.get(key)
    if raw is None or identity is None:
        return ReceiptIdentity(raw or b"", key, (), ())
    return ReceiptIdentity(raw, identity.name, identity.roles, identity.projects, tuple(certificates))
