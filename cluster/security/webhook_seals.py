"""Verifies that a webhook comes from a forge, by the secret that both share.

    Gitea     X-Gitea-Signature      HMAC-SHA256 of the body in hexadecimal digits
    GitHub    X-Hub-Signature-256    the same, after ``sha256=``
    GitLab    X-Gitlab-Token         the secret itself
    GitLab    webhook-signature      with a signing token (``whsec_…``): ``v1,`` and, in base64, the HMAC-SHA256 of the
                                     delivery's id, its time and the body (https://www.standardwebhooks.com)

The timestamp is not checked: a repeated delivery gets its first answer, so a replay has no effect.
"""

from __future__ import annotations

import hmac
from base64 import b64decode, b64encode
from collections.abc import Mapping

from swoosh.errors import Malformed

HEADERS = {"gitea": "X-Gitea-Signature", "github": "X-Hub-Signature-256", "gitlab": "X-Gitlab-Token"}
_SIGNING = "whsec_"


class Seal:
    """Checks the signature or token in a webhook's headers against its body, which is passed in pieces."""

    def __init__(self, forge: str, secret: str, headers: Mapping[str, str]) -> None:
        self._forge, self._secret = forge, secret
        self.header, key, before = HEADERS[forge], secret.encode(), ""
        self._signs = forge == "gitlab" and secret.startswith(_SIGNING)
        if self._signs:
            self.header, key = "webhook-signature", signing_key(secret)
            before = f"{headers.get('webhook-id', '')}.{headers.get('webhook-timestamp', '')}."
        self.shown = headers.get(self.header, "")
        self._mac = hmac.new(key, _bytes(before), "sha256")

    def take(self, piece: bytes) -> None:
        """The next piece of the body."""
        self._mac.update(piece)

    def holds(self) -> bool:
        """Whether the signature or token is valid. Call it after the last piece of the body."""
        if self._signs:
            expected, shown = f"v1,{b64encode(self._mac.digest()).decode()}", self.shown.split()
        else:
            digits = self._mac.hexdigest()
            expected = {"gitea": digits, "github": f"sha256={digits}", "gitlab": self._secret}[self._forge]
            shown = [self.shown]
        return any(hmac.compare_digest(_bytes(each), expected.encode()) for each in shown)


def signing_key(secret: str) -> bytes:
    """The key in a signing token of GitLab; the secret itself if it is none.

    Raises:
        Malformed: it is damaged.
    """
    if not secret.startswith(_SIGNING):
        return secret.encode()
    try:
        return b64decode(secret.removeprefix(_SIGNING), validate=True)
    except ValueError:
        raise Malformed(f"a signing token is {_SIGNING} and base64; copy it again from GitLab") from None


def _bytes(text: str) -> bytes:
    """A header as it was sent."""
    return text.encode(errors="surrogateescape")
