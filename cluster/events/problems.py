"""Defines the problems that a node reports, and turns each one that lasts into an event, whatever its code."""

import math
from collections import defaultdict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum, auto
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from cluster.events.event import Event, EventKind, EventState
from cluster.runtime.clock import read_uptime_seconds

if TYPE_CHECKING:
    from cluster.events.history import EventHistory

BACKUP_OVERDUE_SECONDS = 26 * 3600
"""A nightly backup has been missed after this time. The alert SwooshBackupOld has the same threshold."""
LASTING_SECONDS = 1.5
"""A problem has begun once it has lasted this long, and has ended once it has been absent this long."""
REPEAT_SECONDS = 5.0
"""A problem that returns within this time continues its event."""
FLAPPING_REPEATS = 12
FLAPPING_SECONDS = 1_800.0
"""A problem also continues its event if it has already ended `FLAPPING_REPEATS` times within this period."""
LONG_SECONDS = 15.0
"""A problem that lasts this long has an event of its own, which no repeat continues."""
LONG_PAUSE_SECONDS = 4.0
"""The same holds sooner for a problem that can stop the whole cluster, since each outage must be found."""


class NodeProblemCode(StrEnum):
    """Names a kind of problem, both in `swoosh status` and in `swoosh events`."""

    UNREACHABLE = auto()
    LINK_BROKEN = auto()
    NO_MAJORITY = auto()
    NO_LEADER = auto()
    FORWARDING = auto()
    FROZEN = auto()
    CATCHING_UP = auto()
    INSTALLING = auto()
    REJOINING = auto()
    JOINING = auto()
    REMOVED = auto()
    STOPPING = auto()
    SUSPENDED = auto()
    DIVERGED = auto()
    WORK_REFUSED = auto()
    DISK_LOW = auto()
    DISK_STALLED = auto()
    SLOW_DISK = auto()
    SLOW_LINK = auto()
    SLOW_PROCESSOR = auto()
    CLOCK = auto()
    LICENSE = auto()
    CERTIFICATE = auto()
    CALLER_CERTIFICATE = auto()
    SIGNING_KEY = auto()
    RELOAD_FAILED = auto()
    RESTART_DUE = auto()
    SETTINGS_DIFFER = auto()
    CACHE_TOO_SMALL = auto()
    CLEANUP = auto()
    SNAPSHOT_OVERDUE = auto()
    PROVIDER = auto()
    BACKUP_FAILED = auto()
    BACKUP_OVERDUE = auto()
    LIMIT_NEAR = auto()
    PROJECTS_RECOVERING = auto()
    PROJECTS_DEGRADED = auto()
    HISTORY_UNWRITABLE = auto()
    COMMIT_STALLED = auto()
    RESTARTING = auto()
    OUT_OF_FILES = auto()
    INSTALLATION = auto()


_PAUSING_CODES = (
    NodeProblemCode.NO_MAJORITY,
    NodeProblemCode.NO_LEADER,
    NodeProblemCode.FROZEN,
    NodeProblemCode.DIVERGED,
    NodeProblemCode.WORK_REFUSED,
    NodeProblemCode.COMMIT_STALLED,
)


@dataclass(frozen=True, slots=True)
class NodeProblem:
    """Describes what is wrong now with ``node``, or with the whole cluster if that is None."""

    code: NodeProblemCode
    node: str | None
    text: str
    subject: str | None = None
    details: str | None = None
    """Replaces ``text`` for those who may read all projects. It may quote a project, so no event contains it."""
    age_seconds: float = 0.0
    """Says how long the problem is known to have lasted, if it takes time to notice."""
    recovered_seconds: float = 0.0
    """Says how long ago the problem has ended, should that be confirmed, if its end takes time to notice."""
    is_seen_only_by_leader: bool = False
    severity: float = 0.0
    """Is the figure in ``text`` as a positive number that grows as the problem gets worse, if there is one."""


