"""What a worker reports with a submission: its change, and what testing has shown. Statechart 6 adds these rules.

Findings and runs only inform, so no guard reads them. Their kinds and outcomes may be any word: a later release can add
one without a new statechart.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.hashing import is_hex
from swoosh.inputs import Count, Inputs, Text, Word, check_distinct
from swoosh.regions import acceptance, attempts, pushes, tasks
from swoosh.state import EvidenceRun, Finding, PushCause, Unpushed

Subject = Annotated[str, Meta(min_length=1, max_length=limits.FINDING_SUBJECT_CHARS_MAX)]


class NewFinding(Inputs, frozen=True):
    """See ``Finding``."""

    kind: Word
    subjects: Annotated[tuple[Subject, ...], Meta(max_length=limits.FINDING_SUBJECTS_MAX)] = ()
    more: Count = 0


class NewRun(Inputs, frozen=True):
    """See ``EvidenceRun``."""

    kind: Word
    outcome: Word
    tests_passed: Count | None = None
    starts: Count = 0
    duration_ms: attempts.Amount = 0


@inputs
class SubmissionWithEvidence(attempts.TaskSubmission, frozen=True):
    """A commit and its branch, or else the address of a result that is not in the repository.

    ``holds`` says why only a person may approve it, and ``remarks`` what a reviewer should look at. ``runs`` says how
    it was tested, and ``findings`` what that has shown. ``signature`` goes into the receipt of its merge. The
    ``proposal`` is the plan for a goal. ``change`` is the id of the difference between ``base`` and the commit.
    ``unpushed`` says why only the worker's machine has the commit.
    """

    proposal: acceptance.Proposal = ()
    findings: Annotated[tuple[NewFinding, ...], Meta(max_length=limits.TASK_FINDINGS_MAX)] = ()
    runs: Annotated[tuple[NewRun, ...], Meta(max_length=limits.TASK_RUNS_MAX)] = ()
    base: str = ""
    change: str = ""
    unpushed: pushes.NewUnpushed | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        check_distinct("findings", tuple(each.kind for each in self.findings))
        check_distinct("runs", tuple(each.kind for each in self.runs))
        if self.base:
            tasks.check_commit("base", self.base)
        if self.change and not (self.base and is_hex(self.change, 64)):
            raise ValueError("change: expected 64 lower-case hex digits, together with a base")
        if self.unpushed and not (self.commit and (self.holds or self.unpushed.cause != PushCause.WITHHELD)):
            raise ValueError("unpushed: send it with a commit, and with holds if that is withheld")


@inputs
class FailedTry(Inputs, frozen=True):
    """Why the work goes back to the agent that still has the task."""

    task: str
    reason: Text


@effect
def finish_task_with_evidence(c: Context) -> Mapping[str, Any]:
    """Record the submission with its attempt, findings and runs. One that is held awaits a person, also if no approval
    is needed. So does a proposed plan, unless its goal accepts it unreviewed."""
    findings = tuple(Finding(**asdict(each)) for each in c.inputs.findings)
    runs = tuple(EvidenceRun(**asdict(each)) for each in c.inputs.runs)
    change = {"base": c.inputs.base or UNSET, "change": c.inputs.change or UNSET, "carried_from": UNSET}
    unpushed = Unpushed(**asdict(c.inputs.unpushed), since_ms=c.now_ms) if c.inputs.unpushed else UNSET
    reported = {"findings": findings or UNSET, "runs": runs or UNSET, "unpushed": unpushed}
    return attempts.amended(c, acceptance.submitted(c), **reported, **change)


@guard
def another_try_left(c: Context) -> Verdict:
    """Reads the task's failures; refuses if this is its last try."""
    board, name = c.regions.tasks, c.inputs.task
    if name in board.entries and board.entries[name].failures + 1 >= board.rules.tries:
        return refused(f"this was the last try of task {name}; give it back with TASK_RETURNED")
    return passed(f"task {name} has another try")


@effect
def count_failed_try(c: Context) -> Mapping[str, Any]:
    """Count a failure, and keep its reason. The claim stays as it is."""
    task = tasks._task(c)
    reasons = tasks._opened(task, c.inputs.reason)["reasons"]
    return tasks._put(c, [(c.inputs.task, replace(task, failures=task.failures + 1, reasons=reasons))])
