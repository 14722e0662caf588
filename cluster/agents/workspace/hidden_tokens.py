"""Keeps the token of a forge out of the git settings that a workspace gets, or can read."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

from cluster.agents.credentials import CREDENTIALS

_URL_LOGIN_PATTERN = re.compile(r"(https?://)[^/\s\"]*@")
_AUTHORIZATION_HEADER_PATTERN = re.compile(r"(?i)\b(?:authorization|private-token):[^\"\n]*")


def strip_credentials(text: str) -> str:
    """Remove logins in HTTP URLs, authorization headers and known tokens from git settings, if a forge is in use."""
    if not CREDENTIALS.is_guarding:
        return text
    return CREDENTIALS.remove_tokens(_AUTHORIZATION_HEADER_PATTERN.sub("", _URL_LOGIN_PATTERN.sub(r"\1", text)))


def read_without_credentials(settings_file: Path) -> str | None:
    """Return the text of a git settings file without its credentials, or None if it has none."""
    text = _read_text_or_empty(settings_file)
    return clean if (clean := strip_credentials(text)) != text else None


def has_token(file: Path) -> bool:
    """Return whether a file contains one of the tokens that this process holds."""
    return bool(CREDENTIALS.tokens) and CREDENTIALS.contains_token(_read_text_or_empty(file))


def _read_text_or_empty(file: Path) -> str:
    with suppress(OSError):
        return file.read_text(errors="surrogateescape") if file.is_file() else ""
    return ""
