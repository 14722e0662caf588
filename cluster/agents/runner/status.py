"""What an agent is doing, for the live summary of `swoosh up`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Activity(StrEnum):
    """What an agent is busy with."""

    IDLE = "idle"
    WORKING = "working"
    REVIEWING = "reviewing"
    PAUSED = "paused"
    """Its command is unavailable, or the machine is short of disk space or memory."""
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True)
class AgentStatus:
    """One row of the summary. ``since`` is a reading of the monotonic clock; ``detail`` is one cleaned line."""

    agent: str
    activity: Activity
    since: float
    task: str | None = None
    detail: str = ""
