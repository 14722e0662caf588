"""Takes a council's design brief through its revisions, plans and verifications. ``swoosh.briefs`` has the overview."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import briefs, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, HasTask, Inputs, OptionalText, Text, check_member
from swoosh.regions.board import adding, attempts, brief_plans, councils, dependencies, editing, goals
from swoosh.regions.board.fields import Body, Dependencies, Path, check_commit_hashes, check_task_ids
from swoosh.regions.board.submissions import PLAN_HOLD_REASON, SubmissionNotes
from swoosh.regions.board.tasks import change_task_state, get_proposal_task, replace_tasks
from swoosh.state import (
    BoardTask,
    Brief,
    Criterion,
    CriterionResult,
    CriterionVerdict,
    Goal,
    ProposedCriteria,
    Tasks,
    VerdictBasis,
    Verification,
    Wait,
    WaitCause,
)

CriterionText = Annotated[str, Meta(min_length=1, max_length=limits.CRITERION_CHARS_MAX)]
Evidence = Annotated[str, Meta(min_length=1, max_length=limits.CRITERION_EVIDENCE_CHARS_MAX)]

# --- the text ---------------------------------------------------------------------------------------------------------


@inputs
class BriefText(Inputs, frozen=True):
    """Gives the whole text of a brief."""

    task: str
    """The brief's id on the board: 1 to 64 of a-z, 0-9 and inner hyphens. Choose an unused one for ``BRIEF_ADDED``, and
    send its key in ``Tasks.Entries`` for ``BRIEF_REVISED``."""
    title: Text
    """The brief's title, as free text."""
    text: Body = ""
    """The whole brief below its title, as free text. A revision must change the title or the text."""
    outside: bool = False
    """Whether a stranger may have written the brief. Once true, it stays true in later revisions."""
    auto_accept: bool = False
    """Whether most of the brief's plans need no approval. Each revision sets it again, and it must be false if
    ``outside`` is true."""

    def __post_init__(self) -> None:
        check_task_ids("task", self.task)
        if self.outside and self.auto_accept:
            raise ValueError("auto_accept: leave it out for an outsider's brief, whose plans a person must see")


@inputs
class NewBrief(BriefText, frozen=True):
    """Gives a council a new design brief."""

    file: Path | None = None
    """The path of the file from which you read the brief, or null if there is none."""
    checklist: bool = False
    """Whether the brief lists its own tasks, which you add with ``TASKS_ADDED``. It is then only read, and neither
    planned nor verified."""
    source: OptionalText = ""
    """The address of the issue from which you read the brief. Empty means none."""
    proposal: goals.TaskDrafts = ()
    """The tasks that the brief lists, if a person must accept them first. They become its first plan. Leave it out with
    ``checklist`` or ``auto_accept``."""

    def __post_init__(self) -> None:
        BriefText.__post_init__(self)
        if self.proposal and (self.checklist or self.auto_accept):
            raise ValueError("proposal: leave out checklist and auto_accept, since a person accepts these tasks")


@guard
def brief_fits(c: Context[HasTask]) -> Verdict:
    """Reads the council and the board; refuses without a council, if the id is taken, or if the board is full."""
    if not c.regions.council.board:
        return refused("no council works on this board; add the text as a goal, with TASKS_ADDED")
    problems = adding.describe_new_task_problems(c.regions.tasks, [(c.inputs.task, ())])
    problems += adding.describe_task_limit_overflow(c, 1)
    return refused(*problems) if problems else passed(f"the brief {c.inputs.task} is new")


@guard
def listed_tasks_fit(c: Context[NewBrief]) -> Verdict:
    """Reads the board; refuses a brief that proposes tasks which cannot be added."""
    return goals.check_plan_can_be_added(c, c.inputs.proposal)


