"""Finds the token for a forge: in a file, in the usual variables, or from the login of its command line client.

A token is only ever sent to a host that it is meant for. docs/forges.md lists the rules.
"""

import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.programs import run_program_for_output
from cluster.agents.forges.registry import FORGES, TOKEN_VARIABLES
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.clock import Clock
from cluster.runtime.paths import is_file
from swoosh.state import ForgeKind


class ForgeTokenMissing(ValueError):
    """There is no token for this host. The message says where to put one."""


class HostChosenBy(Enum):
    """Says whether the user or a project's settings have chosen a forge's host.

    A token that is not tied to a specific host is sent only to a host that the user chose.
    """

    USER = auto()
    PROJECT = auto()


@dataclass(frozen=True, slots=True)
class ForgeToken:
    """Holds a token for a forge.

    ``origin`` tells the user where it came from, such as the name of an environment variable.
    """

    value: str = field(repr=False)
    origin: str


class TokenFinder:
    """Finds the user's tokens for forges. If a token ``file`` is given, no other source is used."""

    def __init__(self, file: Path | None, clock: Clock) -> None:
        self._file = file
        self._clock = clock
        self._file_token = ""
        if file and is_file(file):
            FORGE_CREDENTIALS.files.add(file.absolute())

    @property
    def has_file(self) -> bool:
        """Return whether the token comes from a file."""
        return self._file is not None

    async def find_token(self, kind: ForgeKind, host: str, chosen_by: HostChosenBy) -> ForgeToken:
        """Look up the current token for a host. It is read each time, since a file or login may have been renewed.

        Raises:
            ForgeTokenMissing: there is no token for the host.
        """
        forge = FORGES[kind]
        if self._file is None:
            token = next(_find_tokens_in_variables(forge, host, chosen_by), None) or await self._read_login_token(
                forge, host
            )
        elif chosen_by is HostChosenBy.USER or host == forge.public_host:
            token = self.read_token_file()
        else:
            token = None
        if token is None:
            raise ForgeTokenMissing(_format_missing_token_message(forge, host, chosen_by))
        if not (token.value.isascii() and token.value.isprintable()) or " " in token.value:
            raise ForgeTokenMissing(f"{token.origin} has more than a token; put only the token there, on one line")
        FORGE_CREDENTIALS.register_token(token.value)
        return token

    def read_token_file(self) -> ForgeToken:
        """Read the token from the file. Keep the last token if there is no new one, since a pipe can be read once.

        Raises:
            ForgeTokenMissing: the file has never had a token.
        """
        assert self._file is not None
        problem = "is empty"
        try:
            if is_file(self._file) or not self._file_token:
                self._file_token = (
                    self._file.read_text(encoding="utf-8-sig", errors="replace").strip() or self._file_token
                )
        except OSError as error:
            problem = f"cannot be read ({error.strerror})"
        if not self._file_token:
            raise ForgeTokenMissing(
                f"the token file {self._file} {problem}; put the token there, or name another with --forge-token-file"
            )
        return ForgeToken(self._file_token, str(self._file))

    async def _read_login_token(self, forge: ForgeType, host: str) -> ForgeToken | None:
        value = await forge.read_login_token(host, partial(self._run_forge_program, forge))
        return ForgeToken(value, f"the login of {forge.program}") if value else None

    async def _run_forge_program(self, forge: ForgeType, *arguments: str) -> str:
        """Run the forge's command line client, and return its output, or an empty string if it fails.

        The token variables are removed from the client's environment, because the client would print their token for
        any host.
        """
        if forge.program is None or shutil.which(forge.program) is None:
            return ""
        command = (forge.program, *arguments)
        variables = {name: value for name, value in os.environ.items() if name not in (*TOKEN_VARIABLES, "OAUTH_TOKEN")}
        variables |= forge.program_variables
        return await run_program_for_output(command, variables, Path("/"), self._clock)


def hide_forge_tokens() -> None:
    """From now on, hide the tokens of all forges from the programs that this process starts."""
    FORGE_CREDENTIALS.hide_from_child_processes(TOKEN_VARIABLES)


def _find_tokens_in_variables(forge: ForgeType, host: str, chosen_by: HostChosenBy) -> Iterator[ForgeToken]:
    """Yield the tokens in environment variables that are meant for this host."""
    names, meant_for = forge.select_token_variables(host, _read_host_from_environment(*forge.host_variables))
    if meant_for == host or (meant_for is None and chosen_by is HostChosenBy.USER):
        for name in names:
            if value := (FORGE_CREDENTIALS.variables.get(name) or os.environ.get(name, "")).strip():
                yield ForgeToken(value, name)


def _read_host_from_environment(*variables: str) -> str | None:
    """Return the host from the first of these variables that is set. Its value may be a host or a URL."""
    value = next(filter(None, map(os.environ.get, variables)), "").strip().lower()
    return (urlsplit(value if "://" in value else f"//{value}").netloc or value) or None


def _format_missing_token_message(forge: ForgeType, host: str, chosen_by: HostChosenBy) -> str:
    names, meant_for = forge.select_token_variables(host, _read_host_from_environment(*forge.host_variables))
    if chosen_by is HostChosenBy.PROJECT and host != forge.public_host:
        return (
            f"this helper has no token that is meant for {host}, and sends none to a host that only a project names. "
            "Name your forge with --forge-api, or the projects that you trust with --project"
        )
    variables = names[0] + ("" if meant_for in (None, host) else f" and {forge.host_variables[0]}={host}")
    login = f", log in with `{forge.program} auth login --hostname {host}`," if forge.program else ","
    return f"there is no token for {host}. Set {variables}{login} or name a file that has one with --forge-token-file"
