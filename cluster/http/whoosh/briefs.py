"""Design Briefs: issues in Gitea that begin a project with a council."""

from __future__ import annotations

from http import HTTPStatus

from aiohttp import web

from cluster.agents.forges.webhooks import IssueEvent
from cluster.http import responses
from cluster.http.request import NODE, deadline
from cluster.http.whoosh import adapter, councils, issues, projects
from cluster.http.whoosh.adapter import Call
from cluster.http.whoosh.councils import Opportunity
from cluster.network.repositories import place
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import WhooshSettings
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.state import ProjectRegions

LABEL = "chorus-entrypoint"
TITLE = "design brief"


def is_brief(event: IssueEvent) -> bool:
    """Whether an issue is an open Design Brief."""
    return event.is_open and LABEL in event.labels and TITLE in lenient.get_text(event.issue, "title").lower()


async def begin(request: web.Request, call: Call, event: IssueEvent) -> web.Response:
    """PROJECT_CREATED for a Design Brief."""
    node = request.app[NODE]
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return responses.respond(missing)
    project_id = _known_as(node, event) or project_of(event)
    wanted = brief(node.config.whoosh, node.signer.now_ms, event)
    response = await adapter.propose(
        request, call, project_id, lambda project: projects.new(project, wanted), is_current=True
    )
    if response.status == HTTPStatus.CONFLICT and lenient.get_text(call.document, "action") != "opened":
        return responses.ignored("the project of this issue exists already")  # Gitea reports every later change, too
    return response


def project_of(event: IssueEvent) -> str:
    """The id of the project that an issue begins: ``OWNER.REPOSITORY-NUMBER``. If the owner's name has a dot, another
    repository could have that one, too, so a hash follows.

    Raises:
        Malformed: the issue or its repository is not named.
    """
    full = _full_name(event)
    has_dot = "." in full.partition("/")[0] and "/" in full
    return lenient.derive_project_id(f"{full if has_dot else full.replace('/', '.')}-{event.number}")


def _known_as(node: Node, event: IssueEvent) -> str | None:
    """The project that an earlier release made for this issue, under an id without a hash."""
    project = node.machine.project(lenient.derive_project_id(f"{_full_name(event).replace('/', '.')}-{event.number}"))
    if project is None or not isinstance(project.regions, ProjectRegions):
        return None
    here = map(place, issues.repositories({"repository": event.repository}))
    return project.id if place(project.regions.meta.repository) in here else None


def _full_name(event: IssueEvent) -> str:
    name = lenient.get_text(event.repository, "name")
    if not name or not event.number:
        raise Malformed("the issue has no number, or its repository no name")
    return (lenient.get_text(event.repository, "full_name") or name).lower()


def brief(whoosh: WhooshSettings, now_ms: int, event: IssueEvent) -> Opportunity:
    """The council for an issue, with the configured core and optional roles.

    Raises:
        Malformed: the issue is too long.
    """
    text = lenient.get_text(event.issue, "body", max_chars=limits.BRIEF_CHARS_MAX)
    optional = [name for name, profile in whoosh.profiles.items() if not profile.core]
    asked = {
        "brief": f"{lenient.get_text(event.issue, 'title')}\n\n{text}".strip(),
        "repository": (*issues.repositories({"repository": event.repository}), "")[0],
        "optional_roles": [{"role_name": name} for name in optional],
    }
    return councils.opportunity(whoosh, now_ms, asked)
