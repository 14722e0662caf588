"""Translates a copy of a request to WHOOSH into a transition, for the comparison with WHOOSH (comparison.py).

A request's body is parsed by the same functions as when SWOOSH serves that request itself, so that a copy and a real
call are understood alike.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

from msgspec.structs import replace

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.agents.policy.lenient_json import LenientJson
from cluster.common import lenient
from cluster.from_whoosh import legacy
from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.parts import WHOOSH_PARTS, WhooshPartName
from cluster.http import responses
from cluster.http.whoosh import briefs, councils, ingest, issues, results, teams
from cluster.http.whoosh.outcomes import ReportedTaskOutcome, parse_task_outcome
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX, WhooshSettings
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import digest


class MirroredRequest(NamedTuple):
    """Holds a copy of a request that was sent to WHOOSH, and the request's arrival time in milliseconds since 1970."""

    at_ms: int
    method: str
    path: str
    body: bytes

    @property
    def may_change_projects(self) -> bool:
        """Return whether the request may change a project. Reads and agents' status reports cannot change a project."""
        return self.method not in responses.READ_METHODS and not self.path.startswith("/api/v1/agents/")


def translate_request_to_event(
    mirrored: MirroredRequest, whoosh: WhooshSettings, parsed: dict[str, Any] | None = None
) -> MirroredEvent | None:
    """Translate the copy of a request to WHOOSH into an event for a shadow project.

    Return None if SWOOSH would ignore such a request. ``parsed`` is its body, if the caller has parsed that.

    Raises:
        Malformed: No transition corresponds to the request. The message gives the reason.
    """
    path = mirrored.path.partition("?")[0]
    for pattern, read in _EVENT_BUILDERS_BY_PATH:
        path_match = re.fullmatch(pattern, path)
        if path_match is not None and mirrored.method == "POST":
            fields = lenient.parse_json_object(mirrored.body) if parsed is None else parsed
            event = read(
                whoosh, mirrored.at_ms, unquote(path_match["id"]) if "id" in path_match.groupdict() else "", fields
            )
            return event and replace(
                event, at_ms=mirrored.at_ms, request=f"POST {path[:200]}", part=_find_api_part_for_event(event)
            )
    reason, _ = UNSERVED_ROUTES.get((mirrored.method, path), (f"there is no route {mirrored.method} {path[:80]}", ""))
    raise Malformed(reason)


def _find_api_part_for_event(event: MirroredEvent) -> WhooshPartName:
    """Return the part of WHOOSH's API (council, ingestion or execution) to which the transition of ``event``
    belongs.
    """
    region = event.transition.partition("_")[0].lower()
    return next((part for part in WHOOSH_PARTS if part == region), "council")


_BodyFields = Mapping[str, Any]


def _build_council_event(whoosh: WhooshSettings, now_ms: int, _: str, said: _BodyFields) -> MirroredEvent:
    wanted = councils.parse_council_request(whoosh, now_ms, said)
    given = lenient.get_first_text_field(said, "council_id", "project_id", "id")
    name = given or lenient.get_first_text_field(said, "project_name", "name")
    where = (wanted.repository,) if wanted.repository and not given else ()
    return MirroredEvent(
        "COUNCIL_PROFILES_LOADED",
        councils.build_project_creation_intent(name, wanted).inputs,
        project=name,
        repositories=where,
    )


def _build_project_event(whoosh: WhooshSettings, now_ms: int, named: str, said: _BodyFields) -> MirroredEvent:
    return replace(_build_council_event(whoosh, now_ms, named, said), transition="PROJECT_CREATED")


def _build_role_claim_event(_: WhooshSettings, __: int, council: str, said: _BodyFields) -> MirroredEvent:
    role = lenient.get_first_text_field(said, "role_name", "role", max_chars=limits.NAME_CHARS_MAX)
    agent = _read_agent_id(said)
    return MirroredEvent(
        "COUNCIL_ROLE_CLAIMED", {"role": role, "agent": agent}, WHOOSH_PRINCIPAL_PREFIX + agent, council
    )


