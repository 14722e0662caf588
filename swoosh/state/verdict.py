"""A verdict has the same form on a task of a council's plan and on a task of the board."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateValue


class Verdict(StateValue, frozen=True):
    """A member's latest verdict on a task: ``approve`` or ``reject``.

    An approval on the board may have a ``signature``; see statements.py. In a council, statechart 7 marks a verdict
    that an operator has given. On the board, it also stores the ``role`` of a member.
    """

    verdict: str
    reason: str = ""
    signature: str | msgspec.UnsetType = msgspec.UNSET
    by_operator: bool | msgspec.UnsetType = msgspec.UNSET
    role: str | msgspec.UnsetType = msgspec.UNSET
