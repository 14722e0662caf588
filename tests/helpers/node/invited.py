"""Invited keys on a node."""

from swoosh.client import Accepted, Client, Key
from swoosh.proposal import CLUSTER
from tests.helpers.node.unreplicated_node import KEYS

ADMIN = Key(KEYS["admin"].private)


async def step(url, signer, transition, **inputs):
    """Take a step of ``@cluster``, which must be accepted."""
    async with Client(url, key=signer) as client:
        outcome = await client.propose(transition, project=CLUSTER, inputs=inputs, on_stale="resubmit")
    assert isinstance(outcome, Accepted), outcome
