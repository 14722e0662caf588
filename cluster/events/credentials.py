"""Records refused credentials as events and log lines, at a rate that strangers cannot raise."""

import math
from collections import Counter
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from cluster.events.event import CredentialFailure, Event, EventKind
from cluster.events.history import EventHistory

PERIOD_SECONDS = 60.0
NEW_EVENTS_PER_PERIOD = 10
"""For each kind of failure, further credentials and addresses are only counted."""
REPEAT_MS = 900_000
"""A refusal that is repeated within this time continues its event."""

_FAILURE_TEXTS = {
    CredentialFailure.REVOKED_KEY: "a revoked key",
    CredentialFailure.UNKNOWN_KEY: "an unknown key",
    CredentialFailure.BAD_SIGNATURE: "a wrong signature",
    CredentialFailure.NOT_AUTHORISED: "a credential without the necessary rights",
    CredentialFailure.EXPIRED_TOKEN: "an expired token",
    CredentialFailure.INVALID_TOKEN: "an unknown or invalid token",
}

_log = structlog.get_logger(__name__)


class RefusedCredential(NamedTuple):
    """Describes a refusal. ``key`` is a public key, and ``name`` is what this cluster calls the key or token."""

    failure: CredentialFailure
    address: str | None = None
    key: str | None = None
    name: str | None = None


class RefusedCredentialLog:
    """Merges the repeats of a refusal into one event, and logs each refused key at most once in a period."""

    def __init__(self, history: EventHistory) -> None:
        self._history = history
        self._numbers: dict[RefusedCredential, int] = {}
        self._period_began_at = -math.inf
        self._new_events: Counter[CredentialFailure] = Counter()
        self._logged: set[RefusedCredential] = set()

    def record(self, refused: RefusedCredential) -> None:
        self._begin_period_if_due()
        is_key = refused.key is not None
        event = self._find_recent_event(refused)
        if event is None and self._new_events[refused.failure] >= NEW_EVENTS_PER_PERIOD:
            refused = RefusedCredential(refused.failure)
            event = self._find_recent_event(refused)
        if event is None:
            self._new_events[refused.failure] += 1
            self._numbers[refused] = self._history.add(self._build_event(refused))
        else:
            number = self._numbers[refused]
            until_ms = self._history.read_time_for_event(number)
            self._history.update(number, replace(event, count=event.count + 1, until_ms=until_ms))
        if is_key and refused not in self._logged:
            self._logged.add(refused)
            _log.warning(
                "credential refused",
                code=refused.failure.value,
                signer=refused.key,
                name=refused.name,
                address=refused.address,
            )

    def _begin_period_if_due(self) -> None:
        now = self._history.clock.monotonic()
        if now - self._period_began_at >= PERIOD_SECONDS:
            self._period_began_at = now
            self._new_events.clear()
            self._logged.clear()
            self._numbers = {each: number for each, number in self._numbers.items() if self._find_recent_event(each)}

    def _find_recent_event(self, refused: RefusedCredential) -> Event | None:
        event = self._history.get(self._numbers[refused]) if refused in self._numbers else None
        if event is None:
            return None
        age_ms = self._history.read_time_for_event(self._numbers[refused]) - event.end_ms
        return event if age_ms <= REPEAT_MS else None

    def _build_event(self, refused: RefusedCredential) -> Event:
        text = f"refused {_FAILURE_TEXTS[refused.failure]}"
        if names := ", ".join(filter(None, (refused.name, refused.key))):
            text += f" ({names})"
        return Event(
            kind=EventKind.CREDENTIAL,
            code=refused.failure,
            node=self._history.node,
            subject=refused.key or refused.name,
            address=refused.address,
            text=f"{text} from {refused.address or 'further callers, too many to list'}",
            at_ms=self._history.now_ms,
        )
