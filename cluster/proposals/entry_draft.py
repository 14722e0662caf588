"""Holds a log entry while the leader builds it, and tells its callers what became of it. queue.py has the rules."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import islice

from cluster.proposals.queued_item import QueuedItem
from cluster.raft.driver import CommitResult
from swoosh.entry import Note
from swoosh.machine import Applied, StateOverlay
from swoosh.outcome import Code, ItemOutcome, Unavailable, build_not_admitted_response, build_unknown_outcome_response
from swoosh.reducer import Place

UnconfirmedOutcomes = tuple[QueuedItem, tuple[ItemOutcome, ...]]
"""Holds an item that enters no log entry, with outcomes that may be sent only once leadership is confirmed."""


@dataclass(slots=True)
class EntryDraft:
    """Collects the items of a log entry, with their ``outcomes``, and their changes in ``layer``."""

    place: Place
    layer: StateOverlay
    began: float
    notes: Sequence[tuple[Note, Callable[[bool], None]]]
    included: list[QueuedItem] = field(default_factory=list)
    outcomes: list[ItemOutcome] = field(default_factory=list)
    unconfirmed: list[UnconfirmedOutcomes] = field(default_factory=list)
    current: QueuedItem | None = None
    """Is the item that was taken from the queue last."""
    applied: Applied | None = None
    """Is the entry's result, once it is known that there will be an entry."""

    def discard(self, refusal: Unavailable) -> None:
        """Tell all callers that this entry will never be appended."""
        for _, on_note_done in self.notes:
            on_note_done(False)
        send_outcomes_if_confirmed(self.unconfirmed, confirmed=False)
        for queued in filter(None, (*self.included, self.current)):
            queued.send_same_outcome(refusal)


def answer_callers_of_entry(
    included: list[QueuedItem], unconfirmed: list[UnconfirmedOutcomes], commit: CommitResult, applied: object
) -> None:
    """Send the outcomes of all items that were evaluated for a log entry, once ``commit`` says what became of it.

    A commit also confirms this node's leadership, and with it the ``unconfirmed`` outcomes of the items that did not
    enter the log.
    """
    if commit is CommitResult.COMMITTED and isinstance(applied, Applied):
        outcomes = iter(applied.outcomes)
        for queued in included:
            queued.send_outcomes(list(islice(outcomes, queued.size)))
    else:
        lost = build_not_admitted_response(Code.NO_LEADER, "leadership was lost and the entry was discarded")
        for queued in included:
            queued.send_same_outcome(
                lost
                if commit is CommitResult.REFUSED
                else build_unknown_outcome_response("leadership was lost while it was on its way")
            )
    send_outcomes_if_confirmed(unconfirmed, commit is CommitResult.COMMITTED)


def send_outcomes_if_confirmed(unconfirmed: list[UnconfirmedOutcomes], confirmed: bool) -> None:
    """Send the outcomes if this node is ``confirmed`` to lead, and otherwise say what the callers can still rely on."""
    for queued, outcomes in unconfirmed:
        if confirmed:
            queued.send_outcomes(outcomes)
        elif queued.in_flight:
            queued.send_same_outcome(
                build_unknown_outcome_response(
                    "an earlier proposal with this key was on its way when leadership was lost"
                )
            )
        else:
            queued.send_same_outcome(
                build_not_admitted_response(Code.NO_LEADER, "leadership could not be confirmed for this outcome")
            )
