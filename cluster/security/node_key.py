"""Defines the node's own signing key, with which it signs its observations and the proposals that follow from facts."""

from __future__ import annotations

from typing import Any, NamedTuple

from swoosh.principal import format_principal
from swoosh.signing import Signer


class NodeKey(NamedTuple):
    """Holds a node's private key and the principal that it signs as."""

    private: Signer
    principal: str

    @classmethod
    def from_private_key(cls, private: Any) -> NodeKey:
        """Build a node key from ``cryptography``'s Ed25519PrivateKey."""
        return cls(private, format_principal(private.public_key().public_bytes_raw()))
