"""Decides which of the user's environment variables a sandboxed command gets."""

import re
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

from cluster.agents.policy.applications.databases import is_database_variable
from cluster.agents.policy.scrubbing import is_secret_variable, list_secret_values
from cluster.agents.workspace.redaction import redact_forge_logins, redact_git_settings, remove_url_logins
from cluster.agents.workspace.sandbox.exceptions import SandboxExceptions
from cluster.common.text import get_secret_scanner

TEMPORARY_FOLDER_VARIABLES = ("TMPDIR", "TMP", "TEMP")
_PACKAGE_VARIABLES = (
    *("PIP_*", "UV_*", "POETRY_HTTP_BASIC_*", "NPM_*", "npm_config_*", "NODE_AUTH_TOKEN", "YARN_*", "COREPACK_*"),
    *("CARGO_REGISTRIES_*", "GOPROXY", "GOAUTH", "BUNDLE_*", "COMPOSER_AUTH", "*_PROXY", "*_proxy"),
)
_GIT_LOGIN_VARIABLES = ("SSH_AUTH_SOCK", "SSH_ASKPASS", "GIT_ASKPASS", "NETRC")
_DOCKER_VARIABLES = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CERT_PATH", "CONTAINER_HOST")
_SERVICE_VARIABLES = ("DBUS_SESSION_BUS_ADDRESS", "DISPLAY", "WAYLAND_DISPLAY", "GPG_AGENT_INFO", "TMUX", "KUBECONFIG")
_SECRET_NAME_PATTERN = re.compile(
    r"WEBHOOK|MNEMONIC|SEED_PHRASE|_(?:DSN|PWD?|SK|JWT|COOKIE|SESSION)$|^OP_SESSION_|^BUNDLE_\w+__(?:COM|ORG|NET|IO|DEV)$"
)
_PUBLISHING_NAME_PATTERN = re.compile(r"(?i)publish|pypi_token")
_GIT_SETTING_NAME_PATTERN = re.compile(r"GIT_CONFIG_(?:KEY_\d+|VALUE_\d+|PARAMETERS)")


def select_variables(
    variables: Mapping[str, str], exceptions: SandboxExceptions, granted: Sequence[str] = ()
) -> dict[str, str]:
    """Return the variables that hold no secret and name no database, and those that are allowed or ``granted``."""
    allowed = [*exceptions.variables, *granted, *(_DOCKER_VARIABLES if exceptions.allows_docker else ())]
    is_private = exceptions.allows_private_dependencies
    selected = {}
    for name, value in variables.items():
        if _matches(name, allowed):
            selected[name] = value
        elif _GIT_SETTING_NAME_PATTERN.fullmatch(name):  # git fails if one of them is missing
            selected[name] = redact_forge_logins(value) if is_private else redact_git_settings(value)
        elif _matches(name, (*_PACKAGE_VARIABLES, *_GIT_LOGIN_VARIABLES)):
            if is_private and not _PUBLISHING_NAME_PATTERN.search(name):
                selected[name] = value
            elif not _is_sensitive(name, remove_url_logins(value)):
                selected[name] = remove_url_logins(value)
        elif not _is_sensitive(name, value):
            selected[name] = value
    return selected


def _is_sensitive(name: str, value: str) -> bool:
    if name in (*_GIT_LOGIN_VARIABLES, *_DOCKER_VARIABLES, *_SERVICE_VARIABLES, *TEMPORARY_FOLDER_VARIABLES):
        return True
    if is_secret_variable(name) or _SECRET_NAME_PATTERN.search(name) or is_database_variable(name, value):
        return value.lower() not in ("true", "false")
    if name.endswith("PATH"):  # a folder's name may look like a random token
        return False
    has_password = any(list_secret_values({name: value})) or remove_url_logins(value) != value
    return has_password or get_secret_scanner().redact_text(value) != value


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
