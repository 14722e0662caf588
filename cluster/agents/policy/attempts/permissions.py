"""Decides which tasks are trusted to run the project's tools, and tells the user how to allow more commands.

A list of allowed commands keeps an honest agent from doing something unexpected. The list is no security boundary,
because an agent that may edit the tests and run the check can run any code. Only the sandbox limits such code.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, StrEnum, auto

from cluster.agents.policy.tasks.source_issue import parse_source_issue_url
from cluster.agents.policy.tasks.task_brief import find_implied_brief
from cluster.common.text import format_count_with_noun, format_name_list, to_one_line
from swoosh.state import BoardTask, Finding, FindingKind, TaskState

ALLOW_COMMANDS_FLAG = "--allow-commands"
LOCAL_GIT_COMMANDS = tuple(
    f"git {command}"
    for command in (
        *("add", "apply", "bisect", "blame", "branch", "check-ignore", "checkout", "cherry-pick", "clean", "commit"),
        *("diff", "grep", "log", "ls-files", "merge", "mv", "rebase", "reset", "restore", "rev-parse", "revert", "rm"),
        *("show", "stash", "status", "switch"),
    )
)
"""These git commands read or change only the workspace's private repository."""


class CloudProvider(StrEnum):
    """Names a cloud through which an agent may reach its model.

    The cloud's credentials then serve as the agent's own login.
    """

    AWS = "AWS"
    GOOGLE = "Google Cloud"
    AZURE = "Azure"


_MENTION_PATTERNS_BY_CLOUD = {
    CloudProvider.AWS: r"\baws(?![a-z])|amazonaws|bedrock",
    CloudProvider.GOOGLE: r"\bgcloud\b|vertex|aiplatform",
    CloudProvider.AZURE: r"\bazd?\b|azure",
}


def list_mentioned_clouds(settings: str) -> tuple[CloudProvider, ...]:
    """List the clouds whose service or program is named in the settings of a login, such as a command for a token."""
    return tuple(cloud for cloud, pattern in _MENTION_PATTERNS_BY_CLOUD.items() if re.search(pattern, settings.lower()))


def is_untrusted_task(task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether ``task`` may come from somebody outside the project, directly or through an agent that added it.

    The board records which agent has added a task, but not during which attempt. So a task is untrusted if the agent
    that added it had earlier worked on or reviewed an untrusted task.
    """
    if task.outside or not (task.added_by or task.part_of):
        return task.outside
    agents = set[str]()
    names = set[str]()

    def follows(other: BoardTask) -> bool:
        return other.outside or other.added_by in agents or other.part_of in names

    for name, earlier in sorted(tasks.items(), key=lambda item: item[1].number):
        if earlier.number < task.number and follows(earlier):
            names.add(name)
            agents.update([earlier.owner], earlier.authors or (), (each.owner for each in earlier.attempts or ()))
    return follows(task)


def has_merged_untrusted_work(tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the work of an untrusted task is merged."""
    merged = (each for each in tasks.values() if each.state == TaskState.MERGED or each.merged)
    return any(each.outside for each in tasks.values()) and any(is_untrusted_task(each, tasks) for each in merged)


class CommandRestriction(Enum):
    """Says what has limited an agent to the check, whatever the user allows."""

    NONE = auto()
    UNTRUSTED_TASK = auto()
    OUTSIDE_MATERIAL = auto()
    POSSIBLY_OUTSIDE_MATERIAL = auto()
    """The task has an issue, and the board does not record whether its agent got an outsider's text or file."""


def derive_command_restriction(task: BoardTask, tasks: Mapping[str, BoardTask]) -> CommandRestriction:
    """Return what the board shows about the restriction of the agents of ``task``."""
    if is_untrusted_task(task, tasks):
        return CommandRestriction.UNTRUSTED_TASK
    goal = tasks.get(task.part_of or find_implied_brief(task, tasks) or "")
    if parse_source_issue_url(task) or (goal and parse_source_issue_url(goal)):
        return CommandRestriction.POSSIBLY_OUTSIDE_MATERIAL
    return CommandRestriction.NONE


def format_denied_command_advice(restriction: CommandRestriction) -> str:
    """Return advice on how the user can allow denied commands."""
    add_task = "add the task yourself, with `swoosh task add`"
    match restriction:
        case CommandRestriction.NONE:
            return f"Allow them in the agent's own settings, or allow every command with {ALLOW_COMMANDS_FLAG}."
        case CommandRestriction.UNTRUSTED_TASK:
            return "An untrusted task and its follow-ups may run only the check. To allow more, add the task yourself."
        case CommandRestriction.OUTSIDE_MATERIAL:
            return (
                "The agent got an outsider's text or file with the issue, so it may run only the check. "
                f"To allow more, {add_task}."
            )
        case CommandRestriction.POSSIBLY_OUTSIDE_MATERIAL:
            return (
                "If an agent got an outsider's text or file with the issue, it may run only the check, whatever you "
                f"allow. To allow more in that case, {add_task}. Otherwise, allow the commands in the agent's own "
                f"settings, or allow every command with {ALLOW_COMMANDS_FLAG}."
            )


def format_denied_command_warnings(recent: Iterable[BoardTask], tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield warnings about the commands that agents were not allowed to run in the ``recent`` tasks.

    The warnings appear in the report, and say how to allow those commands.
    """
    by_restriction: dict[CommandRestriction, list[Finding]] = {}
    for task in recent:
        for finding in task.findings or ():
            if finding.kind == FindingKind.DENIED_COMMANDS:
                by_restriction.setdefault(derive_command_restriction(task, tasks), []).append(finding)
    for restriction, found in by_restriction.items():
        count = format_count_with_noun(sum(len(each.subjects) + each.more for each in found), "command")
        commands = format_name_list(
            list(dict.fromkeys(f"`{to_one_line(text)}`" for each in found for text in each.subjects)), 5
        )
        yield (
            f"Agents were denied {count} in {format_count_with_noun(len(found), 'task')}: {commands}. "
            f"{format_denied_command_advice(restriction)}"
        )
