"""Activates this version's statechart on the nodes that `swoosh up` or `swoosh dev` has started."""

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cluster.common.refusals import explain_unaccepted_step
from swoosh.client import Accepted, Client, Unavailable
from swoosh.proposal import CLUSTER

if TYPE_CHECKING:
    from cluster.agents.local.server import ServerOperations

_HEALTH_CHECK_TRIES = 4


async def activate_newest_statechart(client: Client, server: ServerOperations, nodes: Sequence[str]) -> None:
    """Activate this version's statechart after an upgrade. All nodes have just been started with it."""
    chart_hash, version = server.get_newest_chart_hash_and_version()
    if await _read_active_chart_hash(client) != chart_hash:
        inputs = {"chart_hash": chart_hash, "version": version, "supported_by": nodes}
        outcome = await client.propose("CHART_ACTIVATED", project=CLUSTER, inputs=inputs, on_stale="resubmit")
        if not isinstance(outcome, Accepted):
            raise ValueError(explain_unaccepted_step(outcome))


async def _read_active_chart_hash(client: Client) -> str:
    """Return the hash of the active statechart.

    Retry, because this is the first request to the nodes, and on a busy machine they may start too slowly.
    """
    for _ in range(_HEALTH_CHECK_TRIES - 1):
        with suppress(Unavailable):
            return str((await client.health())["chart_hash"])
    try:
        return str((await client.health())["chart_hash"])
    except Unavailable as error:
        raise Unavailable(
            f"the repository's nodes have not started in time ({error}). If the machine is very busy, try again. "
            "Otherwise read their logs in .git/swoosh/cluster"
        ) from None
