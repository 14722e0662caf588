"""Parses an issue from `POST /api/v1/tasks/ingest` or a webhook, and derives the id of a numbered issue's task."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.agents.issues.policy.issue_tasks import derive_issue_task_id, qualify_issue_task_id
from cluster.common import derived_ids, lenient
from cluster.common.received_text import ZERO_WIDTH_JOINERS, sanitize_text
from cluster.network.repositories import normalize_repository_address
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import compute_hex_digest
from swoosh.removed_tasks import is_task_from_source
from swoosh.state import ProjectRegions
from swoosh.task_ids import derive_task_id

_REPOSITORY_URL_FIELDS = tuple(
    dict.fromkeys(name for forge in WEBHOOK_READERS.values() for name in forge.address_members)
)
"""These fields of a repository object hold its addresses."""
_TEXT_FIELDS = (("title", "task_title"), ("body", "description"), ("number", "iid", "issue_number"), ("priority",))


class ReceivedIssue(NamedTuple):
    """Holds an issue as it was sent, however long it is. A missing text is empty.

    Attributes:
        repositories: These are the addresses of its repository.
        missing: It names those of ``title``, ``text``, ``labels`` and ``priority`` about which the request is silent.
        is_closed: It is None if the request has no state.
        updated_ms: It is 0 if the request has no such time that can be read.
    """

    number: str
    title: str
    text: str
    address: str
    labels: tuple[str, ...]
    priority: str
    repositories: tuple[str, ...]
    missing: frozenset[str]
    is_closed: bool | None
    updated_ms: int

    def derive_task_id(self, regions: ProjectRegions) -> str:
        """Return the id that the issue's task usually has in a project.

        If the issue has no number, derive the id from its title, and lengthen the id if the task of another address
        already has it.
        """
        if self.number:
            return derive_task_id_from_issue_number(regions, self.number, self.address, self.repositories)
        return _make_task_id_unique(regions, self.derive_id_from_title(regions), self.address)

    def derive_id_from_title(self, regions: ProjectRegions) -> str:
        """Return the id that the issue's title suggests, which the task of another issue may have."""
        name = derive_task_id(derived_ids.strip_zero_width_joiners(clean_as_earlier_releases(self.title)))
        return _qualify_task_id_by_repository(regions, name, self.repositories)


def clean_as_earlier_releases(text: str) -> str:
    """Return a sanitized text as tasks have it that were added before 0.15.0, which keeps more characters."""
    return sanitize_text(derived_ids.strip_unprinted_characters(text, keep=ZERO_WIDTH_JOINERS))


def parse_issue(said: Mapping[str, Any]) -> ReceivedIssue | None:
    """Parse the issue in the request body ``said``, or return None if the body has no issue.

    If the issue has an address but no title, use the address as its title.

    Raise ``Malformed`` if an address is too long to be stored.
    """
    inner = _get_nested_issue(said)
    issue = {**said, **inner}
    title = lenient.get_first_text_field(issue, "title", "task_title")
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
    is_sent = {
        "title": bool(title),
        "text": "body" in issue or "description" in issue,
        "labels": "labels" in issue,
        "priority": "priority" in issue,
    }
    state = lenient.get_first_text_field(issue, "state").lower()
    return ReceivedIssue(
        number=number,
        title=title or address,
        text=lenient.get_first_text_field(issue, "body", "description"),
        address=address,
        labels=tuple(dict.fromkeys(filter(None, (*lenient.get_text_list_field(issue, "labels"), *named)))),
        priority=lenient.get_first_text_field(issue, "priority"),
        repositories=list_repository_urls(said),
        missing=frozenset(name for name in is_sent if not is_sent[name]),
        is_closed=state == "closed" if state else None,
        updated_ms=read_update_time_ms(issue),
    )


def _get_nested_issue(said: Mapping[str, Any]) -> dict[str, Any]:
    return {**lenient.get_object_field(said, "task"), **lenient.get_object_field(said, "issue")}


def check_nothing_is_unread(said: Mapping[str, Any], issue: ReceivedIssue | None) -> None:
    """Raise ``Malformed`` if a request says something about an issue that ``parse_issue`` could not read."""
    fields = {**said, **_get_nested_issue(said)}
    if issue is None:
        if unread := next((name for name in ("issue", "task", "body", "description") if fields.get(name)), None):
            raise Malformed(f"{unread}: an issue needs a title or an html_url, in an object issue or at the top level")
        return
    for names in _TEXT_FIELDS:
        lenient.check_text_field(fields, *names)
    labels = fields.get("labels") or []
    for label in labels if isinstance(labels, list) else [labels]:
        is_named = isinstance(label, dict) and lenient.get_first_text_field(label, "name", "title")
        if label and not (is_named or isinstance(label, str)):
            raise Malformed("labels: expected texts, or objects with a name")


def read_update_time_ms(issue: Mapping[str, Any]) -> int:
    """Return the `updated_at` of an issue, or 0 if it has none that can be read."""
    text = lenient.get_first_text_field(issue, "updated_at")
    try:
        return lenient.parse_time_field_ms({"time": text.removesuffix(" UTC")}, "time")  # as older GitLabs write it
    except Malformed:
        return 0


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
