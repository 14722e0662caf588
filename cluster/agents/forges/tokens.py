"""Finds the token for a forge: in a file, in the usual variables, or from the login of `gh` or `glab`.

A token is only ever offered to a host that it is meant for. docs/forges.md has the table.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from subprocess import DEVNULL, PIPE
from urllib.parse import urlsplit

from cluster.agents.credentials import HELD, TOKEN_VARIABLES
from cluster.runtime.clock import Clock, within
from swoosh.state import ForgeKind

PROGRAM_SECONDS = 20.0
_NO_HOST = "no-such-host.invalid"
_GITLAB_HOSTS = ("GITLAB_HOST", "GL_HOST", "GITLAB_URI")
_PUBLIC_HOSTS = {ForgeKind.GITHUB: "github.com", ForgeKind.GITLAB: "gitlab.com"}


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
            HELD.files.add(file.absolute())

    async def find(self, kind: ForgeKind, host: str, named_by: NamedBy) -> Token:
        """The token for a host as it is now, since a file or a login may have been renewed.

        Raises:
            NoToken: there is none.
        """
        if self._file is None:
            token = next(_in_variables(kind, host, named_by), None) or await self._of_login(kind, host)
        elif named_by is NamedBy.USER or host == _PUBLIC_HOSTS.get(kind):
            token = self.read_file()
        else:
            token = None
        if token is None:
            raise NoToken(_advice(kind, host, named_by))
        if not (token.value.isascii() and token.value.isprintable()) or " " in token.value:
            raise NoToken(f"{token.origin} has more than a token; put only the token there, on one line")
        HELD.add(token.value)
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

    async def _of_login(self, kind: ForgeKind, host: str) -> Token | None:
        if kind is ForgeKind.GITHUB:
            value = await self._printed("gh", "auth", "token", "--hostname", host)
            return Token(value, "the login of gh") if value else None
        if kind is ForgeKind.GITLAB:
            words = ("glab", "config", "get", "token", "--host")
            value = await self._printed(*words, host)
            # For a host that it does not know, glab prints its global token, which is meant for its default host.
            if value and (host == _PUBLIC_HOSTS[kind] or value != await self._printed(*words, _NO_HOST)):
                return Token(value, "the login of glab")
        return None

    async def _printed(self, *words: str) -> str:
        """What a program prints; nothing if it fails. It gets no token variable, which it would print for any host."""
        if shutil.which(words[0]) is None:
            return ""
        variables = {name: value for name, value in os.environ.items() if name not in (*TOKEN_VARIABLES, "OAUTH_TOKEN")}
        variables |= {"GH_NO_UPDATE_NOTIFIER": "1", "GLAB_CHECK_UPDATE": "false"}
        with suppress(OSError):
            process = await asyncio.create_subprocess_exec(
                *words, env=variables, cwd="/", start_new_session=True, stdin=DEVNULL, stdout=PIPE, stderr=DEVNULL
            )
            try:
                printed, _ = await within(self._clock, PROGRAM_SECONDS, process.communicate())
            finally:
                if process.returncode is None:
                    process.kill()
                    await process.wait()
            return "" if process.returncode else printed.decode(errors="replace").strip()
        return ""


def _in_variables(kind: ForgeKind, host: str, named_by: NamedBy) -> Iterator[Token]:
    """The tokens in variables that are meant for this host."""
    names, meant_for = _variables(kind, host)
    if meant_for == host or (meant_for is None and named_by is NamedBy.USER):
        for name in names:
            if value := (HELD.variables.get(name) or os.environ.get(name, "")).strip():
                yield Token(value, name)


def _variables(kind: ForgeKind, host: str) -> tuple[tuple[str, ...], str | None]:
    """The variables that may have a token for such a forge, and the host that they are meant for, if that is known."""
    match kind:
        case ForgeKind.GITHUB if host == "github.com":
            return ("GH_TOKEN", "GITHUB_TOKEN"), host
        case ForgeKind.GITHUB if host.endswith(".ghe.com"):
            return ("GH_TOKEN", "GITHUB_TOKEN"), _host_in("GH_HOST")
        case ForgeKind.GITHUB:
            return ("GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN"), _host_in("GH_HOST")
        case ForgeKind.GITLAB:
            return ("GITLAB_TOKEN", "GITLAB_ACCESS_TOKEN", "GL_TOKEN"), _host_in(*_GITLAB_HOSTS) or "gitlab.com"
        case ForgeKind.GITEA:
            return ("GITEA_TOKEN", "FORGEJO_TOKEN"), _host_in("GITEA_HOST", "FORGEJO_HOST")


def _host_in(*variables: str) -> str | None:
    """The host that the first of these variables names, by itself or in a URL."""
    value = next(filter(None, map(os.environ.get, variables)), "").strip().lower()
    return (urlsplit(value if "://" in value else f"//{value}").netloc or value) or None


def _advice(kind: ForgeKind, host: str, named_by: NamedBy) -> str:
    names, meant_for = _variables(kind, host)
    if named_by is NamedBy.PROJECT and host != _PUBLIC_HOSTS.get(kind):
        return (
            f"this helper has no token that is meant for {host}, and sends none to a host that only a project names. "
            "Name your forge with --forge-api, or the projects that you trust with --project"
        )
    host_variable = {ForgeKind.GITHUB: "GH_HOST", ForgeKind.GITLAB: "GITLAB_HOST", ForgeKind.GITEA: "GITEA_HOST"}[kind]
    variables = names[0] + ("" if meant_for in (None, host) else f" and {host_variable}={host}")
    program = {ForgeKind.GITHUB: "gh", ForgeKind.GITLAB: "glab"}.get(kind)
    login = f", log in with `{program} auth login --hostname {host}`," if program else ","
    return f"there is no token for {host}. Set {variables}{login} or name a file that has one with --forge-token-file"
