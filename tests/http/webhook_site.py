"""Provides a node with a project for each forge, and sends it webhooks."""

from typing import Any

import pytest

from cluster.providers.issue_settings import IssueSettings
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.whoosh_settings import WhooshSettings
from swoosh.state import BoardTask, ProjectRegions
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.helpers.standins.issues import SECRET_KEYS, delivery
from tests.http.conftest import Caller, Reply, Serve

FORGES = ("gitea", "github", "gitlab")
every_forge = pytest.mark.parametrize("forge", FORGES)


class WebhookProjects:
    """A node, and a project for one repository at each forge."""

    def __init__(self, node: UnreplicatedNode, ask: Caller) -> None:
        self.node = node
        self._ask = ask

    async def hears(self, forge: str, said: dict[str, Any], query: str = "", **more: str) -> Reply:
        body, headers = delivery(forge, said, **more)
        return await self._ask.post(f"/webhooks/{forge}{query}", body, headers=headers)

    def regions(self, project: str) -> ProjectRegions:
        held = self.node.machine.project(project)
        assert held is not None and isinstance(held.regions, ProjectRegions)
        return held.regions

    def tasks(self, project: str) -> dict[str, BoardTask]:
        return dict(self.regions(project).tasks.entries.items())

    def task(self, project: str, name: str = "issue-12") -> BoardTask:
        return self.tasks(project)[name]

    def does(self, project: str, transition: str, inputs: dict[str, Any], by: str = "operator") -> None:
        self.node.does(project, transition, inputs, by=by)


@pytest.fixture
async def site(serve: Serve) -> WebhookProjects:
    issues = IssueSettings(**SECRET_KEYS, authors=("lena", "github:linus"))
    profiles = {"lead": RoleProfile("lead", core=True), "scribe": RoleProfile("scribe")}
    node = UnreplicatedNode(issues=issues, whoosh=WhooshSettings(profiles=profiles))
    for forge in FORGES:
        node.begins(forge, repository=f"git@{forge}.example:Chorus/atlas.git")
    return WebhookProjects(node, await serve(node))
