"""What an agent is doing, for the live summary of `swoosh up`."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.policy.views.source import Activity
from swoosh.state import AttemptCause

__all__ = ["Activity", "AgentStatus"]


@dataclass(frozen=True, slots=True)
class AgentStatus:
    """One row of the summary. ``since`` is a reading of the monotonic clock; ``detail`` is one cleaned line.

    ``reviews`` says that the agent is a reviewer, and ``cause`` why it has paused or stopped.
    """

    agent: str
    activity: Activity
    since: float
    task: str | None = None
    detail: str = ""
    reviews: bool = False
    cause: AttemptCause | None = None
