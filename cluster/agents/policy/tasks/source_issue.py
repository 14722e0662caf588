"""Finds the issue from which a task came, so that its merge can close that issue or name it."""

import re
from collections.abc import Mapping

from msgspec.structs import replace

from swoosh.state import BoardTask, TaskRules

ISSUE_URL_PATTERN = re.compile(
    r"https?://[\w.:-]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)", re.ASCII
)
"""This matches the address of an issue at GitHub, GitLab or Gitea."""


def parse_source_issue_url(task: BoardTask) -> re.Match[str] | None:
    """Parse the task's ``source`` as the URL of an issue. Merging the task closes that issue.

    Return None if the source is no issue URL. Also return None if an agent has added the task, since an agent can name
    any source.
    """
    return None if task.added_by else ISSUE_URL_PATTERN.fullmatch(task.source)


def with_current_issue_url(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return the task with its issue's address under the repository's current name, as another may have the old one."""
    known = rules.repository
    url = ISSUE_URL_PATTERN.fullmatch(task.source)
    if not (known and url) or task.source[: url.end("repository")].lower() not in map(str.lower, known.former):
        return task
    return replace(task, source=known.address + task.source[url.end("repository") :])


def map_issues_to_briefs(tasks: Mapping[str, BoardTask]) -> dict[int, str]:
    """Map the number of each issue that a brief came from to the id of its newest brief."""
    goals = sorted((task.number, name) for name, task in tasks.items() if task.source and task.brief)
    return {int(url["number"]): name for _, name in goals if (url := parse_source_issue_url(tasks[name]))}


def derive_issue_brief_id(number: int | str, ordinal: int = 1) -> str:
    """Return the id for a brief of the issue ``number``, on a board that serves a whole repository."""
    return f"brief-{number}" + (f"-{ordinal}" if ordinal > 1 else "")


def is_named_after_issue(name: str, goal: BoardTask) -> bool:
    """Return whether the brief has an id from ``derive_issue_brief_id``, unlike one that has a project of its own."""
    url = parse_source_issue_url(goal)
    return url is not None and f"{name}-".startswith(f"{derive_issue_brief_id(url['number'])}-")
