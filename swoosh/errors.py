"""The exceptions of the core.

An exception means a bug, a corrupt store or malformed bytes. A *refused* proposal never raises: refusals are outcomes
(see outcome.py), so the reducer returns a value for every input.

    SwooshError
    ├── Malformed            bytes or values outside the canonical domain or a schema; carries the refusal code
    ├── ChartError           statechart.yaml and the code disagree, or the chart contradicts itself
    ├── InvariantBroken      an accepted transition would break a law of the machine
    └── Corrupt              a stored record, entry or snapshot does not verify
"""

import msgspec

from swoosh.outcome import Code

DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError)
"""Lists the exceptions that decoding raises for bytes of the wrong format, or for text that is not UTF-8.

They depend only on the input, so every node raises the same exception.
"""

DECODE_OR_DEPTH_ERRORS = (*DECODE_ERRORS, RecursionError)
"""Lists ``DECODE_ERRORS`` and the RecursionError that excessive nesting causes.

Use it for bytes that others wrote or that may be damaged.

The depth at which a RecursionError occurs depends on the process, so code that evaluates log entries must not catch
this tuple.
"""


class PicklableError(Exception):
    """Lets an exception reach another process, whatever arguments its constructor takes."""

    def __reduce__(self) -> tuple[object, ...]:
        return _restore_error, (type(self), self.args), vars(self)


def _restore_error(kind: type[Exception], arguments: tuple[object, ...]) -> Exception:
    error = kind.__new__(kind)
    error.args = arguments
    return error


class SwooshError(PicklableError):
    """Serves as the base class of every error that the core raises."""


class Malformed(SwooshError):
    """The input is malformed.

    Attributes:
        code: is the refusal code that a caller sees, by default ``MALFORMED``.
        reason: says in one sentence where the input is wrong, and how.
    """

    def __init__(self, reason: str, code: Code = Code.MALFORMED) -> None:
        super().__init__(reason)
        self.reason = reason
        self.code = code


class ChartError(SwooshError):
    """Reports that a statechart is invalid, or does not match the code. The message lists every error that was
    found.
    """


class InvariantBroken(SwooshError):
    """An invariant of the state machine (Brief §12) would not hold after the transition.

    The message names the invariant and the values.
    """


class CorruptDataError(SwooshError):
    """Reports that stored bytes do not match their hash, their order or their schema.

    Such data is never repaired silently.
    """
