"""Finds the credentials with which WHOOSH's callers may work in a cluster, and checks that they may work there."""

import secrets
from dataclasses import dataclass, field

from cluster.chaos.faults import RunAborted
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.nodes import ObservedCluster
from cluster.directory.platform_directory import PlatformDirectory
from swoosh.client import Client

NEEDED_ROLES = frozenset({"service", "agent"})
_THROWAWAY_SETTINGS = '[whoosh]\ntokens = "tokens.age"\ngitea_secret = "gitea.age"\nrate_per_minute = 0'


@dataclass(frozen=True)
class WhooshAccess:
    """Says what WHOOSH's callers may do in a run.

    Attributes:
        token: Is None if callers without a token have the roles that are needed.
        webhook_secret: Without it, no issues are changed.
        forms_councils: Nodes offer a council's roles to real agents, so only a throwaway cluster gets councils.
    """

    token: str | None = field(repr=False)
    webhook_secret: str | None = field(repr=False)
    forms_councils: bool = False

    @property
    def left_out(self) -> list[str]:
        """List what these callers do not test, each with its reason."""
        parts = []
        if not self.webhook_secret:
            parts.append("issues, for lack of the secret of Gitea's webhooks (--webhook-secret-file)")
        if not self.forms_councils:
            parts.append("councils, because the nodes would offer their roles to real agents")
        return parts


def admit_whoosh_callers(cluster: LiveCluster) -> WhooshAccess:
    """Give the nodes of a throwaway cluster, which do not run yet, a new token and a new secret for webhooks."""
    token = secrets.token_hex(16)
    webhook_secret = secrets.token_hex(16)
    cluster.write_encrypted_file_to_nodes("tokens.age", f"chaos {','.join(sorted(NEEDED_ROLES))} {token}")
    cluster.write_encrypted_file_to_nodes("gitea.age", webhook_secret)
    cluster.append_config_section(_THROWAWAY_SETTINGS)
    for variables in cluster.environment.values():
        variables["SWOOSH_PROJECTS_PER_SIGNER"] = "0"  # a run of hours forms more councils than the default allows
    return WhooshAccess(token, webhook_secret, forms_councils=True)


def find_whoosh_access(
    directory: PlatformDirectory | None, token: str | None, webhook_secret: str | None
) -> WhooshAccess:
    """Complete the credentials that the user has given with those in the cluster's ``directory``."""
    if directory is None or (token and webhook_secret):
        return WhooshAccess(token, webhook_secret)
    config = directory.load_node_config(directory.names[0])
    suitable = (
        each
        for each, caller in config.whoosh.access.tokens.items()
        if not caller.agent and (caller.roles >= NEEDED_ROLES or "admin" in caller.roles)
    )
    configured_secret = config.issues.gitea_secret or config.whoosh.gitea_secret or None
    return WhooshAccess(token or next(suitable, None), webhook_secret or configured_secret)


async def require_no_rollout(cluster: ObservedCluster) -> None:
    """Raise ``RunAborted`` if a node would pass the requests of WHOOSH's callers on to a real WHOOSH."""
    async with Client(cluster.endpoints, token=cluster.token) as client:
        rollout = await client.get("/rollout")
    if rollout["replaces"] or rollout["calls"]["nodes"]:
        raise RunAborted(
            "no fault was caused, because this cluster is replacing a WHOOSH, which would get the test's tasks. "
            "Leave out --whoosh-callers until you have removed whoosh.legacy_url"
        )
    if missing := rollout["calls"]["missing"]:
        raise RunAborted(f"no fault was caused, because {missing[0]} did not say whether it has a WHOOSH; run again")
