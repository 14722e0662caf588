"""The ways in which a webhook proves that it comes from a forge, by the secret that both share.

The timestamp is not checked: a repeated delivery gets its first answer, so a replay has no effect.
"""

from __future__ import annotations

import hmac
from abc import ABC, abstractmethod
from base64 import b64decode, b64encode
from collections.abc import Mapping

from swoosh.errors import Malformed

_SIGNING = "whsec_"


class Seal(ABC):
    """Checks what is ``shown`` in a ``header`` of a webhook against its body, which is passed in pieces."""

    def __init__(self, secret: str, headers: Mapping[str, str], header: str) -> None:
        self.header, self.shown, self._secret = header, headers.get(header, ""), secret
        self._mac = hmac.new(secret.encode(), digestmod="sha256")

    def take(self, piece: bytes) -> None:
        """The next piece of the body."""
        self._mac.update(piece)

    @abstractmethod
    def holds(self) -> bool:
        """Whether the signature or token is valid. Call it after the last piece of the body."""


class SharedToken(Seal):
    """The secret itself."""

    def holds(self) -> bool:
        return hmac.compare_digest(_bytes(self.shown), self._secret.encode())


class HexSignature(Seal):
    """The HMAC-SHA256 of the body in hexadecimal digits, after a prefix."""

    def __init__(self, secret: str, headers: Mapping[str, str], header: str, prefix: str = "") -> None:
        super().__init__(secret, headers, header)
        self._prefix = prefix

    def holds(self) -> bool:
        return hmac.compare_digest(_bytes(self.shown), f"{self._prefix}{self._mac.hexdigest()}".encode())


class StandardSignature(Seal):
    """The HMAC-SHA256 of the delivery's id, its time and the body: https://www.standardwebhooks.com"""

    def __init__(self, secret: str, headers: Mapping[str, str]) -> None:
        super().__init__(secret, headers, "webhook-signature")
        before = f"{headers.get('webhook-id', '')}.{headers.get('webhook-timestamp', '')}."
        self._mac = hmac.new(signing_key(secret), _bytes(before), "sha256")

    def holds(self) -> bool:
        expected = b"v1," + b64encode(self._mac.digest())
        return any(hmac.compare_digest(_bytes(each), expected) for each in self.shown.split())


def is_signing_token(secret: str) -> bool:
    """Whether a secret is meant for a ``StandardSignature``."""
    return secret.startswith(_SIGNING)


def signing_key(secret: str) -> bytes:
    """The key in a signing token; the secret itself if it is none.

    Raises:
        Malformed: it is damaged.
    """
    if not is_signing_token(secret):
        return secret.encode()
    try:
        return b64decode(secret.removeprefix(_SIGNING), validate=True)
    except ValueError:
        raise Malformed(f"a signing token is {_SIGNING} and base64; copy it again from the forge") from None


def _bytes(text: str) -> bytes:
    """A header as it was sent."""
    return text.encode(errors="surrogateescape")
