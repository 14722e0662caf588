"""Makes a submission wait for an approval again, because the rules or its approvers' keys have changed.

Nodes do not see a commit's paths or content. So whoever is about to merge or push it looks, and reports here.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.approvals import Approvals
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Inputs
from swoosh.regions.board.adding import is_signed_by_agent
from swoosh.regions.board.fields import check_commit_hashes
from swoosh.regions.board.submissions import SUBMISSION_NOTES_MAX, SubmissionNotes
from swoosh.regions.board.tasks import change_task_state, get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import BoardTask, PushCause

HOLDS_MAX = 4 * SUBMISSION_NOTES_MAX


@inputs
class SubmissionHold(Inputs, frozen=True):
    """Names a submission that needs another approval, and says why."""

    task: str
    """The id of a ``DONE`` or ``ACCEPTED`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The submitted commit. Copy it from ``Tasks.Entries[task].Commit``."""
    holds: SubmissionNotes = ()
    """Further reasons why only a person may approve the submission, as free text. A new one voids the approvals of
    operators, who have not seen it. Empty if the submission only lacks valid approvals."""
    withhold: bool = False
    """Whether an operator must also allow the push, if the submission is not pushed yet. True requires ``holds``."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)
        if self.withhold and not self.holds:
            raise ValueError("withhold: give the reasons in holds")


def build_approvals(c: Context[object]) -> Approvals:
    """Build the judge of approvals for the proposal's project."""
    return Approvals(c.project, c.registry.cluster.identities.entries)


@guard
def hold_needed(c: Context[SubmissionHold]) -> Verdict:
    """Reads the task and its approvers' keys; refuses another commit than the unmerged submission, a step that would
    change nothing, and an agent's step for work that is accepted and pushed."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state not in ("DONE", "ACCEPTED") or task.commit != c.inputs.commit:
        return refused(f"task {name} is {task.state}, and {c.inputs.commit} awaits no merge; read the board again")
    if is_signed_by_agent(c) and task.state == "ACCEPTED" and not task.awaited_push:
        return refused(f"task {name} is accepted; only its merger or an operator can hold it now")
    if (held := _hold(c)) == task:
        return refused(f"task {name} has these holds already, and its approvals are valid; read the board again")
    if len(held.holds or ()) > HOLDS_MAX:
        return refused(f"task {name} would have more than {HOLDS_MAX} holds; reject its work instead")
    return passed(f"{task.commit} is judged by the present rules and keys")


@effect
def hold_submission(c: Context[SubmissionHold]) -> Mapping[str, Any]:
    """Add the holds, and remove the verdicts and the permission to push that no longer count.

    An accepted task that then lacks an approval awaits verdicts again. That is no failed attempt.
    """
    return {"tasks": store_proposal_task(c, _hold(c))}


def _hold(c: Context[SubmissionHold]) -> BoardTask:
    task, sent, approvals = get_proposal_task(c), c.inputs, build_approvals(c)
    new = [each for each in dict.fromkeys(sent.holds) if each not in (task.holds or ())]
    valid = approvals.select_valid_verdicts(task)
    verdicts = {by: verdict for by, verdict in valid.items() if not (new and approvals.is_operator(by))}
    held = replace(task, holds=(*(task.holds or ()), *new) or UNSET, verdicts=verdicts)
    if push := task.awaited_push:
        is_allowed = approvals.is_push_allowed(task) and not (new and sent.withhold)
        if not is_allowed:
            push = replace(push, allowed=False, allowed_by=UNSET)
        if not is_allowed and sent.withhold and (new or push.cause != PushCause.WITHHELD):
            push = replace(push, cause=PushCause.WITHHELD.value, reason=(new or sent.holds)[0], since_ms=c.now_ms)
        held = replace(held, unpushed=push)
    if task.state == "ACCEPTED" and not approvals.is_approved(held, c.regions.tasks.rules):
        return replace(change_task_state(held, "DONE", c.now_ms), accepted_commit=task.commit)
    return held