@effect
def add_brief(c: Context[NewBrief]) -> Mapping[str, Any]:
    """Put the brief on the board as a goal. That of a checklist is finished at once, since it needs no plan. A brief
    that proposes its own tasks waits for their acceptance."""
    sent = c.inputs
    goal = Goal(sent.auto_accept, brief=Brief(sent.file, sent.checklist))
    state = "ACCEPTED" if sent.checklist else "OPEN"
    task = BoardTask(sent.title, text=sent.text, source=sent.source, outside=sent.outside, state=state, goal=goal)
    if sent.proposal:
        goal = replace(goal, proposal=goals.convert_to_proposed_tasks(sent.proposal))
        reasons = brief_plans.list_reasons_to_ask(task, ProposedCriteria(0, ()), ())
        task = replace(task, state="DONE", evidence="plan:0", holds=(PLAN_HOLD_REASON, *reasons), goal=goal)
    return {"tasks": adding.append_tasks(c.regions.tasks, [(sent.task, task)], c.now_ms)}


@guard
def brief_revisable(c: Context[BriefText]) -> Verdict:
    """Reads the brief and its tasks; refuses the text that it already has, and any text after it has ended."""
    sent, tasks = c.inputs, c.regions.tasks.entries
    if not (goal := tasks.get(sent.task)) or not goal.brief:
        return refused(f"there is no brief {sent.task} on the board")
    if (goal.title, goal.text) == (sent.title, sent.text):
        return refused(f"revision {goal.brief.revision} of the brief already has this text")
    if not goal.brief.is_checklist and briefs.has_brief_ended(goal, tasks):
        return refused(f"the brief {sent.task} has ended; add the new text as a new brief")
    return passed(f"this is revision {goal.brief.revision + 1}")


@effect
def revise_brief(c: Context[BriefText]) -> Mapping[str, Any]:
    """Store the new revision, and open the brief for another plan. Its tasks that have not begun wait for that plan.

    A planner that is running is stopped, and a plan that awaits its acceptance is withdrawn. A brief that a person has
    stopped stays so.
    """
    sent, before = c.inputs, get_proposal_task(c)
    brief, outside = briefs.get_brief(before), before.outside or sent.outside
    accepted_text = briefs.get_accepted_text(before) if brief.accepted_revision else None
    brief = replace(brief, revision=brief.revision + 1, accepted_text=accepted_text)
    marker = replace(before.goal or Goal(), auto_accept=sent.auto_accept and not outside, brief=brief)
    goal = replace(before, title=sent.title, text=sent.text, outside=outside, goal=marker)
    is_stopped = before.state == "STUCK" and before.wait and before.wait.outcome == WaitCause.STOPPED
    if not (brief.is_checklist or is_stopped):
        goal = brief_plans.open_for_next_round(goal, c.regions.tasks.rules, c.now_ms)
    board = attempts.store_task_and_interrupt_attempt(c, goal, "the brief was edited")
    waiting = [
        (name, replace(task, after=tuple(dict.fromkeys((*task.after, sent.task)))))
        for name in marker.added
        if briefs.is_unbegun(task := board.entries[name])
        and not dependencies.is_or_depends_on_task(board.entries, sent.task, name)
    ]
    return {"tasks": replace_tasks(board, waiting)}


@guard
def accepted_brief_unedited(c: Context[editing.EditedTask | editing.Revisions]) -> Verdict:
    """Reads the tasks; refuses to reword a brief that has had an accepted plan, since that takes a new revision."""
    if isinstance(c.inputs, editing.EditedTask):
        names = [c.inputs.task]
    else:
        names = [each.id for each in c.inputs.tasks if (each.title, each.text) != (UNSET, UNSET)]
    for name in names:
        if (task := c.regions.tasks.entries.get(name)) and task.brief and task.brief.accepted_revision:
            return refused(f"{name} is a brief with an accepted plan; edit its file or its issue, or add a new goal")
    return passed("no accepted brief is reworded")


# --- a plan -----------------------------------------------------------------------------------------------------------


class CriterionInput(Inputs, frozen=True):
    """Proposes a criterion: one thing that can be observed once the brief is met."""

    id: str
    """An id of your choice, unique in the brief: 1 to 64 of a-z, 0-9 and inner hyphens."""
    text: CriterionText
    """What can be observed, as free text."""
    quote: CriterionText
    """One unbroken passage that asks for it, copied from the brief or from an answer, message or verdict about the
    brief. White space, emphasis and quotation marks may differ."""
    tasks: Annotated[tuple[str, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)] = ()
    """The ids of the tasks for this criterion, only from ``proposal`` in the same inputs."""

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("tasks", *self.tasks)


