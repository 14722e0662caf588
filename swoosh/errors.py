"""The exceptions of the core.

An exception means a bug, a corrupt store or malformed bytes. A *refused* proposal never raises: refusals are outcomes
(see outcome.py), so the reducer returns a value for every input.

    SwooshError
    ├── Malformed            bytes or values outside the canonical domain or a schema; carries the refusal code
    ├── ChartError           statechart.yaml and the code disagree, or the chart contradicts itself
    ├── InvariantBroken      an accepted transition would break a law of the machine
    └── Corrupt              a stored record, entry or snapshot does not verify
"""

from __future__ import annotations

import msgspec

from swoosh.outcome import Code

UNDECODABLE = (msgspec.DecodeError, UnicodeDecodeError)
"""What msgspec raises for bytes of another form, or with a string that is not in UTF-8. Every process agrees on it."""

UNREADABLE = (*UNDECODABLE, RecursionError)
"""The same, or nested too deeply: for bytes that others wrote or that may be damaged. How deep is too deep depends on
the process, so nothing that decides about log entries may catch this.
"""


class SwooshError(Exception):
    """Base class of every error the core raises."""


class Malformed(SwooshError):
    """Malformed input.

    Attributes:
        code: the refusal code a caller sees (``MALFORMED`` unless said otherwise).
        reason: one sentence naming the place and what is wrong with it.
    """

    def __init__(self, reason: str, code: Code = Code.MALFORMED) -> None:
        super().__init__(reason)
        self.reason = reason
        self.code = code


class ChartError(SwooshError):
    """The chart does not match the code, or it is invalid. The text lists every fault found."""


class InvariantBroken(SwooshError):
    """A law of the machine (Brief §12) would not hold after the transition. The text names the law and the values."""


class Corrupt(SwooshError):
    """Stored bytes do not match their hash, their order or their schema. Never repaired silently."""
