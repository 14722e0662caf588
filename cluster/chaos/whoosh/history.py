"""Defines what WHOOSH's callers send in a run, and what they believe at its end."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple, Protocol

from swoosh.client.transport import HttpReply


class HttpCall(NamedTuple):
    """Holds one request. Its retries and copies have the same bytes."""

    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes


class WhooshEndpoint(Protocol):
    """Stands for a cluster behind its load balancer."""

    async def send(self, call: HttpCall) -> HttpReply | None:
        """Send a request once, with a token for all roles. Return None if no response arrives."""
        ...

    async def eject_member(self, project: str, role: str) -> None:
        """Have an operator eject a council's member, and return once that is applied."""
        ...


class RequestKind(StrEnum):
    """Lists the requests whose records are counted."""

    TASK_CLAIM = "claim of a task"
    RESULT = "result"
    RELEASE = "failure or release"
    REVIEW = "review"
    ROLE_CLAIM = "claim of a role"
    COUNCIL = "council request"


class CountedRequest(NamedTuple):
    """Identifies the requests of one kind by one agent. ``task`` and ``agent`` are empty where they do not apply."""

    project: str
    kind: RequestKind
    task: str = ""
    agent: str = ""


class IssueState(NamedTuple):
    """Describes an issue as its forge has it."""

    is_open: bool
    text: str


@dataclass
class WhooshHistory:
    """Holds what all callers of a run were told."""

    accepted: list[CountedRequest] = field(default_factory=list)
    task_holders: dict[str, str | None] = field(default_factory=dict)
    """Maps each task's id to the agent that was told that it has the task."""
    seat_holders: dict[str, dict[str, str]] = field(default_factory=dict)
    """Maps each council's id to the agents that were told that they have a seat, by role."""
    issues: dict[str, IssueState] = field(default_factory=dict)
    """Maps the id of each issue's task to the issue."""
    acknowledged_events: int = 0
    statuses: dict[str, str] = field(default_factory=dict)
    """Maps each agent to the last status that it has reported."""
    unexpected: list[str] = field(default_factory=list)
    """Describes the responses that a caller could not have got if its requests had arrived once, and in order."""


@dataclass(frozen=True)
class ShownTask:
    """Describes a task as WHOOSH's routes show it. All fields are None if there is no such task."""

    status: str | None = None
    description: str | None = None
    claimed_by: str | None = None


@dataclass(frozen=True)
class WhooshFinalState:
    """Holds what the cluster shows in the end of the tasks, councils and agents in a history."""

    tasks: dict[str, ShownTask]
    seat_holders: dict[str, dict[str, str]]
    statuses: dict[str, str]


@dataclass(frozen=True)
class WhooshObservations:
    """Holds all that the checker needs, besides the records."""

    history: WhooshHistory
    final: WhooshFinalState
