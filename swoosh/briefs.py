"""Answers questions about a council's design brief, so that guards, agents and views reach the same conclusions.

A brief is a goal on the board. Its plan adds tasks, and one further task that waits for them and then verifies the
result. An unmet criterion or a new revision opens the goal again. regions/board/briefs.py has these steps.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from swoosh import limits
from swoosh.state import BoardTask, Brief, Criterion, ProposedCriteria

VERIFIER_LABEL = "can:verify"
"""A member announces this label if it can verify a brief. Members of earlier releases lack it, and leave that task."""
_WITHOUT_MARKUP = str.maketrans("", "", " \t\r\n\N{NO-BREAK SPACE}*_`>#\\\"'‘’“”")


def get_brief(goal: BoardTask) -> Brief:
    """Return the brief of a task that is known to be one."""
    assert goal.brief, "the task is a brief"
    return goal.brief


def find_verified_brief(name: str, tasks: Mapping[str, BoardTask]) -> BoardTask | None:
    """Return the brief that the task ``name`` verifies, or None if it is any other task."""
    task = tasks.get(name)
    goal = tasks.get(task.part_of) if task and task.is_verification and task.part_of else None
    return goal if goal and goal.brief else None


def find_recorded_brief(name: str, tasks: Mapping[str, BoardTask]) -> str | None:
    """Return the id of the brief that the task ``name`` is, or that it is ``part_of``."""
    candidate = tasks[name].part_of or name
    return candidate if (goal := tasks.get(candidate)) and goal.brief else None


def get_newest_text(goal: BoardTask) -> str:
    """Return the title and the text of a goal, which for a brief are those of its newest revision."""
    return f"{goal.title}\n{goal.text}".strip()


def get_accepted_text(goal: BoardTask) -> str:
    """Return the title and the text from which the tasks of a goal were planned."""
    return (goal.brief and goal.brief.accepted_text) or get_newest_text(goal)


def get_proposed_criteria(goal: BoardTask) -> ProposedCriteria | None:
    """Return what the latest attempt at a brief has proposed. Planners of earlier releases propose only tasks."""
    proposed = goal.brief.proposed if goal.brief else None
    return proposed if proposed and proposed.attempt == goal.claims else None


def list_added_tasks(goal: BoardTask) -> tuple[str, ...]:
    """List the tasks that the plans for a goal have added, except those that a later plan has dropped."""
    return goal.goal.added if goal.goal else ()


def is_unbegun(task: BoardTask) -> bool:
    """Return whether the task is still to be done, and no agent has ever claimed it."""
    return task.state in ("OPEN", "STUCK") and not task.claims


def has_brief_ended(goal: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether a planned brief was dropped, or has nothing left to plan, do or verify."""
    names = filter(None, (*list_added_tasks(goal), get_brief(goal).verification_task))
    return goal.state == "DROPPED" or (goal.is_finished and all(tasks[name].is_finished for name in names))


def is_verification_outdated(task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the brief or one of its tasks was opened again since this verification was claimed."""
    awaited = (tasks[name] for name in task.after)
    return task.is_verification and any(not each.is_finished or each.since_ms > task.since_ms for each in awaited)


def _strip_markup(text: str) -> str:
    """Remove what a faithful quotation may differ in: line breaks, emphasis and quotation marks."""
    return text.translate(_WITHOUT_MARKUP)


def list_criteria_with_changed_passage(goal: BoardTask) -> list[str]:
    """List the accepted criteria that quote a passage which the newest revision no longer has."""
    before, now = _strip_markup(get_accepted_text(goal)), _strip_markup(get_newest_text(goal))
    quotes = ((each.id, _strip_markup(each.quote)) for each in get_brief(goal).criteria)
    return [name for name, quote in quotes if quote in before and quote not in now]


def find_criteria_errors(goal: BoardTask, criteria: Sequence[Criterion]) -> Iterator[str]:
    """Yield the reasons why these cannot be all the criteria of the brief ``goal``."""
    if len(criteria) > limits.CRITERIA_MAX:
        yield f"there are {len(criteria)} criteria, and a brief may have {limits.CRITERIA_MAX}; join related ones"
    for name, count in Counter(each.id for each in criteria).items():
        if count > 1:
            yield f"several criteria have the id {name}; give each its own"
    from_people = (
        *(each.answer for each in goal.answers or ()),
        *(each.text for each in goal.messages or ()),
        *(each.reason for each in goal.past_verdicts or ()),
    )
    quotable, changed = (
        _strip_markup("".join((get_newest_text(goal), *from_people))),
        list_criteria_with_changed_passage(goal),
    )
    accepted = [each.wording for each in get_brief(goal).criteria if each.id not in changed]
    for each in criteria:
        if each.wording not in accepted and not ((quote := _strip_markup(each.quote)) and quote in quotable):
            yield (
                f"criterion {each.id} quotes words that neither the brief nor a person's answer has; copy one passage "
                "exactly, with nothing left out, or remove the criterion if nothing asks for it"
            )


def find_drop_errors(goal: BoardTask, drop: Sequence[str], tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield the reasons why a plan for the brief ``goal`` cannot drop these tasks."""
    for name in drop:
        if name not in list_added_tasks(goal):
            yield f"task {name[:80]} is no task of this brief, so this plan cannot drop it"
        elif not is_unbegun(tasks[name]):
            yield f"task {name} has begun or ended, and cannot be dropped; add a task that changes its result"


def find_result_errors(brief: Brief, answered: Sequence[str]) -> Iterator[str]:
    """Yield the reasons why results with these ids are not one result for each criterion of the brief."""
    counts, known = Counter(answered), [each.id for each in brief.criteria]
    if skipped := [name for name in known if name not in counts]:
        yield f"there is no result for {', '.join(skipped)}; answer every criterion"
    for name, count in counts.items():
        if name not in known or count > 1:
            yield f"{name[:80]} is no criterion, or has several results; give one result for each criterion"
