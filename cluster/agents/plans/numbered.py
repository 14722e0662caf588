"""Provides the helpers that the readers of Spec Kit's and Kiro's numbered task lists share.

These tools keep one list for each feature, and each list restarts its numbering. So an item's id begins with the name
of its feature. The feature's name depends only on the path of the list, and no other plan can change it.
"""

import re
from collections.abc import Collection, Iterator
from pathlib import PurePosixPath

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox
from cluster.agents.plans.notation import CHECKBOX_STATES, ParsedCheckboxItem
from cluster.agents.policy.plans.model import PlanItem, PlanItemState, PlanParserNote
from swoosh import limits
from swoosh.task_ids import derive_spare_task_id, derive_task_id

_SOURCE_FILE_EXTENSIONS = (
    "c|cc|cfg|cpp|cs|css|dart|ex|exs|go|gradle|h|hpp|html|ini|java|js|json|jsx|kt|lock|lua|md|mjs|mod|php|prisma|proto"
    "|py|rb|rs|scala|scss|sh|sql|svelte|swift|tf|toml|ts|tsx|txt|vue|xml|yaml|yml|zig"
)
_PATH_CHARACTER_PATTERN = r"[\w.@+\[\]-]"
_FILE_PATH_PATTERN = re.compile(
    rf"(?:{_PATH_CHARACTER_PATTERN}+/)+(?:{_PATH_CHARACTER_PATTERN}*\.[A-Za-z]\w*|Dockerfile|Makefile)?|{_PATH_CHARACTER_PATTERN}+\.(?:{_SOURCE_FILE_EXTENSIONS})"
)
_EXCLUDED_FILE_HINT_PATTERN = re.compile(
    r"(?:.*/)?(?:spec|plan|tasks|research|data-model|quickstart|design|requirements)\.md"  # what a task reads
    r"|[A-Z][A-Za-z0-9]*\.js"  # Node.js
    r"|\.\./.*"
)


def derive_feature_name(name: str) -> str | None:
    """Derive a feature's name from the path of its task list, which is given in ``name``.

    For a file called ``tasks.md``, use the name of its folder. For any other file, use the file name without its
    extension. Return None for a top-level ``tasks.md``.
    """
    feature = _get_written_feature_name(name)
    return derive_task_id(feature) if feature else None


def _get_written_feature_name(name: str) -> str:
    path = PurePosixPath(name)
    return path.parent.name if path.stem.lower() == "tasks" else path.stem


def build_numbered_item(parsed: ParsedCheckboxItem, name: str, title: str, *paragraphs: str) -> PlanItem:
    """Build the plan item for a checkbox of a numbered task list.

    Derive the item's id from ``name``, unless a ``{#name}`` mark names the item. Append ``paragraphs`` to the item's
    text, and use the paths that the item mentions as file hints.
    """
    item = parsed.item
    item_id = item.id if parsed.is_named else derive_task_id(name)
    former_id = item.former_id or item.id
    own_text = re.sub(r"\AThis is part of: .*", "", item.text)
    return replace(
        item,
        id=item_id,
        spare_id=item.spare_id
        if item_id == item.id
        else derive_spare_task_id(item_id, _get_written_feature_name(item.file)),
        title=title or item.title,
        text="\n\n".join(filter(None, [item.text, *paragraphs])),
        files=item.files or tuple(dict.fromkeys(_find_file_paths(f"{title}\n{own_text}")))[: limits.FILE_HINTS_MAX],
        former_id=None if former_id == item_id else former_id,
    )


def is_step_within_task(box: Checkbox, tasks: Collection[Checkbox], file: str, notes: list[PlanParserNote]) -> bool:
    """Return whether the unnumbered checkbox ``box`` is only a step in the text of its enclosing task.

    A checkbox with a ``{#name}`` mark is a separate task instead.
    """
    task = find_enclosing_task(box, tasks)
    if task is None or "{#" in box.paragraph:
        return False
    if box.symbol == " " and CHECKBOX_STATES.get(task.symbol) is PlanItemState.DONE:
        notes.append(PlanParserNote(file, box.line, "this step is left out, because its task is ticked off"))
    return True


def find_direct_subtasks(box: Checkbox, tasks: Collection[Checkbox]) -> Iterator[Checkbox]:
    """Yield the outermost checkboxes nested in ``box`` that are among ``tasks``.

    The other nested checkboxes are only steps in the text of ``box``.
    """
    for child in box.children:
        yield from [child] if child in tasks else find_direct_subtasks(child, tasks)


def find_enclosing_task(box: Checkbox, tasks: Collection[Checkbox]) -> Checkbox | None:
    """Return the innermost of ``tasks`` in which the checkbox ``box`` is nested, or None."""
    parent = box.parent
    while parent and parent not in tasks:
        parent = parent.parent
    return parent


def _find_file_paths(text: str) -> Iterator[str]:
    for word in re.split(r"[\s`'\"(),;*]+", text):
        path = word.rstrip(".:!?").removeprefix("./")
        if (
            len(path) <= limits.ADDRESS_CHARS_MAX
            and _FILE_PATH_PATTERN.fullmatch(path)
            and not _EXCLUDED_FILE_HINT_PATTERN.fullmatch(path)
        ):
            yield path
