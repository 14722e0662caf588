"""Takes the steps on the board that follow from pull requests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from cluster.agents.actions.base import AtForge
from cluster.agents.actions.relaying import relay, relay_steering
from cluster.agents.actions.verdicts import Reject
from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.merging.log import RACE_GUARDS, NotRecorded, RecordOutcome
from cluster.agents.policy.refusals import is_chart_too_old, why_not
from cluster.agents.pull_requests.policy.decision import Decline, Record, Reopen, RequestChanges, Steer
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER, is_refused_by, propose_with_text
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Board, Outcome
from swoosh.state import BoardTask, LineComment

_OVERTAKEN = (
    *RACE_GUARDS,
    *("delivery_settable", "pull_request_current", "pull_request_open"),
    *("events_unhandled", "steering_possible", "task_unfinished"),
)


class PullLog:
    """Takes one helper's steps. Each returns whether it was taken; if not, somebody else was faster.

    Every step may raise ``NotRecorded`` and ``Unavailable``.
    """

    def __init__(self, board: Board, clock: Clock) -> None:
        self._board, self._claims = board, CommentClaims(board, "swoosh", clock)

    async def delivered(self, name: str, number: int, url: str, record: Record) -> bool:
        """Record a task's request."""
        step = partial(self._board.delivered, closed=record.closed, content=record.content, altered=record.altered)
        return was_accepted(await step(name, number, url, record.commit))

    async def merge_missed(self, name: str, number: int, reason: str) -> RecordOutcome:
        """Report that the forge has merged a task's request, and that the base branch lacks its change."""
        outcome = await propose_with_text(partial(self._board.merge_missed, name, number), reason)
        if is_chart_too_old(outcome):
            return RecordOutcome.UNSUPPORTED
        return RecordOutcome.YES if was_accepted(outcome) else RecordOutcome.OVERTAKEN

    async def merged(self, name: str, task: BoardTask, number: int, commit: str) -> bool:
        """Report that the forge has merged a task's request in ``commit``."""
        if not task.is_delivered:
            return was_accepted(await self._board.merged_at_forge(name, number, commit))
        return was_accepted(await self._board.merged(name, task.commit, commit, pull_request=number))

    async def merged_otherwise(self, name: str, task: BoardTask, commit: str) -> bool:
        """Report that ``commit`` of the base branch has a delivered task's change, without a merge of its request."""
        return was_accepted(await self._board.merged(name, task.commit, commit))

    async def take(
        self, name: str, task: BoardTask, forge: str, step: RequestChanges | Decline | Reopen | Steer
    ) -> bool:
        """Pass on what has happened at the request of a task, which must still be as ``task`` shows it."""
        board = self._board
        send: Callable[[str], Awaitable[Outcome]]
        match step:
            case Reopen(reason):
                return was_accepted(
                    await propose_with_text(partial(board.reopen, name, commit=task.commit, failed=True), reason)
                )
            case RequestChanges(by, said):
                send = partial(
                    self._request_changes, name, AtForge(format_forge_user(forge, by), said.events, task), said.comments
                )
            case Decline(said):
                assert task.pull_request, "only a recorded request is followed"
                send = partial(board.declined, name, task.pull_request.number, events=said.events)
            case Steer(action, by, said):
                send = partial(
                    relay_steering, board, AtForge(format_forge_user(forge, by), said.events, task), name, action
                )
        return was_accepted(await propose_with_text(send, step.said.text))

    async def claim_comment(self, name: str, task: BoardTask, marker: str) -> bool:
        """Try to become the one helper that posts a missing comment. If that fails, try again later."""
        return await self._claims.claim(name, task, marker)

    async def _request_changes(
        self, name: str, at_forge: AtForge, comments: Sequence[LineComment], text: str
    ) -> Outcome:
        allowed = () if text is FORBIDDEN_TEXT_PLACEHOLDER else comments  # the forbidden text may be in one of them
        return await relay(self._board, at_forge, Reject.of(name, at_forge.task.commit, text, allowed))


def was_accepted(outcome: Outcome) -> bool:
    """Return whether the cluster accepted a step. If not, another helper was faster.

    Raises:
        NotRecorded: the step has failed for any other reason.
    """
    if not isinstance(outcome, Accepted) and not was_overtaken(outcome):
        raise NotRecorded(f"the cluster has not accepted a step: {why_not(outcome)}")
    return isinstance(outcome, Accepted)


def was_overtaken(outcome: Outcome) -> bool:
    """Return whether the cluster refused a step only because another helper was faster."""
    return is_refused_by(outcome, *_OVERTAKEN)