def _convert_criteria(sent: Sequence[CriterionInput]) -> tuple[Criterion, ...]:
    return tuple(Criterion(**asdict(each)) for each in sent)


@inputs
class BriefPlan(Inputs, frozen=True):
    """Proposes a plan for one revision of a brief. Each of its lists may be empty."""

    task: str
    """The id of the brief that you have claimed: a key of ``Tasks.Entries``."""
    revision: Count
    """The revision that you planned for. Copy it from ``Tasks.Entries[task].Goal.Brief.Revision``."""
    criteria: tuple[CriterionInput, ...] = ()
    """All criteria of the brief, at most 50. Repeat those of ``Tasks.Entries[task].Goal.Brief.Criteria`` that should
    stay."""
    proposal: goals.TaskDrafts = ()
    """The new tasks that you propose. They are added when the plan is accepted."""
    drop: Dependencies = ()
    """The ids of the tasks to drop, from ``Tasks.Entries[task].Goal.Added``. Each must be ``OPEN`` or ``STUCK``, and
    never have been claimed."""
    holds: SubmissionNotes = ()
    """The reasons why only a person may accept the plan, as free text. Empty if you have none."""
    note: OptionalText = ""
    """The planner's summary, as free text."""
    attempt: attempts.AttemptReport | None = None
    """Your report about the attempt that ends here, or null for none."""


@guard
def brief_plan_fits(c: Context[BriefPlan]) -> Verdict:
    """Reads the brief and the board; refuses a plan for an outdated revision, a criterion that does not quote the
    brief, the drop of a task that has begun, and tasks that cannot be added."""
    sent, tasks = c.inputs, c.regions.tasks.entries
    if not (goal := tasks.get(sent.task)) or not goal.brief:
        return refused(f"there is no brief {sent.task[:80]} on the board")
    if sent.revision != goal.brief.revision:
        return refused(f"the plan is for revision {sent.revision}; plan for revision {goal.brief.revision}")
    new = [each.id for each in sent.proposal]
    problems = [
        *briefs.find_criteria_errors(goal, _convert_criteria(sent.criteria)),
        *briefs.find_drop_errors(goal, sent.drop, tasks),
        *(f"criterion {each.id} names a task that this plan lacks" for each in sent.criteria if {*each.tasks} - {*new}),
    ]
    return refused(*problems) if problems else goals.check_plan_can_be_added(c, sent.proposal)


@effect
def plan_brief(c: Context[BriefPlan]) -> Mapping[str, Any]:
    """Record the plan and its attempt. It waits for a person, unless it only adds tasks for accepted criteria, or the
    brief's plans are accepted unseen. Even then, some plans wait, such as one that drops a criterion."""
    sent, goal = c.inputs, get_proposal_task(c)
    marker, plan = goal.goal or Goal(), goals.convert_to_proposed_tasks(sent.proposal)
    proposed, new = (
        ProposedCriteria(goal.claims, _convert_criteria(sent.criteria), sent.drop),
        [each.id for each in plan],
    )
    reasons = (*brief_plans.list_reasons_to_ask(goal, proposed, new), *sent.holds)
    is_accepted = not reasons and (marker.auto_accept or brief_plans.is_repair(goal, proposed, new))
    planned = replace(
        change_task_state(goal, "ACCEPTED" if is_accepted else "DONE", c.now_ms),
        evidence=f"plan:{goal.claims}" + (f":revision:{sent.revision}" if sent.revision > 1 else ""),
        holds=UNSET if is_accepted else (PLAN_HOLD_REASON, *reasons),
        goal=replace(marker, proposal=plan, brief=replace(briefs.get_brief(goal), proposed=proposed)),
    )
    board = _record_submission(c, planned)
    if is_accepted:
        board = goals.add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=False)
    return {"tasks": board}


def _record_submission(c: Context[BriefPlan | BriefVerification], task: BoardTask) -> Tasks:
    role = councils.find_signer_council_role(c)
    task = replace(task, commit="", note=c.inputs.note, expires_ms=0, verdicts={}, submitted_as=role)
    return attempts.record_ended_attempt(c, task, attempts.build_attempt_record(c, "submitted"), c.inputs.attempt)


