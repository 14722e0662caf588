"""Records on a project's board what keeps `swoosh helper` from serving it, since nobody reads the helper's own log."""

from collections.abc import Awaitable, Callable, Hashable, Iterable
from contextlib import suppress

from cluster.agents.steps import propose_with_text_or_placeholder
from cluster.common.text import sanitize_text_beginning
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.clock import Clock
from swoosh import limits
from swoosh.client import Accepted, Board, ClientError, Outcome, Refused
from swoosh.state import MergeWarning
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem, Remedy

CHECK_INTERVAL_SECONDS = 15.0


async def warn_with_remedy(
    warn: Callable[[MergeWarning], Awaitable[Outcome]], problem: Problem, remedy: Remedy
) -> Outcome:
    """Record the problem with the remedy, or else without it, since a policy may forbid a host's name or a path."""
    outcome = await warn(problem.with_remedy(remedy).to_warning())
    return await warn(problem.to_warning()) if isinstance(outcome, Refused) else outcome


class HelperProblemReporter:
    """Keeps one warning on a project's board while any of the helper's services for that project has a problem."""

    def __init__(self, board: Board, clock: Clock, restart: Remedy) -> None:
        self._board = board
        self._clock = clock
        self._restart = restart
        self._problems: dict[Hashable, tuple[str, Remedy]] = {}
        self._may_have_warning = True  # from before a restart

    async def report(self, service: Hashable, problem: str, remedy: Remedy | None = None) -> None:
        """Record the problem of a service, unless the board has it already, or that of another service."""
        self._problems[service] = (problem, remedy or self._restart)
        self._may_have_warning = True
        problem, remedy = next(iter(self._problems.values()))
        first = FORGE_CREDENTIALS.remove_tokens(problem).rstrip(".")
        text = sanitize_text_beginning(f"the helper cannot serve this project: {first}", limits.TEXT_CHARS_MAX)
        with suppress(ClientError):
            if (recorded := await self._read_warning()) is None or recorded.text != text:
                await propose_with_text_or_placeholder(
                    lambda shown: warn_with_remedy(self._board.warn, Problem(ProblemCode.HELPER_FAILED, shown), remedy),
                    text,
                )

    async def watch_running_service(self, service: Hashable, notices: Callable[[], Iterable[Problem]]) -> None:
        """Report if a service cannot follow issues for long, and otherwise clear its problem, until cancelled."""
        worked_at = self._clock.monotonic()
        while True:
            await self._clock.sleep(CHECK_INTERVAL_SECONDS)
            notice = next((each for each in notices() if each.code == ProblemCode.ISSUES), None)
            if notice is None:
                worked_at = self._clock.monotonic()
                await self._clear(service)
            elif self._clock.monotonic() - worked_at >= notice.traits.grace_ms / 1000:
                await self.report(service, notice.text)

    async def _clear(self, service: Hashable) -> None:
        self._problems.pop(service, None)
        if self._may_have_warning and not self._problems:
            with suppress(ClientError):
                recorded = await self._read_warning()
                if recorded is None or isinstance(await self._board.clear_warning(recorded), Accepted):
                    self._may_have_warning = bool(self._problems)

    async def _read_warning(self) -> MergeWarning | None:
        warnings = (await self._board.excerpt()).queue.warnings or ()
        return next((each for each in warnings if each.code == ProblemCode.HELPER_FAILED), None)
