"""An invitation as it is handed over, and how an admin makes one.

Its text contains a private key. It is printed once, and is never stored, logged, sent to a node or quoted in an error.
"""

from __future__ import annotations

import base64
from functools import partial
from typing import Annotated

import msgspec

from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.startup.start import Rights
from cluster.agents.receipts.registry import propose_with_certificate
from cluster.agents.receipts.trust import OPERATOR
from cluster.network.repositories import repository_of
from swoosh import delegation
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.client.client import base_url
from swoosh.errors import UNREADABLE
from swoosh.outcome import Code
from swoosh.state import Identity

PREFIX = "swoosh-invite-"
_ROLES = {Rights.COLLEAGUE: (OPERATOR, delegation.REGISTRAR), Rights.AGENTS: (delegation.REGISTRAR,)}
SEED_BYTES = 32


class Invitation(msgspec.Struct, frozen=True, array_like=True):
    """All that a machine needs to join. ``seed`` is the private key, and ``repository`` the remote that machines share.

    The cluster decides by its own record of the invitation, so a change to the name or the rights here gains nothing.
    """

    seed: Annotated[bytes, msgspec.Meta(min_length=SEED_BYTES, max_length=SEED_BYTES)]
    name: str
    rights: Rights
    project: str
    repository: str
    cluster_id: str
    endpoints: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]

    def __repr__(self) -> str:
        return f"<invitation for {self.name}>"

    @classmethod
    def parse(cls, text: str) -> Invitation:
        """The invitation in a text that ``text`` has written. Line breaks that a mail program has added are ignored.

        Raises:
            ValueError: it is none, or is damaged.
        """
        text = "".join(text.split())
        if not text.startswith(PREFIX):
            raise ValueError(f"an invitation begins with {PREFIX}; copy the whole command that `swoosh invite` printed")
        try:
            invitation = msgspec.msgpack.decode(base64.urlsafe_b64decode(text.removeprefix(PREFIX) + "=="), type=cls)
            endpoints = tuple(map(base_url, invitation.endpoints))
            return msgspec.structs.replace(
                invitation, repository=repository_of(invitation.repository), endpoints=endpoints
            )
        except (*UNREADABLE, ValueError):
            raise ValueError("the invitation is damaged or cut off; copy the whole command again") from None

    def text(self) -> str:
        """One word that needs no quotes in a shell."""
        return PREFIX + base64.urlsafe_b64encode(msgspec.msgpack.encode(self)).decode().rstrip("=")

    @property
    def key(self) -> Key:
        """The key that can sign one step, once."""
        return Key.from_seed(self.seed)

    @property
    def identity(self) -> Identity:
        """How the cluster knows that key."""
        return delegation.invitation(self.name, _ROLES[self.rights], self.project)


async def issue(client: Client, invitation: Invitation, valid_ms: int) -> None:
    """Register an invitation with an admin's client. Unused ones for the same name are revoked.

    Raises:
        ValueError: the cluster refused it; the text says why.
        Unavailable: the outcome is unknown.
    """
    key = invitation.key.principal
    inputs: dict[str, object] = {"principal": key, "name": invitation.name, "roles": _ROLES[invitation.rights]}
    inputs |= {"project": invitation.project, "valid_ms": valid_ms}
    step = partial(client.propose, "INVITATION_ISSUED", inputs=inputs, on_stale="resubmit")
    outcome = await propose_with_certificate(client, key, invitation.identity, step)
    if isinstance(outcome, Refused) and outcome.code == Code.NOT_AUTHORISED:
        raise ValueError("only an admin can invite; ask whoever runs the cluster, or give an admin's key with --key")
    if isinstance(outcome, Refused):
        raise ValueError(why_not(outcome))
    if not isinstance(outcome, Accepted):
        raise Unavailable(f"{outcome.reason}; run the command again, which replaces an invitation that was made")
