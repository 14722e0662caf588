"""Names the attempts at a task, so that a result, a failure or a review can say which one it is about.

A request that names its attempt is judged by the task's state alone, so it needs no clock (compare lateness.py).
Callers treat the names as opaque texts. Two attempts at tasks with the same id must never have the same name.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from cluster.common import lenient
from cluster.http import responses
from cluster.http.whoosh.adapter import AlreadyDoneDecision, IdempotencyGeneration, RequestDecision, TransitionIntent
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.late_copies import hash_present_result
from swoosh.state import AttemptOutcome, BoardTask, ProjectRegions, Task

_FIELD = "attempt"
_HASH_DIGITS = 6


class TaskAttempts(NamedTuple):
    """Names the attempts at one task. ``prefix`` tells a plan's task from its namesakes in other plans."""

    task: Task | BoardTask
    prefix: str

    @classmethod
    def of(cls, regions: ProjectRegions, task: Task | BoardTask) -> TaskAttempts:
        """Return the attempts at a task of the board, or of the project's present plan."""
        plan = regions.execution.plan if isinstance(task, Task) else None
        return cls(task, f"{regions.cycle}.{plan.plan_hash[-_HASH_DIGITS:]}." if plan else "")

    @property
    def begun(self) -> int:
        """Return how many attempts have begun."""
        task = self.task
        return task.claims if isinstance(task, BoardTask) else task.releases + (task.state != "OPEN")

    def name(self, number: int) -> str:
        """Return the name of the attempt with this number."""
        return f"{self.prefix}{number}"

    def name_latest(self) -> str | None:
        """Return the latest attempt's name, if any. A hash in it tells apart the results of one that has several."""
        task = self.task
        if task.state == "DONE" and (self._has_had_other_result() or self._may_get_other_result()):
            return f"{self.name(self.begun)}-{hash_present_result(task)[:_HASH_DIGITS]}"
        return self.name(self.begun) if self.begun else None

    def name_ended_claim(self, principal: str) -> str:
        """Return the name of an attempt of ``principal`` that has ended. A plan's task knows only its latest one."""
        if isinstance(self.task, Task):
            return self.name(self.task.releases)
        own = (each.number for each in self.task.attempts or () if (each.role, each.owner) == ("work", principal))
        return self.name(max(own, default=0))

    def explain_late_report(self, named: str, *, is_result: bool) -> str | None:
        """Say why a result or a failure cannot count for the attempt ``named``. Return None if it may."""
        if named.partition("-")[0] != self.name(self.begun):
            return self._describe_other_attempt(named)
        if self.task.state == "CLAIMED" or (is_result and self._was_interrupted()):
            return None
        return f"attempt {named} has already ended"

    def explain_late_review(self, named: str) -> str | None:
        """Say why a review of the attempt ``named`` is not about the present result. Return None if it is."""
        is_first_result = named == self.name(self.begun) and not self._has_had_other_result()
        return None if is_first_result or named == self.name_latest() else self._describe_other_attempt(named)

    def _describe_other_attempt(self, named: str) -> str:
        latest = self.name_latest()
        return f"this request is about attempt {named}, but " + (f"the latest is {latest}" if latest else "none began")

    def _has_had_other_result(self) -> bool:
        task = self.task
        if isinstance(task, Task):  # a result that comes after a rejection counts as another attempt
            return False
        judged = [each for each in task.past_verdicts or () if each.attempt == task.claims]
        return task.state == "DONE" and len(judged) > len(task.verdicts)

    def _may_get_other_result(self) -> bool:
        return hash_present_result(self.task) in (self.task.rejected_results or ())

    def _was_interrupted(self) -> bool:
        """Return whether the task is open, and neither its agent nor a review has ended the latest attempt."""
        task = self.task
        if task.state != "OPEN":
            return False
        if isinstance(task, Task):
            return bool(task.last_owner) and not task.reason_report
        return task.ended_claim is not None and task.ended_claim.outcome == AttemptOutcome.INTERRUPTED


def parse_named_attempt(said: Mapping[str, Any]) -> str:
    """Return the attempt that a request's body names, or an empty text. Raise ``Malformed`` if it is no name."""
    named = lenient.get_first_text_field(said, _FIELD, max_chars=limits.NAME_CHARS_MAX)
    if not named and said.get(_FIELD) is not None:
        raise Malformed(f"{_FIELD}: expected the text that the task or the response to its claim has")
    return named


def bind_to_attempt(
    decision: RequestDecision, lateness: str | None, earlier: Sequence[IdempotencyGeneration]
) -> RequestDecision:
    """Adapt the decision on a request that names its attempt, so that no clock has a say.

    If the request is late, as ``lateness`` explains, it gets its first response from one of the ``earlier``
    generations, or else a refusal.
    """
    if isinstance(decision, TransitionIntent) and lateness is None:
        return decision._replace(ordered_as=None, copies=())
    if lateness is None:
        return decision
    to_do = "Do not send this again. Read the task, and claim or review it anew if you still want to."
    refusal = responses.build_conflict_response(lateness, retryable=False, help=to_do)
    if isinstance(decision, AlreadyDoneDecision):
        return decision._replace(generations=(*decision.generations, *earlier), refusal=refusal)
    if isinstance(decision, TransitionIntent):
        repeats = (*decision.repeats, *decision.copies)
        return decision._replace(ordered_as=None, copies=(), repeats=repeats, refusal=refusal)
    return decision
