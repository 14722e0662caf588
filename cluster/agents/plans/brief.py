"""Reads the plan of a Design Brief, with one task for each open item of its checklists.

This module has no side effects.
"""

from __future__ import annotations

from typing import NamedTuple

from cluster.agents.plans import first_notation
from cluster.agents.plans.markdown import MarkdownDocument
from swoosh import limits
from swoosh.hashing import digest
from swoosh.task_ids import slugify


class Plan(NamedTuple):
    """Holds the tasks of a Design Brief as {name: title}, and the hash of that mapping."""

    tasks: dict[str, str]
    plan_hash: str


class InvalidBriefPlan(Exception):
    """The brief has no valid plan. The error message gives the reason."""


def parse_brief_plan(markdown: str) -> Plan:
    """Read the plan from a brief. The order of the tasks does not matter.

    Raises:
        InvalidBriefPlan: No item is open, two have the same name, one is too long or has a broken mark, or there are
            too many.
    """
    tasks: dict[str, str] = {}
    for box in filter(first_notation.is_checkbox_open, MarkdownDocument(markdown, "the brief").checkboxes):
        written, title = first_notation.parse_name_and_title(box)
        name = slugify(written)
        if mark := first_notation.find_malformed_name_mark(box):
            raise InvalidBriefPlan(
                f"the item {title[:80]!r} has the mark {mark[:80]}, which cannot be read; write one, such as "
                "{#name after=first,second}, or put text that is no mark into `backticks`"
            )
        if name in tasks:
            raise InvalidBriefPlan(
                f"two open items are called {name}: {tasks[name]!r} and {title!r}; mark one with {{#name}}"
            )
        if len(title) > limits.TEXT_CHARS_MAX:
            longest = limits.TEXT_CHARS_MAX
            raise InvalidBriefPlan(
                f"the item {name} has {len(title)} characters; write at most {longest} in its paragraph"
            )
        tasks[name] = title
    if not tasks:
        raise InvalidBriefPlan("the brief has no open item: a line like `- [ ] Do this`")
    if len(tasks) > limits.TASKS_MAX:
        raise InvalidBriefPlan(f"the brief has {len(tasks)} open items; a plan has at most {limits.TASKS_MAX}")
    return Plan(tasks, digest("plan", tasks))
