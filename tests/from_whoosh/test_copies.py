"""What the copies of WHOOSH's requests stand for."""

import json
from typing import Any

import pytest

from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.whoosh_settings import WhooshSettings
from swoosh.errors import Malformed

WHOOSH = WhooshSettings(profiles={"lead": RoleProfile("lead", core=True)})
WHERE = {"full_name": "Org/Atlas", "name": "Atlas", "clone_url": "https://git.example/atlas"}


def issue(label: str, title: str, **more: Any) -> dict[str, Any]:
    return {"issue": {"number": 3, "title": title, "labels": [{"name": label}], **more}, "repository": WHERE}


def copy(path: str, said: Any, method: str = "POST") -> MirroredRequest:
    return MirroredRequest(1, method, path, json.dumps(said).encode())


@pytest.mark.parametrize(
    ("path", "said", "part", "transition", "project"),
    [
        ("/api/v1/opportunities/council", {"council_id": "a"}, "council", "COUNCIL_PROFILES_LOADED", "a"),
        ("/api/v1/projects?x=1", {"name": "a"}, "council", "PROJECT_CREATED", "a"),
        ("/api/v1/councils/a%20b/claims", {"agent": "x", "role": "lead"}, "council", "COUNCIL_ROLE_CLAIMED", "a b"),
        ("/webhooks/gitea", issue("chorus-entrypoint", "Design Brief"), "council", "PROJECT_CREATED", "org.atlas-3"),
        ("/webhooks/gitea", issue("bzzz-task", "x", url="u"), "ingestion", "INGESTION_SOURCES_RESOLVED", ""),
    ],
)
def test_a_copy_becomes_the_transition_of_its_route(
    path: str, said: dict[str, Any], part: str, transition: str, project: str
) -> None:
    event = translate_request_to_event(copy(path, said), WHOOSH)
    assert event is not None
    assert (event.part, event.transition, event.project) == (part, transition, project)


def test_an_issue_that_changes_nothing_here_is_no_event() -> None:
    assert translate_request_to_event(copy("/webhooks/gitea", issue("question", "Why?")), WHOOSH) is None


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (copy("/api/v1/tasks/t/claim", {}), "names no agent"),
        (copy("/api/v1/tasks/t/claim", []), "JSON object"),
        (copy("/api/v1/scaling", {}), "does not start or stop agents"),
        (copy("/api/v1/tasks/t", {}, "DELETE"), "no route DELETE"),
    ],
)
def test_a_copy_without_a_transition_says_why(sent: MirroredRequest, reason: str) -> None:
    with pytest.raises(Malformed, match=reason):
        translate_request_to_event(sent, WHOOSH)
