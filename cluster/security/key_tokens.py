"""Creates and verifies read tokens that a key signs for itself, so that nobody has to copy a secret from the nodes.

A token consists of a public key and that key's signature on the cluster's id. The token does not expire: a node accepts
it for as long as the key may read. The token's holder can read, but cannot sign a proposal.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from swoosh import principal, statements
from swoosh.hashing import prefix_with_type_tag

if TYPE_CHECKING:
    from swoosh.client import Key

READ_TOKEN_PREFIX = "swoosh-read-"
_READ_TOKEN_PATTERN = re.compile(READ_TOKEN_PREFIX + "([0-9a-f]{64})([0-9a-f]{128})")


def create_read_token(key: Key, cluster_id: str) -> str:
    """Create the token with which this key reads from this cluster, and from clusters that are restored from it."""
    return (
        READ_TOKEN_PREFIX
        + key.principal.removeprefix(principal.CANONICAL_PREFIX)
        + key.sign_statement(_build_bytes_to_sign(cluster_id))
    )


def extract_unverified_principal(token: str) -> str | None:
    """Return the principal that a key's read token names, or None if ``token`` is another kind of token.

    The token's signature is not verified.
    """
    found = _READ_TOKEN_PATTERN.fullmatch(token)
    return principal.CANONICAL_PREFIX + found[1] if found else None


def is_token_signed_for_cluster(token: str, cluster_ids: Iterable[str]) -> bool:
    """Return whether ``token`` is a read token that its own key has signed for one of ``cluster_ids``."""
    found = _READ_TOKEN_PATTERN.fullmatch(token)
    return found is not None and any(
        statements.is_statement_signed_by(principal.CANONICAL_PREFIX + found[1], _build_bytes_to_sign(each), found[2])
        for each in cluster_ids
    )


def _build_bytes_to_sign(cluster_id: str) -> bytes:
    return prefix_with_type_tag("read-token", cluster_id.encode())