def is_caused_by_clocks(event: Event) -> bool:
    """Return whether a jump of most clocks may follow an event, so that a later one can seem to overlap it."""
    return event.node is None and NodeProblemCode.CLOCK in (event.code, event.subject)


_ProblemKey = tuple[NodeProblemCode, str | None, str | None]


class _Description(NamedTuple):
    """Describes a problem whose text may change while it lasts, by its worst text or else by its first."""

    worst: NodeProblem
    has_changed: bool = False

    def include(self, problem: NodeProblem) -> _Description:
        worst = problem if problem.severity > self.worst.severity else self.worst
        return _Description(worst, self.has_changed or problem.text != self.worst.text)

    @property
    def text(self) -> str:
        if not self.has_changed:
            return self.worst.text
        return f"{self.worst.text} ({'at its worst' if self.worst.severity else 'at first'})"


@dataclass(slots=True)
class _Occurrence:
    problem: NodeProblem
    began_at: float
    seen_at: float
    description: _Description = field(init=False)
    event_description: _Description = field(init=False)
    """Also covers the earlier repeats, if this occurrence continues their event."""
    event_number: int | None = None
    continued: Event | None = None
    """Holds the event of the earlier repeats as it was, if this occurrence continues that event."""
    event_began_at: float = 0.0
    is_absent: bool = False
    """Says that the event has been ended, but is opened again if the problem returns within `LASTING_SECONDS`."""

    def __post_init__(self) -> None:
        self.description = self.event_description = _Description(self.problem)

    @property
    def is_long(self) -> bool:
        seconds = LONG_PAUSE_SECONDS if self.problem.code in _PAUSING_CODES else LONG_SECONDS
        return self.seen_at - self.began_at >= seconds


