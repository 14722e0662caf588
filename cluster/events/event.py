"""Defines an event. Its texts never contain a secret, an unknown token, or a text of a project."""

import math
from enum import StrEnum

import msgspec


class EventKind(StrEnum):
    START = "start"
    STOP = "stop"
    ELECTION = "election"
    PROBLEM = "problem"
    OPERATION = "operation"
    CREDENTIAL = "credential"


class EventState(StrEnum):
    ENDED = "ended"
    ONGOING = "ongoing"
    UNOBSERVED = "unobserved"
    """A problem still lasted when its observer stopped, or lost the leadership. For a stop, the exact time is lost:
    the node stopped at ``at_ms`` or later.
    """


class StopCause(StrEnum):
    SIGNAL = "signal"
    EXIT = "exit"
    RESTART = "restart"
    UNKNOWN = "unknown"


class Operation(StrEnum):
    BACKUP = "backup"
    SNAPSHOT_INSTALL = "snapshot_install"
    SALVAGE = "salvage"
    RESTORE = "restore"
    MEMBERS = "members"
    ACTIVATION = "activation"
    CONFIGURATION = "configuration"


class CredentialFailure(StrEnum):
    REVOKED_KEY = "revoked_key"
    BAD_SIGNATURE = "bad_signature"
    NOT_AUTHORISED = "not_authorised"
    EXPIRED_TOKEN = "expired_token"
    UNKNOWN_KEY = "unknown_key"
    INVALID_TOKEN = "invalid_token"


class Event(msgspec.Struct, frozen=True, kw_only=True):
    """Describes something that has happened, or a series of its repeats. Times are in milliseconds since 1970."""

    kind: EventKind
    code: str
    """Is a plain string, because a member of a later release may know more codes."""
    node: str | None
    """Names the node that the event is about. It is None for the whole cluster."""
    subject: str | None = None
    """Tells events with the same code apart, as the name of an outside system or a key does."""
    text: str
    at_ms: int
    until_ms: int | None = None
    """Says when a problem ended, a stopped node started again, or the last repeat occurred."""
    state: EventState = EventState.ENDED
    count: int = 1
    seen_by: tuple[str, ...] = ()
    term: int | None = None
    """Is an election's term, or for a stop that of the last election in the node's history."""
    leaderless_ms: int | None = None
    address: str | None = None

    @property
    def end_ms(self) -> float:
        """Return the last moment that the event covers."""
        if self.state is EventState.ONGOING:
            return math.inf
        return max(self.at_ms, self.until_ms or 0)

    def overlaps(self, since_ms: float, until_ms: float) -> bool:
        return self.at_ms <= until_ms and self.end_ms >= since_ms

    def move(self, ms: int) -> Event:
        """Return this event at a later time. A step of the cluster keeps its entry's time, on which all nodes agree."""
        if not ms or (self.kind is EventKind.OPERATION and self.node is None):
            return self
        until_ms = None if self.until_ms is None else self.until_ms + ms
        return msgspec.structs.replace(self, at_ms=self.at_ms + ms, until_ms=until_ms)
