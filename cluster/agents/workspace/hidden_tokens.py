"""Keeps the token of a forge out of the git settings that a workspace gets, or can read."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

from cluster.agents.credentials import CREDENTIALS

_LOGIN_IN_ADDRESS = re.compile(r"(https?://)[^/\s\"]*@")
_AUTHORIZATION = re.compile(r"(?i)\b(?:authorization|private-token):[^\"\n]*")


def without_credentials(text: str) -> str:
    """Git settings without logins in http addresses, authorization headers and known tokens, if a forge is in use."""
    if not CREDENTIALS.is_guarding:
        return text
    return CREDENTIALS.remove_tokens(_AUTHORIZATION.sub("", _LOGIN_IN_ADDRESS.sub(r"\1", text)))


def cleaned(settings_file: Path) -> str | None:
    """The text of a file with git settings without its credentials. None if it has none."""
    text = _text(settings_file)
    return clean if (clean := without_credentials(text)) != text else None


def has_token(file: Path) -> bool:
    """Whether a file contains one of the tokens that this process holds."""
    return bool(CREDENTIALS.tokens) and CREDENTIALS.contains_token(_text(file))


def _text(file: Path) -> str:
    with suppress(OSError):
        return file.read_text(errors="surrogateescape") if file.is_file() else ""
    return ""
