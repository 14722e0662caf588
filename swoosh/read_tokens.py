"""Defines the read tokens that a key signs for itself, so that nobody has to copy a secret from the nodes.

A token consists of a public key, that key's signature on the cluster's id, and usually the time at which it expires.
Its holder can read what the key may read, but cannot sign a proposal. docs/reference/signatures.md has the format.
"""

import re
from typing import NamedTuple, Protocol

from swoosh import principal, statements
from swoosh.hashing import prefix_with_type_tag

READ_TOKEN_PREFIX = "swoosh-read-"
TOKEN_SECONDS = 300
"""A token that a client makes by itself is valid for this many seconds."""
TOKEN_SECONDS_HEADER = "X-Swoosh-Token-Seconds"
"""With this response header, a node asks for a key's token that expires after so many seconds."""
DENIED_STATUSES = (401, 403)
"""A read that gets one of these statuses always gets that header too."""
_READ_TOKEN_PATTERN = re.compile(READ_TOKEN_PREFIX + "([0-9a-f]{64})([0-9a-f]{128})(?:-([1-9][0-9]{0,14}))?")


class StatementSigner(Protocol):
    """Signs with a private key, as the SDK's ``Key`` and ``Client`` do."""

    @property
    def principal(self) -> str: ...

    def sign_statement(self, statement: bytes) -> str: ...


class KeyToken(NamedTuple):
    """Holds the parts of a key's read token. ``expires_at`` is in seconds since 1970, if the token has an end."""

    principal: str
    signature: str
    expires_at: int | None

    def is_signed_for(self, cluster_id: str) -> bool:
        """Return whether the token's own key has signed it for this cluster."""
        statement = _build_bytes_to_sign(cluster_id, self.expires_at)
        return statements.is_statement_signed_by(self.principal, statement, self.signature)


def create_read_token(key: StatementSigner, cluster_id: str, expires_at: int | None = None) -> str:
    """Create a token with which this key reads from this cluster, and from clusters that are restored from it."""
    public_key = key.principal.removeprefix(principal.CANONICAL_PREFIX)
    signature = key.sign_statement(_build_bytes_to_sign(cluster_id, expires_at))
    return READ_TOKEN_PREFIX + public_key + signature + ("" if expires_at is None else f"-{expires_at}")


def parse_key_token(token: str) -> KeyToken | None:
    """Split a key's read token into its parts, without verifying it. Return None for any other text."""
    found = _READ_TOKEN_PATTERN.fullmatch(token)
    if found is None:
        return None
    return KeyToken(principal.CANONICAL_PREFIX + found[1], found[2], int(found[3]) if found[3] else None)


def _build_bytes_to_sign(cluster_id: str, expires_at: int | None) -> bytes:
    if expires_at is None:
        return prefix_with_type_tag("read-token", cluster_id.encode())
    return prefix_with_type_tag("expiring-read-token", f"{cluster_id}\n{expires_at}".encode())
