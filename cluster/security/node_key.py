"""Defines the node's own signing key, with which it signs its observations and the proposals that follow from facts."""

from typing import TYPE_CHECKING, NamedTuple

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from swoosh.principal import format_principal
from swoosh.signing import Signer

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes


class NodeKey(NamedTuple):
    """Holds a node's private key and the principal that it signs as."""

    private: Signer
    principal: str

    @classmethod
    def from_private_key(cls, private: PrivateKeyTypes) -> NodeKey:
        """Build a node key from a private key. Raise ValueError unless it is an Ed25519 key."""
        if not isinstance(private, Ed25519PrivateKey):
            raise ValueError(f"expected an Ed25519 key, got {type(private).__name__}; replace the key file")
        return cls(private, format_principal(private.public_key().public_bytes_raw()))
