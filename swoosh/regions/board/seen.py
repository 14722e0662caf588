"""Refuses an action whose subject has changed since its author saw it. ``swoosh.subjects`` has the overview."""

from swoosh import subjects
from swoosh.catalog import Context, Verdict, guard, passed, refused
from swoosh.regions.board.editing import Revisions


@guard
def subject_unchanged(c: Context[object]) -> Verdict:
    """Reads what the step is about; refuses if that has changed since it had the mark that the step sends."""
    subject = c.transition.about
    if c.seen is None or subject is None:
        return passed("it acts on the present state")
    board = c.regions.tasks
    if subject in subjects.RULE_SUBJECTS:
        changes = [subjects.explain_changed_rules(subject, c.seen, board.rules)]
    else:
        tasks = ((name, board.entries.get(name)) for name in _list_named_tasks(c.inputs))
        kept = ((name, task) for name, task in tasks if task and not task.removed)  # other guards refuse the rest
        changes = [subjects.explain_changed_task(subject, c.seen, name, task) for name, task in kept]
    if change := next(filter(None, changes), None):
        return refused(change)
    return passed(f"its author has seen this {subject}")


def _list_named_tasks(sent: object) -> list[str]:
    return [each.id for each in sent.tasks] if isinstance(sent, Revisions) else [getattr(sent, "task", "")]
