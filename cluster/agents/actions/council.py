"""Records an operator's verdicts on the tasks of a council's plan."""

from dataclasses import replace
from typing import Literal

import msgspec

from cluster.agents.actions.base import (
    ActionError,
    ActionResult,
    ActionSender,
    BoardAction,
    InvalidActionInput,
    require_nonblank_text,
    require_step_accepted,
)
from swoosh import limits
from swoosh.client import Accepted, Client, Draft, Outcome, Refused
from swoosh.council_review import APPROVE
from swoosh.hlc import duration_text
from swoosh.outcome import Code
from swoosh.status.council_tasks import CouncilTaskPage

COUNCIL_VERDICT_TRANSITION = "EXECUTION_APPROVAL_RECORDED"
VERDICTS_PER_REQUEST_MAX = limits.ENTRY_PROPOSALS_MAX
_SEND_ATTEMPTS_MAX = 4
_LOST_RACE_CODES = (Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE)
"""Lists the refusal codes which mean that a competing step, such as a council member's verdict, was applied first."""


class ReviewWindowClosed(ActionError):
    """Reports that no verdict was recorded, because the council's review window is closed.

    The caller can retry after ``wait_ms`` milliseconds.
    """

    def __init__(self, opens_in_ms: int) -> None:
        self.wait_ms = max(1, opens_in_ms)
        super().__init__(f"verdicts are taken only in the review window, which opens in {duration_text(self.wait_ms)}")


class CouncilVerdict(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds a verdict on one council task. ``result_id`` identifies the result that the person has read."""

    task: str
    result_id: str
    verdict: Literal["approve", "reject"]
    reason: str = ""


class RecordCouncilVerdicts(BoardAction, frozen=True):
    """Records a person's verdicts on a council's tasks.

    All verdicts go into one log entry. Otherwise the first rejection would end the review before the other verdicts are
    recorded.
    """

    project: str
    verdicts: tuple[CouncilVerdict, ...]

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        if not 1 <= len(self.verdicts) <= VERDICTS_PER_REQUEST_MAX:
            raise InvalidActionInput(f"give 1 to {VERDICTS_PER_REQUEST_MAX} verdicts at a time")
        client = sender.board.client
        key = sender.idem_key or client.new_key(self.project, COUNCIL_VERDICT_TRANSITION)
        pending = {f"{key}:{number}": verdict for number, verdict in enumerate(self.verdicts)}
        outcomes: dict[str, Outcome] = {}
        for each in pending if sender.idem_key else ():  # an earlier request may have ended the review
            if recorded := await client.recorded(each, self.project):
                outcomes[each] = recorded
        obsolete: dict[str, str] = {}
        for _ in range(_SEND_ATTEMPTS_MAX):
            drafts = []
            for key, verdict in pending.items():
                if key not in obsolete and _is_unsent_or_lost_race(outcomes.get(key)):
                    try:
                        drafts.append(await self._draft_verdict_step(client, key, verdict))
                    except _ObsoleteVerdict as error:
                        obsolete[key] = str(error)
                        outcomes.pop(key, None)
            if drafts:
                outcomes |= zip(
                    (each.idem_key or "" for each in drafts),
                    await self._send_in_review_window(client, drafts),
                    strict=True,
                )
        summary = _summarize_verdicts(
            [pending[key] for key, outcome in outcomes.items() if isinstance(outcome, Accepted)]
        )
        for outcome in outcomes.values():
            if (
                isinstance(outcome, Refused)
                and outcome.failing_guard == "window_open"
                and outcome.opens_in_ms is not None
            ):
                raise ReviewWindowClosed(outcome.opens_in_ms)
            require_step_accepted(outcome, summary)
        if obsolete:
            raise ActionError(f"{'; '.join(obsolete.values())}. {summary}".strip())
        return ActionResult(next(iter(outcomes.values())), summary)

    async def _draft_verdict_step(self, client: Client, key: str, verdict: CouncilVerdict) -> Draft:
        """Build the draft of the step that records a verdict. The draft does not name a review window yet.

        Raises:
            _ObsoleteVerdict: The task no longer awaits this verdict.
        """
        reason = (
            verdict.reason.strip() if verdict.verdict == APPROVE else require_nonblank_text(verdict.reason, "reason")
        )
        found = await client.get("/council/tasks", project=self.project, task=verdict.task)
        task = next(iter(msgspec.convert(found, CouncilTaskPage).tasks), None)
        if task is None:
            raise _ObsoleteVerdict(f"the council of {self.project} has no task {verdict.task}")
        if not task.can_be_judged:
            raise _ObsoleteVerdict(f"task {task.id} takes no verdict, because its plan is not in REVIEW")
        if task.result_id != verdict.result_id:
            raise _ObsoleteVerdict(f"task {task.id} has another result by now, so read it and judge it again")
        inputs = {"verdict": verdict.verdict, "tasks": [verdict.task], "reason": reason}
        return Draft(COUNCIL_VERDICT_TRANSITION, inputs, self.project, idem_key=key, decided_on=task.part_hash)

    async def _send_in_review_window(self, client: Client, drafts: list[Draft]) -> list[Outcome]:
        windows = await client.windows(self.project)
        opening = windows.classes["review"]
        if opening.opens_in_ms:
            raise ReviewWindowClosed(opening.opens_in_ms)
        window_id = opening.window_id or windows.active_window_id
        return await client.batch([replace(draft, window_id=window_id) for draft in drafts])


class _ObsoleteVerdict(Exception):
    """Reports that one verdict can no longer be recorded, because its task no longer awaits it.

    The other verdicts of the same request are still recorded.
    """


def _summarize_verdicts(verdicts: list[CouncilVerdict]) -> str:
    approved = [each.task for each in verdicts if each.verdict == APPROVE]
    rejected = [each.task for each in verdicts if each.verdict != APPROVE]
    groups = (("Approved", approved), ("Rejected", rejected))
    return " ".join(f"{word}: {', '.join(names)}." for word, names in groups if names)


def _is_unsent_or_lost_race(outcome: Outcome | None) -> bool:
    return outcome is None or (isinstance(outcome, Refused) and outcome.code in _LOST_RACE_CODES)