# --- a verification ---------------------------------------------------------------------------------------------------


class CriterionResultInput(Inputs, frozen=True):
    """Gives a verifier's result for one criterion."""

    id: str
    """The criterion's ``Id``, copied from the brief's ``Goal.Brief.Criteria``."""
    verdict: str
    """Your verdict: ``met``, ``unmet`` or ``cannot_tell``. Only ``unmet`` opens the brief for another plan."""
    evidence: Evidence
    """What you ran or read, as free text."""
    basis: str | UnsetType = UNSET
    """Says whether the transcript shows that the verifier ``tried`` this, only ``read`` it, or did ``nothing``."""
    source: CriterionText | UnsetType = UNSET
    """Names the command or file in the transcript that shows it."""

    def __post_init__(self) -> None:
        check_member("verdict", self.verdict, CriterionVerdict)
        if self.basis not in (UNSET, VerdictBasis.TRIED, VerdictBasis.READ, VerdictBasis.NOTHING):
            raise ValueError("basis: expected tried, read or nothing")
        if (self.verdict, self.basis) == (CriterionVerdict.MET, VerdictBasis.NOTHING):
            raise ValueError("verdict: met must rest on something that was tried or read; send cannot_tell")


@inputs
class BriefVerification(Inputs, frozen=True):
    """Reports how far a commit meets one revision of a brief."""

    task: str
    """The id of the verification task that you have claimed, not that of the brief. The brief's entry in
    ``Tasks.Entries`` has it in ``Goal.Brief.VerificationTask``."""
    revision: Count
    """The revision that you verified. Copy ``Goal.Brief.Revision`` from the brief's entry in ``Tasks.Entries``."""
    commit: str
    """The full git hash of the commit that you examined, which has the brief's merged work."""
    results: tuple[CriterionResultInput, ...]
    """Exactly one result for each of the brief's ``Goal.Brief.Criteria``."""
    missed: tuple[CriterionInput, ...] = ()
    """New criteria that you propose for what the brief asks for, the commit lacks, and no criterion covers. A brief may
    have 50 criteria in total."""
    note: OptionalText = ""
    """The verifier's summary, as free text."""
    attempt: attempts.AttemptReport | None = None
    """Your report about the attempt that ends here, or null for none."""
    notes: Annotated[tuple[Text, ...], Meta(max_length=limits.VERIFIER_NOTES_MAX)] = ()
    """Holds what the verifier has told the user at the end of each of its runs. The default is ``note``."""
    denied: Annotated[tuple[CriterionText, ...], Meta(max_length=limits.VERIFIER_DENIALS_MAX)] = ()
    """Lists the commands and other tool calls that the verifier was not allowed."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


class HasVerification(HasTask, Protocol):
    """Describes the inputs of BRIEF_VERIFIED in every statechart."""

    @property
    def revision(self) -> int: ...

    @property
    def results(self) -> Sequence[Any]: ...

    @property
    def missed(self) -> Sequence[Any]: ...


@guard
def verification_current(c: Context[HasVerification]) -> Verdict:
    """Reads the brief and its tasks; refuses a verification of an outdated revision, or one that began before the last
    of the brief's tasks was finished."""
    sent, tasks = c.inputs, c.regions.tasks.entries
    if (goal := briefs.find_verified_brief(sent.task, tasks)) is None:
        return refused(f"task {sent.task[:80]} verifies no brief")
    brief, task = briefs.get_brief(goal), tasks[sent.task]
    if sent.revision != brief.revision or goal.state != "ACCEPTED":
        return refused(f"the plan for revision {sent.revision} of the brief no longer holds; give the task back")
    if briefs.is_verification_outdated(task, tasks):
        return refused("the work on the brief has gone on since this verification began; give the task back")
    return passed(f"revision {sent.revision} is the newest, and its tasks are finished")


@guard
def verification_complete(c: Context[HasVerification]) -> Verdict:
    """Reads the brief; refuses unless each criterion has one result, and each further criterion quotes the brief."""
    sent = c.inputs
    if (goal := briefs.find_verified_brief(sent.task, c.regions.tasks.entries)) is None:
        return refused(f"task {sent.task[:80]} verifies no brief")
    brief = briefs.get_brief(goal)
    problems = [
        *briefs.find_result_errors(brief, [each.id for each in sent.results]),
        *briefs.find_criteria_errors(goal, (*brief.criteria, *_convert_criteria(sent.missed))),
    ]
    return refused(*problems) if problems else passed(f"all {len(brief.criteria)} criteria are answered")


