"""Makes merge commits with receipts in memory, and audits them."""

import hashlib

from msgspec.structs import replace

from chaos.workload.receipts import KEYS, NAMES, build_receipt, format_merge_message
from cluster.agents.receipts.audit import MERGER_EMAIL, AuditedHistory, AuditRequirements, audit_history
from cluster.agents.receipts.format import RawCommit
from cluster.agents.receipts.trust import parse_trusted_keys

BASE, WORK, TREE, OTHER = (digit * 40 for digit in "1234")
GOOD = build_receipt("parser", WORK, TREE)
ADMIN = KEYS["admin"].principal


def commit(text, tree=TREE, parents=(), email="pat@example.org"):
    return RawCommit(
        hashlib.sha256(repr((text, tree, parents)).encode()).hexdigest()[:40], tree, parents, email, text.encode()
    )


def merge(content=GOOD, *, tree=TREE, parents=(BASE, WORK), signer="helper"):
    return commit(format_merge_message(content, tree, list(parents), signer), tree, parents, MERGER_EMAIL)


def audited(*commits, trust=(ADMIN,), cut=(), **demands):
    """The audit of these commits, newest first."""
    history = AuditedHistory([commits[0].id], {each.id: each for each in commits}, cut)
    return audit_history(history, parse_trusted_keys(trust), AuditRequirements(**demands))


def faults(*commits, **options):
    return [each.code for each in audited(*commits, **options).faults]


def having(content=GOOD, **entries):
    """The receipt with other entries in the places of these names."""
    return replace(
        content, identities=tuple(entries.get(*each) for each in zip(NAMES, content.identities, strict=True))
    )
