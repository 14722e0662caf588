"""Reads the ``tasks.json`` of Task Master: ``{"master": {"tasks": [...]}}``, or the older ``{"tasks": [...]}``.

Each tag numbers its tasks from 1, so an id begins with the tag: subtask 2 of task 1 is ``master-1-2``.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from cluster.agents.plans.notation import truncate_phase_name
from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan
from cluster.agents.plans.records import PlanRecord, build_unread_field_notes, check_unique_item_ids, join_paragraphs
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItem, PlanItemState, PlanParserNote
from cluster.common.text import to_short_line
from swoosh.task_ids import derive_distinct_task_id, derive_task_id

_DEFAULT_TAG = "master"
_IGNORED_FIELDS = (
    "parentId parentTaskId complexity recommendedSubtasks expansionPrompt previousStatus metadata assignee type"
)


def find_task_master_tags(top: PlanRecord) -> dict[str, PlanRecord]:
    """Return the tags (named task lists) of a Task Master file, with the default tag first.

    The tags are at the top level of the JSON or below ``tags``. Return an empty dictionary for a file in another
    format.
    """
    nested = top.fields.get("tags")
    fields = top.fields | (nested.fields if isinstance(nested, PlanRecord) else {})
    tags = {name: each for name, each in fields.items() if isinstance(each, PlanRecord) and "tasks" in each.fields}
    if isinstance(top.fields.get("tasks"), list):
        tags.setdefault(_DEFAULT_TAG, top)
    return dict(sorted(tags.items(), key=lambda tag: tag[0] != _DEFAULT_TAG))


def read_task_master_plan(top: PlanRecord, chosen: str | None = None) -> Plan:
    """Read all tags (named task lists) of a Task Master file as a plan.

    If ``chosen`` names a tag, the tasks of all other tags count as deferred. A task that appears in several tags with
    the same number, title and subtasks counts as one task. Its id always comes from the first of those tags, so that
    the task is not done twice.
    """
    tags = find_task_master_tags(top)
    if chosen is not None and chosen not in tags:
        raise PlanError(
            top.file, None, f"it has no tag {chosen[:40]!r}; choose one of {to_short_line(', '.join(tags))}"
        )
    of_chosen = set() if chosen is None else set(map(_collect_ids_and_titles, tags[chosen].read_child_records("tasks")))
    drafts = list[PlanItemDraft]()
    notes = list[PlanParserNote]()
    records = list[PlanRecord]()
    first_tags: dict[tuple[tuple[str, str], ...], str] = {}
    tag_ids = _assign_tag_ids(tags)
    for tag, content in tags.items():
        tasks = content.read_child_records("tasks")
        if tasks and drafts and chosen is None:
            text = f"the tasks of the tag {tag[:40]!r} are read too, and wait for no other tag; --tag chooses one"
            notes.append(content.build_plan_note(text))
        owners = [first_tags.setdefault(_collect_ids_and_titles(task), tag) for task in tasks]
        prefixes = {
            task.read_required_text_field("id"): tag_ids[owner] for task, owner in zip(tasks, owners, strict=True)
        }
        for task, owner in zip(tasks, owners, strict=True):
            if tag == (owner if chosen is None else chosen):
                drafts += _build_task_and_subtask_drafts(task, tag, tag_ids[tag], prefixes, notes)
                records += [task, *task.read_child_records("subtasks")]
            elif chosen is None:
                notes.append(task.build_plan_note(f"this task is left out, because the tag {owner[:40]!r} has it too"))
            elif owner == tag and _collect_ids_and_titles(task) not in of_chosen:
                others = _build_task_and_subtask_drafts(task, tag, tag_ids[tag], prefixes, [])
                drafts += (PlanItemDraft(replace(each.item, state=PlanItemState.DEFERRED, after=())) for each in others)
    check_unique_item_ids([draft.item for draft in drafts])
    return build_ordered_plan(
        top.file, PlanFormat.TASK_MASTER, drafts, notes + build_unread_field_notes(records, _IGNORED_FIELDS)
    )


def _assign_tag_ids(tags: Iterable[str]) -> dict[str, str]:
    """Map each tag to the beginning of its tasks' ids. Of several tags that suggest the same one, the first gets it."""
    ids: dict[str, str] = {}
    taken = set[str]()
    for tag in tags:
        usual = derive_task_id(tag)
        ids[tag] = derive_distinct_task_id(usual, tag) if usual in taken else usual
        taken.add(usual)
    return ids


