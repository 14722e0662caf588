"""Defines ``ForgeType``, which describes the addresses and tokens of one kind of forge. webhooks.py reads the webhooks
of forges.

Each forge's module defines a ``ForgeType`` beside its client. Other code uses that description, and never tests which
forge it is talking to.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Mapping
from typing import ClassVar, Protocol
from urllib.parse import quote

from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.http import ForgeHttpConventions
from cluster.agents.policy.lenient_json import LenientJson
from swoosh.state import ForgeKind


class RunForgeProgram(Protocol):
    """Runs the forge's command line client, and returns its output, or an empty string on failure."""

    def __call__(self, *arguments: str) -> Awaitable[str]: ...


class ForgeType(ABC):
    """Describes one kind of forge, such as GitHub: its hosts, its API's path, and where its tokens are.

    Attributes:
        hosts: well-known hosts that run this forge, as patterns for ``fnmatch``.
        host_aliases: other names of those hosts.
        public_host: the vendor's own service. It may get the token from a token file even if only a project names it.
        has_subgroups: whether a repository's path may have more than two parts.
        probe_path: the path below the API that is requested, without a token, to recognize this forge.
        token_variables: the variables that usually hold its token. ``other_tokens`` are more to hide from agents.
        host_variables: the variables in which users name the host that the token is for.
        git_user: the user name with which git logs in with a token.
        program: its command line client, if SWOOSH can use that client's login. It runs with ``program_variables``.
        login_folders: the folders below ~/.config in which such clients store their logins. ``login_variables`` may
            name other folders.
    """

    kind: ClassVar[ForgeKind]
    client: ClassVar[type[ForgeClient]]
    dialect: ClassVar[ForgeHttpConventions]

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

    def build_hosted_api_url(self, host: str) -> str | None:
        """Return the API's URL for ``host``, which is one of the forge's well-known hosts.

        Return None if the API is at the usual ``api_path`` of that host.
        """
        return None

    def get_token_host_for_api(self, api_host: str) -> str:
        """Return the forge host whose token is sent to the API at ``api_host``, such as github.com for api.github.com.

        This reverses ``build_hosted_api_url``.
        """
        return api_host

    def build_repository_id_path(self, repository_id: str) -> str:
        """Return the path in the API that describes the repository with this id, whatever its name is."""
        return f"/repositories/{quote(repository_id, safe='')}"

    def build_repository_api_path(self, path: str) -> str:
        """Return the path in the API for the repository ``path``, such as ``team/atlas``."""
        return f"/repos/{quote(path)}"

    @abstractmethod
    def matches_probe_response(self, headers: Mapping[str, str], body: LenientJson) -> bool:
        """Return whether the response to a request for ``probe_path``, sent without a token, comes from this kind of
        forge.

        Even a forge that requires a token can be recognized by the way in which it refuses the request.
        """

    def select_token_variables(self, host: str, named: str | None) -> tuple[tuple[str, ...], str | None]:
        """Return the variables that may hold a token for ``host``, and the host that they are meant for, if known.

        ``named`` is the host that the user has set in one of the ``host_variables``.
        """
        return self.token_variables, named or self.public_host

    async def read_login_token(self, host: str, run: RunForgeProgram) -> str | None:
        """Return the token with which the forge's command line client is logged in at a host, if there is one."""
        return None
