"""Finds the values of the secrets that an agent on this machine may come across, so that they can be scrubbed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.credentials import FORGE_CREDENTIALS
from cluster.agents.home import ClusterMembershipFile
from cluster.agents.policy.scrubbing import SECRET_NAME_PATTERN, SecretScrubber

_TOKEN_FILE_BYTES_MAX = 8 << 10
_SECRET_VARIABLE_PATTERN = re.compile(SECRET_NAME_PATTERN, re.IGNORECASE)
_NON_SECRET_VARIABLE_PATTERN = re.compile(
    r"_(?:FILE|PATH|DIR|SOCK|URL|NAME|TYPE|METHOD)$|^GIT_CONFIG_KEY_", re.IGNORECASE
)
_URL_PASSWORD_PATTERN = re.compile(r"://[^/\s:@]*+:([^/\s@]++)@")


def build_transcript_scrubber(logs: Path) -> SecretScrubber:
    """Build the scrubber that removes secrets from the transcripts in a repository's folder ``logs``.

    The scrubber knows the repository's tokens, the forge's tokens, and the secrets in this process's environment, which
    agents inherit.
    """
    return SecretScrubber([*_find_environment_secrets(), *FORGE_CREDENTIALS.tokens, *_read_token_files(logs.parent)])


def _find_environment_secrets() -> Iterator[str]:
    for name, value in os.environ.items():
        is_path = value.startswith("/") and os.path.lexists(value)
        if _SECRET_VARIABLE_PATTERN.search(name) and not _NON_SECRET_VARIABLE_PATTERN.search(name) and not is_path:
            yield value
        yield from _URL_PASSWORD_PATTERN.findall(value)


def _read_token_files(folder: Path) -> Iterator[str]:
    """Yield the contents of the token files in ``folder``, which is ``.git/swoosh``, and of the cluster's token file.

    Private keys are not yielded, because the scrubber recognizes them by their format.
    """
    paths = [*folder.glob("*token*")]
    with suppress(OSError, ValueError):
        paths.append(Path(ClusterMembershipFile.read(folder / "cluster.toml").token_file))
    for path in paths:
        with suppress(OSError, ValueError), path.open() as file:
            yield file.read(_TOKEN_FILE_BYTES_MAX)