def _build_task_claim_event(_: WhooshSettings, __: int, task: str, said: _BodyFields) -> MirroredEvent:
    return MirroredEvent(
        "EXECUTION_TASK_CLAIMED",
        {"task": legacy.derive_task_name(task)},
        WHOOSH_PRINCIPAL_PREFIX + _read_agent_id(said),
        task=task,
    )


def _build_completion_event(whoosh: WhooshSettings, _: int, task: str, said: _BodyFields) -> MirroredEvent:
    inputs = {"task": legacy.derive_task_name(task)}
    principal = WHOOSH_PRINCIPAL_PREFIX + _read_agent_id(said)
    ending = parse_task_outcome(said, whoosh.result_meanings)
    if ending is not ReportedTaskOutcome.COMPLETED:
        return MirroredEvent(
            "EXECUTION_TASK_RELEASED", inputs, principal, task=task, failed=ending is ReportedTaskOutcome.FAILED
        )
    inputs["evidence"] = results.choose_result_reference(said)
    result = legacy.hash_result_text(lenient.get_first_text_field(said, "result"))
    return MirroredEvent("EXECUTION_TASK_COMPLETED", inputs, principal, task=task, result=result)


def _build_submission_event(_: WhooshSettings, __: int, team: str, said: _BodyFields) -> MirroredEvent:
    inputs = {"plan_hash": digest("legacy-plan", "none"), "artifacts": teams.parse_artifact_hashes(said)}
    return MirroredEvent("EXECUTION_SUBMITTED", inputs, WHOOSH_PRINCIPAL_PREFIX + _read_agent_id(said), team)


def _build_ingestion_event(_: WhooshSettings, __: int, ___: str, said: _BodyFields) -> MirroredEvent:
    """Build the event for a request that ingests an issue.

    The event has the issue as its only source, since WHOOSH lists no other sources to compare with.
    """
    issue = issues.parse_issue(said)
    return MirroredEvent(
        "INGESTION_SOURCES_RESOLVED",
        {"sources": [issue.address] if issue and issue.address else []},
        project=lenient.get_first_text_field(said, "project_id", "council_id", "project"),
        repositories=issues.list_repository_urls(said),
        issue=legacy.build_issue_details(issue.labels, issue.priority) if issue else None,
    )


def _build_webhook_event(whoosh: WhooshSettings, now_ms: int, _: str, said: _BodyFields) -> MirroredEvent | None:
    event = WEBHOOK_READERS["gitea"].parse_issue_event(LenientJson(said))
    if briefs.is_design_brief(event):
        inputs = councils.build_project_creation_intent(
            briefs.derive_brief_project_id(event), briefs.build_council_request_from_brief(whoosh, now_ms, event)
        ).inputs
        where = issues.list_repository_urls(said)
        return MirroredEvent(
            "PROJECT_CREATED", inputs, project=briefs.derive_brief_project_id(event), repositories=where
        )
    return (
        _build_ingestion_event(whoosh, now_ms, "", said)
        if event.is_open and ingest.GITEA_TASK_LABEL in event.labels
        else None
    )


def _read_agent_id(said: _BodyFields) -> str:
    agent = lenient.get_first_text_field(said, "agent_id", "agent", "id", "agent_name", max_chars=limits.NAME_CHARS_MAX)
    if not agent:
        raise Malformed("the request names no agent")
    return agent


_EVENT_BUILDERS_BY_PATH: tuple[
    tuple[str, Callable[[WhooshSettings, int, str, _BodyFields], MirroredEvent | None]], ...
] = (
    ("/api/v1/projects", _build_project_event),
    ("/api/v1/opportunities/council", _build_council_event),
    ("/api/v1/councils/(?P<id>[^/]+)/claims", _build_role_claim_event),
    ("/api/v1/tasks/ingest", _build_ingestion_event),
    ("/api/v1/tasks/(?P<id>[^/]+)/claim", _build_task_claim_event),
    ("/api/v1/tasks/(?P<id>[^/]+)/complete", _build_completion_event),
    ("/api/v1/teams/(?P<id>[^/]+)/submissions", _build_submission_event),
    ("/webhooks/gitea", _build_webhook_event),
)
"""Pairs each path pattern with the function that builds the event for such a request."""
