"""Keeps the token of a forge out of the git settings that a workspace gets, or can read."""

import re
from contextlib import suppress
from pathlib import Path

from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.paths import is_file

_URL_LOGIN_PATTERN = re.compile(r"(https?://)[^/\s\"]*@")
_AUTHORIZATION_HEADER_PATTERN = re.compile(r"(?i)\b(?:authorization|private-token):[^\"\n]*")


def strip_credentials_from_git_settings(text: str) -> str:
    """Remove credentials from the text of git settings, if a forge is in use.

    This covers logins in HTTP URLs, authorization headers and known tokens.
    """
    if not FORGE_CREDENTIALS.is_guarding:
        return text
    return FORGE_CREDENTIALS.remove_tokens(_AUTHORIZATION_HEADER_PATTERN.sub("", _URL_LOGIN_PATTERN.sub(r"\1", text)))


def read_settings_without_credentials(settings_file: Path) -> str | None:
    """Return the text of a git settings file with its credentials removed, or None if the file contains no
    credentials.
    """
    text = _read_text_or_empty(settings_file)
    return clean if (clean := strip_credentials_from_git_settings(text)) != text else None


def file_contains_forge_token(file: Path) -> bool:
    """Return whether ``file`` contains one of the forge tokens that this process holds."""
    return bool(FORGE_CREDENTIALS.tokens) and FORGE_CREDENTIALS.contains_token(_read_text_or_empty(file))


def _read_text_or_empty(file: Path) -> str:
    with suppress(OSError):
        return file.read_text(errors="surrogateescape") if is_file(file) else ""
    return ""
