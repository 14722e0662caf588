"""Joins plan items that write failing tests with the items that make those tests pass.

Each such group becomes one task.

On their own, such tests fail the check. So they could never be merged, and the code would wait for them forever. The
readers in ``plans/`` find these groups of items. The joined task has the id of its group's last item, whether or not
that item is ticked off.
"""

import re
from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from cluster.agents.policy.plans.model import (
    PHASE_INTRODUCTION_PREFIX,
    JointlyMergedItems,
    Plan,
    PlanItem,
    PlanItemState,
    format_plan_location,
)
from cluster.common.text import to_short_line
from swoosh import limits
from swoosh.state import BoardTask, TaskState

_JOINED_TASK_INTRODUCTION = (
    "This task joins the following items of {file}, because their tests fail until their code is there. Write the "
    "tests first, and then the code. At the end, all these tests must pass."
)
_PHASE_NAME_DECORATION_PATTERN = re.compile(r"\A\W*Phase\s+[\w.]+\W*|\s\(.*", re.IGNORECASE)


def join_test_first_groups(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> list[Plan]:
    """Return ``plans`` with each test-first group joined into one open item.

    Such a group holds items that write tests, and the items that make those tests pass. Leave a group unchanged if its
    tests were already merged as separate tasks.
    """
    joined = dict[str, str]()
    changed = dict[PlanItem, PlanItem]()
    for plan in plans:
        items = {item.id: item for item in sorted(plan.items, key=lambda item: item.is_open)} if plan.groups else {}
        for group in plan.groups:
            unmerged = (name for name in group.tests if name not in board or board[name].state != TaskState.MERGED)
            if any(items[name].is_open for name in unmerged):
                joined |= dict.fromkeys(group.items, group.joined_task_id)
                parts = [items[name] for name in group.items if items[name].is_open]
                changed |= {part: replace(part, state=PlanItemState.JOINED) for part in parts}
                changed[items[group.joined_task_id]] = _build_joined_item(group, parts, items)

    def rewritten(item: PlanItem) -> PlanItem:
        item = changed.get(item, item)
        return replace(item, after=_remove_duplicates(joined.get(name, name) for name in item.after))

    return [replace(plan, items=tuple(map(rewritten, plan.items)), groups=()) if joined else plan for plan in plans]


def _build_joined_item(group: JointlyMergedItems, parts: Sequence[PlanItem], items: Mapping[str, PlanItem]) -> PlanItem:
    commands = _remove_duplicates(part.acceptance for part in parts if part.acceptance)
    return replace(
        items[group.joined_task_id],
        state=PlanItemState.OPEN,
        title=_format_joined_title([items[name] for name in group.items if name not in group.tests]),
        text=_format_joined_text(parts),
        after=_remove_duplicates(name for part in parts for name in part.after if name not in group.items),
        priority=min(part.priority for part in parts),
        labels=_remove_duplicates(label for part in parts for label in part.labels),
        files=_remove_duplicates(file for part in parts for file in part.files)[: limits.FILE_HINTS_MAX],
        acceptance=commands[0] if len(commands) == 1 else " && ".join(f"({each})" for each in commands),
    )


def _format_joined_title(code: Sequence[PlanItem]) -> str:
    """Format the title of a joined task. ``code`` holds the task's plan items, apart from those that write tests.

    The title includes the number of items. So if an item is added after the task has been merged, the title changes and
    the user is told.
    """
    first = to_short_line(code[0].title)
    if len(code) == 1:
        return f"{first}, with its tests"
    return f"{_PHASE_NAME_DECORATION_PATTERN.sub('', code[0].phase) or first} ({len(code)} items and their tests)"


def _format_joined_text(parts: Sequence[PlanItem]) -> str:
    """Combine the texts of the plan items ``parts`` into the text of one task.

    If the result is too long for a task, list each item's location in the plan file instead.
    """
    introduction = _JOINED_TASK_INTRODUCTION.format(file=parts[0].file)
    sections = []
    included_phase_texts = set[str]()
    for part in parts:
        own, _, about_phase = part.text.partition(PHASE_INTRODUCTION_PREFIX)
        sections.append(f"## {part.title}\n\n{own if about_phase in included_phase_texts else part.text}".strip())
        included_phase_texts.add(about_phase)
    if len((text := "\n\n".join([introduction, *sections])).encode()) <= limits.BRIEF_CHARS_MAX:
        return text
    places = (f"- {format_plan_location(part.file, part.line)}: {to_short_line(part.title, 80)}" for part in parts)
    return "\n".join([f"{introduction} Read the items there.\n", *places])


def _remove_duplicates(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))
