"""Read tokens that a key makes for itself, so that nobody has to copy a secret from the nodes.

A token is a public key and its signature on the cluster's id. It does not expire: a node accepts it for as long as the
key may read. Whoever has it can read, but cannot sign a step.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from swoosh import principal, statements
from swoosh.hashing import preimage

if TYPE_CHECKING:
    from swoosh.client import Key

PREFIX = "swoosh-read-"
_TOKEN = re.compile(PREFIX + "([0-9a-f]{64})([0-9a-f]{128})")


def token_for(key: Key, cluster_id: str) -> str:
    """The token with which this key reads from this cluster, and from those that are restored from it."""
    return PREFIX + key.principal.removeprefix(principal.CANONICAL) + key.sign_statement(_statement(cluster_id))


def claimed_key(token: str) -> str | None:
    """The principal that a token names, or None if it is another kind of token. Nothing is verified."""
    found = _TOKEN.fullmatch(token)
    return principal.CANONICAL + found[1] if found else None


def is_signed_for(token: str, cluster_ids: Iterable[str]) -> bool:
    """Whether the key that a token names has signed it for one of these clusters."""
    found = _TOKEN.fullmatch(token)
    return found is not None and any(
        statements.verify(principal.CANONICAL + found[1], _statement(each), found[2]) for each in cluster_ids
    )


def _statement(cluster_id: str) -> bytes:
    return preimage("read-token", cluster_id.encode())
