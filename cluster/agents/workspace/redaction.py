"""Removes credentials from the settings of git and of package managers, so that a sandbox can show the rest.

An address keeps its host. Without the address, a package manager would ask the public registry for a private package.
"""

import re

from cluster.git.credentials import FORGE_CREDENTIALS

_URL_LOGIN_PATTERN = re.compile(r"(https?://)[^/\s\"]*@")
_AUTHORIZATION_HEADER_PATTERN = re.compile(r"(?i)\b(?:authorization|private-token):[^\"\n]*")
_SECRET_KEY = r"(?:token|pass(?:word|wd|phrase)?|pwd?|secret|_auth|authident|[\w.-]key|credentials?)"
_SECRET_LINE_PATTERN = re.compile(rf"(?im)^[^=\n]*{_SECRET_KEY}[\"']?[ \t]*(?:=|: ).*$")
_SECRET_GIT_LINE_PATTERN = re.compile(r"(?im)^[ \t]*[\w-]*(?:token|pass|password|secret|apikey)[ \t]*=.*$")
_SECRET_ELEMENT_PATTERN = re.compile(
    r"(?is)<(servers|packageSourceCredentials|apikeys|[\w.]*(?:password|passphrase|token|secret))>.*?</\1>"
)


def remove_url_logins(text: str) -> str:
    """Remove the user names and passwords from all HTTP addresses in the text."""
    return _URL_LOGIN_PATTERN.sub(r"\1", text)


def redact_git_settings(text: str) -> str:
    """Remove logins in addresses, authorization headers, passwords and known tokens from git settings."""
    text = _AUTHORIZATION_HEADER_PATTERN.sub("", remove_url_logins(text))
    return FORGE_CREDENTIALS.remove_tokens(_SECRET_GIT_LINE_PATTERN.sub("", text))


def redact_forge_logins(text: str) -> str:
    """Remove the credentials from git settings if a forge is in use, since any of them may be the forge's token."""
    return redact_git_settings(text) if FORGE_CREDENTIALS.is_guarding else text


def redact_package_settings(text: str) -> str:
    """Remove tokens and passwords from the settings of a package manager, in INI, TOML, YAML or XML."""
    text = remove_url_logins(text)
    pattern = _SECRET_ELEMENT_PATTERN if text.lstrip("\ufeff \n").startswith("<") else _SECRET_LINE_PATTERN
    return FORGE_CREDENTIALS.remove_tokens(pattern.sub("", text))
