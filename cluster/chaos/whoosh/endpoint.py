"""Carries the requests of WHOOSH's callers to real nodes, directly or through a load balancer."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from random import Random

from cluster.chaos.faults import RunAborted
from cluster.chaos.messages import LATE_REQUEST_TIMEOUT_SECONDS
from cluster.chaos.whoosh.history import HttpCall
from swoosh.client.retry import parse_error_body, summarize_error_reply
from swoosh.client.tokens import add_token
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost, Transport, names_node

NODE_TIMEOUT_SECONDS = 2.0
"""After this time, a caller leaves its request at a silent node, and tries another node."""
WEBHOOK_TIMEOUT_SECONDS = 5.0
"""Gitea waits so long."""
_DENIED_STATUSES = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_IMPLEMENTED)

OperatorStep = Callable[[str, str, Mapping[str, str]], Awaitable[None]]
"""Proposes a transition with its inputs in a project, as an operator, and returns once it is accepted."""


@dataclass(frozen=True)
class HttpWhooshEndpoint:
    """Implements `cluster.chaos.whoosh.history.WhooshEndpoint`. Each request goes to one of ``urls``, at random.

    Attributes:
        may_abandon: A request that nobody has answered for a short time may be left behind. That must not be done to a
            request without a key at a load balancer, whose later retry no node could tell from a new request.
        may_lose_queued_events: A node may end, and lose the webhooks that it has only queued.
    """

    transport: Transport
    urls: Sequence[str]
    token: str | None
    chance: Random
    propose_as_operator: OperatorStep
    may_abandon: bool = True
    may_lose_queued_events: bool = False

    async def send(self, call: HttpCall) -> HttpReply | None:
        """Send a request once. Return None if its outcome is unknown.

        Raises:
            RunAborted: The nodes refuse the token or the webhook's secret.
        """
        is_webhook = call.path.startswith("/webhooks/")
        if is_webhook:
            timeout = WEBHOOK_TIMEOUT_SECONDS
        else:
            timeout = NODE_TIMEOUT_SECONDS if self.may_abandon or call.method == "GET" else LATE_REQUEST_TIMEOUT_SECONDS
        try:
            reply = await self.transport.request(
                call.method,
                self.chance.choice(self.urls) + call.path,
                headers=call.headers if is_webhook else add_token(call.headers, self.token),
                body=call.body or None,
                timeout=timeout,
            )
        except RequestNotSent, ResponseLost:
            return None
        is_from_node = names_node(reply.headers) or "success" in parse_error_body(reply)
        if not is_from_node:  # callers believe a success, whoever has sent it
            is_readable = call.method == "POST" or bool(parse_error_body(reply))
            return reply if reply.status < HTTPStatus.MULTIPLE_CHOICES and is_readable else None
        if reply.status in _DENIED_STATUSES:
            needed = "the secret of Gitea's webhooks" if is_webhook else "a token with the roles service and agent"
            raise RunAborted(
                f"WHOOSH's callers need {needed}, but were refused: {summarize_error_reply(reply)}. "
                "See docs/chaos.md#include-whooshs-callers"
            )
        may_be_lost = is_webhook and reply.status == HTTPStatus.ACCEPTED and self.may_lose_queued_events
        return None if may_be_lost or reply.status == HTTPStatus.REQUEST_TIMEOUT else reply

    async def eject_member(self, project: str, role: str) -> None:
        inputs = {"role": role, "reason": "It no longer responds."}
        await self.propose_as_operator(project, "COUNCIL_MEMBER_EJECTED", inputs)
