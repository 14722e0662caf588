"""Describes what an agent is doing, for the live summary of `swoosh up`."""

from dataclasses import dataclass

from cluster.agents.policy.views.source import AgentActivity, LocalAgent
from swoosh.state import AttemptCause

__all__ = ["AgentActivity", "AgentStatus"]


@dataclass(frozen=True, slots=True)
class AgentStatus:
    """Holds one agent's row of the live summary.

    ``since`` is a reading of the monotonic clock, and ``detail`` is one cleaned line.

    ``reviews`` says that the agent is a reviewer, and ``cause`` says why it has paused or stopped.
    ``keeps_failing`` says that it has paused because its command has failed with one task after the other.
    """

    agent: str
    activity: AgentActivity
    since: float
    task: str | None = None
    detail: str = ""
    reviews: bool = False
    cause: AttemptCause | None = None
    keeps_failing: bool = False

    def to_local_agent(self, since_ms: int) -> LocalAgent:
        """Return this status as the board's views show it. ``since_ms`` is in milliseconds since 1970."""
        return LocalAgent(
            self.agent, self.activity, since_ms, self.task, self.detail, self.reviews, self.cause, self.keeps_failing
        )
