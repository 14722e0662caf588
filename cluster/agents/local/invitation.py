"""Defines the text form of an invitation, and lets an admin issue one.

The text contains a private key. It is printed once, and is never stored, logged, sent to a node or quoted in an error.
"""

import base64
from functools import partial
from typing import Annotated

import msgspec

from cluster.agents.local.runner_project import ONLY_ADMINS_INVITE
from cluster.agents.policy.startup.start import ProjectRights
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.roles import OPERATOR
from cluster.identities import propose_with_certificate
from cluster.network.repositories import parse_repository_address
from swoosh import delegation
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.client.client import normalize_endpoint
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.outcome import Code
from swoosh.state import Identity

INVITATION_PREFIX = "swoosh-invite-"
_ROLES_BY_RIGHTS = {
    ProjectRights.COLLEAGUE: (OPERATOR, delegation.REGISTRAR),
    ProjectRights.AGENTS: (delegation.REGISTRAR,),
}
KEY_SEED_BYTES = 32


class InvitationToken(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """Holds everything that a machine needs to join.

    ``seed`` is the private key, and ``repository`` is the remote that machines share.

    The cluster uses its own record of the invitation, so changing the name or the rights here gains nothing.
    """

    seed: Annotated[bytes, msgspec.Meta(min_length=KEY_SEED_BYTES, max_length=KEY_SEED_BYTES)]
    name: str
    rights: ProjectRights
    project: str
    repository: str
    cluster_id: str
    endpoints: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    is_for_runner: bool = False

    def __repr__(self) -> str:
        return f"<invitation for {self.name}>"

    @classmethod
    def from_text(cls, text: str) -> InvitationToken:
        """Parse the text that ``to_text`` produces. Ignore line breaks that a mail program has added.

        Raises:
            ValueError: the text is not an invitation, or is damaged.
        """
        text = "".join(text.split())
        if not text.startswith(INVITATION_PREFIX):
            raise ValueError(
                f"an invitation begins with {INVITATION_PREFIX}; copy the whole command that `swoosh invite` printed"
            )
        try:
            invitation = msgspec.msgpack.decode(
                base64.urlsafe_b64decode(text.removeprefix(INVITATION_PREFIX) + "=="), type=cls
            )
            endpoints = tuple(map(normalize_endpoint, invitation.endpoints))
            return msgspec.structs.replace(
                invitation, repository=parse_repository_address(invitation.repository), endpoints=endpoints
            )
        except (*DECODE_OR_DEPTH_ERRORS, ValueError):
            raise ValueError("the invitation is damaged or cut off; copy the whole command again") from None

    def to_text(self) -> str:
        """Encode the invitation as one word that needs no quotes in a shell."""
        return INVITATION_PREFIX + base64.urlsafe_b64encode(msgspec.msgpack.encode(self)).decode().rstrip("=")

    @property
    def suggested_options(self) -> str:
        """Return the usual options of `swoosh up` for whoever joins."""
        if self.is_for_runner:
            return "--forge --forge-token-file token --council --agent claude --service"
        return "--agent claude"

    @property
    def private_key(self) -> Key:
        """Return the invitation's private key, which can sign only the step that accepts the invitation."""
        return Key.from_seed(self.seed)

    @property
    def identity(self) -> Identity:
        """Return the identity under which the cluster knows the invitation's key."""
        return delegation.build_invitation_identity(self.name, _ROLES_BY_RIGHTS[self.rights], self.project)


async def issue_invitation(client: Client, invitation: InvitationToken, valid_ms: int) -> None:
    """Register an invitation with an admin's client. Unused ones for the same name are revoked.

    Raises:
        ValueError: the cluster refused it; the text says why.
        Unavailable: the outcome is unknown.
    """
    key = invitation.private_key.principal
    inputs: dict[str, object] = {
        "principal": key,
        "name": invitation.name,
        "roles": _ROLES_BY_RIGHTS[invitation.rights],
    }
    inputs |= {"project": invitation.project, "valid_ms": valid_ms}
    step = partial(client.propose, "INVITATION_ISSUED", inputs=inputs, on_stale="resubmit")
    outcome = await propose_with_certificate(client, key, invitation.identity, step)
    if isinstance(outcome, Refused) and outcome.code == Code.NOT_AUTHORISED:
        raise ValueError(ONLY_ADMINS_INVITE)
    if isinstance(outcome, Refused):
        raise ValueError(explain_unaccepted_step(outcome))
    if not isinstance(outcome, Accepted):
        raise Unavailable(f"{outcome.reason}; run the command again, which replaces an invitation that was made")
