"""Stores the forge tokens that this process has read, and controls which programs may use them.

Like the environment variables that they come from, the tokens belong to the whole process. Three parts use this module:
git, which may fetch and push with a token; the sandbox, which hides the token files; and the code that removes secrets
from transcripts.
"""

import os
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from cluster.runtime import system

_TOKEN_CHARS_MIN = 16
"""Is the shortest length of a token that is removed from text.

A shorter string is not a real token, and could occur in ordinary text.
"""
_REMOTE_COMMANDS = ("clone", "ls-remote", "fetch", "push", "lfs")
_GIT_CREDENTIAL_VARIABLE = "SWOOSH_GIT_CREDENTIAL"
_CREDENTIAL_HELPER = f'!answer() {{ test "$1" != get || printf "%s\\n" "${_GIT_CREDENTIAL_VARIABLE}"; }}; answer'


@dataclass(frozen=True, slots=True)
class GitLogin:
    """Holds the user name and token with which git logs in to the server of ``address``, which is an http or https
    URL.
    """

    address: str
    user: str
    token: str = field(repr=False)


@dataclass(slots=True)
class ForgeCredentials:
    """The forge tokens of this process, which no agent, check or git hook may see.

    Attributes:
        is_guarding: whether a forge is in use, so that sandboxes hide the usual locations of tokens.
        variables: the token variables that were removed from the environment.
        tokens: all tokens that this process has read, including those that have been replaced since.
        files: the token files, which sandboxes hide.
        logins: the login for fetches and pushes, by the git folder of the repository.
        renewals: the function that reads the token again and updates ``logins``, by the same folder.
    """

    is_guarding: bool = False
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    tokens: set[str] = field(default_factory=set, repr=False)
    files: set[Path] = field(default_factory=set)
    logins: dict[Path, GitLogin] = field(default_factory=dict)
    renewals: dict[Path, Callable[[], Awaitable[object]]] = field(default_factory=dict)

    def hide_from_child_processes(self, variables: Iterable[str]) -> None:
        """From now on, hide all tokens and the environment ``variables`` from the programs that this process starts.

        On Linux, the user's other programs then cannot read this process's memory or initial environment either.
        """
        self.is_guarding = True
        system.forbid_memory_dumps()
        self.variables |= {name: os.environ.pop(name) for name in variables if name in os.environ}

    def register_token(self, token: str) -> None:
        """Register a forge token as a secret.

        Once ``hide_from_child_processes`` has been called, also remove every environment variable that contains a
        registered token.
        """
        self.tokens.add(token)
        for name, value in list(os.environ.items()) if self.is_guarding else ():
            # Git fails if one of the GIT_CONFIG_ variables is missing.
            if self.contains_token(value) and not name.startswith("GIT_CONFIG_"):
                del os.environ[name]

    def contains_token(self, text: str) -> bool:
        return self.remove_tokens(text) != text

    def remove_tokens(self, text: str) -> str:
        """Return the text with all registered tokens removed."""
        for token in self.tokens:
            text = text.replace(token, "") if len(token) >= _TOKEN_CHARS_MIN else text
        return text

    def build_git_login_options(self, folder: Path, command: str) -> tuple[tuple[str, ...], dict[str, str]]:
        """Return the options and environment variables that let a git command in ``folder`` log in to its remote.

        The options turn off git hooks. They also turn off the user's credential helpers, which would store the token.
        """
        if not self.logins or command not in _REMOTE_COMMANDS or not (login := self.find_login(folder)):
            return (), {}
        parts = urlsplit(login.address)
        helper = f"credential.{parts.scheme}://{parts.netloc.rpartition('@')[2]}.helper"
        settings = (
            f"{helper}=",
            f"{helper}={_CREDENTIAL_HELPER}",
            f"core.hooksPath={os.devnull}",
            "maintenance.auto=false",
        )
        options = tuple(word for setting in settings for word in ("-c", setting))
        return options, {_GIT_CREDENTIAL_VARIABLE: f"username={login.user}\npassword={login.token}"}

    def find_login(self, folder: Path) -> GitLogin | None:
        """Return the login for the repository in ``folder``, or None if git uses its own credentials there."""
        return self.logins.get(folder) or self.logins.get(folder / ".git")

    async def renew_login(self, folder: Path) -> GitLogin | None:
        """Read or renew the token for the repository in ``folder``, and return the resulting login, if any."""
        if renew := self.renewals.get(folder) or self.renewals.get(folder / ".git"):
            await renew()
        return self.find_login(folder)


FORGE_CREDENTIALS = ForgeCredentials()
