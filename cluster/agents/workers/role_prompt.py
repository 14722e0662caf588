"""Builds the paragraphs of a prompt that tell a council member about its role.

The rules at the top of prompts.py apply here too.
"""

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.common.text import format_as_quotation, to_one_line
from swoosh.board_council import BoardCouncil

_ROLE_DESCRIPTION_CHARS_MAX = 600
"""The planner's prompt includes at most this many characters of the description of each council role."""


def format_worker_role_paragraphs(member: LocalCouncilMember | None) -> list[str]:
    """Return the prompt's paragraphs about the council role of ``member``, who works on a task.

    Return an empty list if ``member`` is None.
    """
    return _format_role_introduction(member, "Do the task as somebody in that role would. Another member reviews it.")


def format_reviewer_role_paragraphs(member: LocalCouncilMember | None) -> list[str]:
    """Return the prompt's paragraphs about the council role of ``member``, who reviews a submission."""
    advice = "Review with the care of that role, but reject only for a fault, and not for work that is another task's."
    return _format_role_introduction(member, advice)


def format_planner_role_paragraphs(member: LocalCouncilMember | None) -> list[str]:
    """Return the prompt's paragraphs about the council role of ``member``, who owns the Design Brief and therefore
    plans the tasks.
    """
    return _format_role_introduction(member, "You own the brief, so you plan for the whole council.")


def format_role_field_instructions(member: LocalCouncilMember, council: BoardCouncil) -> str:
    """Return the planning prompt's instructions for the ``role`` field of a proposed task.

    They list the council roles that have a member.
    """
    lines = [
        "- `role`: the member of the council who does the task. Choose the role that fits best. Not every role needs a"
        " task, so add none for that reason: other members review each task anyway. The roles are:"
    ]
    for seat in council.seats:
        if seat.principal:
            description = to_one_line(member.get_role_description(seat.role).description)[:_ROLE_DESCRIPTION_CHARS_MAX]
            lines.append(f"  - `{seat.role}`: {description}".removesuffix(": "))
    return "\n".join(lines)


def _format_role_introduction(member: LocalCouncilMember | None, advice: str) -> list[str]:
    if member is None or member.role is None:
        return []
    role = member.get_role_description(member.role)
    skills = f"Skills: {', '.join(role.skills)}" if role.skills else ""
    about = "\n".join(filter(None, (role.display_name, role.description, skills)))
    text = f"You are a member of this project's council, in the role `{member.role}`. {advice}"
    return [
        f"{text} The role is described like this:\n{format_as_quotation(about)}" if role.description or skills else text
    ]
