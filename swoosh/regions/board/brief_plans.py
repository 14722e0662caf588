"""Decides whether the plan for a brief needs a person, and carries it out once it is accepted.

goals.py adds the plan's tasks. This module does what only the plan for a brief has: criteria, dropped tasks, and the
task that verifies the result.
"""

from collections.abc import Iterator, Sequence
from itertools import count

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import briefs, limits
from swoosh.regions.board import adding, dependencies, stopping, usage
from swoosh.regions.board.tasks import change_task_state, clear_owner, replace_tasks
from swoosh.state import BoardTask, Brief, Criterion, Goal, ProposedCriteria, TaskRules, Tasks
from swoosh.task_ids import derive_task_id


def replace_brief(goal: BoardTask, brief: Brief) -> BoardTask:
    """Return a copy of the task ``goal`` that has this ``brief``."""
    return replace(goal, goal=replace(goal.goal or Goal(), brief=brief))


def open_for_next_round(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return a brief or its verification as an open task with all its tries, since a new round is no failure."""
    opened = clear_owner(change_task_state(task, "OPEN", now_ms))
    return usage.mark_stuck_if_budget_spent(replace(opened, failures=0, wait=UNSET, holds=UNSET), rules, now_ms)


# --- who accepts a plan -----------------------------------------------------------------------------------------------


def is_repair(goal: BoardTask, proposed: ProposedCriteria, new_tasks: Sequence[str]) -> bool:
    """Return whether a plan after a verification only adds tasks for criteria that are already accepted."""
    brief, served = briefs.get_brief(goal), [name for each in proposed.criteria for name in each.tasks]
    return (
        brief.is_accepted
        and brief.verification is not None
        and sorted(each.wording for each in proposed.criteria) == sorted(each.wording for each in brief.criteria)
        and not proposed.drop
        and all(name in served for name in new_tasks)
    )


def list_reasons_to_ask(goal: BoardTask, proposed: ProposedCriteria, new_tasks: Sequence[str]) -> Iterator[str]:
    """Yield the reasons why only a person may accept this plan, even if the brief's plans are accepted unseen."""
    brief, kept = briefs.get_brief(goal), [each.wording for each in proposed.criteria]
    if goal.outside:
        yield "an outsider has written the brief, and the members get to read it once you accept its plan"
    outdated = briefs.list_criteria_with_changed_passage(goal)
    if changed := [each.id for each in brief.criteria if each.wording not in kept and each.id not in outdated]:
        yield f"it removes or rewords criteria whose passage of the brief is unchanged: {', '.join(changed)}"
    if brief.is_accepted and brief.verification:
        names = [each.id for each in proposed.criteria]
        if ignored := [each.id for each in brief.verification.missed if each.id not in names]:
            yield f"it leaves out criteria that the verifier has proposed: {', '.join(ignored)}"
        if not new_tasks and (unmet := [name for name in brief.unmet if name in names]):
            yield f"it has no task, although criteria are unmet: {', '.join(unmet)}"


# --- an accepted plan -------------------------------------------------------------------------------------------------


def apply_accepted_plan(board: Tasks, name: str, earlier_tasks: Sequence[str], now_ms: int) -> Tasks:
    """Accept the revision and the criteria of the brief ``name``, whose new tasks have just been added.

    The ``earlier_tasks`` of the brief no longer wait for it, or are dropped if the plan says so.
    """
    goal = board.entries[name]
    brief, new_tasks = briefs.get_brief(goal), briefs.list_added_tasks(goal)
    proposed = briefs.get_proposed_criteria(goal) or ProposedCriteria(goal.claims, brief.criteria)
    dropped = [each for each in proposed.drop if briefs.is_unbegun(board.entries[each])]
    for each in earlier_tasks:
        task = board.entries[each]
        task = replace(task, after=tuple(other for other in task.after if other != name))
        if each in dropped:
            task = stopping.drop(task, f"the plan for revision {brief.revision} of the brief drops it", now_ms)
        board = replace_tasks(board, [(each, task)])
    brief = _accept_criteria(brief, proposed.criteria, dropped)
    added = (*(each for each in earlier_tasks if each not in dropped), *new_tasks)
    if brief.criteria and (new_tasks or len(brief.results) < len(brief.criteria)):
        verifier = _choose_verification_id(board, name, brief)
        board = _open_verification(board, verifier, name, added, now_ms)
        brief = replace(brief, verification_task=verifier)
    planned = replace(goal, reasons=(), goal=replace(goal.goal or Goal(), added=added, brief=brief))
    return replace_tasks(board, [(name, planned)])


def _accept_criteria(brief: Brief, proposed: Sequence[Criterion], dropped: Sequence[str]) -> Brief:
    """Return the brief with these criteria. It keeps only the results that are about the same words as before."""
    earlier = {each.id: [task for task in each.tasks if task not in dropped] for each in brief.criteria}
    criteria = (
        replace(each, tasks=tuple(dict.fromkeys((*earlier.get(each.id, ()), *each.tasks)))) for each in proposed
    )
    verification = brief.verification if brief.is_accepted else None
    if verification:
        kept = [each.wording for each in proposed]
        unchanged = [each.id for each in brief.criteria if each.wording in kept]
        results = tuple(each for each in verification.results if each.id in unchanged)
        verification = replace(verification, results=results, missed=())
    return replace(
        brief,
        accepted_revision=brief.revision,
        accepted_text=None,
        criteria=tuple(criteria),
        proposed=None,
        verification=verification,
        failed_verifications=brief.failed_verifications if brief.is_accepted else 0,
    )


def _choose_verification_id(board: Tasks, name: str, brief: Brief) -> str:
    if brief.verification_task and not board.entries[brief.verification_task].removed:
        return brief.verification_task
    candidates = (derive_task_id(f"verify-{name}-{number or ''}") for number in count())
    return next(each for each in candidates if each not in board.entries)


def _open_verification(board: Tasks, name: str, goal_name: str, added: Sequence[str], now_ms: int) -> Tasks:
    """Add or reopen the task ``name``, which verifies the brief once its goal and the ``added`` tasks are finished."""
    if name not in board.entries:
        new = BoardTask("Verify the result against the brief", labels=(briefs.VERIFIER_LABEL,), part_of=goal_name)
        board = adding.append_tasks(board, [(name, replace(new, goal=Goal(verifies=True)))], now_ms)
    task, awaited = board.entries[name], (*added, goal_name)[-limits.DEPENDENCIES_MAX :]
    after = tuple(each for each in awaited if not dependencies.is_or_depends_on_task(board.entries, each, name))
    if task.is_finished:
        task = replace(open_for_next_round(task, board.rules, now_ms), reasons=())
    return replace_tasks(board, [(name, replace(task, after=after, outside=board.entries[goal_name].outside))])
