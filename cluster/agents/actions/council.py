"""An operator's verdicts on the tasks of a council's plan."""

from __future__ import annotations

from dataclasses import replace
from typing import Literal

import msgspec

from cluster.agents.actions.base import Action, ActionError, BadInput, Result, Sender, not_empty, require
from swoosh import limits
from swoosh.client import Accepted, Client, Draft, Outcome, Refused
from swoosh.council_review import APPROVE
from swoosh.council_tasks import CouncilTasks
from swoosh.hlc import duration_text
from swoosh.outcome import Code

STEP = "EXECUTION_APPROVAL_RECORDED"
VERDICTS_MAX = limits.ENTRY_PROPOSALS_MAX
_TRIES = 4
_OVERTAKEN = (Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE)
"""Refusals which mean that another step came first, such as a member's verdict."""


class WindowClosed(ActionError):
    """Nothing was recorded, because the review window is closed. It is worth trying again after ``wait_ms``."""

    def __init__(self, opens_in_ms: int) -> None:
        self.wait_ms = max(1, opens_in_ms)
        super().__init__(f"verdicts are taken only in the review window, which opens in {duration_text(self.wait_ms)}")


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
        obsolete: dict[str, str] = {}
        for _ in range(_TRIES):
            drafts = []
            for key, verdict in pending.items():
                if key not in obsolete and _is_unsent(outcomes.get(key)):
                    try:
                        drafts.append(await self._draft(client, key, verdict))
                    except _Obsolete as error:
                        obsolete[key] = str(error)
                        outcomes.pop(key, None)
            if drafts:
                outcomes |= zip((each.idem_key or "" for each in drafts), await self._send(client, drafts), strict=True)
        summary = _summary([pending[key] for key, outcome in outcomes.items() if isinstance(outcome, Accepted)])
        for outcome in outcomes.values():
            if (
                isinstance(outcome, Refused)
                and outcome.failing_guard == "window_open"
                and outcome.opens_in_ms is not None
            ):
                raise WindowClosed(outcome.opens_in_ms)
            require(outcome, summary)
        if obsolete:
            raise ActionError(f"{'; '.join(obsolete.values())}. {summary}".strip())
        return Result(next(iter(outcomes.values())), summary)

    async def _draft(self, client: Client, key: str, verdict: CouncilVerdict) -> Draft:
        """Return the step for a verdict, without its window.

        Raises:
            _Obsolete: the task no longer awaits this verdict.
        """
        reason = verdict.reason.strip() if verdict.verdict == APPROVE else not_empty(verdict.reason, "reason")
        found = await client.get("/council/tasks", project=self.project, task=verdict.task)
        task = next(iter(msgspec.convert(found, CouncilTasks).tasks), None)
        if task is None:
            raise _Obsolete(f"the council of {self.project} has no task {verdict.task}")
        if not task.can_be_judged:
            raise _Obsolete(f"task {task.id} takes no verdict, because its plan is not in REVIEW")
        if task.result_id != verdict.result_id:
            raise _Obsolete(f"task {task.id} has another result by now, so read it and judge it again")
        inputs = {"verdict": verdict.verdict, "tasks": [verdict.task], "reason": reason}
        return Draft(STEP, inputs, self.project, idem_key=key, decided_on=task.part_hash)

    async def _send(self, client: Client, drafts: list[Draft]) -> list[Outcome]:
        windows = await client.windows(self.project)
        opening = windows.classes["review"]
        if opening.opens_in_ms:
            raise WindowClosed(opening.opens_in_ms)
        window_id = opening.window_id or windows.active_window_id
        return await client.batch([replace(draft, window_id=window_id) for draft in drafts])


class _Obsolete(Exception):
    """A verdict cannot be recorded any more. The others are recorded all the same."""


def _summary(verdicts: list[CouncilVerdict]) -> str:
    approved = [each.task for each in verdicts if each.verdict == APPROVE]
    rejected = [each.task for each in verdicts if each.verdict != APPROVE]
    groups = (("Approved", approved), ("Rejected", rejected))
    return " ".join(f"{word}: {', '.join(names)}." for word, names in groups if names)


def _is_unsent(outcome: Outcome | None) -> bool:
    return outcome is None or (isinstance(outcome, Refused) and outcome.code in _OVERTAKEN)
