"""What SWOOSH must know about a kind of forge: its addresses and its tokens. webhooks.py reads its webhooks.

Each forge's file has a ``ForgeType`` beside its client. Other code asks that, and never which forge it has.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from typing import ClassVar
from urllib.parse import quote

from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import Dialect
from swoosh.state import ForgeKind

Run = Callable[..., Awaitable[str]]
"""Runs the forge's ``program`` with these arguments. Returns what it prints, or nothing if it fails."""


class ForgeType(ABC):
    """One kind of forge.

    Attributes:
        hosts: well-known hosts that run it, as patterns for ``fnmatch``.
        host_aliases: other names of those.
        public_host: its makers' service, which may get the token in a token file even if only a project names it.
        has_subgroups: whether a repository's path may have more than two parts.
        probe_path: what is requested below the API, without a token, for ``recognizes``.
        token_variables: where its token usually is. ``other_tokens`` are further variables to hide from agents.
        host_variables: where users say for which host that token is.
        git_user: the name with which git logs in with a token.
        program: its command line client, if SWOOSH can use its login. It runs with ``program_variables``.
        login_folders: where such clients keep their logins below ~/.config, or else where ``login_variables`` say.
    """

    kind: ClassVar[ForgeKind]
    client: ClassVar[type[ForgeClient]]
    dialect: ClassVar[Dialect]

    api_path: ClassVar[str]
    hosts: ClassVar[tuple[str, ...]]
    host_aliases: Mapping[str, str] = {}
    public_host: ClassVar[str | None] = None
    has_subgroups = False
    probe_path = "/version"

    token_variables: ClassVar[tuple[str, ...]]
    other_tokens: ClassVar[tuple[str, ...]] = ()
    host_variables: ClassVar[tuple[str, ...]]
    git_user = "oauth2"
    program: ClassVar[str | None] = None
    program_variables: Mapping[str, str] = {}
    login_folders: ClassVar[tuple[str, ...]]
    login_variables: ClassVar[tuple[str, ...]] = ()

    def hosted_api(self, host: str) -> str | None:
        """The API of one of the ``hosts``, if it is not at ``api_path``."""
        return None

    def host_of_api(self, api_host: str) -> str:
        """The host whose token an API gets. It reverses ``hosted_api``."""
        return api_host

    def repository_path(self, path: str) -> str:
        """Where the repository ``path``, such as ``team/atlas``, is in the API."""
        return f"/repos/{quote(path)}"

    @abstractmethod
    def recognizes(self, headers: Mapping[str, str], body: Document) -> bool:
        """Whether this forge has answered the probe. Even one that wants a token refuses in its own way."""

    def variables_for(self, host: str, named: str | None) -> tuple[tuple[str, ...], str | None]:
        """The variables that may have a token for a host, and the host that they are meant for, if that is known.

        ``named`` is the host in the ``host_variables``.
        """
        return self.token_variables, named or self.public_host

    async def login_token(self, host: str, run: Run) -> str | None:
        """The token with which the ``program`` is logged in at a host."""
        return None
