"""Sends a command's proposal, and reports an interruption as an unknown outcome."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec

from swoosh.client import Client, ClientError, Outcome, Refused, Unknown
from swoosh.outcome import Code


async def submit_proposal(client: Client, transition: str, *, project: str, **content: Any) -> Outcome:
    """Send a proposal with ``client.propose``, and return its outcome.

    If the user interrupts the request, return an unknown outcome with the proposal's idempotency key.
    """
    key = content.pop("idem_key", None) or client.new_key(project, transition)
    try:
        outcome = await client.propose(transition, project=project, idem_key=key, **content)
    except asyncio.CancelledError:
        return Unknown(key, "interrupted before the answer came")
    if isinstance(outcome, Refused) and outcome.code == Code.UNKNOWN_SIGNER:
        return await _add_cluster_id_to_refusal(client, outcome)
    return outcome


async def _add_cluster_id_to_refusal(client: Client, refused: Refused) -> Refused:
    """Return the refusal ``refused`` with the responding cluster's id added to its reasons.

    If the signer was unknown, this helps the user notice that they have contacted the wrong cluster.
    """
    try:
        cluster_id = (await client.health())["cluster_id"]
    except ClientError:
        return refused
    return msgspec.structs.replace(refused, reasons=(*refused.reasons, f"the cluster that answered is {cluster_id}"))
