"""Parses an issue from `POST /api/v1/tasks/ingest` or a webhook, and turns it into a task."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.agents.issues.policy.issue_tasks import derive_issue_task_id, qualify_issue_task_id
from cluster.common import derived_ids, lenient
from cluster.network.repositories import normalize_repository_address
from cluster.node.node import Node
from swoosh import limits
from swoosh.hashing import compute_hex_digest
from swoosh.removed_tasks import is_task_from_source
from swoosh.state import BoardTask, ProjectRegions
from swoosh.task_ids import derive_task_id

_REPOSITORY_URL_FIELDS = tuple(
    dict.fromkeys(name for forge in WEBHOOK_READERS.values() for name in forge.address_members)
)
"""These fields of a repository object hold its addresses."""


class ReceivedIssue(NamedTuple):
    """Holds an issue as it was sent. A missing text is empty. ``repositories`` are the addresses of its repository."""

    number: str
    title: str
    text: str
    address: str
    labels: tuple[str, ...]
    priority: str
    repositories: tuple[str, ...]

    def derive_task_id(self, regions: ProjectRegions) -> str:
        """Return the id of the issue's task in a project.

        If the issue has no number, derive the id from its title, and lengthen the id if the task of another issue
        already has it.
        """
        if self.number:
            return derive_task_id_from_issue_number(regions, self.number, self.address, self.repositories)
        return _make_task_id_unique(
            regions,
            _qualify_task_id_by_repository(
                regions, derive_task_id(derived_ids.strip_zero_width_joiners(self.title)), self.repositories
            ),
            self.address,
        )


class StorableIssueDetails(NamedTuple):
    """Holds the labels and the priority that a task keeps of its issue. ``warnings`` tell the caller what was left
    out.
    """

    labels: tuple[str, ...]
    priority: str | None
    warnings: tuple[str, ...]

    def differs_from_task(self, task: BoardTask) -> bool:
        """Return whether the labels or the priority that ``task`` has stored differ from these details."""
        return bool(task.issue and (task.issue.labels, task.issue.priority) != (self.labels, self.priority))


def parse_issue(said: Mapping[str, Any]) -> ReceivedIssue | None:
    """Parse the issue in the request body ``said``, or return None if the body has no issue.

    If the issue has an address but no title, use the address as its title.

    Raise ``Malformed`` if a text is too long to be stored.
    """
    inner = {**lenient.get_object_field(said, "task"), **lenient.get_object_field(said, "issue")}
    issue = {**said, **inner}
    title = lenient.get_first_text_field(issue, "title", "task_title", max_chars=limits.TEXT_CHARS_MAX)
    addressed = issue if title else {"issue_url": said.get("issue_url"), **inner}
    address = lenient.get_first_text_field(
        addressed, "html_url", "issue_url", "url", max_chars=limits.ADDRESS_CHARS_MAX
    )
    if not (title or address):
        return None
    number = lenient.get_first_text_field(issue, "number", "iid", "issue_number")
    if not (title or number) and (last := address.rpartition("/")[2]).isdecimal():
        number = last
    named = (
        lenient.get_first_text_field(label, "name", "title") for label in lenient.get_object_list_field(issue, "labels")
    )
    return ReceivedIssue(
        number=number,
        title=title or address,
        text=lenient.get_first_text_field(issue, "body", "description", max_chars=limits.BRIEF_CHARS_MAX),
        address=address,
        labels=tuple(dict.fromkeys(filter(None, (*lenient.get_text_list_field(issue, "labels"), *named)))),
        priority=lenient.get_first_text_field(issue, "priority"),
        repositories=list_repository_urls(said),
    )


def list_repository_urls(said: Mapping[str, Any]) -> tuple[str, ...]:
    """Return every address of the repository in a body. The last may be ``OWNER/NAME``, as WHOOSH can list it."""
    there = lenient.get_object_field(said, "repository")
    longest = limits.ADDRESS_CHARS_MAX
    spelled = [lenient.get_first_text_field(said, "repository", "repository_url", "repo_url", max_chars=longest)]
    spelled += [lenient.get_first_text_field(there, name, max_chars=longest) for name in _REPOSITORY_URL_FIELDS]
    if any(spelled):
        spelled.append(lenient.get_first_text_field(there, "full_name", max_chars=longest))
    return tuple(dict.fromkeys(each for each in spelled if each))


def derive_task_id_from_issue_number(regions: ProjectRegions, number: str, address: str, where: tuple[str, ...]) -> str:
    """Return the task id for the issue with ``number``.

    ``where`` holds the addresses of the issue's repository. If the issue or the project names no repository, the
    issue's ``address`` distinguishes it from another issue with the same number.
    """
    name = _qualify_task_id_by_repository(regions, derive_issue_task_id(number), where)
    return name if where and regions.meta.repository else _make_task_id_unique(regions, name, address)


def _make_task_id_unique(regions: ProjectRegions, name: str, address: str) -> str:
    """Return the task id ``name``.

    Append a hash of the issue's ``address`` if the task of another issue already has that id.
    """
    existing_task = regions.tasks.entries.get(name)
    if (
        existing_task is not None
        and existing_task.source
        and address
        and not is_task_from_source(existing_task, address)
    ):
        return derive_task_id(f"{name}-{compute_hex_digest('issue', address.encode())[:8]}")
    return name


def _qualify_task_id_by_repository(regions: ProjectRegions, name: str, where: tuple[str, ...]) -> str:
    places = [*map(normalize_repository_address, where)]
    known = regions.tasks.rules.repository
    own_places = [*map(normalize_repository_address, known.addresses if known else ())]
    if set(places) & set(own_places):
        places = own_places + places
    return qualify_issue_task_id(
        name, normalize_repository_address(regions.meta.repository), places, regions.tasks.entries
    )


def select_storable_issue_details(node: Node, issue: ReceivedIssue) -> StorableIssueDetails:
    """Return the labels and the priority of ``issue``, as far as they can be stored.

    Add a warning for each value that is left out.

    A value that cannot be stored never causes the issue to be refused.
    """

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
    return StorableIssueDetails(labels, priority, tuple(warnings))


def build_issue_transition_inputs(issue: ReceivedIssue, kept: StorableIssueDetails, *, outside: bool) -> dict[str, Any]:
    """Build the inputs with which TASKS_ADDED and TASK_EDITED describe an issue.

    ``outside`` says that a stranger may have written the text.
    """
    details = {"labels": list(kept.labels), "priority": kept.priority}
    return {"title": issue.title, "text": issue.text, "outside": outside, "issue": details}
