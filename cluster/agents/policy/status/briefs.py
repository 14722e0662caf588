"""Says how far each brief of a council is met. The report, the page and notifications all begin with this."""

from collections import Counter
from collections.abc import Iterable, Iterator
from enum import StrEnum
from textwrap import indent

import msgspec

from cluster.agents.policy.attempts.permissions import derive_command_restriction, format_denied_command_advice
from cluster.agents.policy.plans.quotations import list_unquoted_passages
from cluster.common.text import format_as_quotation, format_count_with_noun, to_one_line, to_short_line
from swoosh import briefs
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, CriterionResult, CriterionVerdict, TaskState, VerdictBasis
from swoosh.subjects import mark_task

_COMMIT_DIGITS = 7
_REPORTED_PASSAGES_MAX = 20
_MISSED = "The verifier proposes this criterion, which the plan has missed."
UNQUOTED_HEADING = "No criterion quotes these passages of the brief, so they are not verified:"
_LABEL_BY_BASIS = {
    VerdictBasis.TRIED: "tried",
    VerdictBasis.READ: "only read",
    VerdictBasis.NOTHING: "not tried or read",
    VerdictBasis.PERSON: "a person's verdict",
}


class BriefStage(StrEnum):
    """Says what a council does with a brief now."""

    PLANNING = "planning"
    NEEDS_PERSON = "needs_person"
    WORKING = "working"
    VERIFYING = "verifying"
    ENDED = "ended"


_HEADLINE_BY_STAGE = {
    BriefStage.PLANNING: "In planning",
    BriefStage.NEEDS_PERSON: "Needs you",
    BriefStage.WORKING: "In progress",
    BriefStage.VERIFYING: "Not verified yet",
    BriefStage.ENDED: "Not verified",
}
"""Gives the headline of a brief that has no verdict."""


class CriterionStatus(msgspec.Struct, frozen=True):
    """Describes a criterion with its tasks, and with its latest verdict and evidence if it was verified.

    ``basis_label`` is ``basis`` in words, and ``source`` is the command or file on which the verdict rests.
    """

    id: str
    text: str
    quote: str
    tasks: tuple[str, ...]
    verdict: CriterionVerdict | None = None
    evidence: str | None = None
    basis: VerdictBasis | None = None
    basis_label: str | None = None
    source: str | None = None

    def with_result(self, result: CriterionResult) -> CriterionStatus:
        """Return a copy that has this verdict."""
        basis = VerdictBasis(result.basis) if result.basis else None
        return msgspec.structs.replace(
            self,
            verdict=CriterionVerdict(result.verdict),
            evidence=result.evidence,
            basis=basis,
            basis_label=_LABEL_BY_BASIS[basis] if basis else None,
            source=result.source or None,
        )


class BriefStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the brief that is the goal ``task``.

    ``headline`` is the answer, such as "9 of 11 criteria met at 3f2a1c9", and ``notes`` are sentences that qualify it.
    ``commit`` is the one that was verified last. ``unquoted`` are the passages that no criterion quotes.
    ``verifier_notes`` is what the verifier has told the user, and ``denied`` what it was not allowed to do.
    ``seen`` is the goal's mark.
    """

    task: str
    title: str
    revision: int
    stage: BriefStage
    headline: str
    notes: tuple[str, ...]
    commit: str | None
    is_unmet: bool
    criteria: tuple[CriterionStatus, ...]
    unquoted: tuple[str, ...] = ()
    verifier_notes: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()
    seen: str = ""

    @property
    def summary(self) -> str:
        """This is the headline with its notes, as one paragraph."""
        return " ".join((f"{self.headline}.", *self.notes))


class ProposedBriefPlan(msgspec.Struct, frozen=True):
    """Holds what a person accepts with the tasks of a brief's plan.

    ``brief`` is the text of an outsider's brief, which nobody may have seen yet. ``unquoted`` are the passages that
    no criterion quotes.
    """

    revision: int
    brief: str | None
    criteria: tuple[CriterionStatus, ...]
    notes: tuple[str, ...]
    unquoted: tuple[str, ...] = ()


def list_brief_statuses(board: BoardSnapshot) -> tuple[BriefStatus, ...]:
    """Describe a council's planned briefs that have not ended, newest first.

    Include the newest even if it has ended, and also the one that has ended last if that was after the newest began.
    """
    names = board.in_state(*(each for each in TaskState if each != TaskState.MERGED)) if board.council else []
    goals = {name: task for name in names if (task := board.tasks[name]).brief and not task.is_checklist_brief}
    newest_first = sorted(goals, key=lambda name: -goals[name].number)
    ended = {
        name: _find_end_ms(goal, board) for name, goal in goals.items() if briefs.has_brief_ended(goal, board.tasks)
    }
    shown = newest_first[:1]
    if last := max(ended, key=ended.__getitem__, default=None):
        newest = goals[shown[0]]
        if ended[last] > (newest.attempts[0].started_ms if newest.attempts else newest.since_ms):
            shown.append(last)
    return tuple(derive_brief_status(name, board) for name in newest_first if name in shown or name not in ended)


def _find_end_ms(goal: BoardTask, board: BoardSnapshot) -> int:
    names = filter(None, (*briefs.list_added_tasks(goal), briefs.get_brief(goal).verification_task))
    return max(each.since_ms for each in (goal, *(board.tasks[name] for name in names)))


def derive_brief_status(name: str, board: BoardSnapshot) -> BriefStatus:
    """Describe the planned brief ``name``. The ``board`` must be whole, and no excerpt."""
    goal = board.tasks[name]
    brief = briefs.get_brief(goal)
    stage = _derive_stage(goal, board)
    verification = brief.verification
    results = brief.results
    criteria = []
    for each in brief.criteria:
        status = CriterionStatus(each.id, each.text, each.quote, tuple(filter(board.tasks.__contains__, each.tasks)))
        if result := results.get(each.id):
            status = status.with_result(result)
        criteria.append(status)
    headline = _HEADLINE_BY_STAGE[stage]
    missed = verification.missed if verification else ()
    criteria += [
        CriterionStatus(each.id, each.text, each.quote, (), CriterionVerdict.UNMET, _MISSED) for each in missed
    ]
    counts = Counter(each.verdict for each in criteria)
    if verification and criteria:
        total = f"{len(criteria)} {'criterion' if len(criteria) == 1 else 'criteria'}"
        headline = f"{counts[CriterionVerdict.MET]} of {total} met at {verification.commit[:_COMMIT_DIGITS]}"
    return BriefStatus(
        task=name,
        title=to_short_line(goal.title),
        revision=brief.revision,
        stage=stage,
        headline=headline,
        notes=(*_qualify_verification(goal, board, counts), *_describe_stage(stage, goal, board)),
        commit=verification.commit if verification else None,
        is_unmet=bool(counts[CriterionVerdict.UNMET]),
        criteria=tuple(criteria),
        unquoted=list_unquoted_passages(goal, (*brief.criteria, *missed)),
        verifier_notes=_list_verifier_notes(goal, board),
        denied=(verification and verification.denied) or (),
        seen=mark_task(goal),
    )


def _list_verifier_notes(goal: BoardTask, board: BoardSnapshot) -> tuple[str, ...]:
    brief = briefs.get_brief(goal)
    if not brief.verification:
        return ()
    task = board.tasks.get(brief.verification_task or "")  # statechart 8 kept only the last summary, with this task
    return brief.verification.notes or ((task.note,) if task and task.note and task.state == TaskState.ACCEPTED else ())


def _derive_stage(goal: BoardTask, board: BoardSnapshot) -> BriefStage:
    if briefs.has_brief_ended(goal, board.tasks):
        return BriefStage.ENDED
    if not goal.is_finished:
        return BriefStage.PLANNING if goal.state in (TaskState.OPEN, TaskState.CLAIMED) else BriefStage.NEEDS_PERSON
    if not all(board.tasks[each].is_finished for each in briefs.list_added_tasks(goal)):
        return BriefStage.WORKING
    verifier = briefs.get_brief(goal).verification_task
    return (
        BriefStage.NEEDS_PERSON if verifier and board.tasks[verifier].state == TaskState.STUCK else BriefStage.VERIFYING
    )


def _qualify_verification(
    goal: BoardTask, board: BoardSnapshot, counts: Counter[CriterionVerdict | None]
) -> Iterator[str]:
    brief = briefs.get_brief(goal)
    if not (verification := brief.verification):
        return
    yield f"That is the judgement of the agent {to_short_line(verification.agent)}, and no proof."
    bases = Counter(each.basis for each in verification.results)
    if bases[msgspec.UNSET]:
        yield "There is no record of what it has tried."
    if bases[VerdictBasis.READ]:
        yield f"For {bases[VerdictBasis.READ]} of the criteria, it has only read files."
    if bases[VerdictBasis.PERSON]:
        yield f"A person has overruled it for {bases[VerdictBasis.PERSON]}."
    if verification.denied:
        restriction = derive_command_restriction(goal, board.tasks)
        yield f"It was denied some commands. {format_denied_command_advice(restriction)}"
    if unknown := counts[CriterionVerdict.CANNOT_TELL]:
        yield f"It could not tell for {unknown}, so look at {'that' if unknown == 1 else 'those'} yourself."
    if verification.revision != brief.revision:
        yield "The brief was edited since."
    verifier = board.tasks.get(brief.verification_task or "")
    submitted = [each for each in (verifier.attempts or () if verifier else ()) if each.outcome == "submitted"]
    merged = (board.tasks[name] for name in board.in_state(TaskState.MERGED))
    has_later_merge = submitted and any(each.since_ms > submitted[-1].started_ms for each in merged)
    council = board.council
    is_resting = council is not None and council.plan is None and council.is_ingested
    if has_later_merge or (
        council and is_resting and not any(each.endswith(verification.commit) for each in council.sources)
    ):
        yield "The branch has moved on since."


def _describe_stage(stage: BriefStage, goal: BoardTask, board: BoardSnapshot) -> Iterator[str]:
    brief = briefs.get_brief(goal)
    added = briefs.list_added_tasks(goal)
    verifier = board.tasks.get(brief.verification_task or "")
    match stage:
        case BriefStage.PLANNING if brief.is_accepted:
            yield "What is unmet is planned again."
        case BriefStage.PLANNING:
            yield f"Revision {brief.revision} is being planned." if brief.revision > 1 else "A plan comes next."
        case BriefStage.NEEDS_PERSON if goal.state == TaskState.DONE:
            yield "Its plan waits for you to accept it."
        case BriefStage.NEEDS_PERSON if goal.is_finished:
            yield "Its tasks are finished, but the verification of the result has stopped."
        case BriefStage.NEEDS_PERSON:
            yield "The planning has stopped."
        case BriefStage.WORKING:
            finished = sum(board.tasks[each].is_finished for each in added)
            yield f"{finished} of {format_count_with_noun(len(added), 'task')} finished."
        case BriefStage.VERIFYING:
            yield "Its tasks are finished, and a member verifies the result next."
        case BriefStage.ENDED if goal.state == TaskState.DROPPED:
            yield f"The brief was dropped: {to_short_line(goal.note).rstrip('.')}."
        case BriefStage.ENDED if not brief.criteria:
            yield "Its plan names no criteria."
        case BriefStage.ENDED if verifier and verifier.state == TaskState.DROPPED:
            yield f"Its verification was dropped: {to_short_line(verifier.note).rstrip('.')}."
        case BriefStage.ENDED:
            pass


def describe_proposed_brief_plan(goal: BoardTask) -> ProposedBriefPlan | None:
    """Describe the plan of a brief that awaits its acceptance. Return None for any other task."""
    if not goal.brief or goal.state != TaskState.DONE:
        return None
    proposed = briefs.get_proposed_criteria(goal)
    criteria, drop = (proposed.criteria, proposed.drop) if proposed else (goal.brief.criteria, ())
    kept = {each.id: each.wording for each in criteria}
    notes = [f"It needs you because {each}." for each in (goal.holds or ())[1:]]  # the first is that it is a plan
    for each in goal.brief.criteria:
        if kept.get(each.id) != each.wording:
            notes.append(f"It {'rewords' if each.id in kept else 'removes'} the criterion {each.id}: {each.text}")
    if drop:
        notes.append(f"It drops these tasks, which have not begun: {', '.join(drop)}.")
    if not criteria:
        notes.append("It names no criteria, so the result will not be verified.")
    listed = tuple(CriterionStatus(each.id, each.text, each.quote, each.tasks) for each in criteria)
    text = briefs.get_newest_text(goal) if goal.outside else None
    return ProposedBriefPlan(
        goal.brief.revision, text, listed, tuple(map(to_one_line, notes)), list_unquoted_passages(goal, criteria)
    )


# --- for a terminal ---------------------------------------------------------------------------------------------------


def format_proposed_brief_plan(goal: BoardTask) -> Iterator[str]:
    """Yield the paragraphs that come before the proposed tasks of ``goal``, if it is a brief."""
    if (plan := describe_proposed_brief_plan(goal)) is None:
        return
    if plan.brief:
        yield f"Revision {plan.revision} of the brief says:\n{format_as_quotation(plan.brief)}"
    if plan.criteria:
        heading = f"Criteria for revision {plan.revision} of the brief:"
        yield "\n".join((heading, *format_criteria(plan.criteria)))
    if plan.unquoted:
        yield "\n".join(_format_quotations(UNQUOTED_HEADING, plan.unquoted))
    if plan.notes:
        yield "\n".join(plan.notes)


def format_brief_status(brief: BriefStatus) -> Iterator[str]:
    """Yield the lines with which the report begins."""
    yield from (f"{brief.headline}: {brief.title}", " ".join(brief.notes), *format_criteria(brief.criteria))
    yield from _format_quotations(UNQUOTED_HEADING, brief.unquoted[:_REPORTED_PASSAGES_MAX])
    if rest := brief.unquoted[_REPORTED_PASSAGES_MAX:]:
        yield f"  The page shows {len(rest):,} more."
    yield from _format_quotations("The verifier says:", brief.verifier_notes)
    yield from _format_quotations("The verifier was denied:", brief.denied)


def format_unmet_command(brief: str) -> str:
    """Return the command with which a person overrules a verdict on the brief with this id."""
    return f"swoosh task unmet {brief} CRITERION 'what you saw'"


def explain_how_to_overrule(name: str, task: BoardTask) -> str | None:
    """Return advice for a person who objects to a finished brief or verification. Return None for any other task."""
    if task.state != TaskState.ACCEPTED or not (task.is_verification or (task.brief and task.brief.verification)):
        return None
    command = format_unmet_command(name if task.brief else task.part_of or name)
    return f"to say that a criterion is not met, type `{command}`; to ask for something new, use `swoosh plan`"


def list_unmet_criteria_warnings(board: BoardSnapshot) -> Iterator[str]:
    """Yield a line for each criterion that the user should know of before taking the work."""
    words = {CriterionVerdict.UNMET: "is unmet", CriterionVerdict.CANNOT_TELL: "could not be verified"}
    for brief in list_brief_statuses(board):
        for each in brief.criteria:
            if each.verdict in words:
                yield to_one_line(f"Warning: the criterion {each.id} {words[each.verdict]}: {each.text}")


def _format_quotations(heading: str, texts: Iterable[str]) -> list[str]:
    lines = [line for each in texts for line in indent(format_as_quotation(each), "  ").split("\n")]
    return [heading, *lines] if lines else []


def format_criteria(criteria: Iterable[CriterionStatus]) -> Iterator[str]:
    """Yield each criterion with its tasks, and its evidence or else its passage. Those that are met come last."""
    for each in sorted(criteria, key=lambda each: each.verdict is CriterionVerdict.MET):
        label = each.verdict.replace("_", " ") if each.verdict else each.id
        yield f"  {label}: {to_one_line(each.text)}" + (f" ({', '.join(each.tasks)})" if each.tasks else "")
        if each.verdict:
            basis = ": ".join(filter(None, (each.basis_label, each.source)))
            yield f"      {to_one_line(f'[{each.id}] {basis}')}"
        yield f"      {to_one_line(each.evidence or f'> {each.quote}')}"
