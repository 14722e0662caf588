"""Tells a project's repository from others by the id in a webhook, and records its new name."""

from aiohttp import web

from cluster.agents.forges.webhooks import IssueEvent
from cluster.http import responses
from cluster.http.whoosh import issues
from cluster.http.whoosh.adapter import TransitionIntent
from cluster.network.repositories import normalize_repository_address, qualify_repository_id
from cluster.node.node import Node
from swoosh.regions.board.repository import get_repository_identity
from swoosh.state import Project, as_project


def has_taken_name(node: Node, event: IssueEvent, project_id: str) -> bool:
    """Return whether the event is from another repository, under a name that the project's repository has had."""
    if not (event.identity and (outline := node.machine.read_outline(project_id))):
        return False
    regions = as_project(outline.regions)
    place = normalize_repository_address(event.identity.address)
    known = get_repository_identity(regions.meta, regions.tasks.rules)
    return bool(known and known.id != event.identity.id and place in map(normalize_repository_address, known.addresses))


def decide_on_repository(event: IssueEvent, project: Project, *, adds_task: bool) -> TransitionIntent | web.Response:
    """Return REPOSITORY_IDENTIFIED if the event is from the project's repository, and its id or address is new.

    A board that is not in use stays so, unless the event ``adds_task``.
    """
    regions = as_project(project.regions)
    sent = event.identity
    known = get_repository_identity(regions.meta, regions.tasks.rules)
    places = {*map(normalize_repository_address, issues.list_repository_urls({"repository": event.repository}))}
    if sent and known:
        is_new = places.isdisjoint(map(normalize_repository_address, known.addresses))
        is_due = is_new and qualify_repository_id(known) == qualify_repository_id(sent)
    else:
        is_due = normalize_repository_address(regions.meta.repository) in places
    if not (sent and is_due and (adds_task or regions.tasks.entries)):
        return responses.build_ignored_response("the repository is as it was")
    inputs = {"id": sent.id, "address": sent.address}
    return TransitionIntent("REPOSITORY_IDENTIFIED", inputs, ("repository",), asked=inputs, prepares=True)
