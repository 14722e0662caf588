"""Prints a merger's warnings and records them in the log, where every view finds them.

A merger records each occurrence once, but clears a warning whenever it finds that the cause is absent, whoever has
recorded it. So a warning does not outlive its cause when its merger dies, and two mergers that disagree do not take
turns at the log.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable

from msgspec.structs import replace

from cluster.agents.policy.merging.problems import Problem, full_text
from cluster.agents.policy.text import head
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER
from swoosh import limits
from swoosh.client import Accepted, Board, Outcome, Refused
from swoosh.state import MergeQueue, MergeWarning

_Key = tuple[str, str]


class Warnings:
    """The warnings of one merger."""

    def __init__(self, board: Board, say: Callable[[str], None]) -> None:
        self._board, self._say = board, say
        self._present: dict[_Key, Hashable] = {}
        """What identifies the occurrence of each warning that holds now."""
        self._to_raise: dict[_Key, MergeWarning] = {}
        self._to_clear: set[_Key] = set()
        self._sent: set[_Key] = set()
        """The log may have these, even if it lacked them when it was last read."""
        self._is_recording = False

    def warn(self, warning: MergeWarning, *, about: Hashable = None, quietly: bool = False) -> None:
        """Warn, unless that was done for the same code, task, commit and ``about``. The words play no part."""
        if self._present.get(warning.key) != (warning.commit, about):
            self._present[warning.key] = warning.commit, about
            self._to_raise[warning.key] = warning
            self._to_clear.discard(warning.key)
            if not quietly:
                self._say(full_text(warning))

    def event(self, warning: MergeWarning) -> None:
        """Warn of something that has just happened, even if the same has happened before."""
        self._present.pop(warning.key, None)
        self.warn(warning)

    def clear(self, code: Problem, task: str = "") -> bool:
        """Note that the cause of a warning is absent. Returns whether this merger had warned of it."""
        self._to_raise.pop((code, task), None)
        self._to_clear.add((code, task))
        return self._present.pop((code, task), None) is not None

    def has(self, code: Problem) -> bool:
        """Whether this merger warns of that now."""
        return any(each == code for each, _ in self._present)

    @property
    def are_recorded(self) -> bool:
        """Whether ``record`` has nothing to do."""
        return not (self._to_raise or self._to_clear)

    async def record(self, queue: MergeQueue) -> None:
        """Bring the log up to date, which was last read as ``queue``. What it does not accept is left for next time."""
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
            for key, warning in list(self._to_raise.items()):
                self._sent.add(key)
                if not isinstance(await self._send(warning), Accepted):
                    return
                if self._to_raise.get(key) is warning:
                    del self._to_raise[key]
        finally:
            self._is_recording = False

    async def _send(self, warning: MergeWarning) -> Outcome:
        text, advice, detail = (head(x, limits.TEXT_CHARS_MAX) for x in (warning.text, warning.advice, warning.detail))
        outcome = await self._board.warn(replace(warning, text=text or warning.code, advice=advice, detail=detail))
        if isinstance(outcome, Refused) and outcome.findings:
            return await self._board.warn(replace(warning, text=FORBIDDEN_TEXT_PLACEHOLDER, advice="", detail=""))
        return outcome
