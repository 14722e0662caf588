"""Pushes the submissions that are only on this machine.

It does so once an operator allows the push, or the remote stops refusing it. No agent runs for such a push. Everything
that the pusher needs is on the board and in the repository, so a restart loses nothing, and several pushers may run on
one machine.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf

from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.git.remote import PushBlockedByScan, PushContentRefused, RemoteAccessRefused
from cluster.agents.interfaces import Repository
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.agents.policy.submissions.unpushed import RETRY_SECONDS, RETRY_SECONDS_MAX, is_push_due
from cluster.agents.steps import propose_with_text_or_placeholder
from cluster.agents.workers.attempt import get_last_pushed_pull_commit
from cluster.common.text import to_one_line
from cluster.git.errors import RepositoryError
from cluster.identities import read_approvals
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Accepted, Board, ClientError
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.state import BoardTask

_PUSH_TRIGGER_TRANSITIONS = ("TASK_DONE", "TASK_JUDGED", "TASK_PUSH_ALLOWED", "")
"""A submission's push may become due after one of these transitions.

The empty name is not a transition, but signals that the watch of the board may have missed steps.
"""


class SubmissionPusher:
    """Pushes the waiting submissions of one project and one repository."""

    def __init__(self, board: Board, repository: Repository, clock: Clock, say: Callable[[str], None]) -> None:
        self._board = board
        self._repository = repository
        self._clock = clock
        self._say = say
        self._bell = WakeupSignal()
        self._has_news = False
        self._tried: dict[str, float] = {}
        """When the push of each task was last tried."""

    async def run(self) -> None:
        """Push each submission whose push becomes due, until this coroutine is cancelled."""
        await run_until_first_ends(self._run_push_loop(), self._watch_board())

    async def _watch_board(self) -> None:
        while True:
            with suppress(ClientError):  # without news, the board is still read now and then
                async for event in self._board.client.watch(self._board.project, after=RESYNC_EVENT_ID):
                    if event.transition in _PUSH_TRIGGER_TRANSITIONS:
                        self._has_news = True
                        self._bell.wake()
            await self._clock.sleep(RETRY_SECONDS_MAX)

    async def _run_push_loop(self) -> None:
        pauses = ExponentialBackoff(RETRY_SECONDS, RETRY_SECONDS_MAX)
        while True:
            self._has_news = False
            seconds = RETRY_SECONDS_MAX
            if await self.push_due_submissions():
                pauses.reset()
            else:
                await self._clock.sleep(RETRY_SECONDS)  # however busy the board is
                seconds = pauses.advance_and_get_pause_seconds() - RETRY_SECONDS
            if not self._has_news:
                await self._bell.wait_for_wakeup(self._clock, seconds)

    async def push_due_submissions(self) -> bool:
        """Push the submissions whose push is due. Return True if no due submission is left.

        Stop at the first failure, since forges lock out a client after many failed logins. The failed submission is
        tried last in the next call, so that it holds up no other submission.
        """
        with suppress(ClientError, RepositoryError, OSError), guard_pushes(self._board):
            board = await self._board.read()
            due = [name for name in board.active if is_push_due(board.tasks[name])]
            self._tried = {name: self._tried[name] for name in due if name in self._tried}
            for name in sorted(due, key=lambda name: self._tried.get(name, -inf)):
                board = await self._board.read()  # an earlier push may have taken long
                if board.hold:
                    return False
                self._tried[name] = self._clock.monotonic()
                if is_push_due(task := board.tasks[name]) and not await self._try_push_submission(name, task):
                    return False
            return True
        return False

    async def _try_push_submission(self, name: str, task: BoardTask) -> bool:
        """Try to push the submission of the task ``name``. Return True if this machine need not try that push again."""
        if task.is_push_allowed and not (await read_approvals(self._board)).is_push_allowed(task):
            return await self._withhold_submission(name, task, (), "the key that allowed its push is no longer valid")
        try:
            branch = await self._scan_and_push(name, task)
        except PushBlockedByScan as error:
            return await self._withhold_submission(name, task, error.findings, error.reason)
        except PushContentRefused as error:
            return await self._report_push_failure(name, task, error.reason, failed=True)
        except RemoteAccessRefused as error:
            if task.unpushed and error.reason != task.unpushed.reason:
                await self._report_push_failure(name, task, error.reason, failed=False)
            return False
        if branch is None:
            return True
        if is_recorded := isinstance(await self._board.pushed(name, task.commit, branch), Accepted):
            self._say(f"The work on {name} is pushed to {branch}.")
        return is_recorded

    async def _scan_and_push(self, name: str, task: BoardTask) -> str | None:
        """Push the submission. An operator's permission covers only the findings of which the operator was told."""
        rework = get_last_pushed_pull_commit(task) is not None
        push = partial(self._repository.push_delayed_submission, name, task.commit, rework=rework)
        try:
            return await push(PushScanOptions([task.base] if task.base else []))
        except PushBlockedByScan as error:
            if not (task.is_push_allowed and set(error.findings) <= set(task.holds or ())):
                raise
        return await push(PushScanOptions(cleared=[task.commit]))

    async def _withhold_submission(self, name: str, task: BoardTask, requirements: Sequence[str], reason: str) -> bool:
        """Make the push wait for an operator."""
        outcome = await self._board.hold_submission(name, task.commit, requirements, withhold=bool(requirements))
        if isinstance(outcome, Accepted):
            self._say(f"The work on {name} is not pushed before you allow that: {to_one_line(reason)}")
        return isinstance(outcome, Accepted)

    async def _report_push_failure(self, name: str, task: BoardTask, reason: str, *, failed: bool) -> bool:
        outcome = await propose_with_text_or_placeholder(
            lambda text: self._board.push_failed(name, task.commit, text, failed=failed), reason
        )
        self._say(f"The work on {name} cannot be pushed: {to_one_line(reason)}")
        return isinstance(outcome, Accepted)
