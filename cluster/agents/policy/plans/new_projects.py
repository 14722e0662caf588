"""Lets the plan for an empty repository name its ecosystem.

The choice is written into the plan's first task, as a sentence and as the file that marks the ecosystem. So a person
sees and edits it with the plan, and workers get their tools from the planned files as they would from committed ones.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from cluster.agents.policy.ecosystems.model import Ecosystem
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from swoosh.state import BoardTask, ProposedTask, TaskState

ECOSYSTEMS_BY_NAME = {each.name.lower(): each for each in ECOSYSTEMS}


def assign_project_setup(tasks: Sequence[ProposedTask], named: object) -> tuple[ProposedTask, ...]:
    """Let the first task set up the ecosystem that a plan has ``named``, and let the others wait for it.

    Raises:
        ValueError: the ecosystem is unknown, or the first task waits for another of the plan.
    """
    if not named or not tasks:
        return tuple(tasks)
    if (ecosystem := ECOSYSTEMS_BY_NAME.get(str(named).lower())) is None:
        raise ValueError(f"leave `ecosystem` out, or name one of these: {', '.join(ECOSYSTEMS_BY_NAME)}")
    first, *others = tasks
    own = {each.id for each in tasks}
    if not own.isdisjoint(first.after):
        raise ValueError("the first task sets up the ecosystem, so it must not come after another task of this plan")
    instruction = (
        f"This project uses {ecosystem.name}, whose usual tools its agents may run. Set it up in this task, so that "
        f"`{ecosystem.check}` runs at least one test and passes, and git ignores what that generates."
    )
    text = first.text if instruction in first.text else f"{instruction}\n\n{first.text}"  # a revised plan repeats it
    return (
        replace(first, text=text.strip(), files=tuple(dict.fromkeys((_choose_marker_file(ecosystem), *first.files)))),
        *(replace(each, after=(first.id, *each.after)) if own.isdisjoint(each.after) else each for each in others),
    )


def _choose_marker_file(ecosystem: Ecosystem) -> str:
    marker = min(ecosystem.markers, key=lambda name: ("*" in name, name not in ecosystem.manifests, "." not in name))
    return marker.replace("*", "project")


def list_planned_files(tasks: Mapping[str, BoardTask]) -> tuple[str, ...]:
    """List the files that accepted plans for goals expect, except the plans for an outsider's text.

    Agents' follow-ups and the items of a checklist are parts of a brief too, but nobody has accepted them.
    """
    planned = (
        each
        for each in tasks.values()
        if each.part_of and not (each.outside or each.added_by) and each.state != TaskState.DROPPED
        if not ((goal := tasks.get(each.part_of)) and goal.is_checklist_brief)
    )
    return tuple(dict.fromkeys(file for each in planned for file in each.files or ()))
