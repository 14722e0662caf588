"""Limits the time, the memory and the output of the filter for outside contributors' text.

The budget counts steps and not seconds, because nodes and runners must make the same of a text. A step is about one
token, line or element. Each stage of the filter has a budget of its own, and passes on what it has finished.
"""

from swoosh import limits

SOURCE_CHARS_MAX = 4 * limits.BRIEF_CHARS_MAX
OUTPUT_CHARS_MAX = 2 * SOURCE_CHARS_MAX
STEPS_MAX = 100_000
"""A table takes three steps for each cell."""
CHARS_PER_STEP = 8
"""This many characters count as a step where markup repeats them, as a link does with the address in its definition."""
_BASE_STEPS = 1_000
_STEPS_PER_SOURCE_CHAR = 4


class OverBudget(Exception):
    """Interrupts a parser that has used up its budget."""


class MarkupBudget:
    """Counts the steps of one stage. A short text gets few, so that it cannot be costly."""

    def __init__(self, source_chars: int) -> None:
        self._steps_left = min(_BASE_STEPS + _STEPS_PER_SOURCE_CHAR * source_chars, STEPS_MAX)

    @property
    def is_exceeded(self) -> bool:
        return self._steps_left < 0

    def spend(self, steps: int) -> None:
        self._steps_left -= steps

    def spend_or_raise(self, steps: int) -> None:
        self._steps_left -= steps
        if self._steps_left < 0:
            raise OverBudget
