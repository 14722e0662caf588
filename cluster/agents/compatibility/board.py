"""A board that sends steps in the form of an older statechart when the cluster refuses the newest one.

A new input of an existing step takes one entry in ``FALLBACKS``. Leave it out if the step would be wrong without it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from cluster.agents.policy.refusals import is_chart_too_old
from cluster.agents.policy.submissions.findings import sentence
from cluster.agents.policy.submissions.gate_rules import notes
from swoosh.client import Accepted, Board, Outcome, Refused
from swoosh.outcome import Code
from swoosh.regions.board.submissions import NOTES_MAX
from swoosh.state import AttemptOutcome, Finding, SteeringAction

Inputs = dict[str, Any]
Fallback = Callable[[Inputs], Inputs]
"""Turns the inputs of a step into those of the statechart before."""


def without(*names: str) -> Fallback:
    """The fallback that leaves out these inputs."""
    return lambda inputs: {name: value for name, value in inputs.items() if name not in names}


def as_failure(inputs: Inputs) -> Inputs:
    """Reopen a task at the cost of a try. Statechart 4 has no other way to report a conflict."""
    failed = inputs["failed"] or inputs.get("conflict", False)
    return without("conflict", "files", "fails_with")(inputs) | {"failed": failed}


def _plain_return(inputs: Inputs) -> Inputs:
    """Statechart 4 has no waits, so only a failure keeps a task from being tried for ever."""
    if "outcome" not in inputs:
        return inputs
    failed = inputs["outcome"] not in (AttemptOutcome.UNAVAILABLE, AttemptOutcome.INTERRUPTED)
    return {"task": inputs["task"], "reason": inputs["reason"], "failed": failed}


def _findings_as_remarks(inputs: Inputs) -> Inputs:
    """Statechart 5 has no findings, so the reviewer gets them as sentences. Nor does it record the change."""
    older = without("findings", "runs", "base", "change")(inputs)
    if said := [sentence(Finding(**each)) for each in inputs.get("findings", ())]:
        older["remarks"] = [*said, *inputs.get("remarks", ())][:NOTES_MAX]
    return older


def _unpushed_as_hold(inputs: Inputs) -> Inputs:
    """Statechart 5 cannot wait for a push, so a person must make it."""
    if not (push := inputs.get("unpushed")):
        return inputs
    command = f"git push REMOTE {inputs['commit']}:refs/heads/swoosh/tasks/{inputs['task']}"
    hold = f"it is only on {push['machine']}. Before you approve it, type there: {command}. Cause: {push['reason']}"
    return without("unpushed")(inputs) | {"holds": list(notes([hold, *inputs.get("holds", ())]))}


def _without_proposed_commands(inputs: Inputs) -> Inputs:
    """Statechart 5 has no acceptance commands. A plan is still of use without them."""
    if "proposal" not in inputs:
        return inputs
    return inputs | {"proposal": [*map(without("acceptance"), inputs["proposal"])]}


_plain_heartbeat = without("usage", "messages", "withdraws")

FALLBACKS: Mapping[str, Sequence[Fallback]] = {
    "TASK_RENEWED": [_plain_heartbeat],
    "TASK_DONE": [
        _unpushed_as_hold,
        _findings_as_remarks,
        _without_proposed_commands,
        without("remarks", "attempt", "signature"),  # not `holds`: agents could then approve held work
    ],
    "TASK_RETURNED": [_plain_return],
    "TASK_DELAYED": [without("cause")],
    "TASK_DELIVERY_SET": [without("stacks")],
    "TASK_DELIVERED": [without("content", "altered")],
    "TASK_MERGED": [without("check", "pull_request")],
    "TASK_REOPENED": [without("cause", "against"), as_failure],
}
"""For each step, from the newest statechart to the oldest."""


class CompatibleBoard(Board):
    """A ``Board`` for drivers. It works with statechart 4 and later."""

    _fallbacks = FALLBACKS
    _sends_plain_heartbeats = False
    """Holds until the next claim. A refusal for each heartbeat would flood the nodes' list of refusals."""

    async def _step(self, transition: str, idem_key: str | None, **inputs: Any) -> Outcome:
        if transition == "TASK_CLAIMED":
            self._sends_plain_heartbeats = False
        if transition == "TASK_RENEWED" and self._sends_plain_heartbeats:
            inputs = _plain_heartbeat(inputs)
        outcome = await super()._step(transition, idem_key, **inputs)
        if transition == "TASK_RENEWED" and is_chart_too_old(outcome):
            self._sends_plain_heartbeats = True
        for fallback in self._fallbacks.get(transition, ()):
            if _needs_older_form(outcome) and (older := fallback(inputs)) != inputs:
                inputs, outcome = older, await super()._step(transition, idem_key, **older)
        is_claim = transition == "TASK_STEERED" and inputs["action"] == SteeringAction.NOTHING
        if is_claim and is_chart_too_old(outcome):  # statechart 4 cannot choose who posts a comment, so anybody may
            return self._unrecorded(transition)
        return outcome

    def _unrecorded(self, transition: str) -> Accepted:
        """The outcome of a step that counts as taken, although the log does not have it."""
        return Accepted(self.project, transition, index=0, hlc="", state_pre_hash="", state_post_hash="", decision="")


def _needs_older_form(outcome: Outcome) -> bool:
    """That is also so when a step is repeated that was applied in an older form, and whose answer was lost."""
    return is_chart_too_old(outcome) or (isinstance(outcome, Refused) and outcome.code == Code.IDEM_KEY_REUSED)
