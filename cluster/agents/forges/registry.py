"""The kinds of forge that SWOOSH knows, and the client for a repository at any of them."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.agents.forges import gitea, github, gitlab, transport
from cluster.agents.forges.forge_type import ForgeType
from cluster.agents.forges.http import ForgeHttp, Token
from cluster.agents.forges.interface import Forge, ForgeAddress
from cluster.runtime.clock import Clock

FORGES: Mapping[str, ForgeType] = {
    each.kind.value: each for each in (github.GitHubType(), gitlab.GitLabType(), gitea.GiteaType())
}
"""By their ``ForgeKind``, in the order in which an unknown host is probed."""
TOKEN_VARIABLES = tuple(name for each in FORGES.values() for name in (*each.token_variables, *each.other_tokens))
"""All environment variables that may have the token of a forge."""


def forge_of(address: ForgeAddress, token: Token, clock: Clock, send: transport.Send = transport.send) -> Forge:
    """The client for a repository. Everything in a process should share one, since it keeps the forge's pauses."""
    forge = FORGES[address.kind]
    http = ForgeHttp(address, forge.repository_path(address.path), forge.dialect, token, clock, send)
    return forge.client(address, http, clock)
