"""Decides which offers of open roles go to which agents next.

Each agent gets each council's offer, so there can be a million of them. Taking the next few must not look at the rest.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from operator import itemgetter
from typing import NamedTuple

from cluster.security.permissions import ProjectScope

OPEN_REQUESTS_PER_AGENT_MAX = 16
_EXAMINED_MAX = 5_000
"""One call of ``take_due`` looks at no more offers, however many of them it must pass over."""


class Recipient(NamedTuple):
    """Describes an agent. ``scope`` has the projects that it may read, since an offer quotes the brief."""

    agent: str
    endpoint: str
    scope: ProjectScope


@dataclass(eq=False, slots=True)
class Election:
    project: str
    number: int
    asked_serial: int = 0
    """The recipients up to this serial number have had their first offer, or are ``postponed``."""
    postponed: deque[Recipient] = field(default_factory=deque)


class Offer(NamedTuple):
    election: Election
    recipient: Recipient


class OfferQueue:
    """Yields first offers before repeated ones. A new election, or an agent that is new or has changed, is due at once.

    An offer is current while its election and its recipient are the very objects that this queue holds.
    """

    def __init__(self) -> None:
        self._elections: dict[str, Election] = {}
        self._with_unasked: dict[Election, None] = {}
        self._recipients: dict[str, Recipient] = {}
        self._roster: list[tuple[int, Recipient]] = []
        """Lists the recipients by their serial numbers, so that no election needs a list of its own."""
        self._serials: dict[str, int] = {}
        self._last_serial = 0
        self._repeats: deque[tuple[float, Offer]] = deque()
        self._open_requests = Counter[str]()

    def __bool__(self) -> bool:
        return bool(self._elections)

    def update_recipients(self, changes: Mapping[str, Recipient | None]) -> None:
        """Add or replace the recipients of these agents, and remove those with None."""
        last_serial = self._last_serial
        for agent, recipient in changes.items():
            if self._recipients.get(agent) == recipient:
                continue
            if self._recipients.pop(agent, None):
                del self._roster[bisect_left(self._roster, self._serials.pop(agent), key=itemgetter(0))]
            if recipient:
                self._last_serial += 1
                self._recipients[agent] = recipient
                self._serials[agent] = self._last_serial
                self._roster.append((self._last_serial, recipient))
        if self._last_serial != last_serial:
            self._with_unasked |= dict.fromkeys(self._elections.values())

    def open_election(self, project: str, number: int) -> None:
        """Offer a project's roles, unless that election is known."""
        known = self._elections.get(project)
        if known is None or known.number != number:
            self.close_election(project)
            election = self._elections[project] = Election(project, number)
            self._with_unasked[election] = None

    def close_election(self, project: str) -> None:
        if election := self._elections.pop(project, None):
            self._with_unasked.pop(election, None)
            election.postponed.clear()

    def take_due(self, now: float, limit: int) -> list[Offer]:
        """Take up to ``limit`` offers, for each of which the caller must call ``finish``."""
        taken = list[Offer]()
        postponed = list[Offer]()
        for examined, offer in enumerate(self._pop_due(now), 1):
            agent = offer.recipient.agent
            if self._is_current(offer) and self._open_requests[agent] >= OPEN_REQUESTS_PER_AGENT_MAX:
                postponed.append(offer)
            elif self._is_current(offer):
                self._open_requests[agent] += 1
                taken.append(offer)
            if len(taken) == limit or examined == _EXAMINED_MAX:
                break
        for election, recipient in postponed:
            election.postponed.append(recipient)
            self._with_unasked.pop(election, None)
            self._with_unasked[election] = None
        return taken

    def finish(self, offer: Offer, repeat_at: float) -> None:
        """Note that an offer's request has ended. No earlier call may have had a later ``repeat_at``."""
        agent = offer.recipient.agent
        self._open_requests[agent] -= 1
        if not self._open_requests[agent]:
            del self._open_requests[agent]
        self._repeats.append((repeat_at, offer))

    def _pop_due(self, now: float) -> Iterator[Offer]:
        for election in list(self._with_unasked):
            while (place := bisect_right(self._roster, election.asked_serial, key=itemgetter(0))) < len(self._roster):
                election.asked_serial, recipient = self._roster[place]
                yield Offer(election, recipient)
            while election.postponed:
                yield Offer(election, election.postponed.popleft())
            del self._with_unasked[election]
        while self._repeats and self._repeats[0][0] <= now:
            yield self._repeats.popleft()[1]

    def _is_current(self, offer: Offer) -> bool:
        election, recipient = offer
        return (
            self._elections.get(election.project) is election
            and self._recipients.get(recipient.agent) is recipient
            and election.project in recipient.scope
        )
