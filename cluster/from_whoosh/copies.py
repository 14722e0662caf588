"""Translates a copy of a request to WHOOSH into a transition, for the comparison (comparison.py).

The bodies are read by the functions that read them when SWOOSH is called itself, so both ways understand them alike.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

from msgspec.structs import replace

from cluster.agents.forges.documents import LenientJson
from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.from_whoosh import legacy
from cluster.from_whoosh.event import Event
from cluster.from_whoosh.parts import PARTS, PartName
from cluster.http import responses
from cluster.http.whoosh import briefs, councils, issues, results, teams, webhooks
from cluster.http.whoosh.results import Ending
from cluster.http.whoosh.unserved import ROUTES
from cluster.providers import lenient
from cluster.providers.whoosh_settings import PREFIX, WhooshSettings
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest


class Mirrored(NamedTuple):
    """A copy of a request, and when it arrived in milliseconds since 1970."""

    at_ms: int
    method: str
    path: str
    body: bytes

    @property
    def changes_projects(self) -> bool:
        """Whether it may change a project: reads and reports of agents do not."""
        return self.method not in responses.READS and not self.path.startswith("/api/v1/agents/")


def event_of(mirrored: Mirrored, whoosh: WhooshSettings) -> Event | None:
    """The transition that a request asks for; None if SWOOSH changes nothing for such a request either.

    Raises:
        Malformed: there is none, for the reason given.
    """
    path = mirrored.path.partition("?")[0]
    for pattern, read in _ROUTES:
        found = re.fullmatch(pattern, path)
        if found is not None and mirrored.method == "POST":
            said = lenient.parse(mirrored.body)
            event = read(whoosh, mirrored.at_ms, unquote(found["id"]) if "id" in found.groupdict() else "", said)
            return event and replace(event, at_ms=mirrored.at_ms, request=f"POST {path[:200]}", part=_part(event))
    reason, _ = ROUTES.get((mirrored.method, path), (f"there is no route {mirrored.method} {path[:80]}", ""))
    raise Malformed(reason)


def _part(event: Event) -> PartName:
    """The part of WHOOSH that makes such a change."""
    region = event.transition.partition("_")[0].lower()
    return next((part for part in PARTS if part == region), "council")


_Said = Mapping[str, Any]


def _council(whoosh: WhooshSettings, now_ms: int, _: str, said: _Said) -> Event:
    wanted = councils.opportunity(whoosh, now_ms, said)
    given = lenient.get_text(said, "council_id", "project_id", "id")
    name = given or lenient.get_text(said, "project_name", "name")
    where = (wanted.repository,) if wanted.repository and not given else ()
    return Event("COUNCIL_PROFILES_LOADED", councils.created(name, wanted).inputs, project=name, repositories=where)


def _project(whoosh: WhooshSettings, now_ms: int, named: str, said: _Said) -> Event:
    return replace(_council(whoosh, now_ms, named, said), transition="PROJECT_CREATED")


def _role(_: WhooshSettings, __: int, council: str, said: _Said) -> Event:
    role, agent = lenient.get_text(said, "role_name", "role", max_chars=limits.NAME_CHARS_MAX), _agent(said)
    return Event("COUNCIL_ROLE_CLAIMED", {"role": role, "agent": agent}, PREFIX + agent, council)


def _claim(_: WhooshSettings, __: int, task: str, said: _Said) -> Event:
    return Event("EXECUTION_TASK_CLAIMED", {"task": legacy.task_name(task)}, PREFIX + _agent(said), task=task)


def _complete(_: WhooshSettings, __: int, task: str, said: _Said) -> Event:
    inputs, principal, ending = {"task": legacy.task_name(task)}, PREFIX + _agent(said), results.ending(said)
    if ending is not Ending.COMPLETED:
        return Event("EXECUTION_TASK_RELEASED", inputs, principal, task=task, failed=ending is Ending.FAILED)
    inputs["evidence"], result = results.evidence(said), legacy.result_hash(lenient.get_text(said, "result"))
    return Event("EXECUTION_TASK_COMPLETED", inputs, principal, task=task, result=result)


def _submit(_: WhooshSettings, __: int, team: str, said: _Said) -> Event:
    inputs = {"plan_hash": digest("legacy-plan", "none"), "artifacts": teams.artifacts(said)}
    return Event("EXECUTION_SUBMITTED", inputs, PREFIX + _agent(said), team)


def _ingest(_: WhooshSettings, __: int, ___: str, said: _Said) -> Event:
    """Only the issue is compared, since WHOOSH lists no other sources."""
    issue = issues.read(said)
    return Event(
        "INGESTION_SOURCES_RESOLVED",
        {"sources": [issue.address] if issue and issue.address else []},
        project=lenient.get_text(said, "project_id", "council_id", "project"),
        repositories=issues.repositories(said),
        issue=legacy.compared_details(issue.labels, issue.priority) if issue else None,
    )


def _webhook(whoosh: WhooshSettings, now_ms: int, _: str, said: _Said) -> Event | None:
    event = WEBHOOK_READERS["gitea"].read_event(LenientJson(said))
    if briefs.is_brief(event):
        inputs = councils.created(briefs.project_of(event), briefs.brief(whoosh, now_ms, event)).inputs
        where = issues.repositories(said)
        return Event("PROJECT_CREATED", inputs, project=briefs.project_of(event), repositories=where)
    return _ingest(whoosh, now_ms, "", said) if event.is_open and webhooks.TASK in event.labels else None


def _agent(said: _Said) -> str:
    agent = lenient.get_text(said, "agent_id", "agent", "id", "agent_name", max_chars=limits.NAME_CHARS_MAX)
    if not agent:
        raise Malformed("the request names no agent")
    return agent


_ROUTES: tuple[tuple[str, Callable[[WhooshSettings, int, str, _Said], Event | None]], ...] = (
    ("/api/v1/projects", _project),
    ("/api/v1/opportunities/council", _council),
    ("/api/v1/councils/(?P<id>[^/]+)/claims", _role),
    ("/api/v1/tasks/ingest", _ingest),
    ("/api/v1/tasks/(?P<id>[^/]+)/claim", _claim),
    ("/api/v1/tasks/(?P<id>[^/]+)/complete", _complete),
    ("/api/v1/teams/(?P<id>[^/]+)/submissions", _submit),
    ("/webhooks/gitea", _webhook),
)
"""A path, and what reads such a request."""
