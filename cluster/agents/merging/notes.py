"""Tells the user why tasks are waiting, and prints a merger's warnings and events without repeating them."""

from __future__ import annotations

from collections.abc import Callable

from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.merging.problems import MergerProblem, format_full_warning
from swoosh.state import MergeWarning

BLOCKING_PROBLEMS = (MergerProblem.TARGET_CHECKED_OUT, MergerProblem.TARGET_DIVERGED, MergerProblem.REPOSITORY_ERROR)
"""These problems matter even while no task is waiting, since they also keep the user's commits from the target."""


class MergerReporter:
    """Collects and prints the reasons for delays that a merger finds in its current pass.

    Unlike delays, its ``warnings`` last beyond a pass. ``notify`` only prints a message, so use it for events that the
    log already has.
    """

    def __init__(self, warnings: MergerWarnings, notify: Callable[[str], None], *, reports_events: bool = True) -> None:
        self.warnings, self.notify, self._reports_events = warnings, notify, reports_events
        self._delays: dict[str, MergeWarning] = {}
        self._printed: dict[str, MergeWarning] = {}
        """``_delays`` and ``_wrap_raw_output`` are both keyed by ``MergeWarning.task``."""

    def begin_pass(self) -> None:
        """Forget the delays of the last pass. Those that still apply will be found again."""
        self._delays = {}

    def add_delay(self, reason: MergeWarning, *, quietly: bool = False) -> None:
        """Store and print why a task is waiting, or why all tasks are if ``reason`` names none.

        Use ``quietly`` for a reason that has already been printed.
        """
        self._delays[reason.task] = reason
        if not quietly and self._printed.get(reason.task) != reason:
            self._printed[reason.task] = reason
            self.notify(format_full_warning(reason))

    def find_delay(self, task: str) -> MergeWarning | None:
        """Return why a task is waiting, or None if nothing delays it."""
        return self._delays.get(task) or self.global_delay

    @property
    def global_delay(self) -> MergeWarning | None:
        """The reason why no task at all can be merged, if there is one."""
        return self._delays.get("")

    def warn_if_blocked(self) -> None:
        """Raise a warning for each problem that has blocked this pass, and clear those of earlier passes."""
        by_code = {each.code: each for each in self._delays.values()}
        for code in BLOCKING_PROBLEMS:
            if code in by_code:
                self.warnings.warn(by_code[code], quietly=True)
            else:
                self.warnings.clear(code)

    def report_event(self, text: str) -> None:
        """Print an event that the board also shows, unless the user already sees the board's changes."""
        if self._reports_events:
            self.notify(text)

    def forget_printed_delays(self) -> None:
        """Forget which delays were printed, so that one that comes back is printed again. Call this when idle."""
        self._printed = dict(self._delays)
