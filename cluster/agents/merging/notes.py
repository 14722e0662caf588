"""What a merger tells the user: why tasks wait, warnings, and news. Nothing is printed twice in a row."""

from __future__ import annotations

from collections.abc import Callable

from cluster.agents.merging.warnings import Warnings
from cluster.agents.policy.merging.problems import Problem, full_text
from swoosh.state import MergeWarning

BLOCKING = (Problem.TARGET_CHECKED_OUT, Problem.TARGET_DIVERGED, Problem.REPOSITORY_ERROR)
"""The delays that matter also while no task waits, since the user's commits do not reach the target either."""


class Notes:
    """The reasons to wait that a merger has found in its present pass, and its ``warnings``, which outlast a pass.

    ``say`` only prints. Use it for what the log already has.
    """

    def __init__(self, warnings: Warnings, say: Callable[[str], None], *, tells_news: bool = True) -> None:
        self.warnings, self.say, self._tells_news = warnings, say, tells_news
        self._delays: dict[str, MergeWarning] = {}
        self._said: dict[str, MergeWarning] = {}
        """Both are by ``MergeWarning.task``."""

    def begin_pass(self) -> None:
        """Forget the reasons of the last pass. Those that still hold will be found again."""
        self._delays = {}

    def delay(self, why: MergeWarning, *, quietly: bool = False) -> None:
        """Note why a task waits, or all tasks if it names none. ``quietly`` is for a reason that was printed before."""
        self._delays[why.task] = why
        if not quietly and self._said.get(why.task) != why:
            self._said[why.task] = why
            self.say(full_text(why))

    def delay_of(self, task: str) -> MergeWarning | None:
        """Why a task waits, if anything is in its way."""
        return self._delays.get(task) or self.delay_of_all

    @property
    def delay_of_all(self) -> MergeWarning | None:
        """Why nothing can be merged, if that is so."""
        return self._delays.get("")

    def warn_if_blocked(self) -> None:
        """Make a warning of what has blocked this pass, and clear those of earlier passes."""
        found = {each.code: each for each in self._delays.values()}
        for code in BLOCKING:
            if code in found:
                self.warnings.warn(found[code], quietly=True)
            else:
                self.warnings.clear(code)

    def news(self, text: str) -> None:
        """Tell of something that the board shows too, unless the user is shown the board's changes anyway."""
        if self._tells_news:
            self.say(text)

    def all_done(self) -> None:
        """Nothing waits any more, so a reason that comes back later is said again."""
        self._said = dict(self._delays)
