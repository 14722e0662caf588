"""Tells people at the forge what their agents get from outsiders, and what agents do not get."""

from collections.abc import Iterator

from cluster.agents.forges.policy.material import Material, OmissionCause, PartKind
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.common.text import format_count_with_noun, format_name_list

_LISTED_GAPS_MAX = 10


def format_material_notices(material: Material) -> Iterator[str]:
    """Yield the paragraphs for a comment about ``material``, which are safe to post."""
    if passed_on := [each.name for each in material.outside_parts if not each.is_task_text]:
        yield (
            f"A collaborator has passed on material from outside contributors: {_format_names(passed_on)}. "
            "An agent that gets it has only the permissions for an outside contributor's task."
        )
    if hidden := [each.subject for each in material.list_omissions(OmissionCause.HIDDEN_TEXT)]:
        yield (
            f"Hidden text was left out of {_format_names(hidden)}, such as an HTML comment or words in angle "
            "brackets. Agents get what is displayed."
        )
    yield from _format_gaps(material)
    if material.list_omissions(OmissionCause.TOO_LONG):
        yield (
            "The issue is longer than a task can be, so agents get its beginning and a link to the rest. "
            "If they need the rest, attach it to a comment as a file."
        )
    if count := len(material.list_omissions(OmissionCause.NOT_A_PICTURE)):
        yield (
            f"Agents do not get {format_count_with_noun(count, 'file')} that an outside contributor has attached, "
            "because they get only pictures. To give them another file, read it, and link it in a comment."
        )
    if changed := [each.subject for each in material.list_omissions(OmissionCause.CHANGED_AFTERWARDS)]:
        yield (
            "Agents do not get what an outside contributor may have changed after a collaborator pointed to it: "
            f"{_format_names(changed)}. To pass it on, read it, and link it in a new comment."
        )
    if reviews := [each.name for each in material.parts if each.kind is PartKind.REVIEW and not each.is_allowed]:
        yield (
            f"Agents do not get {_format_names(reviews)}. To pass one on, reply in its thread, or link it in a "
            "comment that begins with `/swoosh`."
        )


def _format_gaps(material: Material) -> Iterator[str]:
    lines = [
        f"- For agents, {escape_as_one_line(each.subject)} "
        f"{'ends' if each.cause is OmissionCause.MISSING_END else 'lacks a passage'} {escape_as_one_line(each.place)}."
        for each in material.list_omissions(OmissionCause.MISSING_END, OmissionCause.GAP)
    ]
    if len(lines) > _LISTED_GAPS_MAX:
        lines[_LISTED_GAPS_MAX:] = ["- Further passages are missing."]
    if lines:
        yield (
            "Some text could not be passed on, because forges draw it, because they differ in what they display of "
            "it, or because it has more markup than SWOOSH can check:"
        )
        yield "\n".join(lines)
        yield "If agents need it, read it, and paste it into a comment as a code block."


def _format_names(names: list[str]) -> str:
    return escape_as_one_line(format_name_list(list(dict.fromkeys(names))))
