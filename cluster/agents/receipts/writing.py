"""Makes the receipt for a merge from what the board knows. It sends nothing."""

from __future__ import annotations

import re
from collections.abc import Sequence

from cluster.agents.policy.text import scanner
from cluster.agents.receipts.evidence import Evidence
from cluster.agents.receipts.format import Approval, BatchCheck, Certificate, Identity, Receipt, Submission
from cluster.agents.receipts.registry import Registry
from cluster.agents.receipts.trust import is_admin, reaches
from cluster.agents.receipts.verify import APPROVE, ApprovalKind, approval_kind, are_enough
from swoosh import principal, statements
from swoosh.hashing import PREFIX, is_hex
from swoosh.state import BoardTask, Check, Finding, TaskRules

_SUBJECTS_KEPT = 3
_SECRET_NAME = r"(?:token|secret|passw(?:or)?d|passphrase|credentials?|(?<![a-z])(?:api)?key|(?<![a-z])(?:pass|auth))"
_VALUE = r"""(?![$`]|"[$`])(?:"[^"]*"|'[^']*'|[^\s;&|)"']+)"""
_LIKELY_SECRETS = (
    re.compile(rf"({_SECRET_NAME}(?![a-z])[\w-]{{0,40}}=|--[\w-]{{0,40}}{_SECRET_NAME} +(?!-)){_VALUE}", re.IGNORECASE),
    re.compile(r"(://)[^/\s@]+(?=@)"),
    re.compile(rf"(\b(?:Bearer|Basic) +|(?:token|key): +){_VALUE}", re.IGNORECASE),
)
"""Values that commands pass as passwords. The log accepts them, but commit messages reach more readers than the log."""


def without_secrets(command: str) -> str:
    """A command with ``***`` in place of each likely secret."""
    for pattern in _LIKELY_SECRETS:
        command = pattern.sub(r"\1***", command)
    return scanner().redact_text(command)


def batch_check(check: Check, rules: TaskRules, size: int) -> BatchCheck:
    """What the receipts of a batch of ``size`` merges say about its check."""
    setup, command = without_secrets(rules.setup or ""), without_secrets(rules.check)
    output = check.output.removeprefix(PREFIX)
    output_hash = bytes.fromhex(output) if is_hex(output, 64) else b""
    return BatchCheck(check.number, setup, command, check.outcome, bytes.fromhex(check.tree), output_hash, size)


def receipt_for(
    project: str,
    name: str,
    task: BoardTask,
    merger: str,
    registry: Registry,
    *,
    approvals: int,
    check: BatchCheck,
    position: int,
) -> Receipt:
    """The receipt for a task that the key ``merger`` merges while the rules ask for so many ``approvals``."""
    authors = list(dict.fromkeys([task.owner, *(task.authors or ())]))
    verdicts = {key: each for key, each in task.verdicts.items() if each.verdict == APPROVE}
    keys, identities = _identities([merger, *authors, *verdicts], registry)
    given, kinds = [], []
    for key, verdict in verdicts.items():
        reason_hash, identity = statements.text_hash(verdict.reason), identities[keys.index(key)]
        statement = statements.verdict(project, name, task.commit, APPROVE, reason_hash)
        signature = _if_valid(key, statement, verdict.signature or "")
        given.append(Approval(keys.index(key), bytes.fromhex(reason_hash.removeprefix(PREFIX)), signature))
        roles = identity.roles if reaches(identity, project) else ()
        kinds.append(approval_kind(reason_hash, roles, is_author=key in authors))
    submitted = _if_valid(task.owner, statements.submission(project, name, task.commit), task.signature or "")
    return Receipt(
        project=project,
        task=name,
        identities=identities,
        authors=tuple(map(keys.index, authors)),
        submission=Submission(keys.index(task.owner), submitted),
        approvals=tuple(given),
        # An accepted task stays accepted when the rule is raised, and the board does not keep the earlier rule.
        required=approvals if are_enough(kinds, approvals) else kinds.count(ApprovalKind.INDEPENDENT),
        required_at_merge=approvals,
        check=check,
        position=position,
    )


def evidence_of(task: BoardTask) -> Evidence:
    """The evidence for a task's receipt. Each finding keeps only its first subjects, so that messages stay short."""
    findings = []
    for each in task.findings or ():
        kept = tuple(map(without_secrets, each.subjects[:_SUBJECTS_KEPT]))
        findings.append(Finding(each.kind, kept, each.more + len(each.subjects) - len(kept)))
    return Evidence(tuple(findings), task.runs or ())


def certificate_chain(key: str, registry: Registry) -> tuple[Identity, ...]:
    """The entry for a key, and those of the issuers that lead from it to an admin."""
    return _identities([key], registry)[1]


def uncertified(receipt: Receipt) -> list[str]:
    """The names in a receipt that an audit will not know, because neither an admin nor the merger vouches for them."""
    if is_admin(receipt.identities[0]):
        return []
    return [each.name for each in receipt.identities if not each.certificates and not is_admin(each)]


def _if_valid(key: str, statement: bytes, signature: str) -> bytes:
    """The signature, or nothing if it is missing or wrong. The board does not verify it."""
    return bytes.fromhex(signature) if statements.verify(key, statement, signature) else b""


def _identities(named: Sequence[str], registry: Registry) -> tuple[list[str], tuple[Identity, ...]]:
    """These keys, the first of which is the merger's, then the issuers of their certificates; and the entry for each.

    A merger that is an admin vouches for the others by its signature on the receipt, so they need no certificates.
    """
    keys = list(dict.fromkeys(named))
    vouched = keys[1:] if is_admin(_entry(keys[0], registry, ())) else []
    vouched = [key for key in vouched if not is_admin(_entry(key, registry, ()))]  # the merger's chain may lead there
    entries = []
    for key in keys:  # the list grows while it is walked
        certificates = {} if key in vouched else registry.certificates(key)
        keys += [issuer for issuer in certificates if issuer not in keys]
        signed = [Certificate(keys.index(issuer), bytes.fromhex(each)) for issuer, each in certificates.items()]
        entries.append(_entry(key, registry, signed))
    return keys, tuple(entries)


def _entry(key: str, registry: Registry, certificates: Sequence[Certificate]) -> Identity:
    raw, known = principal.key_of(key), registry.identities.get(key)
    if raw is None or known is None:
        return Identity(raw or b"", key, (), ())
    return Identity(raw, known.name, known.roles, known.projects, tuple(certificates))