class ProblemTracker:
    """Records when problems begin and end. It measures in uptime, since the problem may be a wrong clock."""

    def __init__(self, history: EventHistory) -> None:
        self._history = history
        self._current: dict[_ProblemKey, _Occurrence] = {}
        self._ended: defaultdict[_ProblemKey, deque[_Occurrence]] = defaultdict(partial(deque, maxlen=FLAPPING_REPEATS))
        self._thawed_at = -math.inf

    def observe(self, problems: Iterable[NodeProblem], *, is_leader: bool) -> None:
        """Compare the current problems with those of the previous call."""
        now = read_uptime_seconds(self._history.clock)
        found = {_get_key(problem): problem for problem in problems}
        for key, occurrence in list(self._current.items()):
            if key in found:
                occurrence.problem = found.pop(key)
                occurrence.seen_at = now
                self._reopen_if_absent(occurrence)
                if occurrence.event_number is None and not occurrence.problem.severity:
                    occurrence.description = _Description(occurrence.problem)  # its cause may have become known
                occurrence.description = occurrence.description.include(occurrence.problem)
                if occurrence.event_number is None and now - occurrence.began_at >= LASTING_SECONDS:
                    self._begin(occurrence)
                elif occurrence.event_number is not None and occurrence.continued is not None and occurrence.is_long:
                    self._history.update(occurrence.event_number, occurrence.continued)
                    self._begin(occurrence)
                elif occurrence.event_number is not None:
                    self._describe(occurrence, occurrence.event_number, occurrence.event_description)
            elif occurrence.event_number is None:
                del self._current[key]
            else:
                is_hidden = occurrence.problem.is_seen_only_by_leader and not is_leader
                state = EventState.UNOBSERVED if is_hidden else EventState.ENDED
                if now - occurrence.seen_at >= LASTING_SECONDS:
                    self._end(self._current.pop(key), state)
                elif not occurrence.is_absent:  # if this node stopped now, an open event would last until that stop
                    occurrence.is_absent = True
                    self._record_end(occurrence, state)
        for key, problem in found.items():
            began_at = now - problem.age_seconds
            if problem.code is NodeProblemCode.UNREACHABLE:
                began_at = max(began_at, self._thawed_at)
            self._current[key] = _Occurrence(problem, began_at, now)

    def note_freeze(self) -> None:
        """Do not count the freeze that has just ended as a silence of the peers, since this node has not listened."""
        self._thawed_at = read_uptime_seconds(self._history.clock)
        for key in [key for key, each in self._current.items() if each.problem.code is NodeProblemCode.UNREACHABLE]:
            self._end(self._current.pop(key), EventState.UNOBSERVED)
            self._ended[key].clear()  # if the silence goes on, that is no repeat

    def record_past_problem(self, problem: NodeProblem) -> None:
        """Record a problem that could only be noticed now that it has ended."""
        now = read_uptime_seconds(self._history.clock)
        occurrence = _Occurrence(problem, now - problem.age_seconds, now)
        self._begin(occurrence)
        self._end(occurrence, EventState.ENDED)

    def _begin(self, occurrence: _Occurrence) -> None:
        problem = occurrence.problem
        previous = self._find_occurrence_to_continue(occurrence)
        number = previous and previous.event_number
        occurrence.continued = event = self._history.get(number) if number else None
        if previous and number and event:
            self._history.update(number, replace(event, state=EventState.ONGOING, until_ms=None, count=event.count + 1))
            occurrence.event_began_at = previous.event_began_at
            self._describe(occurrence, number, previous.event_description)
        else:
            occurrence.event_began_at = occurrence.began_at
            occurrence.event_description = occurrence.description
            event = Event(
                kind=EventKind.PROBLEM,
                code=problem.code,
                node=problem.node,
                subject=problem.subject,
                text=occurrence.description.text,
                at_ms=self._convert_to_ms(occurrence.began_at),
                state=EventState.ONGOING,
            )
            number = self._history.add(event)
        occurrence.event_number = number

    def _describe(self, occurrence: _Occurrence, number: int, recorded: _Description) -> None:
        """Bring the text of an event up to date, which is ``recorded`` so far."""
        occurrence.event_description = recorded.include(occurrence.description.worst).include(occurrence.problem)
        if occurrence.event_description.text != recorded.text:
            self._history.change_text(number, occurrence.event_description.text)

    def _find_occurrence_to_continue(self, occurrence: _Occurrence) -> _Occurrence | None:
        ended = self._ended[_get_key(occurrence.problem)]
        if not ended or ended[-1].is_long or occurrence.is_long:
            return None
        is_repeat = occurrence.began_at - ended[-1].seen_at <= REPEAT_SECONDS
        is_flapping = len(ended) == FLAPPING_REPEATS and occurrence.began_at - ended[0].seen_at <= FLAPPING_SECONDS
        return ended[-1] if is_repeat or is_flapping else None

    def _end(self, occurrence: _Occurrence, state: EventState) -> None:
        self._ended[_get_key(occurrence.problem)].append(occurrence)
        self._record_end(occurrence, state)

    def _reopen_if_absent(self, occurrence: _Occurrence) -> None:
        number = occurrence.event_number
        if occurrence.is_absent and number is not None and (event := self._history.get(number)):
            self._history.update(number, replace(event, state=EventState.ONGOING, until_ms=None))
        occurrence.is_absent = False

    def _record_end(self, occurrence: _Occurrence, state: EventState) -> None:
        number = occurrence.event_number
        if number is not None and (event := self._history.get(number)):
            ended_at = max(occurrence.began_at, occurrence.seen_at - occurrence.problem.recovered_seconds)
            until_ms = event.at_ms + round(1000 * (ended_at - occurrence.event_began_at))
            self._history.update(number, replace(event, state=state, until_ms=until_ms))

    def _convert_to_ms(self, uptime: float) -> int:
        return self._history.now_ms - round(1000 * (read_uptime_seconds(self._history.clock) - uptime))


def _get_key(problem: NodeProblem) -> _ProblemKey:
    return problem.code, problem.node, problem.subject
