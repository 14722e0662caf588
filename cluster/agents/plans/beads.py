"""Reads the ``issues.jsonl`` of beads: one issue on each line.

Of its many kinds of dependencies, only ``blocks``, ``waits-for``, ``conditional-blocks`` and ``parent-child`` say when
work can begin. The others are links, and go into the text.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cluster.agents.plans.ordering import Draft, ordered_plan
from cluster.agents.plans.records import Record, check_distinct, joined, unread_fields
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanFormat, PlanItem
from swoosh.task_ids import task_id

_NO_WORK = ("message", "event", "gate", "agent", "role", "rig")
_LINKS = (
    "related relates-to discovered-from replies-to duplicates supersedes authored-by assigned-to approved-by attests "
    "tracks until caused-by validates delegated-from"
)
_IGNORED = (
    "assignee owner estimated_minutes close_reason closed_by_session content_hash source_repo source_system metadata "
    "compaction_level compacted_at_commit original_size original_type delete_reason dependency_count dependent_count "
    "comment_count"
)


def is_issue(value: object) -> bool:
    """Whether a JSON value is a line of beads."""
    return isinstance(value, Record) and ("_type" in value.fields or {"id", "title"} <= value.fields.keys())


def read_beads(lines: Sequence[Record], name: str) -> Plan:
    """An epic comes after its children. Lines that are no issues, such as memories, are skipped."""
    issues, notes = [line for line in lines if line.text("_type") in ("", "issue")], list[Note]()
    titles = {task_id(issue.required("id")): " ".join(issue.text("title").split()) for issue in issues}
    drafts = [_draft(issue, titles, notes) for issue in issues]
    check_distinct([draft.item for draft in drafts])
    are_open = (issue for issue, draft in zip(issues, drafts, strict=True) if draft.item.is_open)
    return ordered_plan(name, PlanFormat.BEADS, drafts, notes + unread_fields(are_open, _IGNORED))


def _draft(issue: Record, titles: Mapping[str, str], notes: list[Note]) -> Draft:
    item_id, kind = task_id(issue.required("id")), issue.text("issue_type")
    state, reasons = issue.state(item_id, notes), _reasons_to_wait(issue)
    after, links, parent = list[str](), list[str](), None
    for dependency in issue.records("dependencies"):
        other, relation = dependency.required("depends_on_id"), dependency.text("type") or "blocks"
        if relation == "parent-child":
            parent = task_id(other)
        elif relation == "conditional-blocks":
            reasons.append(f"it is only to be done if {task_id(other)} fails")
        elif relation not in ("blocks", "waits-for"):
            links.append(f"{relation} {other}")
            if relation not in _LINKS.split() and state is ItemState.OPEN:
                notes.append(issue.note(f"the dependency {relation[:50]!r} is not known, and is read as a mere link"))
        elif other.startswith("external:"):
            reasons.append(f"it waits for {other[:80]!r} in another project")
        else:
            after.append(task_id(other))
    if reasons and state is ItemState.OPEN:
        state = ItemState.DEFERRED
        notes.append(issue.note(f"{item_id} is left out, because {reasons[0]}"))
    comments = [f"- {text}" for comment in issue.records("comments") if (text := comment.text("text"))]
    text = joined(
        f"This is part of: {titles[parent]}" if parent and parent in titles else "",
        issue.text("description"),
        *issue.sections(design="Design", acceptance_criteria="Acceptance criteria", notes="Notes"),
        "\n".join(["## Comments\n", *comments]) if comments else "",
        f"Type: {kind}" if kind not in ("", "task") else "",
        issue.tags(),
        f"Links: {', '.join(named)}" if (named := links + issue.texts("external_ref") + issue.texts("spec_id")) else "",
    )
    priority = issue.priority(notes)
    item = PlanItem(
        item_id, titles[item_id], text, tuple(after), priority, state=state, file=issue.file, line=issue.line,
        acceptance=issue.command(),
    )  # fmt: skip
    return Draft(item, parent)


def _reasons_to_wait(issue: Record) -> list[str]:
    """Why beads does not offer an open issue as work, apart from its dependencies."""
    kind = issue.text("issue_type")
    reasons = [f"an issue of the type {kind} is not a task"] if kind in _NO_WORK else []
    return reasons + [
        f"it has {name}" for name in ("defer_until", "pinned", "is_template", "ephemeral") if issue.value(name)
    ]
