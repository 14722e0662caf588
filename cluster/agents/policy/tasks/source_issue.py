"""Finds the issue from which a task came, so that its merge can close that issue."""

from __future__ import annotations

import re

from swoosh.state import BoardTask

ISSUE = re.compile(
    r"https?://[\w.:-]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)", re.ASCII
)
"""The address of an issue at GitHub, GitLab or Gitea."""


def own_issue(task: BoardTask) -> re.Match[str] | None:
    """The issue that a task's merge closes. An agent can name any source for a task that it adds."""
    return None if task.added_by else ISSUE.fullmatch(task.source)
