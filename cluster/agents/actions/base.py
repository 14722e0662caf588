"""Defines the base class of all actions, their sender and their errors.

The log keeps text permanently, so a secret in any field of an action is replaced with ``[REDACTED]``, and the result
reports that. The action is not refused, because a comment at a forge cannot be handed back to its author. The
statechart, and not this package, decides whether a step is allowed.
"""

from collections.abc import Awaitable, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import msgspec

from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import get_secret_scanner
from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh import limits
from swoosh.client import Accepted, Board, Invalid, Outcome, Refused, Unknown
from swoosh.client.tasks import build_changed_subject_refusal
from swoosh.state import BoardTask, SteeringAction
from swoosh.subjects import Mark, Subject, explain_changed_task, mark_task

SECRET_REDACTED_NOTICE = "Your text seemed to contain a secret, which was replaced with [REDACTED]."


class SteeringStep(Protocol):
    """Sends a step that names a task and has a text."""

    def __call__(self, task: str, text: str, /, *, idem_key: str | None) -> Awaitable[Outcome]: ...


class ActionError(ValueError):
    """An action cannot be carried out. The error message gives the reason."""


class InvalidActionInput(ActionError):
    """The action's input is invalid, regardless of the state of the board."""


class ActionNotAccepted(ActionError):
    """Reports that the cluster has refused a step of an action, or that the step's outcome is unknown.

    ``progress`` describes the steps that the action had already completed.
    """

    def __init__(self, outcome: Refused | Unknown, progress: str = "") -> None:
        super().__init__(explain_unaccepted_step(outcome))
        self.outcome = outcome
        self.progress = progress


class ActionResult(NamedTuple):
    """Holds the result of an action.

    ``outcome`` is the outcome of its last step, and ``message`` is shown if that step was accepted. ``task`` is the
    affected task.
    """

    outcome: Outcome
    message: str
    task: str | None = None
    is_redacted: bool = False


class ForgeOrigin(NamedTuple):
    """Identifies the forge user (``by``) who requests an action, and the forge ``events`` that contain the request.

    ``task`` is the task as it was when those events were evaluated. ``is_review`` says that a request for changes
    comes only from people, and not from a failed check.
    """

    by: str
    events: Mapping[str, int]
    task: BoardTask
    is_review: bool = False


@dataclass(frozen=True, slots=True)
class ActionSender:
    """Sends the steps of a person's action to the cluster, signed with the key that the client ``board`` uses.

    If ``at_forge`` is set, a helper sends the steps on behalf of that forge user. An action that is repeated with the
    same ``idem_key`` is applied only once.
    """

    board: Board
    idem_key: str | None = None
    at_forge: ForgeOrigin | None = None

    async def find_task(self, task: str) -> BoardTask | None:
        """Return the task with the id ``task`` without fetching the whole board, or None if there is no such task.

        For an action from a forge, return the task stored in ``at_forge``.
        """
        return self.at_forge.task if self.at_forge else (await self.board.excerpt(task)).board.tasks.get(task)

    async def send_steering_step(
        self, task: str, text: str, own_step: SteeringStep, relayed: SteeringAction
    ) -> Outcome:
        """Send a step that steers a task, such as a message or a retry.

        Normally, call ``own_step`` to send it. If a forge user has requested the action, send the step ``relayed``
        instead. That step also names the user and records their forge events. An answer or a retry applies only to the
        task as it was when those events were evaluated.
        """
        if self.at_forge is None:
            return await own_step(task, text, idem_key=self.idem_key)
        by, events, known_task, _ = self.at_forge
        seen = mark_task(known_task) if relayed in (SteeringAction.ANSWER, SteeringAction.RETRY) else None
        return await self.board.steer(
            task, relayed.value, text, by=by, events=events, state=known_task.state, seen=seen
        )


class BoardAction(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Is the base class for a person's request to change the board.

    Unknown fields are refused, since they could hold text that the person has written.
    """

    async def redact_and_perform(self, sender: ActionSender) -> ActionResult:
        """Redact any secrets in the action's fields, and carry out the action.

        Raises:
            ActionError: The action was not carried out, or its outcome is unknown.
            ClientError: The board cannot be read.
        """
        if sender.at_forge is None:  # a helper has just read the policy with the board
            await PROCESS_SCANNER.adopt_cluster_policy(sender.board.client)
        members, secrets = get_secret_scanner().redact(msgspec.to_builtins(self))
        try:
            result = await (msgspec.convert(members, type(self)) if secrets else self)._propose_steps(sender)
        except Invalid as error:
            raise InvalidActionInput(f"the request is not valid: {error}") from None
        require_step_accepted(result.outcome)
        return result._replace(is_redacted=bool(secrets))

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        raise NotImplementedError


class ActionOnSubject(BoardAction, frozen=True, kw_only=True):
    """Is the base class for an action that is about something which may change, such as a question or an attempt.

    ``seen`` is the mark of what the person was shown (swoosh/subjects.py). Without it, the action applies to the
    present state.
    """

    seen: Mark | None = None


def require_same_attempt(seen: str | None, name: str, task: BoardTask) -> None:
    """Raise ``ActionNotAccepted`` if the task's attempt or state has changed since it had the mark ``seen``.

    This is for an action whose first step is not the one on that task, so that its guard would come too late. It also
    serves a follow-up and a revert, which have no step on that task. They name the merge commit that was read here, so
    a later change of the task cannot redirect them, and no guard is needed.
    """
    if seen is not None and (change := explain_changed_task(Subject.ATTEMPT, seen, name, task)):
        raise ActionNotAccepted(build_changed_subject_refusal(change))


def require_step_accepted(outcome: Outcome, progress: str = "") -> None:
    """Raise ``ActionNotAccepted`` unless the step was accepted."""
    if not isinstance(outcome, Accepted):
        raise ActionNotAccepted(outcome, progress)


def require_nonblank_text(text: str, what: str, most: int = limits.TEXT_CHARS_MAX) -> str:
    """Return the text without surrounding white space. Raise ``InvalidActionInput`` if it is empty or too long."""
    if not text.strip():
        raise InvalidActionInput(f"the {what} is empty")
    return require_short_text(text.strip(), what, most)


def require_short_text(text: str, what: str, most: int = limits.TEXT_CHARS_MAX) -> str:
    """Return the text. Raise ``InvalidActionInput`` if it has more than ``most`` characters."""
    if len(text) > most:
        raise InvalidActionInput(f"the {what} may have {most:,} characters; shorten it")
    return text
