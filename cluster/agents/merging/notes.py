"""Tells the user why tasks are waiting, and prints a merger's warnings and events without repeating them."""

from collections.abc import Callable

from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.merging.problems import format_full_warning
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

BLOCKING_PROBLEMS = (ProblemCode.TARGET_CHECKED_OUT, ProblemCode.TARGET_DIVERGED, ProblemCode.REPOSITORY_ERROR)
"""Lists the problems that need a warning even while no task is waiting, since they also keep the user's commits
from reaching the target branch.
"""


class MergerReporter:
    """Collects and prints the reasons why tasks are delayed, as a merger finds them in its current pass.

    Delays are forgotten after each pass, whereas ``warnings`` last until they are cleared. ``notify`` only prints a
    message, so use it for events that the log has already recorded.
    """

    def __init__(self, warnings: MergerWarnings, notify: Callable[[str], None], *, reports_events: bool = True) -> None:
        self.warnings = warnings
        self.notify = notify
        self._reports_events = reports_events
        self._delays: dict[str | None, Problem] = {}
        self._printed: dict[str | None, Problem] = {}
        """``_delays`` and ``_printed`` are both keyed by ``Problem.task``."""

    def begin_pass(self) -> None:
        """Forget the delays of the last pass. Those that still apply will be found again."""
        self._delays = {}

    def add_delay(self, reason: Problem, *, quietly: bool = False) -> None:
        """Store and print the ``reason`` why a task is waiting. If ``reason`` names no task, it applies to all tasks.

        Use ``quietly`` for a reason that has already been printed.
        """
        self._delays[reason.task] = reason
        if not quietly and self._printed.get(reason.task) != reason:
            self._printed[reason.task] = reason
            self.notify(format_full_warning(reason))

    def find_delay_reason(self, task: str) -> Problem | None:
        """Return why a task is waiting, or None if nothing delays it."""
        return self._delays.get(task) or self.global_delay_reason

    @property
    def global_delay_reason(self) -> Problem | None:
        """Return the reason why no task at all can be merged, or None if there is no such reason."""
        return self._delays.get(None)

    def update_blocking_warnings(self) -> None:
        """Raise a warning for each of the ``BLOCKING_PROBLEMS`` that has occurred in the current pass.

        Clear the warnings for the other blocking problems.
        """
        by_code = {each.code: each for each in self._delays.values()}
        for code in BLOCKING_PROBLEMS:
            if code in by_code:
                self.warnings.raise_warning_once(by_code[code], quietly=True)
            else:
                self.warnings.clear(code)

    def report_event(self, text: str) -> None:
        """Print an event that the board also shows.

        Print nothing if ``reports_events`` is off, because the user then already sees the board's changes.
        """
        if self._reports_events:
            self.notify(text)

    def forget_printed_delays(self) -> None:
        """Forget which past delays were printed, so that a delay which recurs is printed again.

        Call this when the merger is idle.
        """
        self._printed = dict(self._delays)
