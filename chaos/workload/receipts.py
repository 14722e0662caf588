"""Builds the receipts of an imaginary team without a cluster, for benchmarks, fuzzing and tests.

The admin has certified a helper, two agents and an operator. The helper merges, which is the case with the most
signatures to verify.
"""

from functools import cache

from cluster.agents.receipts.format import (
    BatchCheck,
    Receipt,
    ReceiptApproval,
    ReceiptCertificate,
    ReceiptIdentity,
    ReceiptSubmission,
    sign_and_append_receipt,
)
from swoosh import statements
from swoosh.client import Key
from swoosh.hashing import HASH_PREFIX
from swoosh.principal import CANONICAL_PREFIX

PROJECT = "atlas"
ROLES = {"helper": "proposer:execution", "ada": "agent", "bo": "agent", "olga": "operator", "admin": "admin"}
NAMES = list(ROLES)
KEYS = {name: Key.from_seed(name.encode().ljust(32)) for name in (*NAMES, "stranger")}


@cache
def build_identity(name: str, role: str, issuer: str | None = "admin") -> ReceiptIdentity:
    """Return a receipt's entry for a key, with a certificate from ``issuer``."""
    key = KEYS[name].principal
    statement = statements.build_identity_statement(key, name, [role], [])
    certificates = (ReceiptCertificate(NAMES.index(issuer), _sign_statement(issuer, statement)),) if issuer else ()
    return ReceiptIdentity(bytes.fromhex(key.removeprefix(CANONICAL_PREFIX)), name, (role,), (), certificates)


def build_approval(name: str, task: str, commit: str, reason: str = "") -> ReceiptApproval:
    """Return a signed approval."""
    reason_hash = statements.hash_free_text(reason)
    signature = _sign_statement(name, statements.verdict(PROJECT, task, commit, "approve", reason_hash))
    return ReceiptApproval(NAMES.index(name), bytes.fromhex(reason_hash.removeprefix(HASH_PREFIX)), signature)


def build_receipt(task: str, commit: str, checked_tree: str, *, position: int = 1, size: int = 1) -> Receipt:
    """Return the receipt for a submission that Ada wrote and Bo approved."""
    return Receipt(
        project=PROJECT,
        task=task,
        identities=tuple(
            build_identity(name, role, None if name == "admin" else "admin") for name, role in ROLES.items()
        ),
        authors=(NAMES.index("ada"),),
        submission=ReceiptSubmission(
            NAMES.index("ada"), _sign_statement("ada", statements.build_submission_statement(PROJECT, task, commit))
        ),
        approvals=(build_approval("bo", task, commit),),
        required=1,
        required_at_merge=1,
        check=BatchCheck(1, "", "make test", "passed", bytes.fromhex(checked_tree), bytes(32), size),
        position=position,
    )


def format_merge_message(content: Receipt, tree: str, parents: list[str], signer: str = "helper") -> str:
    """Return the message of the merge commit with this receipt."""
    trailers = f"Task: {content.task}\nDone-by: ada\nApproved-by: bo\nChecked: make test"
    text = f"Merge task {content.task}: Write it\n\n{trailers}"
    return sign_and_append_receipt(text, content, tree, parents, KEYS[signer].sign_statement)


def _sign_statement(name: str, statement: bytes) -> bytes:
    return bytes.fromhex(KEYS[name].sign_statement(statement))
