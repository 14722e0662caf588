"""Defines ``Problem``, the one type in which drivers raise, and views read, something that keeps work waiting.

The stored and served types are released, so a problem is converted only where it is written or read. No statechart rule
uses this module.
"""

from typing import NamedTuple

import msgspec

from swoosh.state import MergeWarning, RunnerProblem
from swoosh.status.problem_codes import Heading, Traits, build_runner_heading, get_traits

_COMMAND_PROMPT = "$ "
"""A stored warning has no field for a command. One that stops all work keeps it in ``detail``, behind this prefix."""


class Remedy(NamedTuple):
    """Holds the advice and the command for a problem, where they are chosen apart from it."""

    advice: str
    command: str | None = None


class Problem(msgspec.Struct, frozen=True):
    """Describes one problem.

    Attributes:
        code: It is a ``ProblemCode``, or an unknown code from a later release.
        text: It says in one line what has happened. It is only shown, and identifies nothing.
        advice: It says in whole sentences what a person should do.
        detail: It holds more lines, such as the end of a check's output.
        task: It names the task, unless the problem is the whole project's.
        commit: It is the full hash of the commit that has the problem. Another commit makes it a new problem.
        command: It is the command of which the advice speaks, ready to be copied.
        since_ms: It is the time at which the problem began. The board or the run's monitor sets it.
        about: It distinguishes notices with one code and task. The user is notified once for each.
        runner: It names the runner that has reported the problem.
    """

    code: str
    text: str
    advice: str = ""
    detail: str | None = None
    task: str | None = None
    commit: str | None = None
    command: str | None = None
    since_ms: int | None = None
    about: str | None = None
    runner: str | None = None

    @property
    def traits(self) -> Traits:
        """Return what the table says about the problem's code."""
        return get_traits(self.code)

    @property
    def heading(self) -> Heading | None:
        """Return the heading under "Needs you", or None if the problem needs no person."""
        return self.traits.heading if self.runner is None else build_runner_heading(self.runner)

    @property
    def text_with_advice(self) -> str:
        """Return the text and the advice in one line."""
        return ". ".join(filter(None, (self.text, self.advice)))

    @property
    def warning_key(self) -> tuple[str, str]:
        """Return the key of the problem's warning. A board has at most one warning with each key."""
        return self.code, self.task or ""

    @property
    def cause_key(self) -> tuple[str, str | None, str | None]:
        """Return a key that identifies the cause, and stays the same if the wording changes."""
        return self.code, self.about, self.task

    def is_in_grace_period(self, now_ms: int) -> bool:
        """Return whether the problem may still end by itself, so that it needs nobody yet."""
        lasted_ms = 0 if self.since_ms is None else max(0, now_ms - self.since_ms)
        return lasted_ms < self.traits.grace_ms

    def with_remedy(self, remedy: Remedy) -> Problem:
        """Return the problem with this remedy in place of its advice, command and detail."""
        return msgspec.structs.replace(self, advice=remedy.advice, command=remedy.command, detail=None)

    def to_warning(self) -> MergeWarning:
        """Convert the problem to what the board stores. A command that ``detail`` cannot take follows the advice."""
        advice = self.advice
        detail = self.detail or ""
        if self.command and self.traits.stops_all_work and not detail:
            detail = f"{_COMMAND_PROMPT}{self.command}"
        elif self.command:
            advice = f"{advice} Run `{self.command}`.".lstrip()
        return MergeWarning(
            self.code, self.text, advice, detail, self.task or "", self.commit or "", self.since_ms or 0
        )

    @classmethod
    def from_warning(cls, warning: MergeWarning) -> Problem:
        """Convert a warning from the board."""
        detail = warning.detail or None
        command = None
        if get_traits(warning.code).stops_all_work and warning.detail.startswith(_COMMAND_PROMPT):
            detail = None
            command = warning.detail.removeprefix(_COMMAND_PROMPT)
        return cls(
            warning.code,
            warning.text,
            warning.advice,
            detail=detail,
            task=warning.task or None,
            commit=warning.commit or None,
            command=command,
            since_ms=warning.since_ms,
            about=warning.commit or str(warning.since_ms),
        )

    @classmethod
    def from_runner_report(cls, runner: str, reported: RunnerProblem) -> Problem:
        """Convert a problem that the board stores for the runner with this name."""
        return cls(
            reported.code, reported.text, command=reported.command or None, since_ms=reported.since_ms, runner=runner
        )
