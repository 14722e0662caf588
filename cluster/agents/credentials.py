"""The tokens of forges that this process holds, and who may use them.

Like the environment that they were taken from, they belong to the whole process. Three places ask here: git, which may
use a token to fetch and push; the sandbox, which hides the files that have one; and the scrubber of transcripts.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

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
        tokens: all that this process has found, also those that have been replaced since.
        files: the files and folders that a sandbox hides.
        logins: by the git folder of the repository whose fetches and pushes use them.
    """

    tokens: set[str] = field(default_factory=set, repr=False)
    files: set[Path] = field(default_factory=set)
    logins: dict[Path, GitLogin] = field(default_factory=dict)

    def for_git(self, folder: Path, command: str) -> tuple[tuple[str, ...], dict[str, str]]:
        """The options and the variables with which this git command, run in ``folder``, can log in to its remote.

        No hook runs then. The user's own credential helpers are left out, because they would store the token.
        """
        if not self.logins or command not in _TALKS_TO_A_REMOTE or not (login := self._login(folder)):
            return (), {}
        parts = urlsplit(login.address)
        helper = f"credential.{parts.scheme}://{parts.netloc.rpartition('@')[2]}.helper"
        settings = (f"{helper}=", f"{helper}={_HELPER}", f"core.hooksPath={os.devnull}", "maintenance.auto=false")
        options = tuple(word for setting in settings for word in ("-c", setting))
        return options, {_VARIABLE: f"username={login.user}\npassword={login.token}"}

    def _login(self, folder: Path) -> GitLogin | None:
        return self.logins.get(folder) or self.logins.get(folder / ".git")


HELD = Held()
