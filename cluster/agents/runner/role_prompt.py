"""What a member of a council is told about its role. The rules at the top of prompts.py hold here too."""

from __future__ import annotations

from cluster.agents.councils.seats import Member
from cluster.agents.policy.text import format_as_quotation, to_one_line
from swoosh.board_council import BoardCouncil

_DESCRIPTION_CHARS = 600
"""How much of the description of another role the planner gets."""


def for_worker(member: Member | None) -> list[str]:
    """Return the paragraphs for a member that does a task. An agent without a council gets none."""
    return _introduce(member, "Do the task as somebody in that role would. Another member reviews it.")


def for_reviewer(member: Member | None) -> list[str]:
    """Return the paragraphs for a member that reviews a submission."""
    advice = "Review with the care of that role, but reject only for a fault, and not for work that is another task's."
    return _introduce(member, advice)


def for_planner(member: Member | None) -> list[str]:
    """Return the paragraphs for the member that owns the brief."""
    return _introduce(member, "You own the brief, so you plan for the whole council.")


def describe_role_field(member: Member, council: BoardCouncil) -> str:
    """Return the planner's instructions for a task's role, with the roles that have a member."""
    lines = [
        "- `role`: the member of the council who does the task. Choose the role that fits best. Not every role needs a"
        " task, so add none for that reason: other members review each task anyway. The roles are:"
    ]
    for seat in council.seats:
        if seat.principal:
            description = to_one_line(member.describe(seat.role).description)[:_DESCRIPTION_CHARS]
            lines.append(f"  - `{seat.role}`: {description}".removesuffix(": "))
    return "\n".join(lines)


def _introduce(member: Member | None, advice: str) -> list[str]:
    if member is None or member.role is None:
        return []
    role = member.describe(member.role)
    skills = f"Skills: {', '.join(role.skills)}" if role.skills else ""
    about = "\n".join(filter(None, (role.display_name, role.description, skills)))
    text = f"You are a member of this project's council, in the role `{member.role}`. {advice}"
    return [
        f"{text} The role is described like this:\n{format_as_quotation(about)}" if role.description or skills else text
    ]
