"""Defines the verdict on a task, which has the same form for the tasks of a council's plan and the tasks of the
board.
"""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateValue


class Verdict(StateValue, frozen=True):
    """Holds a reviewer's latest verdict on a task, which is ``approve`` or ``reject``.

    An approval of a board's task may have a ``signature``; see statements.py. In a project with a council, statechart 7
    sets ``by_operator`` if an operator has given the verdict. For a board's task, it also stores the reviewer's council
    ``role``.
    """

    verdict: str
    reason: str = ""
    signature: str | msgspec.UnsetType = msgspec.UNSET
    by_operator: bool | msgspec.UnsetType = msgspec.UNSET
    role: str | msgspec.UnsetType = msgspec.UNSET
