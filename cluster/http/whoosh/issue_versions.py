"""Computes what a task records of an ingested issue, and recovers that for a task that has no such record.

Each field has its own hash, so that an issue's change to one field does not undo a person's change to another.
"""

from bisect import bisect_left
from itertools import count, product, takewhile
from typing import Any

from cluster.http.whoosh import adapter
from cluster.http.whoosh.issue_content import TaskContent
from cluster.http.whoosh.issues import ReceivedIssue, clean_as_earlier_releases
from cluster.network.repositories import normalize_repository_address
from cluster.node.node import Node
from swoosh import canonical, wal
from swoosh.hashing import compute_hex_digest
from swoosh.proposal import inputs_hash
from swoosh.state import ISSUE_CLOSED_REASON, BoardTask, IssueVersion, Project, as_project

HASHED_FIELDS = ("title", "text", "labels", "priority")
_KEY_DIGITS = 16
_FIELD_DIGITS = 12


def get_identifying_address(issue: ReceivedIssue) -> str:
    """Return the issue's address, unless that is only the address of its repository, which other issues share."""
    repositories = map(normalize_repository_address, issue.repositories)
    return "" if normalize_repository_address(issue.address) in repositories else issue.address


def describe_issue(project: Project, issue: ReceivedIssue, content: TaskContent) -> IssueVersion:
    """Return the first version of an issue, without its time of arrival."""
    if issue.number:
        identity: object = ["number", issue.number.lstrip("#").casefold()]
    else:
        identity = get_identifying_address(issue) or [getattr(content, name) for name in HASHED_FIELDS]
    repository = ""
    if issue.repositories and not as_project(project.regions).meta.repository:  # otherwise the task's id shows it
        repository = _hash(normalize_repository_address(issue.repositories[0]).split("/")[-2:], _FIELD_DIGITS)
    return IssueVersion(
        key=_hash(identity, _KEY_DIGITS),
        repository=repository,
        closed=bool(issue.is_closed),
        updated_ms=issue.updated_ms,
        **hash_fields(content),
    )


def hash_fields(content: TaskContent) -> dict[str, Any]:
    """Return the hash of each of the ``HASHED_FIELDS``."""
    return {name: _hash(getattr(content, name), _FIELD_DIGITS) for name in HASHED_FIELDS}


def _hash(value: object, digits: int) -> str:
    return compute_hex_digest("issue", canonical.encode(value))[:digits]


def read_task_content(task: BoardTask) -> TaskContent:
    """Return the fields of a task that an issue can change."""
    labels, priority = (task.issue.labels, task.issue.priority) if task.issue else ((), None)
    return TaskContent(task.title, task.text, labels, priority)


def list_stored_spellings(text: str) -> set[str]:
    """List the forms in which a task may have stored this title or text of its issue."""
    return {text, clean_as_earlier_releases(text)}


def is_dropped_with_issue(task: BoardTask) -> bool:
    """Return whether the closing of its issue has dropped the task."""
    return (task.state, task.note) == ("DROPPED", ISSUE_CLOSED_REASON)


class FirstWording:
    """Tests guesses at the title and text with which a webhook or an earlier release has added an issue's task.

    A person may have edited the task since. The log keeps only a hash of the step that has added it.
    """

    def __init__(self, node: Node, project: Project, name: str) -> None:
        self._name = name
        self._task = as_project(project.regions).tasks.entries[name]
        self._inputs_hash = self._find_inputs_hash(node, project)

    @property
    def is_known(self) -> bool:
        """Return whether the log still has the step."""
        return self._inputs_hash is not None

    def find(self, content: TaskContent) -> TaskContent | None:
        """Return the task's first content, if its title and its text are each the task's or that of ``content``."""
        task = self._task
        present = read_task_content(task)
        titles = {task.title: task.title} | dict.fromkeys(list_stored_spellings(content.title), content.title)
        texts = {task.text: task.text} | dict.fromkeys(list_stored_spellings(content.text), content.text)
        for title, text, outside in product(titles, texts, (True, False)):
            inputs = present._replace(title=title, text=text).build_inputs(outside=outside)
            if inputs_hash({"tasks": [{"id": self._name, "source": task.source, **inputs}]}) == self._inputs_hash:
                return present._replace(title=titles[title], text=texts[text])
        return None

    def _find_inputs_hash(self, node: Node, project: Project) -> str | None:
        if not self._task.issue:
            return None
        added_ms = self._task.issue.added_ms

        def read_time_ms(seq: int) -> int:
            return adapter.read_record_time_ms(node, project.id, seq)

        start = bisect_left(range(project.seq + 1), added_ms, lo=1, key=read_time_ms)
        same_time = len(list(takewhile(lambda seq: read_time_ms(seq) == added_ms, count(start))))
        for record in map(wal.decode_wal_record, node.store.wal(project.id, start, same_time)):
            if record.transition_name == "TASKS_ADDED" and record.logged_inputs == {"tasks": [self._name]}:
                return record.inputs_hash
        return None
