"""Defines what a migration under faults needs of the place where it runs, which is real or simulated."""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple, Protocol

import msgspec

from cluster.chaos.faults import RunAborted
from cluster.chaos.whoosh.history import HttpCall
from cluster.runtime.clock import Clock
from swoosh.client import Accepted
from swoosh.client.transport import HttpReply

TAG_HEADER = "X-Chaos-Request"
"""Each write has a value of its own in this header. The simulated WHOOSH notes when such a request arrives."""


class Stage(StrEnum):
    """Lists the stages of a migration in their order. Each has its own faults."""

    LEGACY = "legacy"
    SHADOW = "shadow"
    SWOOSH = "swoosh"
    BYPASS = "bypass"
    BACK = "back at WHOOSH"
    SWOOSH_AGAIN = "back at SWOOSH"


class Freeze(NamedTuple):
    """Says when a node was frozen, in milliseconds since 1970."""

    began_ms: int
    ended_ms: int


class MigrationSite(Protocol):
    """Stands for a cluster in front of a simulated WHOOSH, with its load balancer and its operator's tools."""

    @property
    def clock(self) -> Clock: ...

    @property
    def freezes(self) -> Sequence[Freeze]:
        """Return the freezes that may have hit a node between its last check of a request and the sending."""
        ...

    async def send(self, call: HttpCall) -> HttpReply | None:
        """Send a caller's request once. Return None if no response arrives."""
        ...

    async def ask_whoosh(self, call: HttpCall) -> HttpReply:
        """Send a request directly to WHOOSH."""
        ...

    async def read_cluster(self, path: str) -> Any:
        """Return the cluster's own response to a read, whatever the mode. Wait until a node can give it."""
        ...

    async def propose(self, transition: str, inputs: Mapping[str, Any]) -> Accepted | str:
        """Propose a step of the rollout as an admin. Return the outcome, or why the step was not accepted."""
        ...

    async def copy_data(self, *, to_whoosh: bool) -> str | None:
        """Import, or hand back. Return what went wrong, if anything did."""
        ...

    async def cause_faults(self, stage: Stage) -> None:
        """Cause the faults of a stage. Those of the last stage must have ended on return."""
        ...


def build_call(method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> HttpCall:
    """Build a request with an optional JSON body."""
    if body is None:
        return HttpCall(method, path, headers or {}, b"")
    return HttpCall(method, path, {"Content-Type": "application/json", **(headers or {})}, msgspec.json.encode(body))


async def call_whoosh(site: MigrationSite, method: str, path: str, body: object = None) -> Any:
    """Return the document with which WHOOSH itself responds. Raise ``RunAborted`` if it refuses."""
    reply = await site.ask_whoosh(build_call(method, path, body))
    if reply.status >= 300:
        raise RunAborted(f"the simulated WHOOSH has responded to {method} {path} with {reply.status}")
    return msgspec.json.decode(reply.body)
