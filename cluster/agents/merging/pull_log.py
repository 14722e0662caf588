"""The rule of delivery, and the steps on the board that follow from pull requests.

A cluster with statechart 4 knows neither the rule nor pull requests. A helper that was started with `--pull-requests`
then keeps both in memory, and only reports merges and closed requests.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from msgspec.structs import replace

from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.merging.log import OVERTAKEN, NotRecorded
from cluster.agents.policy.forge.comments import person
from cluster.agents.policy.forge.pulls import Decline, Record, Reopen, RequestChanges, Steer
from cluster.agents.policy.refusals import is_chart_too_old, why_not
from cluster.agents.steps import FORBIDDEN, refused_by, with_text
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Board, Outcome
from swoosh.state import BoardTask, Delivery, LineComment, PullRequest, PullState, TaskRules

_ASK_AGAIN_SECONDS = 10.0
"""How soon a cluster with an older statechart is asked again, since it may have been upgraded."""
_OVERTAKEN = (
    *OVERTAKEN,
    *("delivery_settable", "pull_request_current", "pull_request_open"),
    *("events_unhandled", "steering_possible", "task_unfinished"),
)


class PullLog:
    """Takes one helper's steps. Each returns whether it was taken; if not, somebody else was faster.

    Every step may raise ``NotRecorded`` and ``Unavailable``.

    Args:
        wanted: the rule to record, unless the project has one. An operator may remove it later.
        may_record: whether this helper could deliver by that rule. If not, it must not stop others from merging.
    """

    def __init__(self, board: Board, clock: Clock, wanted: Delivery | None, *, may_record: bool) -> None:
        self._board, self._clock, self._wanted, self._may_record = board, clock, wanted, may_record
        self._claims = CommentClaims(board, "swoosh", clock)
        self._too_old_until: float | None = None
        """Is set while the cluster's statechart has no rule of delivery."""
        self._memory: dict[str, tuple[int, PullRequest]] = {}
        """For such a cluster, the request of each accepted task, and since when that has been accepted."""

    # --- the rule -----------------------------------------------------------------------------------------------------

    async def record_rule(self, rules: TaskRules) -> bool:
        """Record the rule that this helper was started with, if that is still to do. True: read the board again."""
        if rules.delivery:
            self._wanted = self._too_old_until = None
        if self._wanted is None or not self._may_record or self._clock.monotonic() < (self._too_old_until or 0):
            return False
        outcome = await self._board.set_delivery(self._wanted)
        if is_chart_too_old(outcome):
            self._too_old_until = self._clock.monotonic() + _ASK_AGAIN_SECONDS
            return False
        _taken(outcome)
        self._wanted = self._too_old_until = None
        return True

    def rule(self, rules: TaskRules) -> Delivery | None:
        """How this helper must deliver; None if it merges."""
        return rules.delivery or self._wanted

    @property
    def is_chart_too_old(self) -> bool:
        """Whether the cluster cannot record the rule that this helper was started with."""
        return self._too_old_until is not None

    # --- requests -----------------------------------------------------------------------------------------------------

    def with_request(self, name: str, task: BoardTask) -> BoardTask:
        """A task of the board, with its request if only this helper knows that."""
        if self.is_chart_too_old and (known := self._memory.get(name)) and known[0] == task.since_ms:
            return replace(task, pull_request=known[1]) if task.state == "ACCEPTED" else task
        return task

    async def delivered(self, name: str, task: BoardTask, number: int, url: str, record: Record) -> bool:
        """Record a task's request."""
        if self.is_chart_too_old:
            state = PullState.CLOSED if record.closed else PullState.OPEN
            self._memory[name] = task.since_ms, PullRequest(number, url, record.commit, state)
            return True
        return _taken(await self._board.delivered(name, number, url, record.commit, closed=record.closed))

    async def merged(self, name: str, task: BoardTask, number: int, commit: str) -> bool:
        """Report that the forge has merged a task's request in ``commit``."""
        if not task.is_delivered:
            return _taken(await self._board.merged_at_forge(name, number, commit))
        recorded = 0 if self.is_chart_too_old else number
        return _taken(await self._board.merged(name, task.commit, commit, pull_request=recorded))

    async def take(
        self, name: str, task: BoardTask, forge: str, step: RequestChanges | Decline | Reopen | Steer
    ) -> bool:
        """Pass on what has happened at the request of a task, which must still be as ``task`` shows it."""
        board = self._board
        send: Callable[[str], Awaitable[Outcome]]
        match step:
            case Reopen(reason):
                return _taken(await with_text(partial(board.reopen, name, commit=task.commit, failed=True), reason))
            case RequestChanges(by, said):
                send = partial(self._request_changes, name, task, person(forge, by), said.events, said.comments)
            case Decline(said):
                assert task.pull_request, "only a recorded request is followed"
                send = partial(board.declined, name, task.pull_request.number, events=said.events)
            case Steer(action, by, said):
                send = partial(board.steer, name, action, by=person(forge, by), events=said.events, state=task.state)
        return _taken(await with_text(send, step.said.text))

    async def may_post(self, name: str, task: BoardTask, marker: str) -> bool:
        """Whether this helper is the one to post a missing comment. If not, ask again later."""
        return await self._claims.claim(name, task, marker)

    async def _request_changes(
        self, name: str, task: BoardTask, by: str, events: dict[str, int], comments: Sequence[LineComment], text: str
    ) -> Outcome:
        allowed = () if text is FORBIDDEN else comments  # the forbidden text may be in one of them
        return await self._board.request_changes(name, task.commit, text, by=by, events=events, comments=allowed)


def _taken(outcome: Outcome) -> bool:
    if not isinstance(outcome, Accepted) and not refused_by(outcome, *_OVERTAKEN):
        raise NotRecorded(f"the cluster has not accepted a step: {why_not(outcome)}")
    return isinstance(outcome, Accepted)
