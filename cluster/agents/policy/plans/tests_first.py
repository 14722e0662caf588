"""Makes one task of tests that are written first and of the code that makes them pass.

Such tests fail the check by themselves, so they could never be merged, and the code would wait for them for ever. The
readers in ``plans/`` find the groups. The task has the id of its group's last item, whether or not that is ticked off.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from cluster.agents.policy.plans.model import ABOUT_PHASE, ItemGroup, ItemState, Plan, PlanItem, place
from cluster.agents.policy.text import short_line
from swoosh import limits
from swoosh.state import BoardTask, TaskState

_INTRODUCTION = (
    "This task joins the following items of {file}, because their tests fail until their code is there. Write the "
    "tests first, and then the code. At the end, all these tests must pass."
)
_AROUND_PHASE_NAME = re.compile(r"\A\W*Phase\s+[\w.]+\W*|\s\(.*", re.IGNORECASE)


def with_groups_joined(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> list[Plan]:
    """The plans with one open item for each group, except for groups whose tests were merged as tasks of their own."""
    joined, changed = dict[str, str](), dict[PlanItem, PlanItem]()
    for plan in plans:
        items = {item.id: item for item in sorted(plan.items, key=lambda item: item.is_open)} if plan.groups else {}
        for group in plan.groups:
            unmerged = (name for name in group.tests if name not in board or board[name].state != TaskState.MERGED)
            if any(items[name].is_open for name in unmerged):
                joined |= dict.fromkeys(group.items, group.task)
                parts = [items[name] for name in group.items if items[name].is_open]
                changed |= {part: replace(part, state=ItemState.JOINED) for part in parts}
                changed[items[group.task]] = _task(group, parts, items)

    def rewritten(item: PlanItem) -> PlanItem:
        item = changed.get(item, item)
        return replace(item, after=_distinct(joined.get(name, name) for name in item.after))

    return [replace(plan, items=tuple(map(rewritten, plan.items)), groups=()) if joined else plan for plan in plans]


def _task(group: ItemGroup, parts: Sequence[PlanItem], items: Mapping[str, PlanItem]) -> PlanItem:
    commands = _distinct(part.acceptance for part in parts if part.acceptance)
    return replace(
        items[group.task],
        state=ItemState.OPEN,
        title=_title([items[name] for name in group.items if name not in group.tests]),
        text=_text(parts),
        after=_distinct(name for part in parts for name in part.after if name not in group.items),
        priority=min(part.priority for part in parts),
        labels=_distinct(label for part in parts for label in part.labels),
        files=_distinct(file for part in parts for file in part.files)[: limits.FILE_HINTS_MAX],
        acceptance=commands[0] if len(commands) == 1 else " && ".join(f"({each})" for each in commands),
    )


def _title(code: Sequence[PlanItem]) -> str:
    """It counts the items, so the user is told if one is added after the task has been merged."""
    first = short_line(code[0].title)
    if len(code) == 1:
        return f"{first}, with its tests"
    return f"{_AROUND_PHASE_NAME.sub('', code[0].phase) or first} ({len(code)} items and their tests)"


def _text(parts: Sequence[PlanItem]) -> str:
    """Each item with its text. If that is too long for a task, each with its place in the file."""
    introduction, sections, told = _INTRODUCTION.format(file=parts[0].file), [], set[str]()
    for part in parts:
        own, _, about_phase = part.text.partition(ABOUT_PHASE)
        sections.append(f"## {part.title}\n\n{own if about_phase in told else part.text}".strip())
        told.add(about_phase)
    if len((text := "\n\n".join([introduction, *sections])).encode()) <= limits.BRIEF_CHARS_MAX:
        return text
    places = (f"- {place(part.file, part.line)}: {short_line(part.title, 80)}" for part in parts)
    return "\n".join([f"{introduction} Read the items there.\n", *places])


def _distinct(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))
