"""Decides what a task keeps of an issue that a node has received.

Whatever is cut says so in the task itself. A caller that can send again is refused instead, unless the task can link
to the rest.
"""

from typing import Any, NamedTuple

from cluster.agents.issues.policy.long_issues import fit_issue_into_task
from cluster.http.whoosh.issues import ReceivedIssue
from cluster.node.node import Node
from cluster.shhh.scanner import Scanner
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.state import BoardTask

_SCANNED_CHARS = 2 * limits.BRIEF_CHARS_MAX
"""This goes beyond the cut of a long text, which would otherwise hide a secret by splitting it."""


class TaskContent(NamedTuple):
    """Holds what a task keeps of its issue. ``warnings`` tell the caller where that differs from the issue."""

    title: str
    text: str
    labels: tuple[str, ...]
    priority: str | None
    warnings: tuple[str, ...] = ()

    def has_other_details(self, task: BoardTask) -> bool:
        """Return whether ``task`` has stored other labels or another priority."""
        return bool(task.issue and (task.issue.labels, task.issue.priority) != (self.labels, self.priority))

    def build_inputs(self, *, outside: bool) -> dict[str, Any]:
        """Build the inputs with which TASKS_ADDED and TASK_EDITED describe the issue.

        ``outside`` says that a stranger may have written the text.
        """
        details = {"labels": list(self.labels), "priority": self.priority}
        return {"title": self.title, "text": self.text, "outside": outside, "issue": details}


def prepare_task_content(node: Node, issue: ReceivedIssue, *, can_refuse: bool) -> TaskContent:
    """Return what a task keeps of ``issue``. With ``can_refuse``, raise ``Malformed`` if something would be lost."""
    scanner = node.secret_check.scanner
    if node.chart.version == "12":  # nodes of 0.14.0 may still serve
        return _prepare_as_last_release(scanner, issue)
    warnings = []
    if can_refuse:
        check_nothing_is_lost(issue)
    elif issue.number and (redacted := _redact_secrets(scanner, issue)) != issue:  # or its id would quote the title
        warnings.append("title or body: a secret is redacted; change it")
        issue = redacted
    title, text, is_cut = _fit_title_and_text(issue)
    if title != issue.title:
        warnings.append(f"title: it has more than {limits.TEXT_CHARS_MAX} characters, so the text begins with it")
    if is_cut:
        warnings.append("body: it is too long for a task, whose text says where it ends and where the rest is")
    details, secrets = scanner.redact({"labels": _limit_labels(issue.labels), "priority": issue.priority})
    warnings += [f"{place}: a secret is redacted" for place in secrets]
    if excess := _describe_excess_details(issue):
        warnings.append(f"{excess}, so the task shows the cut with …")
    labels = tuple(map(_shorten_word, details["labels"]))
    return TaskContent(title, text, labels, _shorten_word(details["priority"]) or None, tuple(warnings))


def check_nothing_is_lost(issue: ReceivedIssue) -> None:
    """Raise ``Malformed`` if a task could neither keep a part of ``issue``, nor say where that part is."""
    if excess := _describe_excess_details(issue):
        raise Malformed(excess)
    if not (issue.address or issue.number) and _fit_title_and_text(issue)[2]:
        raise Malformed(
            f"body: it is too long for a task, which keeps at most {limits.BRIEF_CHARS_MAX} characters; "
            "shorten it, or also send the issue's html_url, so that the task can link to the rest"
        )


def _redact_secrets(scanner: Scanner, issue: ReceivedIssue) -> ReceivedIssue:
    """Redact the secrets in as much of the issue as its task can keep. A forge would not send a refused event again."""

    def redact(text: str) -> str:
        return scanner.redact_text(text[:_SCANNED_CHARS]) + text[_SCANNED_CHARS:]

    return issue._replace(title=redact(issue.title), text=redact(issue.text))


def _fit_title_and_text(issue: ReceivedIssue) -> tuple[str, str, bool]:
    place = issue.address or f"issue {issue.number[: limits.ADDRESS_CHARS_MAX]}"
    return fit_issue_into_task(issue.title, issue.text, place)


def _describe_excess_details(issue: ReceivedIssue) -> str | None:
    if len(issue.labels) > limits.ISSUE_LABELS_MAX:
        return f"labels: {len(issue.labels)} are listed; at most {limits.ISSUE_LABELS_MAX} can be kept"
    for name, words in ("labels", issue.labels), ("priority", [issue.priority]):
        if (longest := max(map(len, words), default=0)) > limits.NAME_CHARS_MAX:
            return f"{name}: a text has {longest} characters; at most {limits.NAME_CHARS_MAX} can be kept"
    return None


def _limit_labels(labels: tuple[str, ...]) -> list[str]:
    if len(labels) <= limits.ISSUE_LABELS_MAX:
        return list(labels)
    kept = labels[: limits.ISSUE_LABELS_MAX - 1]
    return [*kept, f"… and {len(labels) - len(kept)} more"]


def _shorten_word(word: str) -> str:
    return word if len(word) <= limits.NAME_CHARS_MAX else f"{word[: limits.NAME_CHARS_MAX - 1]}…"


def _prepare_as_last_release(scanner: Scanner, issue: ReceivedIssue) -> TaskContent:
    """Serve as 0.14.0 does: refuse a long text, and leave out the labels and the priority that cannot be stored."""
    for name, text, most in ("title", issue.title, limits.TEXT_CHARS_MAX), ("body", issue.text, limits.BRIEF_CHARS_MAX):
        if len(text) > most:
            raise Malformed(f"{name}: a text has {len(text)} characters; at most {most} can be kept")

    def fits(text: str) -> bool:
        return 0 < len(text) <= limits.NAME_CHARS_MAX and not scanner.scan(text)

    labels = tuple(filter(fits, issue.labels[: limits.ISSUE_LABELS_MAX]))
    priority = issue.priority if fits(issue.priority) else None
    rule = f"at most {limits.NAME_CHARS_MAX} characters and nothing that looks like a secret"
    warnings = []
    if lost := len(issue.labels) - len(labels):
        warnings.append(f"labels: {lost} left out; a task keeps the first {limits.ISSUE_LABELS_MAX}, each with {rule}")
    if issue.priority and not priority:
        warnings.append(f"priority: left out; it may have {rule}")
    return TaskContent(issue.title, issue.text, labels, priority, tuple(warnings))
