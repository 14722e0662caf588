"""Sends a command's proposal, and adds to its outcome what only the command knows."""

import asyncio
import re
import shlex
from pathlib import Path
from typing import Any

import click
import msgspec

from cluster.cli.common.command_key import KEY_FILE_META_KEY
from cluster.directory.summary import ADMIN_KEY_FILE
from cluster.runtime.paths import exists
from swoosh.client import Client, ClientError, Outcome, Refused, Unknown
from swoosh.outcome import Code

_NEEDED_ROLES = re.compile(r"needs the role ([^;]+); the signer has")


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
    return add_key_advice(outcome)


def add_key_advice(outcome: Outcome) -> Outcome:
    """If the admin's key of a cluster's directory lacks a role, name the key beside it that has the role."""
    if not isinstance(outcome, Refused) or outcome.code != Code.NOT_AUTHORISED:
        return outcome
    ctx = click.get_current_context(silent=True)
    used: Path | None = ctx.meta.get(KEY_FILE_META_KEY) if ctx else None
    needed = _NEEDED_ROLES.search(" ".join(outcome.reasons))
    if used is None or needed is None or not used.match(ADMIN_KEY_FILE):
        return outcome
    for role in needed[1].split(" or "):
        other = used.with_name(f"{role.partition(':')[0]}.pem")
        if other != used and exists(other):
            return msgspec.structs.replace(outcome, help=f"Repeat the command with --key {shlex.quote(str(other))}")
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
