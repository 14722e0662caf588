"""Makes the client for a repository at any kind of forge."""

from __future__ import annotations

from urllib.parse import quote

from cluster.agents.forges import gitea, github, gitlab, transport
from cluster.agents.forges.address import ForgeAddress
from cluster.agents.forges.http import Dialect, ForgeHttp, Token
from cluster.agents.forges.interface import Forge
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind


def forge_of(address: ForgeAddress, token: Token, clock: Clock, send: transport.Send = transport.send) -> Forge:
    """The client for a repository. Everything in a process should share one, since it keeps the forge's pauses."""

    def http(root: str, dialect: Dialect) -> ForgeHttp:
        return ForgeHttp(address, root, dialect, token, clock, send)

    match address.kind:
        case ForgeKind.GITHUB:
            return github.GitHub(address, http(f"/repos/{quote(address.path)}", github.DIALECT), clock)
        case ForgeKind.GITLAB:
            return gitlab.GitLab(address, http(f"/projects/{quote(address.path, safe='')}", gitlab.DIALECT), clock)
        case ForgeKind.GITEA:
            return gitea.Gitea(address, http(f"/repos/{quote(address.path)}", gitea.DIALECT), clock)
