"""The tokens of forges that this process holds, and who may use them.

Like the environment that they were taken from, they belong to the whole process. Three places ask here: git, which may
use a token to fetch and push; the sandbox, which hides the files that have one; and the scrubber of transcripts.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from cluster.runtime import system

_TOKEN_CHARS_MIN = 16
"""A shorter one is no real token, and would be found in ordinary text."""
_TALKS_TO_A_REMOTE = ("ls-remote", "fetch", "push", "lfs")
_VARIABLE = "SWOOSH_GIT_CREDENTIAL"
_HELPER = f'!answer() {{ test "$1" != get || printf "%s\\n" "${_VARIABLE}"; }}; answer'


@dataclass(frozen=True, slots=True)
class GitLogin:
    """What git gives to the server of ``address``, an http or https URL, when that asks for a password."""

    address: str
    user: str
    token: str = field(repr=False)


@dataclass(slots=True)
class Held:
    """What no agent, check or hook may see.

    Attributes:
        is_guarding: whether a forge is in use, so that a sandbox hides the usual places of tokens.
        variables: those with tokens that were taken out of the environment.
        tokens: all that this process has found, also those that have been replaced since.
        files: the token files, which a sandbox hides.
        logins: by the git folder of the repository whose fetches and pushes use them.
        renewals: by the same folder, what looks for the token again, and puts it into ``logins``.
    """

    is_guarding: bool = False
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    tokens: set[str] = field(default_factory=set, repr=False)
    files: set[Path] = field(default_factory=set)
    logins: dict[Path, GitLogin] = field(default_factory=dict)
    renewals: dict[Path, Callable[[], Awaitable[object]]] = field(default_factory=dict)

    def guard(self, variables: Iterable[str]) -> None:
        """From now on, keep all tokens and these variables from the programs that this process starts.

        On Linux, other programs of the user then cannot read this process's memory or first environment either.
        """
        self.is_guarding = True
        system.forbid_dumps()
        self.variables |= {name: os.environ.pop(name) for name in variables if name in os.environ}

    def add(self, token: str) -> None:
        """Note a token. While guarding, variables of any name that contain it leave the environment."""
        self.tokens.add(token)
        for name, value in list(os.environ.items()) if self.is_guarding else ():
            if self.is_in(value) and not name.startswith("GIT_CONFIG_"):  # git fails if one of those is missing
                del os.environ[name]

    def is_in(self, text: str) -> bool:
        """Whether a text contains a token."""
        return self.removed_from(text) != text

    def removed_from(self, text: str) -> str:
        """The text without the tokens."""
        for token in self.tokens:
            text = text.replace(token, "") if len(token) >= _TOKEN_CHARS_MIN else text
        return text

    def for_git(self, folder: Path, command: str) -> tuple[tuple[str, ...], dict[str, str]]:
        """The options and the variables with which this git command, run in ``folder``, can log in to its remote.

        No hook runs then. The user's own credential helpers are left out, because they would store the token.
        """
        if not self.logins or command not in _TALKS_TO_A_REMOTE or not (login := self.login(folder)):
            return (), {}
        parts = urlsplit(login.address)
        helper = f"credential.{parts.scheme}://{parts.netloc.rpartition('@')[2]}.helper"
        settings = (f"{helper}=", f"{helper}={_HELPER}", f"core.hooksPath={os.devnull}", "maintenance.auto=false")
        options = tuple(word for setting in settings for word in ("-c", setting))
        return options, {_VARIABLE: f"username={login.user}\npassword={login.token}"}

    def login(self, folder: Path) -> GitLogin | None:
        """The login that git uses in ``folder``. None if it uses its own credentials."""
        return self.logins.get(folder) or self.logins.get(folder / ".git")

    async def renewed_login(self, folder: Path) -> GitLogin | None:
        """As ``login``, after the token has been read or renewed again."""
        if renew := self.renewals.get(folder) or self.renewals.get(folder / ".git"):
            await renew()
        return self.login(folder)


HELD = Held()
