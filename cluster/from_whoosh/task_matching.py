"""Matches each task in WHOOSH with the same task in a cluster, although the two systems give it different ids.

Tasks are matched by the address of their issue. If one system lists no address, tasks are matched by name, and finally
by title.
"""

import re
from collections.abc import Callable, Hashable, Iterator, Sequence

from cluster.agents.issues.policy.long_issues import fit_issue_into_task
from cluster.from_whoosh.legacy import WhooshListedTask
from swoosh.task_ids import derive_task_id, slugify

_MatchKey = Callable[[WhooshListedTask], Hashable]


def match_tasks_across_systems(
    tasks: Sequence[WhooshListedTask], others: Sequence[WhooshListedTask]
) -> dict[str, WhooshListedTask]:
    """Map the id of each of ``tasks`` to the same task in ``others``, which are the tasks of the other system.

    Leave out tasks without a match. All tasks must belong to one project.
    """
    by_address = {each.normalized_issue_address: each for each in others if each.address}
    found = {
        each.id: by_address[each.normalized_issue_address]
        for each in tasks
        if each.normalized_issue_address in by_address
    }

    def candidates(key: _MatchKey) -> Iterator[tuple[WhooshListedTask, WhooshListedTask]]:
        left = [each for each in tasks if each.id not in found]
        groups: dict[Hashable, list[WhooshListedTask]] = {}
        for other in others if left else ():
            groups.setdefault(key(other), []).append(other)
        for task in left if groups else ():
            yield from ((task, other) for other in groups.get(key(task), ()) if not (task.address and other.address))

    for key in (_get_task_name, _derive_task_name_in_council_plan):
        for task, other in candidates(key):
            found.setdefault(task.id, other)
    taken = {each.id for each in found.values()}
    # Several tasks may share these keys, so each is paired only once.
    for key in (_format_number_and_title, _get_task_title):
        for task, other in candidates(key):
            if task.id not in found and other.id not in taken:
                found[task.id] = other
                taken.add(other.id)
    return found


def _get_task_name(task: WhooshListedTask) -> str:
    return task.name


def _derive_task_name_in_council_plan(task: WhooshListedTask) -> str:
    """Return the name that ``task`` would get in a council's plan if it were imported as an item of a Design Brief."""
    return slugify(_format_name_mark(task))


def _format_name_mark(task: WhooshListedTask) -> str:
    return collapse_to_markdown_line(re.sub(r"[\s{}]+", "-", task.name))


def _format_number_and_title(task: WhooshListedTask) -> str:
    return f"{derive_task_id(task.issue_number)} {_get_task_title(task)}"


def _get_task_title(task: WhooshListedTask) -> str:
    return fit_issue_into_task(task.title, "", "").title


def format_brief_item(task: WhooshListedTask) -> str:
    """Format a task as an open item of a Design Brief."""
    mark = _format_name_mark(task)
    return f"{collapse_to_markdown_line(f'- [ ] {task.title} {{#{mark}}}')}\n"


def collapse_to_markdown_line(text: str) -> str:
    """Collapse ``text`` to one line of Markdown.

    Escape the start of an HTML comment, which would otherwise hide the following lines of a Design Brief.
    """
    return " ".join(text.split()).replace("<!--", "&lt;!--")
