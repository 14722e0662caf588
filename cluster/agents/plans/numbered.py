"""What Spec Kit's and Kiro's lists share: each feature has its own, and each numbers its items from the start.

So an id begins with the name of the feature. That depends on the file's path alone, and no other plan can change it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import PurePosixPath

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox
from cluster.agents.plans.notation import STATES, Parsed
from cluster.agents.policy.plans.model import ItemState, Note, PlanItem
from swoosh import limits
from swoosh.task_ids import task_id

_EXTENSIONS = (
    "c|cc|cfg|cpp|cs|css|dart|ex|exs|go|gradle|h|hpp|html|ini|java|js|json|jsx|kt|lock|lua|md|mjs|mod|php|prisma|proto"
    "|py|rb|rs|scala|scss|sh|sql|svelte|swift|tf|toml|ts|tsx|txt|vue|xml|yaml|yml|zig"
)
_PART = r"[\w.@+\[\]-]"
_PATH = re.compile(rf"(?:{_PART}+/)+(?:{_PART}*\.[A-Za-z]\w*|Dockerfile|Makefile)?|{_PART}+\.(?:{_EXTENSIONS})")
_NO_HINT = re.compile(
    r"(?:.*/)?(?:spec|plan|tasks|research|data-model|quickstart|design|requirements)\.md"  # what a task reads
    r"|[A-Z][A-Za-z0-9]*\.js"  # Node.js
    r"|\.\./.*"
)


def feature_of(name: str) -> str | None:
    """The folder of a ``tasks.md``, or the name of any other file. None for the ``tasks.md`` at the top."""
    path = PurePosixPath(name)
    feature = path.parent.name if path.stem.lower() == "tasks" else path.stem
    return task_id(feature) if feature else None


def numbered_item(parsed: Parsed, name: str, title: str, *paragraphs: str) -> PlanItem:
    """An item with this name unless its mark has one, more text, and the paths in its own words as file hints."""
    item = parsed.item
    item_id = item.id if parsed.is_named else task_id(name)
    former_id = item.former_id or item.id
    own_text = re.sub(r"\AThis is part of: .*", "", item.text)
    return replace(
        item,
        id=item_id,
        title=title or item.title,
        text="\n\n".join(filter(None, [item.text, *paragraphs])),
        files=item.files or tuple(dict.fromkeys(_paths(f"{title}\n{own_text}")))[: limits.FILE_HINTS_MAX],
        former_id=None if former_id == item_id else former_id,
    )


def is_step(box: Checkbox, tasks: Collection[Checkbox], file: str, notes: list[Note]) -> bool:
    """Whether a checkbox without a number is only text of the task that it is nested in. A mark makes it a task."""
    task = enclosing_task(box, tasks)
    if task is None or "{#" in box.paragraph:
        return False
    if box.symbol == " " and STATES.get(task.symbol) is ItemState.DONE:
        notes.append(Note(file, box.line, "this step is left out, because its task is ticked off"))
    return True


def parts_of(box: Checkbox, tasks: Collection[Checkbox]) -> Iterator[Checkbox]:
    """The outermost of the checkboxes in this one that are tasks. The others are steps in its text."""
    for child in box.children:
        yield from [child] if child in tasks else parts_of(child, tasks)


def enclosing_task(box: Checkbox, tasks: Collection[Checkbox]) -> Checkbox | None:
    """The innermost of these tasks that a checkbox is nested in."""
    parent = box.parent
    while parent and parent not in tasks:
        parent = parent.parent
    return parent


def _paths(text: str) -> Iterator[str]:
    for word in re.split(r"[\s`'\"(),;*]+", text):
        path = word.rstrip(".:!?").removeprefix("./")
        if len(path) <= limits.ADDRESS_CHARS_MAX and _PATH.fullmatch(path) and not _NO_HINT.fullmatch(path):
            yield path
