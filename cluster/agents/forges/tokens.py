"""Finds the token for a forge: in a file, in the usual variables, or from the login of its command line client.

A token is only ever offered to a host that it is meant for. docs/forges.md has the table.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from cluster.agents.credentials import CREDENTIALS
from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.programs import printed_by
from cluster.agents.forges.registry import FORGES, TOKEN_VARIABLES
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind


class NoToken(ValueError):
    """There is no token for this host. The text says where to put one."""


class NamedBy(Enum):
    """Who has chosen the host. A token that does not say for which host it is goes only to one of the user's choice."""

    USER = auto()
    PROJECT = auto()


@dataclass(frozen=True, slots=True)
class Token:
    """A token, and its ``origin`` in words for the user, such as the name of a variable."""

    value: str = field(repr=False)
    origin: str


class Tokens:
    """The tokens of this user. With a ``file``, no other place counts."""

    def __init__(self, file: Path | None, clock: Clock) -> None:
        self._file, self._clock = file, clock
        self._in_file = ""
        if file and file.is_file():
            CREDENTIALS.files.add(file.absolute())

    async def find(self, kind: ForgeKind, host: str, named_by: NamedBy) -> Token:
        """The token for a host as it is now, since a file or a login may have been renewed.

        Raises:
            NoToken: there is none.
        """
        forge = FORGES[kind]
        if self._file is None:
            token = next(_in_variables(forge, host, named_by), None) or await self._of_login(forge, host)
        elif named_by is NamedBy.USER or host == forge.public_host:
            token = self.read_file()
        else:
            token = None
        if token is None:
            raise NoToken(_advice(forge, host, named_by))
        if not (token.value.isascii() and token.value.isprintable()) or " " in token.value:
            raise NoToken(f"{token.origin} has more than a token; put only the token there, on one line")
        CREDENTIALS.add(token.value)
        return token

    def read_file(self) -> Token:
        """The token in the file. A pipe can be read only once, so the last one stays while there is no other.

        Raises:
            NoToken: it has never had one.
        """
        assert self._file is not None
        why = "is empty"
        try:
            if self._file.is_file() or not self._in_file:
                self._in_file = self._file.read_text(encoding="utf-8-sig", errors="replace").strip() or self._in_file
        except OSError as error:
            why = f"cannot be read ({error.strerror})"
        if not self._in_file:
            raise NoToken(
                f"the token file {self._file} {why}; put the token there, or name another with --forge-token-file"
            )
        return Token(self._in_file, str(self._file))

    async def _of_login(self, forge: ForgeType, host: str) -> Token | None:
        value = await forge.login_token(host, partial(self._printed, forge))
        return Token(value, f"the login of {forge.program}") if value else None

    async def _printed(self, forge: ForgeType, *arguments: str) -> str:
        """See ``Run``. The program gets no token variable, which it would print for any host."""
        if forge.program is None or shutil.which(forge.program) is None:
            return ""
        words = (forge.program, *arguments)
        variables = {name: value for name, value in os.environ.items() if name not in (*TOKEN_VARIABLES, "OAUTH_TOKEN")}
        variables |= forge.program_variables
        return await printed_by(words, variables, Path("/"), self._clock)


def guard_tokens() -> None:
    """From now on, keep the tokens of all forges from the programs that this process starts."""
    CREDENTIALS.guard(TOKEN_VARIABLES)


def _in_variables(forge: ForgeType, host: str, named_by: NamedBy) -> Iterator[Token]:
    """The tokens in variables that are meant for this host."""
    names, meant_for = forge.variables_for(host, _host_in(*forge.host_variables))
    if meant_for == host or (meant_for is None and named_by is NamedBy.USER):
        for name in names:
            if value := (CREDENTIALS.variables.get(name) or os.environ.get(name, "")).strip():
                yield Token(value, name)


def _host_in(*variables: str) -> str | None:
    """The host that the first of these variables names, by itself or in a URL."""
    value = next(filter(None, map(os.environ.get, variables)), "").strip().lower()
    return (urlsplit(value if "://" in value else f"//{value}").netloc or value) or None


def _advice(forge: ForgeType, host: str, named_by: NamedBy) -> str:
    names, meant_for = forge.variables_for(host, _host_in(*forge.host_variables))
    if named_by is NamedBy.PROJECT and host != forge.public_host:
        return (
            f"this helper has no token that is meant for {host}, and sends none to a host that only a project names. "
            "Name your forge with --forge-api, or the projects that you trust with --project"
        )
    variables = names[0] + ("" if meant_for in (None, host) else f" and {forge.host_variables[0]}={host}")
    login = f", log in with `{forge.program} auth login --hostname {host}`," if forge.program else ","
    return f"there is no token for {host}. Set {variables}{login} or name a file that has one with --forge-token-file"
