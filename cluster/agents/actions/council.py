"""An operator's verdicts on the tasks of a council's plan."""

from __future__ import annotations

from typing import Literal

import msgspec

from cluster.agents.actions.base import Action, ActionError, BadInput, Result, Sender, not_empty, require
from swoosh import limits
from swoosh.client import Accepted, Client, Draft, Outcome, Refused
from swoosh.council_review import APPROVE
from swoosh.council_tasks import CouncilTask, CouncilTasks
from swoosh.hlc import duration_text
from swoosh.outcome import Code

STEP = "EXECUTION_APPROVAL_RECORDED"
VERDICTS_MAX = limits.ENTRY_PROPOSALS_MAX
_TRIES = 4
_OVERTAKEN = (Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE)
"""Refusals which mean that another step came first, such as a member's verdict."""


class WindowClosed(ActionError):
    """Nothing was recorded, because the review window is closed. It is worth trying again after ``wait_ms``."""

    def __init__(self, reason: str, opens_in_ms: int | None) -> None:
        when = f"opens in {duration_text(opens_in_ms)}" if opens_in_ms else f"is closed: {reason}"
        super().__init__(f"verdicts are taken only in the review window, which {when}")
        self.wait_ms = opens_in_ms or 1_000


class CouncilVerdict(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A verdict on one task. ``result_id`` names the result that the person has read."""

    task: str
    result_id: str
    verdict: Literal["approve", "reject"]
    reason: str = ""


class JudgeCouncil(Action, frozen=True):
    """Records verdicts in one log entry, so that the first rejection does not end the review before the others."""

    project: str
    verdicts: tuple[CouncilVerdict, ...]

    async def _propose(self, sender: Sender) -> Result:
        if not 1 <= len(self.verdicts) <= VERDICTS_MAX:
            raise BadInput(f"give 1 to {VERDICTS_MAX} verdicts at a time")
        client = sender.board.client
        key = sender.idem_key or client.new_key(self.project, STEP)
        pending = {f"{key}:{number}": verdict for number, verdict in enumerate(self.verdicts)}
        outcomes: dict[str, Outcome] = {}
        for each in pending if sender.idem_key else ():  # an earlier request may have ended the review
            if recorded := await client.recorded(each, self.project):
                outcomes[each] = recorded
        for _ in range(_TRIES):
            if pending := {key: each for key, each in pending.items() if _is_unsent(outcomes.get(key))}:
                outcomes |= zip(pending, await self._send(client, pending), strict=True)
        accepted = sum(isinstance(outcome, Accepted) for outcome in outcomes.values())
        for outcome in outcomes.values():
            if isinstance(outcome, Refused) and outcome.failing_guard == "window_open":
                raise WindowClosed(str(outcome), outcome.opens_in_ms)
            require(outcome, f"{accepted} of {len(outcomes)} verdicts were recorded." if accepted else "")
        return Result(next(iter(outcomes.values())), self._summary())

    async def _send(self, client: Client, verdicts: dict[str, CouncilVerdict]) -> list[Outcome]:
        tasks = [await self._unchanged_task(client, verdict) for verdict in verdicts.values()]
        windows = await client.windows(self.project)
        opening = windows.classes["review"]
        if not opening.open:
            raise WindowClosed(opening.reason, opening.opens_in_ms)
        drafts = []
        for (key, verdict), task in zip(verdicts.items(), tasks, strict=True):
            reason = verdict.reason.strip() if verdict.verdict == APPROVE else not_empty(verdict.reason, "reason")
            inputs = {"verdict": verdict.verdict, "tasks": [verdict.task], "reason": reason}
            window = opening.window_id or windows.active_window_id
            drafts.append(Draft(STEP, inputs, self.project, window, idem_key=key, decided_on=task.part_hash))
        return await client.batch(drafts)

    async def _unchanged_task(self, client: Client, verdict: CouncilVerdict) -> CouncilTask:
        found = await client.get("/council/tasks", project=self.project, task=verdict.task)
        task = next(iter(msgspec.convert(found, CouncilTasks).tasks), None)
        if task is None:
            raise ActionError(f"the council of {self.project} has no task {verdict.task}")
        if not task.can_be_judged:
            raise ActionError(f"task {task.id} is {task.stage}, and its plan is not in REVIEW, so it takes no verdict")
        if task.result_id != verdict.result_id:
            raise ActionError(f"task {task.id} has another result by now; read it, and judge again")
        return task

    def _summary(self) -> str:
        approved = [each.task for each in self.verdicts if each.verdict == APPROVE]
        rejected = [each.task for each in self.verdicts if each.verdict != APPROVE]
        groups = (("Approved", approved), ("Rejected", rejected))
        return " ".join(f"{word}: {', '.join(names)}." for word, names in groups if names)


def _is_unsent(outcome: Outcome | None) -> bool:
    return outcome is None or (isinstance(outcome, Refused) and outcome.code in _OVERTAKEN)
