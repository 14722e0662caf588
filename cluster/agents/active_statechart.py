"""Checks that the cluster's active statechart is one that the agent layer can work with.

A program checks this once, before it changes anything. Drivers then send each step in one form only.
"""

from cluster.common.refusals import OLD_STATECHART_MESSAGE
from cluster.common.versions import LAST_RELEASE_STATECHART
from swoosh.client import Client, ClientError
from swoosh.proposal import CLUSTER


class StatechartTooOld(ClientError):
    """Signals that an admin must activate a newer statechart first."""


async def require_supported_statechart(client: Client) -> None:
    """Raise ``StatechartTooOld`` unless the active statechart is supported. Also raise the errors of a read."""
    state = await client.state(CLUSTER, projection=["Chart"])
    if state and int(state.projection["Chart"]["Version"]) < LAST_RELEASE_STATECHART:
        raise StatechartTooOld(OLD_STATECHART_MESSAGE)
