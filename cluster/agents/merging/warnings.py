"""Prints a merger's warnings, and records them in the log so that the page and the commands show them.

A merger records each occurrence of a warning once. It clears a warning whenever it finds that the cause is gone,
whichever merger has recorded the warning. So a warning does not outlive its cause when its merger dies, and two mergers
that disagree do not keep raising and clearing the same warning.
"""

from collections.abc import Callable, Hashable

from msgspec.structs import replace

from cluster.agents.policy.merging.problems import format_full_warning
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER
from cluster.common.text import sanitize_text_beginning
from swoosh import limits
from swoosh.client import Accepted, Board, Outcome, Refused
from swoosh.state import MergeQueue, MergeWarning
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_WarningKey = tuple[str, str]


class MergerWarnings:
    """Tracks the current warnings of one merger, prints them, and records them in the log."""

    def __init__(self, board: Board, notify: Callable[[str], None]) -> None:
        self._board = board
        self._notify = notify
        self._active: dict[_WarningKey, Hashable] = {}
        """For each active warning, the value that identifies its current occurrence."""
        self._to_raise: dict[_WarningKey, Problem] = {}
        self._to_clear: set[_WarningKey] = set()
        self._sent: set[_WarningKey] = set()
        """The warnings that were proposed. The log may have them, even if it lacked them when it was last read."""
        self._is_recording = False

    def raise_warning_once(self, problem: Problem, *, about: Hashable = None, quietly: bool = False) -> None:
        """Warn of ``problem``, unless one with the same code, task, commit and ``about`` value is already active.

        The texts of the warnings are not compared.
        """
        if self._active.get(problem.warning_key) != (problem.commit, about):
            self._active[problem.warning_key] = problem.commit, about
            self._to_raise[problem.warning_key] = problem
            self._to_clear.discard(problem.warning_key)
            if not quietly:
                self._notify(format_full_warning(problem))

    def raise_warning_for_event(self, problem: Problem) -> None:
        """Raise a warning about an event that has just happened, even if an identical warning is still active from
        an earlier event.
        """
        self._active.pop(problem.warning_key, None)
        self.raise_warning_once(problem)

    def clear(self, code: ProblemCode, task: str = "") -> bool:
        """Clear a warning because its cause is gone. Return whether this merger had raised it."""
        self._to_raise.pop((code, task), None)
        self._to_clear.add((code, task))
        return self._active.pop((code, task), None) is not None

    def is_active(self, code: ProblemCode) -> bool:
        """Return whether this merger has an active warning with this code."""
        return any(each == code for each, _ in self._active)

    @property
    def are_all_changes_recorded(self) -> bool:
        """Return whether all raised and cleared warnings have been recorded in the log."""
        return not (self._to_raise or self._to_clear)

    async def record_warning_changes(self, queue: MergeQueue) -> None:
        """Record the raised and cleared warnings in the cluster's log.

        ``queue`` is the merge queue as it was last read, with the warnings that the log already has.

        A step that the cluster does not accept is left for the next call.
        """
        if self._is_recording:  # the merger and its watcher both call this, and the steps must keep their order
            return
        self._is_recording = True
        try:
            self._to_clear &= self._sent | {each.key for each in queue.warnings or ()}
            for code, task in sorted(self._to_clear):
                if not isinstance(await self._board.clear_warning(MergeWarning(code, "", task=task)), Accepted):
                    return
                self._to_clear.discard((code, task))
                self._sent.discard((code, task))
            for key, problem in list(self._to_raise.items()):
                self._sent.add(key)
                if not isinstance(await self._propose_warning(problem.to_warning()), Accepted):
                    return
                if self._to_raise.get(key) is problem:
                    del self._to_raise[key]
        finally:
            self._is_recording = False

    async def _propose_warning(self, warning: MergeWarning) -> Outcome:
        text, advice, detail = (
            sanitize_text_beginning(x, limits.TEXT_CHARS_MAX) for x in (warning.text, warning.advice, warning.detail)
        )
        outcome = await self._board.warn(replace(warning, text=text or warning.code, advice=advice, detail=detail))
        if isinstance(outcome, Refused) and outcome.findings:
            return await self._board.warn(replace(warning, text=FORBIDDEN_TEXT_PLACEHOLDER, advice="", detail=""))
        return outcome
