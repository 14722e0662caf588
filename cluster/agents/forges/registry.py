"""Lists the kinds of forge that SWOOSH supports, and creates the client for a repository at any of them."""

from collections.abc import Mapping

from cluster.agents.forges import gitea, github, gitlab, transport
from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.http import ForgeHttpClient, TokenSource
from cluster.agents.forges.interface import ForgeAddress
from cluster.runtime.clock import Clock

FORGES: Mapping[str, ForgeType] = {
    each.kind.value: each for each in (github.GitHubType(), gitlab.GitLabType(), gitea.GiteaType())
}
"""Maps each ``ForgeKind`` to the description of that forge, in the order in which an unknown host is probed."""
TOKEN_VARIABLES = tuple(name for each in FORGES.values() for name in (*each.token_variables, *each.other_tokens))
"""Lists all environment variables that may hold the token of a forge."""


def create_forge_client(
    address: ForgeAddress, token: TokenSource, clock: Clock, send: transport.SendRequest = transport.send_forge_request
) -> ForgeClient:
    """Create the client for a repository. A process should share one client, since it tracks the forge's backoff."""
    forge = FORGES[address.kind]
    http = ForgeHttpClient(address, forge.build_repository_api_path(address.path), forge.dialect, token, clock, send)
    return forge.client(address, http, clock)
