"""Holds a caller's private key, and signs proposals, batches, facts and votes with it.

Keys are Ed25519, stored as PKCS #8 PEM without a passphrase. swoosh/signing.py defines the bytes that are signed, and
this module must never build a preimage of its own. Programs that only read never load the library cryptography.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from swoosh import principal, signing, statements
from swoosh.client.answers import Invalid

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


class Key:
    """Holds a private key that signs requests.

    ``principal`` is its name in the cluster: ``hmmm:pubkey:ed25519:<64 hex>``.
    """

    __slots__ = ("_private", "principal")

    def __init__(self, private: Ed25519PrivateKey) -> None:
        self._private = private
        self.principal = principal.format_principal(private.public_key().public_bytes_raw())

    @classmethod
    def generate(cls) -> Key:
        """Generate a random key with the cryptography library."""
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

        return cls(Ed25519PrivateKey.generate())

    @classmethod
    def from_seed(cls, seed: bytes) -> Key:
        """Derive a key from 32 secret bytes (RFC 8032 §5.1.5), for repeatable tests and simulations."""
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

        return cls(Ed25519PrivateKey.from_private_bytes(seed))

    @classmethod
    def from_pem(cls, pem: bytes) -> Key:
        """Parse a key from PKCS #8 PEM text.

        Raises:
            Invalid: the text is not an unencrypted Ed25519 private key.
        """
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
        from cryptography.hazmat.primitives.serialization import load_pem_private_key

        try:
            private = load_pem_private_key(pem, password=None)
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            raise Invalid(f"not an unencrypted PKCS #8 private key: {error}") from None
        if not isinstance(private, Ed25519PrivateKey):
            raise Invalid(f"an Ed25519 key is needed, this is {type(private).__name__}")
        return cls(private)

    @classmethod
    def load(cls, path: Path | str) -> Key:
        """Load a key from a PEM file.

        Raises:
            OSError: the file cannot be read.
            Invalid: it holds no unencrypted Ed25519 private key.
        """
        try:
            return cls.from_pem(Path(path).read_bytes())
        except ValueError as error:
            raise Invalid(f"{path}: {error}") from None

    def pem(self) -> bytes:
        """Return the key as unencrypted PKCS #8 PEM. Write it only to a file with mode 0600."""
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

        return self._private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def sign_proposal(self, proposal: Mapping[str, Any], cluster_id: str) -> dict[str, Any]:
        """Return a copy of the proposal with its signature added."""
        return {**proposal, "signature": self._sign_bytes(signing.proposal_preimage(proposal, cluster_id))}

    def sign_fact(self, fact: Mapping[str, Any], cluster_id: str) -> dict[str, Any]:
        """Return a copy of the fact with its signature added."""
        return {**fact, "signature": self._sign_bytes(signing.build_fact_bytes_to_sign(fact, cluster_id))}

    def sign_order(self, order: Mapping[str, Any], cluster_id: str) -> dict[str, Any]:
        """Return a copy of ``order``, an admin's order to one node, with the signature added."""
        return {**order, "signature": self._sign_bytes(signing.build_admin_order_bytes_to_sign(order, cluster_id))}

    def sign_batch(self, proposals: list[dict[str, Any]], cluster_id: str) -> dict[str, Any]:
        """Build the body of ``POST /transitions``, in which one signature covers all proposals and their order."""
        signature = self._sign_bytes(signing.build_batch_bytes_to_sign(proposals, cluster_id))
        return {"proposals": proposals, "signer": self.principal, "signature": signature}

    def sign_vote(
        self, cluster_id: str, project: str, election: int, member_set_hash: str, vote: str = "approve"
    ) -> str:
        """Sign an elector's vote in a council's ``election``, on exactly the set of members with the hash
        ``member_set_hash``. Return the signature.
        """
        return self._sign_bytes(signing.build_vote_bytes_to_sign(cluster_id, project, election, member_set_hash, vote))

    def sign_statement(self, statement: bytes) -> str:
        """Sign a statement for a receipt (see ``swoosh.statements``)."""
        return statements.sign_statement_as_hex(self._private, statement)

    def _sign_bytes(self, data: bytes) -> str:
        return signing.sign_to_base64url(self._private, data)
