"""Finds the values of the secrets that an agent on this machine may come across, so that they can be scrubbed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.credentials import CREDENTIALS
from cluster.agents.home import Membership
from cluster.agents.policy.scrubbing import SECRET_WORD, Scrubber

_TOKEN_BYTES_MAX = 8 << 10
_SECRET_VARIABLE = re.compile(SECRET_WORD, re.IGNORECASE)
_ABOUT_A_SECRET = re.compile(r"_(?:FILE|PATH|DIR|SOCK|URL|NAME|TYPE|METHOD)$|^GIT_CONFIG_KEY_", re.IGNORECASE)
_URL_PASSWORD = re.compile(r"://[^/\s:@]*+:([^/\s@]++)@")


def scrubber_for(logs: Path) -> Scrubber:
    """A scrubber that knows the tokens of the repository with this folder of transcripts, those of its forge,
    and the secrets among the variables of this process, which its agents inherit."""
    return Scrubber([*_variables(), *CREDENTIALS.tokens, *_tokens(logs.parent)])


def _variables() -> Iterator[str]:
    for name, value in os.environ.items():
        is_path = value.startswith("/") and os.path.lexists(value)
        if _SECRET_VARIABLE.search(name) and not _ABOUT_A_SECRET.search(name) and not is_path:
            yield value
        yield from _URL_PASSWORD.findall(value)


def _tokens(folder: Path) -> Iterator[str]:
    """The tokens in ``.git/swoosh``, and that of the cluster. Keys need no list, because their form is known."""
    paths = [*folder.glob("*token*")]
    with suppress(OSError, ValueError):
        paths.append(Path(Membership.read(folder / "cluster.toml").token_file))
    for path in paths:
        with suppress(OSError, ValueError), path.open() as file:
            yield file.read(_TOKEN_BYTES_MAX)
