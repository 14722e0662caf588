"""Reads an issue, as `POST /api/v1/tasks/ingest` and the webhooks bring it, and makes a task of it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.agents.issues.policy.issue_tasks import id_in_project, issue_task_id
from cluster.network.repositories import place
from cluster.node.node import Node
from cluster.providers import lenient
from swoosh import limits
from swoosh.hashing import digest_hex
from swoosh.removed_tasks import has_source
from swoosh.state import BoardTask, ProjectRegions
from swoosh.task_ids import task_id

_ADDRESSES = tuple(dict.fromkeys(name for forge in WEBHOOK_READERS.values() for name in forge.address_members))
"""Members of a repository."""


class Issue(NamedTuple):
    """An issue as it was sent. A text that it lacks is empty. ``repositories`` are the addresses of its repository."""

    number: str
    title: str
    text: str
    address: str
    labels: tuple[str, ...]
    priority: str
    repositories: tuple[str, ...]

    def task_id(self, regions: ProjectRegions) -> str:
        """The id of its task in a project. Without a number it comes from the title, which two issues may share."""
        if self.number:
            return numbered_id(regions, self.number, self.address, self.repositories)
        return _unused(
            regions, _in_project(regions, task_id(lenient.strip_joiners(self.title)), self.repositories), self.address
        )


class Details(NamedTuple):
    """The labels and the priority that a task keeps of its issue. ``warnings`` tell the caller what was left out."""

    labels: tuple[str, ...]
    priority: str | None
    warnings: tuple[str, ...]

    def differ_from(self, task: BoardTask) -> bool:
        """Whether the task has kept other details."""
        return bool(task.issue and (task.issue.labels, task.issue.priority) != (self.labels, self.priority))


def read(said: Mapping[str, Any]) -> Issue | None:
    """The issue in a body, if there is one. If it has an address but no title, the address is its title.

    Raises:
        Malformed: a text is too long to be kept.
    """
    inner = {**lenient.get_object(said, "task"), **lenient.get_object(said, "issue")}
    issue = {**said, **inner}
    title = lenient.get_text(issue, "title", "task_title", max_chars=limits.TEXT_CHARS_MAX)
    addressed = issue if title else {"issue_url": said.get("issue_url"), **inner}
    address = lenient.get_text(addressed, "html_url", "issue_url", "url", max_chars=limits.ADDRESS_CHARS_MAX)
    if not (title or address):
        return None
    number = lenient.get_text(issue, "number", "iid", "issue_number")
    if not (title or number) and (last := address.rpartition("/")[2]).isdecimal():
        number = last
    named = (lenient.get_text(label, "name", "title") for label in lenient.get_object_list(issue, "labels"))
    return Issue(
        number=number,
        title=title or address,
        text=lenient.get_text(issue, "body", "description", max_chars=limits.BRIEF_CHARS_MAX),
        address=address,
        labels=tuple(dict.fromkeys(filter(None, (*lenient.get_text_list(issue, "labels"), *named)))),
        priority=lenient.get_text(issue, "priority"),
        repositories=repositories(said),
    )


def repositories(said: Mapping[str, Any]) -> tuple[str, ...]:
    """Every address of the repository in a body."""
    there = lenient.get_object(said, "repository")
    longest = limits.ADDRESS_CHARS_MAX
    spelled = [lenient.get_text(said, "repository", "repository_url", "repo_url", max_chars=longest)]
    spelled += [lenient.get_text(there, name, max_chars=longest) for name in _ADDRESSES]
    return tuple(dict.fromkeys(each for each in spelled if each))


def numbered_id(regions: ProjectRegions, number: str, address: str, where: tuple[str, ...]) -> str:
    """The id of the task for the issue with this number. ``where`` are the addresses of its repository. If the issue
    or the project names no repository, only the issue's ``address`` tells it from another with that number."""
    name = _in_project(regions, issue_task_id(number), where)
    return name if where and regions.meta.repository else _unused(regions, name, address)


def _unused(regions: ProjectRegions, name: str, address: str) -> str:
    """This id, or a longer one if the issue at another address has it."""
    held = regions.tasks.entries.get(name)
    if held is not None and held.source and address and not has_source(held, address):
        return task_id(f"{name}-{digest_hex('issue', address.encode())[:8]}")
    return name


def _in_project(regions: ProjectRegions, name: str, where: tuple[str, ...]) -> str:
    return id_in_project(name, place(regions.meta.repository), [place(each) for each in where])


def details(node: Node, issue: Issue) -> Details:
    """What can be kept of the labels and the priority. They never refuse an issue."""
    if not node.chart.keeps_whoosh_details:
        warning = "labels and priority are not kept until an admin runs `swoosh upgrade activate`"
        return Details((), None, (warning,) if issue.labels or issue.priority else ())

    def fits(text: str) -> bool:
        return 0 < len(text) <= limits.NAME_CHARS_MAX and not node.secret_check.scanner.scan(text)

    labels = tuple(filter(fits, issue.labels[: limits.ISSUE_LABELS_MAX]))
    priority = issue.priority if fits(issue.priority) else None
    rule = f"at most {limits.NAME_CHARS_MAX} characters and nothing that looks like a secret"
    warnings = []
    if lost := len(issue.labels) - len(labels):
        warnings.append(f"labels: {lost} left out; a task keeps the first {limits.ISSUE_LABELS_MAX}, each with {rule}")
    if issue.priority and not priority:
        warnings.append(f"priority: left out; it may have {rule}")
    return Details(labels, priority, tuple(warnings))


def wording(node: Node, issue: Issue, kept: Details, *, outside: bool) -> dict[str, Any]:
    """What TASKS_ADDED and TASK_EDITED say about an issue. ``outside``: a stranger may have written the text."""
    inputs: dict[str, Any] = {"title": issue.title, "text": issue.text, "outside": outside}
    if node.chart.keeps_whoosh_details:
        inputs["issue"] = {"labels": list(kept.labels), "priority": kept.priority}
    return inputs
