"""Proposes the transitions on the board that follow from events at pull requests."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from cluster.agents.actions.base import ForgeOrigin
from cluster.agents.actions.relaying import relay_forge_action, relay_steering_action
from cluster.agents.actions.verdicts import RejectSubmission
from cluster.agents.forges.comment_claims import CommentClaims
from cluster.agents.forges.policy.comments import format_forge_user
from cluster.agents.merging.log import RACE_GUARDS, MergerStepNotRecorded
from cluster.agents.pull_requests.approvals import PullApprovalChecker
from cluster.agents.pull_requests.policy.decision import (
    ApplyPullInputToTask,
    DeclineTask,
    RecordDelivery,
    ReopenTask,
    RequestChanges,
)
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER, is_refused_by_guard, propose_with_text_or_placeholder
from cluster.common.refusals import explain_unaccepted_step
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Board, Outcome
from swoosh.state import BoardTask, LineComment

_LOST_RACE_GUARDS = (
    *RACE_GUARDS,
    *("delivery_settable", "pull_request_current", "pull_request_open"),
    *("events_unhandled", "steering_possible", "task_unfinished"),
)


class PullEventRecorder:
    """Records events at pull requests on the board for one merger.

    Each method returns whether the cluster accepted its proposal. A refusal means that another merger recorded the
    event first. Every method may raise ``MergerStepNotRecorded`` and ``Unavailable``.
    """

    def __init__(self, board: Board, approvals: PullApprovalChecker, clock: Clock) -> None:
        self._approvals = approvals
        self._board = board
        self._claims = CommentClaims(board, "swoosh", clock)

    async def record_delivery(self, name: str, number: int, url: str, record: RecordDelivery) -> bool:
        """Record on the board that the task ``name`` has pull request ``number``.

        Return False if another merger recorded it first.
        """
        step = partial(self._board.delivered, closed=record.closed, content=record.content, altered=record.altered)
        return check_accepted_or_lost_race(await step(name, number, url, record.commit))

    async def record_merge_without_change(self, name: str, number: int, reason: str) -> bool:
        """Record that the forge has merged a task's pull request, but that the base branch lacks its change."""
        outcome = await propose_with_text_or_placeholder(partial(self._board.merge_missed, name, number), reason)
        return check_accepted_or_lost_race(outcome)

    async def record_pull_merged(self, name: str, task: BoardTask, number: int, commit: str) -> bool:
        """Record that the forge has merged a task's pull request in ``commit``."""
        await self._approvals.flag_if_unapproved(name, task)
        if not task.is_delivered:
            return check_accepted_or_lost_race(await self._board.merged_at_forge(name, number, commit))
        return check_accepted_or_lost_race(await self._board.merged(name, task.commit, commit, pull_request=number))

    async def record_merged_without_pull(self, name: str, task: BoardTask, commit: str) -> bool:
        """Record that ``commit`` of the base branch has a delivered task's change, although its pull request was
        not merged.
        """
        await self._approvals.flag_if_unapproved(name, task)
        return check_accepted_or_lost_race(await self._board.merged(name, task.commit, commit))

    async def record_feedback(
        self,
        name: str,
        task: BoardTask,
        forge: str,
        step: RequestChanges | DeclineTask | ReopenTask | ApplyPullInputToTask,
    ) -> bool:
        """Record on the board the feedback or command ``step`` from the pull request of the task ``name``.

        Return False if the task has changed since ``task`` was read, for example because another merger recorded the
        feedback first.
        """
        board = self._board
        send: Callable[[str], Awaitable[Outcome]]
        match step:
            case ReopenTask(reason):
                return check_accepted_or_lost_race(
                    await propose_with_text_or_placeholder(
                        partial(board.reopen, name, commit=task.commit, failed=True), reason
                    )
                )
            case RequestChanges(by, said):
                send = partial(
                    self._request_changes,
                    name,
                    ForgeOrigin(format_forge_user(forge, by), said.events, task, is_review=not said.has_failed_check),
                    said.comments,
                )
            case DeclineTask(said):
                assert task.pull_request, "only a recorded request is followed"
                send = partial(board.declined, name, task.pull_request.number, events=said.events)
            case ApplyPullInputToTask(action, by, said):
                send = partial(
                    relay_steering_action,
                    board,
                    ForgeOrigin(format_forge_user(forge, by), said.events, task),
                    name,
                    action,
                )
        return check_accepted_or_lost_race(await propose_with_text_or_placeholder(send, step.said.text))

    async def claim_right_to_post_comment(self, name: str, task: BoardTask, marker: str) -> bool:
        """Claim the right to post the comment with ``marker`` on the task's pull request, so that only one merger posts
        it.

        Return False if the claim has failed. The caller should then try again later.
        """
        return await self._claims.try_claim_comment(name, task, marker)

    async def _request_changes(
        self, name: str, at_forge: ForgeOrigin, comments: Sequence[LineComment], text: str
    ) -> Outcome:
        allowed = () if text is FORBIDDEN_TEXT_PLACEHOLDER else comments  # the forbidden text may be in one of them
        return await relay_forge_action(
            self._board, at_forge, RejectSubmission.from_line_comments(name, at_forge.task.commit, text, allowed)
        )


def check_accepted_or_lost_race(outcome: Outcome) -> bool:
    """Return True if the cluster accepted a proposal, and False if it refused only because another merger was faster.

    Raises:
        MergerStepNotRecorded: The proposal has failed for any other reason.
    """
    if not isinstance(outcome, Accepted) and not was_overtaken_by_other_merger(outcome):
        raise MergerStepNotRecorded(f"the cluster has not accepted a step: {explain_unaccepted_step(outcome)}")
    return isinstance(outcome, Accepted)


def was_overtaken_by_other_merger(outcome: Outcome) -> bool:
    """Return whether the cluster refused a proposal only because another merger had changed the board first."""
    return is_refused_by_guard(outcome, *_LOST_RACE_GUARDS)