@effect
def record_verification(c: Context[BriefVerification]) -> Mapping[str, Any]:
    """Store the results with the brief, and finish the verification. If a criterion is unmet or was missed, open the
    brief for another plan, or ask a person if it has already been planned again three times."""
    sent, task = c.inputs, get_proposal_task(c)
    assert task.part_of, "verification_current has found its brief"
    board = _record_submission(
        c, replace(change_task_state(task, "ACCEPTED", c.now_ms), evidence=f"verified:{sent.commit}")
    )
    results, goal = tuple(CriterionResult(**asdict(each)) for each in sent.results), board.entries[task.part_of]
    verification = Verification(sent.commit, sent.revision, task.agent, results, _convert_criteria(sent.missed))
    notes = sent.notes or ((sent.note,) if sent.note else UNSET)
    verification = replace(verification, notes=notes, denied=sent.denied or UNSET)
    brief = replace(briefs.get_brief(goal), verification=verification)
    if lacking := [*brief.unmet, *(each.id for each in sent.missed)]:
        goal = brief_plans.open_for_next_round(goal, board.rules, c.now_ms)
        if brief.failed_verifications >= limits.REPAIR_PLANS_MAX:
            question = (
                f"After {brief.failed_verifications} further plans, these criteria are still unmet: "
                f"{', '.join(lacking)}. What should the next plan do? To leave them unmet, drop this task."
            )
            goal = replace(goal, state="STUCK", wait=Wait("question", question))
        brief = replace(brief, failed_verifications=brief.failed_verifications + 1)
    return {"tasks": replace_tasks(board, [(task.part_of, brief_plans.replace_brief(goal, brief))])}


# --- a person's verdict -----------------------------------------------------------------------------------------------


@inputs
class UnmetCriterion(Inputs, frozen=True):
    """Says that a person finds a criterion of a brief unmet."""

    task: str
    """Is the id of the brief on the board."""
    criterion: str
    """Is the criterion's id, from the brief's accepted plan."""
    reason: Evidence
    """Says what the person has seen. The planner and the next verifier get it."""


@guard
def criterion_verified(c: Context[UnmetCriterion]) -> Verdict:
    """Reads the brief; refuses a criterion that it does not have, or that has no verdict yet."""
    sent = c.inputs
    if not (goal := c.regions.tasks.entries.get(sent.task)) or not goal.brief:
        return refused(f"there is no brief {sent.task[:80]} on the board; `swoosh report` names the brief")
    if sent.criterion not in (known := [each.id for each in goal.brief.criteria]):
        return refused(f"the brief has no criterion {sent.criterion[:80]}; it has {', '.join(known) or 'none'}")
    if sent.criterion not in goal.brief.results:
        return refused(f"criterion {sent.criterion} has no verdict yet; wait for it, or add a goal with `swoosh plan`")
    return passed(f"criterion {sent.criterion} has a verdict")


@effect
def mark_criterion_unmet(c: Context[UnmetCriterion]) -> Mapping[str, Any]:
    """Replace the verifier's verdict with the person's, and open the brief for another plan.

    A planner that is running is stopped, and a plan that awaits its acceptance is withdrawn.
    """
    sent, goal = c.inputs, get_proposal_task(c)
    brief = briefs.get_brief(goal)
    assert brief.verification, "criterion_verified has found a verdict"
    own = CriterionResult(sent.criterion, CriterionVerdict.UNMET.value, sent.reason, VerdictBasis.PERSON.value)
    results = tuple(own if each.id == own.id else each for each in brief.verification.results)
    goal = brief_plans.replace_brief(goal, replace(brief, verification=replace(brief.verification, results=results)))
    opened = brief_plans.open_for_next_round(goal, c.regions.tasks.rules, c.now_ms)
    return {"tasks": attempts.store_task_and_interrupt_attempt(c, opened, "a person has found a criterion unmet")}