def _collect_ids_and_titles(task: PlanRecord) -> tuple[tuple[str, str], ...]:
    return tuple(
        (each.read_required_text_field("id"), each.read_required_text_field("title"))
        for each in (task, *task.read_child_records("subtasks"))
    )


def _build_task_and_subtask_drafts(
    task: PlanRecord, tag: str, tag_id: str, prefixes: Mapping[str, str], notes: list[PlanParserNote]
) -> Iterator[PlanItemDraft]:
    """Yield the drafts of a Task Master task and its subtasks.

    In a subtask's dependencies, a plain number refers to the sibling subtask with that number, or else to a top-level
    task.
    """

    def full_id(number: str) -> str:
        return derive_task_id(f"{prefixes.get(number.partition('.')[0], tag_id)} {number}")

    number = task.read_required_text_field("id")
    subtasks = task.read_child_records("subtasks")
    parent = _build_plan_item(
        task, full_id(number), tuple(map(full_id, task.read_text_list("dependencies"))), tag, None, notes
    )
    yield PlanItemDraft(parent)
    siblings = [each.read_required_text_field("id").removeprefix(f"{number}.") for each in subtasks]
    numbers = {own: f"{number}.{own}" for own in siblings}
    counts = Counter(siblings)
    uses = Counter[str]()
    for subtask, own in zip(subtasks, siblings, strict=True):
        named = subtask.read_text_list("dependencies")
        after = [full_id(each if each == own and each in prefixes else numbers.get(each, each)) for each in named]
        uses[own] += 1
        if uses[own] > 1:  # from here on, the number means this subtask
            numbers[own] = f"{number}.{own}.{uses[own]}"
            text = f"an earlier subtask has the id {own[:40]} too, so this one is called {full_id(numbers[own])}"
            if parent.is_open:
                notes.append(subtask.build_plan_note(text))
        if counts[own] > 1:  # what such a subtask says about its own number is about one of the others
            after = [each for each in after if each not in (parent.id, full_id(numbers[own]))]
        yield PlanItemDraft(
            _build_plan_item(subtask, full_id(numbers[own]), tuple(after), tag, parent, notes), parent.id
        )


def _build_plan_item(
    task: PlanRecord,
    item_id: str,
    after: tuple[str, ...],
    tag: str,
    parent: PlanItem | None,
    notes: list[PlanParserNote],
) -> PlanItem:
    """Build the plan item for a Task Master task or subtask.

    A subtask without a priority inherits its parent's priority. A subtask is open only while its parent is open.
    """
    sections = task.format_fields_as_sections(
        details="Details", acceptanceCriteria="Acceptance criteria", testStrategy="Test strategy"
    )
    is_closed = parent is not None and not parent.is_open
    state = task.read_item_state(item_id, [] if is_closed else notes)
    return PlanItem(
        item_id,
        task.read_required_text_field("title"),
        join_paragraphs(
            f"This is part of: {parent.title}" if parent else "",
            task.read_text_field("description"),
            *sections,
            task.format_tags_line(),
        ),
        after,
        task.read_priority(notes, parent.priority) if parent else task.read_priority(notes),
        phase="" if tag == _DEFAULT_TAG else truncate_phase_name(tag),
        state=parent.state if parent and is_closed else state,
        file=task.file,
        line=task.line,
        acceptance=task.read_acceptance_command(),
    )
