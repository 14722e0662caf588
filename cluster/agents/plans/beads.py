"""Reads the file ``issues.jsonl`` of the issue tracker beads, which has one issue on each line.

Of beads' many kinds of dependencies, only ``blocks``, ``waits-for``, ``conditional-blocks`` and ``parent-child`` say
when work can begin. The other kinds are mere links, which are added to the task's text.
"""

from collections.abc import Mapping, Sequence

from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan
from cluster.agents.plans.records import PlanRecord, build_unread_field_notes, check_unique_item_ids, join_paragraphs
from cluster.agents.policy.plans.model import Plan, PlanFormat, PlanItem, PlanItemState, PlanParserNote
from swoosh.task_ids import derive_task_id

_NON_TASK_ISSUE_TYPES = ("message", "event", "gate", "agent", "role", "rig")
_LINK_DEPENDENCY_TYPES = (
    "related relates-to discovered-from replies-to duplicates supersedes authored-by assigned-to approved-by attests "
    "tracks until caused-by validates delegated-from"
)
_IGNORED_FIELDS = (
    "assignee owner estimated_minutes close_reason closed_by_session content_hash source_repo source_system metadata "
    "compaction_level compacted_at_commit original_size original_type delete_reason dependency_count dependent_count "
    "comment_count"
)


def is_beads_issue(value: object) -> bool:
    """Return whether a JSON value is a line of a beads file."""
    return isinstance(value, PlanRecord) and ("_type" in value.fields or {"id", "title"} <= value.fields.keys())


def read_beads_plan(lines: Sequence[PlanRecord], name: str) -> Plan:
    """Read the issues of the tracker beads as a plan, in which an epic depends on its children.

    Skip lines that are not issues, such as beads' memory records.
    """
    issues = [line for line in lines if line.read_text_field("_type") in ("", "issue")]
    notes = list[PlanParserNote]()
    titles = {
        derive_task_id(issue.read_required_text_field("id")): " ".join(issue.read_text_field("title").split())
        for issue in issues
    }
    drafts = [_draft_item_from_issue(issue, titles, notes) for issue in issues]
    check_unique_item_ids([draft.item for draft in drafts])
    are_open = (issue for issue, draft in zip(issues, drafts, strict=True) if draft.item.is_open)
    return build_ordered_plan(
        name, PlanFormat.BEADS, drafts, notes + build_unread_field_notes(are_open, _IGNORED_FIELDS)
    )


def _draft_item_from_issue(issue: PlanRecord, titles: Mapping[str, str], notes: list[PlanParserNote]) -> PlanItemDraft:
    item_id = derive_task_id(issue.read_required_text_field("id"))
    kind = issue.read_text_field("issue_type")
    state = issue.read_item_state(item_id, notes)
    reasons = _list_deferral_reasons(issue)
    after = list[str]()
    links = list[str]()
    parent = None
    for dependency in issue.read_child_records("dependencies"):
        other = dependency.read_required_text_field("depends_on_id")
        relation = dependency.read_text_field("type") or "blocks"
        if relation == "parent-child":
            parent = derive_task_id(other)
        elif relation == "conditional-blocks":
            reasons.append(f"it is only to be done if {derive_task_id(other)} fails")
        elif relation not in ("blocks", "waits-for"):
            links.append(f"{relation} {other}")
            if relation not in _LINK_DEPENDENCY_TYPES.split() and state is PlanItemState.OPEN:
                notes.append(
                    issue.build_plan_note(f"the dependency {relation[:50]!r} is not known, and is read as a mere link")
                )
        elif other.startswith("external:"):
            reasons.append(f"it waits for {other[:80]!r} in another project")
        else:
            after.append(derive_task_id(other))
    if reasons and state is PlanItemState.OPEN:
        state = PlanItemState.DEFERRED
        notes.append(issue.build_plan_note(f"{item_id} is left out, because {reasons[0]}"))
    comments = [
        f"- {text}" for comment in issue.read_child_records("comments") if (text := comment.read_text_field("text"))
    ]
    text = join_paragraphs(
        f"This is part of: {titles[parent]}" if parent and parent in titles else "",
        issue.read_text_field("description"),
        *issue.format_fields_as_sections(design="Design", acceptance_criteria="Acceptance criteria", notes="Notes"),
        "\n".join(["## Comments\n", *comments]) if comments else "",
        f"Type: {kind}" if kind not in ("", "task") else "",
        issue.format_tags_line(),
        f"Links: {', '.join(named)}"
        if (named := links + issue.read_text_list("external_ref") + issue.read_text_list("spec_id"))
        else "",
    )
    priority = issue.read_priority(notes)
    item = PlanItem(
        item_id, titles[item_id], text, tuple(after), priority, state=state, file=issue.file, line=issue.line,
        acceptance=issue.read_acceptance_command(),
    )  # fmt: skip
    return PlanItemDraft(item, parent)


def _list_deferral_reasons(issue: PlanRecord) -> list[str]:
    """List the reasons why the tracker beads does not offer an open issue as work. Leave out its dependencies."""
    kind = issue.read_text_field("issue_type")
    reasons = [f"an issue of the type {kind} is not a task"] if kind in _NON_TASK_ISSUE_TYPES else []
    return reasons + [
        f"it has {name}" for name in ("defer_until", "pinned", "is_template", "ephemeral") if issue.read_raw_field(name)
    ]
