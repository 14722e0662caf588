"""Verifies that a webhook comes from a forge, using the secret that the forge and the cluster share.

The webhook's timestamp is not checked. A repeated delivery gets the same response as the first delivery, so a replay
has no effect.
"""

import hmac
from abc import ABC, abstractmethod
from base64 import b64decode, b64encode
from collections.abc import Mapping

from swoosh.errors import Malformed

_SIGNING_TOKEN_PREFIX = "whsec_"


class WebhookVerifier(ABC):
    """Checks the signature or token in one header of a webhook against the webhook's body, which is passed in chunks.

    The attribute ``header`` is the name of that header, and ``shown`` is its value.
    """

    def __init__(self, secret: str, headers: Mapping[str, str], header: str) -> None:
        self.header = header
        self.shown = headers.get(header, "")
        self._secret = secret
        self._mac = hmac.new(secret.encode(), digestmod="sha256")

    def add_body_chunk(self, piece: bytes) -> None:
        """Add the next chunk of the body."""
        self._mac.update(piece)

    @abstractmethod
    def is_valid(self) -> bool:
        """Return whether the signature or token is valid. Call this after the last chunk of the body."""


class SharedTokenVerifier(WebhookVerifier):
    """Verifies a webhook whose header contains the shared secret itself instead of a signature."""

    def is_valid(self) -> bool:
        return hmac.compare_digest(_encode_header_value(self.shown), self._secret.encode())


class HexSignatureVerifier(WebhookVerifier):
    """Verifies a header that contains a prefix and the HMAC-SHA256 of the body in hex digits."""

    def __init__(self, secret: str, headers: Mapping[str, str], header: str, prefix: str = "") -> None:
        super().__init__(secret, headers, header)
        self._prefix = prefix

    def is_valid(self) -> bool:
        return hmac.compare_digest(_encode_header_value(self.shown), f"{self._prefix}{self._mac.hexdigest()}".encode())


class StandardWebhookVerifier(WebhookVerifier):
    """Verifies the HMAC-SHA256 of the delivery's id, its time and the body, as https://www.standardwebhooks.com
    specifies.
    """

    def __init__(self, secret: str, headers: Mapping[str, str]) -> None:
        super().__init__(secret, headers, "webhook-signature")
        before = f"{headers.get('webhook-id', '')}.{headers.get('webhook-timestamp', '')}."
        self._mac = hmac.new(decode_signing_key(secret), _encode_header_value(before), "sha256")

    def is_valid(self) -> bool:
        expected = b"v1," + b64encode(self._mac.digest())
        return any(hmac.compare_digest(_encode_header_value(each), expected) for each in self.shown.split())


def is_standard_webhooks_secret(secret: str) -> bool:
    """Return whether a webhook secret is a signing token of the Standard Webhooks specification, which begins with
    ``whsec_``.
    """
    return secret.startswith(_SIGNING_TOKEN_PREFIX)


def decode_signing_key(secret: str) -> bytes:
    """Decode the key in a signing token. Return the bytes of the secret itself if it is not a signing token.

    Raises:
        Malformed: the signing token is damaged.
    """
    if not is_standard_webhooks_secret(secret):
        return secret.encode()
    try:
        return b64decode(secret.removeprefix(_SIGNING_TOKEN_PREFIX), validate=True)
    except ValueError:
        raise Malformed(
            f"a signing token is {_SIGNING_TOKEN_PREFIX} and base64; copy it again from the forge"
        ) from None


def _encode_header_value(text: str) -> bytes:
    """Encode a header's value to the bytes that were sent."""
    return text.encode(errors="surrogateescape")
