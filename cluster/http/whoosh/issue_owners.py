"""Finds the project that has taken an issue, so that no webhook gives the issue to a second one."""

from collections.abc import Iterable
from typing import NamedTuple

from aiohttp import web

from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL
from cluster.agents.forges.webhooks import IssueEvent
from cluster.agents.policy.tasks.source_issue import derive_issue_brief_id
from cluster.common import derived_ids
from cluster.http.request import NODE_APP_KEY
from cluster.http.whoosh import ingest, issues, reading
from cluster.node.indexes import ProjectIndex, ProjectIndexEntry
from cluster.node.node import Node
from swoosh.state import as_project


class IssueOwner(NamedTuple):
    """Names the project that has an issue. ``is_polled`` says that it follows all issues of its repository."""

    project: str
    is_brief: bool
    is_polled: bool

    @property
    def reason(self) -> str:
        """This says why an event does nothing."""
        return f"this issue stays a {'brief' if self.is_brief else 'task'} of the project {self.project}"


def is_made_for_issue(name: str, project: ProjectIndexEntry, event: IssueEvent) -> bool:
    """Return whether this project of the event's repository was made for its issue, under whatever name."""
    repository_id = project.identity.id if project.identity else None
    return derived_ids.is_project_of_issue(name, project.repository, repository_id, event.number)


class IssueProjects(NamedTuple):
    """Says which projects an issue may belong to.

    Attributes:
        addresses: These are all addresses of the issue's repository.
        owner: It is the open project that has the issue, or else the one whose next poll makes it a brief.
        for_tasks: It is the project that takes the repository's new tasks.
        moved_here: No project has the repository, but this project's runners report that theirs has moved to it.
    """

    addresses: tuple[str, ...]
    owner: IssueOwner | None
    for_tasks: str | None
    moved_here: str | None


async def find_issue_projects(request: web.Request, event: IssueEvent) -> IssueProjects:
    """Look up the issue's repository once, so that all answers are about the same projects."""
    index = await reading.refresh_project_index(request)
    addresses = issues.list_repository_urls({"repository": event.repository})
    known = index.find_by_repository(addresses, event.identity)
    reported = [] if known else index.find_reported_by_runners(addresses, event.identity)
    # Nobody follows other issues in a project that was made for one brief.
    with_tasks = [name for name in known if not index.get_entry(name).is_made_for_brief]
    return IssueProjects(
        addresses,
        owner=await _find_owner(request.app[NODE_APP_KEY], index, known or reported, event, addresses),
        for_tasks=ingest.choose_repository_project(index, with_tasks, addresses),
        moved_here=reported[0] if reported else None,
    )


async def _find_owner(
    node: Node, index: ProjectIndex, names: Iterable[str], event: IssueEvent, where: tuple[str, ...]
) -> IssueOwner | None:
    next_owner = None
    for name in names:
        entry = index.get_entry(name)
        if entry.is_closed or not event.number or not (outline := await reading.read_outline_after_pause(node, name)):
            continue
        regions = as_project(outline.regions)
        tasks = regions.tasks.entries
        delivery = regions.tasks.rules.delivery
        is_polled = bool(delivery and not delivery.reopens and not entry.is_made_for_brief)
        has_own_project = entry.is_made_for_brief and is_made_for_issue(name, entry, event)
        if has_own_project or (is_polled and derive_issue_brief_id(event.number) in tasks):
            return IssueOwner(name, is_brief=True, is_polled=is_polled)
        addresses = (*(entry.identity.addresses if entry.identity else ()), *where)
        if issues.derive_task_id_from_issue_number(regions, event.number, "", addresses) in tasks:
            return IssueOwner(name, is_brief=False, is_polled=is_polled)
        if is_polled and BOARD_BRIEF_LABEL in event.labels:
            next_owner = IssueOwner(name, is_brief=True, is_polled=True)
    return next_owner
