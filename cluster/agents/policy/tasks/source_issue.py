"""Finds the issue from which a task came, so that its merge can close that issue."""

from __future__ import annotations

import re

from swoosh.state import BoardTask

ISSUE_URL_PATTERN = re.compile(
    r"https?://[\w.:-]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)", re.ASCII
)
"""This matches the address of an issue at GitHub, GitLab or Gitea."""


def match_source_issue(task: BoardTask) -> re.Match[str] | None:
    """Match the address of the issue that a task's merge closes.

    Return None for a task that an agent has added, since an agent can name any source.
    """
    return None if task.added_by else ISSUE_URL_PATTERN.fullmatch(task.source)
