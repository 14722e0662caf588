"""Checks a run of issues and tasks. Each check yields the violations that it finds, as a rule and an example."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from chaos.whoosh_traffic.api import NO_RESPONSE, Refusal, Response
from chaos.whoosh_traffic.callers import CLAIM, MALFORMED_ISSUE, Completion
from chaos.whoosh_traffic.issues import Issue

Document = Mapping[str, Any]


class Violation(NamedTuple):
    """Says what is wrong, and where it was seen."""

    what: str
    example: str


class Failover(NamedTuple):
    """Holds the monotonic times from a leader's kill until HAProxy must have noticed the new state of all nodes."""

    start: float
    end: float

    def explains(self, refusal: Refusal) -> bool:
        """Return whether the request overlapped with this failover, and was only left undecided."""
        is_undecided = refusal.response.status in (NO_RESPONSE, HTTPStatus.SERVICE_UNAVAILABLE)
        return is_undecided and refusal.sent <= self.end and refusal.answered >= self.start


def check_refusals(seen: Iterable[Refusal], failovers: Sequence[Failover]) -> Iterator[Violation]:
    """Check that a well-formed request is refused only in a lost race for a claim, or during a failover."""
    for each in seen:
        status, body, _ = each.response
        lost_race = (each.action, status, body.get("failing_guard")) == (CLAIM, HTTPStatus.CONFLICT, "task_ready")
        is_malformed = (each.action, status) == (MALFORMED_ISSUE, HTTPStatus.BAD_REQUEST)
        if not (lost_race or is_malformed or any(failover.explains(each) for failover in failovers)):
            yield Violation(f"refused: {each.kind}", str(body.get("error")))


def check_malformed_issues(responses: Iterable[Response]) -> Iterator[Violation]:
    """Check that each malformed issue was refused with a reason and with advice."""
    for status, body, _ in responses:
        if not (body.get("code") == "MALFORMED" and body.get("reasons") and body.get("help")):
            yield Violation("a malformed issue got no clear refusal", f"{status} {body}")


def check_tasks(
    issues: Iterable[Issue], by_webhook: Collection[Issue], listed: Iterable[Document], done: Iterable[Completion]
) -> Iterator[Violation]:
    """Check that each issue is one task, which shows what was sent, and which exactly one agent has completed."""
    tasks_of = defaultdict(list)
    agents_of = defaultdict(list)
    for task in listed:
        tasks_of[task["issue_url"]].append(task)
    for completion in done:
        agents_of[completion.issue_url].append(completion.agent)
    for issue in issues:
        found = tasks_of.pop(issue.url, [])
        agents = agents_of[issue.url]
        route = "webhook" if issue in by_webhook else "ingest"
        if len(found) != 1 or len(agents) != 1:
            what = f"an issue by {route} has {len(found)} tasks and {len(agents)} completions"
            yield Violation(what, f"{issue.url} ({issue.title})")
            continue
        shown = {**found[0], "labels": sorted(found[0]["labels"])}
        wanted = {"title": issue.title, "labels": sorted(issue.labels), "status": "completed", "claimed_by": agents[0]}
        if issue not in by_webhook:
            wanted |= {"priority": issue.priority, "description": issue.text.replace("\r\n", "\n")}
        for field, value in wanted.items():
            if shown[field] != value:
                yield Violation(f"wrong {field} of an issue by {route}", f"{shown[field]!r} instead of {value!r}")
    for found in tasks_of.values():
        yield Violation("a task belongs to no accepted issue", found[0]["id"])


def check_log(listed: Iterable[Document], logged: Counter[str]) -> Iterator[Violation]:
    """Check that the log has one completion of each task. ``logged`` counts the completions by the task's id."""
    for task in listed:
        if logged[task["id"]] != 1:
            yield Violation(f"the log has {logged[task['id']]} completions of a task", task["id"])


def summarize_violations(violations: Iterable[Violation]) -> list[str]:
    """Return one line for each kind of violation, with its count and its first example."""
    examples = defaultdict(list)
    for each in violations:
        examples[each.what].append(each.example)
    return [f"{what} ({len(found)} times): {found[0]}" for what, found in examples.items()]
