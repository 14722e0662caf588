"""Defines the signed statements for receipts: "I submit this commit", "this is my verdict on it", "this key has these
roles".

A proposal's own signature covers the free text that agents write, so it cannot be checked without that text. A
statement has only the hash of the text. The SDK sends the statement's signature with the proposal, the board keeps it,
and the merger copies it into the merge commit, where anybody can verify it. The reducer does not verify it.

A statement names no cluster, so it stays valid when a cluster is restored from a backup. Signatures are written in hex,
which no rule for secrets mistakes for a token.
"""

import base64
import unicodedata
from collections.abc import Iterable

from swoosh import canonical, principal, signing
from swoosh.hashing import digest, is_hex, prefix_with_type_tag


def build_submission_statement(project: str, task: str, commit: str) -> bytes:
    """Build the bytes that an agent signs when it submits a commit."""
    return prefix_with_type_tag(
        "task-submission", canonical.encode({"project": project, "task": task, "commit": commit})
    )


def verdict(project: str, task: str, commit: str, verdict: str, reason_hash: str) -> bytes:
    """Build the bytes that a reviewer signs to approve or reject a commit."""
    members = {"project": project, "task": task, "commit": commit, "verdict": verdict, "reason": reason_hash}
    return prefix_with_type_tag("task-verdict", canonical.encode(members))


def build_identity_statement(key: str, name: str, roles: Iterable[str], projects: Iterable[str]) -> bytes:
    """Build the bytes that an admin signs to certify the name, roles and projects of the principal ``key``."""
    members = {"key": key, "name": unicodedata.normalize("NFC", name), "roles": sorted(roles)}
    return prefix_with_type_tag("identity", canonical.encode({**members, "projects": sorted(projects)}))


def hash_free_text(text: str) -> str:
    """Hash free text for use in a statement. The text is first converted to NFC, in which the SDK sends all text."""
    return digest("text", unicodedata.normalize("NFC", text))


def sign_statement_as_hex(key: signing.Signer, statement: bytes) -> str:
    """Sign a statement, and return the signature as 128 hex digits."""
    return key.sign(statement).hex()


def is_statement_signed_by(signer: str, statement: bytes, signature: str) -> bool:
    """Return whether the principal ``signer`` has signed this statement."""
    key = principal.parse_public_key(signer)
    if key is None or not is_hex(signature, 2 * signing.SIGNATURE_BYTES):
        return False
    return signing.is_signature_valid(key, statement, base64.b64encode(bytes.fromhex(signature)).decode())
