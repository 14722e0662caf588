"""Claims a seat in a council for one member, and claims a seat again whenever the member has lost its seat.

``policy/seats.py`` decides which seat to claim. The member's workers and reviewers do its work, and announce that the
member is present.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

import msgspec

from cluster.agents.councils.policy.seats import ClaimSeat, NoSeatAvailable, SeatHeldOrClaimed, decide_seat_action
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh.board_council import BoardCouncil, build_role_label
from swoosh.client import Accepted, Board, Refused, Unavailable
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.outcome import Code
from swoosh.state import Council, CouncilRoleDescription

RETRY_SECONDS, LOOK_SECONDS = 1.0, 30.0
"""How soon a claim is repeated, and how often the seats are read without news, since presence expires by time."""
_IGNORED_TRANSITION_PREFIXES = ("TASK", "CHECK_", "CYCLE_", "INGESTION_", "TARGET_", "MERGE_")
"""Lists the prefixes of the transitions that cannot change a council seat."""


@dataclass(eq=False, slots=True)
class LocalCouncilMember:
    """One member of a council. All its workers and reviewers sign with the same key.

    Attributes:
        name: the name under which it claims a seat.
        wanted_role: the only role that it takes. Without one, it takes any.
        role: the role that it holds or has claimed, if any.
        descriptions: what the role file says about the council's roles, by their names.
        is_settled: whether it has a seat or knows that it gets none for now. Its agents do not finish before that.
        waits_for_absent_member: whether it gives an absent member time to come back. A runner has waited already.
    """

    name: str
    wanted_role: str | None = None
    role: str | None = None
    descriptions: Mapping[str, CouncilRoleDescription] = field(default_factory=dict)
    is_settled: bool = False
    waits_for_absent_member: bool = True

    @property
    def task_labels(self) -> tuple[str, ...]:
        """Return the task labels that the member's council role gives to the member's workers."""
        return (build_role_label(self.role),) if self.role else ()

    def get_role_description(self, role: str) -> CouncilRoleDescription:
        """Return the description of a role, which is empty if the role file has none."""
        return self.descriptions.get(role, CouncilRoleDescription(role))


class CouncilSeatKeeper:
    """Claims and keeps a council seat for ``member``, and updates the member's role.

    The client of ``board`` signs with the member's key.

    ``on_change`` is called whenever the member's role or ``is_settled`` has changed.
    """

    def __init__(
        self,
        member: LocalCouncilMember,
        board: Board,
        clock: Clock,
        say: Callable[[str], None],
        on_change: Callable[[], None],
    ) -> None:
        self._member = member
        self._board = board
        self._clock = clock
        self._say = say
        self._on_change = on_change
        self._changed = asyncio.Event()
        self._claim: tuple[ClaimSeat, float] | None = None
        """The claim that is due, and since when, by the monotonic clock."""
        self._described: BoardCouncil | None = None
        """The council as it was when the descriptions were read."""
        self._last_message: str | None = None

    async def run(self) -> None:
        """Keep a seat until this is cancelled.

        Raises:
            Rejected: the cluster does not let this member watch the project.
        """
        await run_until_first_ends(self._watch_seat_changes(), self._keep_seat())

    async def _watch_seat_changes(self) -> None:
        async for event in self._board.client.watch(self._board.project, after=RESYNC_EVENT_ID):
            if not event.transition.startswith(_IGNORED_TRANSITION_PREFIXES):
                self._changed.set()

    async def _keep_seat(self) -> None:
        while True:
            self._changed.clear()
            try:
                seconds = await self._check_or_claim_seat()
            except Unavailable:  # the member's agents say that
                seconds = RETRY_SECONDS
            try:
                await run_with_timeout(self._clock, seconds, self._changed.wait())
            except TimeoutError:
                continue

    async def _check_or_claim_seat(self) -> float:
        """Read the council, and update the member's role or claim a seat.

        Return how many seconds to wait before the next read, unless the council changes sooner.
        """
        snapshot = await self._board.snapshot()
        member = self._member
        principal = self._board.client.principal
        council = snapshot.board.council
        if council is None:
            self._set_member_role(
                None, "has no seat: the project has no council any more; start it again to work without one"
            )
            return LOOK_SECONDS
        decision = decide_seat_action(council, principal, member.name, member.wanted_role)
        if not isinstance(decision, ClaimSeat):
            self._claim = None
        match decision:
            case SeatHeldOrClaimed(role):
                await self._refresh_role_descriptions(council)
                self._set_member_role(role, "has its seat" if member.name == role else f"has the seat of {role}")
                return LOOK_SECONDS
            case NoSeatAvailable(reason):
                self._set_member_role(None, f"has no seat for now: {reason}")
                return LOOK_SECONDS
            case ClaimSeat():
                pool = snapshot.pools.get(principal)
                if pool is None or pool.until_ms <= council.now_ms:  # a member that cannot work takes no seat
                    if council.is_held:
                        self._set_member_role(None, "has no seat for now: the project is on hold")
                    return LOOK_SECONDS
                return await self._claim_seat_when_due(decision)

    async def _claim_seat_when_due(self, claim: ClaimSeat) -> float:
        now = self._clock.monotonic()
        if self._claim is None or self._claim[0] != claim:
            self._claim = claim, now
        if self._member.waits_for_absent_member and (left := self._claim[1] + claim.patience_seconds - now) > 0:
            self._report_status_if_new(
                f"takes the seat of an absent member in {claim.patience_seconds:g} s, unless that comes back"
            )
            return left
        outcome = await self._board.client.propose(
            claim.transition, project=self._board.project, inputs=claim.inputs, on_stale="resubmit"
        )
        # Those two refusals only mean that another agent was faster.
        if isinstance(outcome, Refused) and outcome.failing_guard != "role_open" and outcome.code != Code.WRONG_PHASE:
            self._set_member_role(None, f"has no seat for now: {outcome}")
            return LOOK_SECONDS
        return 0.0 if isinstance(outcome, Accepted) else RETRY_SECONDS

    async def _refresh_role_descriptions(self, council: BoardCouncil) -> None:
        """Read the descriptions of the roles, unless the seats are the same as at the last read."""
        if self._described and self._member.role and self._described.seats == council.seats:
            return
        if state := await self._board.client.state(self._board.project, projection=["Council"]):
            formation = msgspec.convert(state.projection["Council"], Council).formation
            self._member.descriptions = {each.role: each for each in (formation and formation.descriptions) or ()}
            self._described = council

    def _set_member_role(self, role: str | None, message: str) -> None:
        self._report_status_if_new(message)
        if (self._member.role, self._member.is_settled) != (role, True):
            self._member.role = role
            self._member.is_settled = True
            self._on_change()

    def _report_status_if_new(self, message: str) -> None:
        if message != self._last_message:
            self._say(f"{self._member.name} {message}")
        self._last_message = message
