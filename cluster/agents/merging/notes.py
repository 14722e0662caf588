"""Tells the user why a merger waits, without repeating itself."""

from __future__ import annotations

from collections.abc import Callable, Hashable

ALL, BASE = "all tasks", "the base branch"
"""What a note can be about, besides one task. No task id has a space."""


class Notes:
    """The reasons to wait that a merger has found in its present pass. ``say`` tells the user of a single event."""

    def __init__(self, say: Callable[[str], None], *, tells_news: bool = True) -> None:
        self.say, self._tells_news = say, tells_news
        self._present: dict[str, str] = {}
        self._said: dict[str, str] = {}
        self._warned: set[Hashable] = set()
        self._troubled: set[str] = set()

    def begin_pass(self) -> None:
        """Forget the reasons of the last pass. Those that still hold will be found again."""
        self._present = {}

    def note(self, about: str, text: str) -> None:
        """Say why something waits, unless that was the last thing said about it."""
        self._present[about] = text
        if self._said.get(about) != text:
            self._said[about] = text
            self.say(text)

    def news(self, text: str) -> None:
        """Tell of something that the board shows too, unless the user is shown the board's changes anyway."""
        if self._tells_news:
            self.say(text)

    def keep(self, about: str, text: str) -> None:
        """Keep a reason for the board that the user has been told in another way."""
        self._present[about] = text

    def trouble(self, about: str, text: str) -> None:
        """Tell of a trouble that lasts longer than a pass, unless it has begun before."""
        if about not in self._troubled:
            self._troubled.add(about)
            self.say(text)

    def trouble_over(self, about: str, text: str) -> bool:
        """Tell of the end of a trouble. Returns whether there was one."""
        if about not in self._troubled:
            return False
        self._troubled.remove(about)
        self.say(text)
        return True

    def warn_once(self, about: Hashable, text: str) -> None:
        """Tell of something that holds up no task, and is found again whenever the target has moved."""
        if about not in self._warned:
            self._warned.add(about)
            self.say(text)

    def why(self, task: str) -> str:
        """Why a task waits; empty if nothing is in its way."""
        return self._present.get(task) or self._present.get(ALL, "")

    def all_done(self) -> None:
        """Nothing waits any more, so a reason that comes back later is said again."""
        self._said = dict(self._present)
