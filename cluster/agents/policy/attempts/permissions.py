"""Decides whose tasks get the project's tools, and how the user can allow more.

A list of commands keeps an honest agent from surprises. It is no defence: whoever may edit the tests and run the check
can run any code. The sandbox is what limits that.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum

from cluster.agents.policy.text import counted, listed, one_line
from swoosh.state import BoardTask, Finding, FindingKind

ALLOW_COMMANDS = "--allow-commands"
LOCAL_GIT = tuple(
    f"git {command}"
    for command in (
        *("add", "apply", "bisect", "blame", "branch", "check-ignore", "checkout", "cherry-pick", "clean", "commit"),
        *("diff", "grep", "log", "ls-files", "merge", "mv", "rebase", "reset", "restore", "rev-parse", "revert", "rm"),
        *("show", "stash", "status", "switch"),
    )
)
"""These read or change only the workspace's private repository."""


class Cloud(StrEnum):
    """A cloud through which an agent may reach its model. Its credentials are then the agent's own login."""

    AWS = "AWS"
    GOOGLE = "Google Cloud"
    AZURE = "Azure"


def is_untrusted(task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
    """Whether a stranger has written the task, or may have had an agent add it.

    The board records which agent has added a task, but not during which attempt. So every task counts that an agent has
    added after an untrusted one which it has worked on or reviewed.
    """
    if task.outside or not (task.added_by or task.part_of):
        return task.outside
    agents, names = set[str](), set[str]()

    def follows(other: BoardTask) -> bool:
        return other.outside or other.added_by in agents or other.part_of in names

    for name, earlier in sorted(tasks.items(), key=lambda item: item[1].number):
        if earlier.number < task.number and follows(earlier):
            names.add(name)
            agents.update([earlier.owner], earlier.authors or (), (each.owner for each in earlier.attempts or ()))
    return follows(task)


def how_to_allow(untrusted: bool) -> str:
    """What the user can do about commands that were denied, in a task that is ``untrusted`` or not."""
    if untrusted:
        return "A stranger's task and its follow-ups may run only the check. To allow more, add the task yourself."
    return f"Allow them in the agent's own settings, or allow every command with {ALLOW_COMMANDS}."


def denial_warnings(recent: Iterable[BoardTask], tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    """For the report: the commands that were denied in the ``recent`` ones of all tasks, and how to allow them."""
    by_trust: dict[bool, list[Finding]] = {}
    for task in recent:
        for finding in task.findings or ():
            if finding.kind == FindingKind.DENIED_COMMANDS:
                by_trust.setdefault(is_untrusted(task, tasks), []).append(finding)
    for untrusted, found in by_trust.items():
        count = counted(sum(len(each.subjects) + each.more for each in found), "command")
        commands = listed(list(dict.fromkeys(f"`{one_line(text)}`" for each in found for text in each.subjects)), 5)
        yield f"Agents were denied {count} in {counted(len(found), 'task')}: {commands}. {how_to_allow(untrusted)}"
