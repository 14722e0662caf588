"""What all actions share: who sends one, the rule for secrets, and the errors.

The log keeps text for good, so a secret in any member of an action is replaced with ``[REDACTED]``, and the result says
so. It is not refused, because a comment at a forge cannot be handed back to its author. The statechart, and not this
package, decides whether a step is allowed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.text import scanner
from swoosh.client import Accepted, Board, Invalid, Outcome, Refused, Unknown
from swoosh.state import BoardTask, SteeringAction

SECRET_REMOVED = "Your text seemed to contain a secret, which was replaced with [REDACTED]."


class ActionError(ValueError):
    """An action cannot be carried out. The text says why."""


class BadInput(ActionError):
    """The action is wrong, whatever is on the board."""


class NotAccepted(ActionError):
    """The cluster has refused a step, or its outcome is unknown. ``progress`` says what was done before it."""

    def __init__(self, outcome: Refused | Unknown, progress: str = "") -> None:
        super().__init__(why_not(outcome))
        self.outcome, self.progress = outcome, progress


class Result(NamedTuple):
    """The outcome of an action's last step, what to tell the person if it is accepted, and the task concerned."""

    outcome: Outcome
    message: str
    task: str | None = None
    is_redacted: bool = False


class AtForge(NamedTuple):
    """A person at a forge, the ``events`` there that ask for an action, and the task as they were judged against."""

    by: str
    events: Mapping[str, int]
    task: BoardTask


@dataclass(frozen=True, slots=True)
class Sender:
    """Who sends an action: the owner of the board's key, or with ``at_forge`` a helper on behalf of a person.

    An action that is repeated with the same ``idem_key`` is applied only once.
    """

    board: Board
    idem_key: str | None = None
    at_forge: AtForge | None = None

    async def find(self, task: str) -> BoardTask | None:
        """One task, without fetching the whole board."""
        return self.at_forge.task if self.at_forge else (await self.board.excerpt(task)).board.tasks.get(task)

    async def steer(
        self, task: str, text: str, own_step: Callable[..., Awaitable[Outcome]], relayed: SteeringAction
    ) -> Outcome:
        """Take ``own_step``, or for a person at a forge the step that also names them and records their events."""
        if self.at_forge is None:
            return await own_step(task, text, idem_key=self.idem_key)
        by, events, seen = self.at_forge
        return await self.board.steer(task, relayed.value, text, by=by, events=events, state=seen.state)


class Action(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Something that a person wants. An unknown member is refused, since it could be text that they have written."""

    async def perform(self, sender: Sender) -> Result:
        """Carry out the action.

        Raises:
            ActionError: it was not carried out, or that is not known.
            ClientError: the board cannot be read.
        """
        members, secrets = scanner().redact(msgspec.to_builtins(self))
        try:
            result = await (msgspec.convert(members, type(self)) if secrets else self)._propose(sender)
        except Invalid as error:
            raise BadInput(f"the request is not valid: {error}") from None
        require(result.outcome)
        return result._replace(is_redacted=bool(secrets))

    async def _propose(self, sender: Sender) -> Result:
        raise NotImplementedError


def require(outcome: Outcome, progress: str = "") -> None:
    """Raise ``NotAccepted`` unless a step is accepted."""
    if not isinstance(outcome, Accepted):
        raise NotAccepted(outcome, progress)


def not_empty(text: str, what: str) -> str:
    """The text without the white space around it. Raises ``BadInput`` if nothing is left."""
    if not text.strip():
        raise BadInput(f"the {what} is empty")
    return text.strip()
