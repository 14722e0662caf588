"""A project whose callers know only WHOOSH, from an issue in Gitea to a submission: thirty-four agents form a council,
do the tasks of the repository's brief, and approve them.

Nobody else proposes a step or votes, but for a helper that reads the repository. test_load_balancer.py kills leaders
under such callers, and tests/node/test_forming.py at any step of a council.
"""

import hashlib
import hmac
import json
from collections.abc import Mapping
from itertools import chain
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from chaos.live import LiveCluster
from chaos.live.outside import DEPLOY
from cluster.helper.corpus import Corpus
from cluster.providers import role_profiles
from tests.helpers.common.gits import Repository
from tests.helpers.needs import needs
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found, Start

PROJECT = "chorus.survey-12"
AGENTS = 34
ROLES_FILE = DEPLOY / "roles" / "human-roles.yaml"
TOKEN = "a-token-for-the-whole-fleet"
WEBHOOK_SECRET = "a-secret-gitea-signs-with"
BRIEF = "- [x] Choose a grammar\n- [ ] Design the syntax tree {#design}\n- [ ] Build the parser {#build}\n"
PATIENCE_SECONDS = 240.0


def let_in(cluster: LiveCluster, node: str) -> None:
    """Configure a node for these callers."""
    settings = {
        "tokens": "tokens.age",
        "gitea_secret": "gitea.age",
        "rate_per_minute": 100_000,  # all agents share one machine here, and one token
        "agents": ["127.0.0.1:*"],
        "roles": str(ROLES_FILE),
        "rebroadcast_seconds": 2,
    }
    seal_for(cluster.get_node_directory(node), "tokens.age", f"fleet agent {TOKEN}\n")
    seal_for(cluster.get_node_directory(node), "gitea.age", WEBHOOK_SECRET)
    with (cluster.get_node_directory(node) / "swoosh.toml").open("a") as file:
        file.write("\n".join(["[whoosh]", *(f"{name} = {json.dumps(value)}" for name, value in settings.items()), ""]))


class Callers:
    """They use WHOOSH's routes."""

    def __init__(self, url: str) -> None:
        self._url = url

    async def ask(self, path: str, said: Mapping[str, Any] | None = None, **headers: str) -> dict[str, Any]:
        """The answer, with its status; what is said is posted."""
        method, body = ("GET", None) if said is None else ("POST", json.dumps(said).encode())
        known = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json", **headers}
        async with aiohttp.request(method, self._url + path, data=body, headers=known) as reply:
            return {**await reply.json(), "http": reply.status}

    async def webhook(self, repository: str) -> dict[str, Any]:
        """Gitea's webhook for a new Design Brief, with the members that are used. Empty if it is not decided yet."""
        said = {
            "action": "opened",
            "issue": {
                "number": 12,
                "title": "Design Brief: a parser in an afternoon",
                "body": "As the repository describes it.",
                "labels": [{"name": "chorus-entrypoint"}],
            },
            "repository": {"name": "survey", "full_name": "chorus/survey", "clone_url": repository},
        }
        mac = hmac.new(WEBHOOK_SECRET.encode(), json.dumps(said).encode(), hashlib.sha256).hexdigest()
        found = await self.ask("/webhooks/gitea", said, **{"X-Gitea-Event": "issues", "X-Gitea-Signature": mac})
        return found if found["http"] in (200, 201) else {}


async def region(cluster: LiveCluster, name: str) -> dict[str, Any]:
    async with cluster.open_client() as client:
        state = await client.state(PROJECT, projection=[name])
    found: dict[str, Any] = state.projection[name] if state else {}
    return found


@pytest.mark.extended
@needs("git")
@pytest.mark.timeout(600)
async def test_an_issue_becomes_a_submission(found: Found, start: Start, tmp_path: Path) -> None:
    cluster = found("--windows", "always_open")
    upstream = Repository(tmp_path / "survey")
    upstream.commit({"BRIEF.md": BRIEF})
    for node in cluster.nodes:
        let_in(cluster, node)
    cluster.start()
    await cluster.wait_until_ready()
    url = cluster.endpoints[0]
    profiles = role_profiles.parse_role_profiles(ROLES_FILE.read_bytes())
    callers = Callers(url)
    able = chain.from_iterable(("--capabilities", ",".join(each.capabilities)) for each in profiles.values())
    fleet = ("--whoosh", url, "--token", TOKEN, "--count", AGENTS, "--listen", "127.0.0.1:0", *able)
    start("simulate", "agent", *fleet)
    start("helper", *cluster.build_client_options("proposer"), "--project", PROJECT)

    async def registered() -> bool:
        return (await callers.ask("/api/v1/agents?limit=100")).get("total") == AGENTS

    await cluster.wait_for("every agent to register", registered)
    await cluster.wait_for("the webhook", lambda: callers.webhook(upstream.path.as_uri()))

    async def delivered() -> dict[str, Any] | None:
        """Every member approves the work of the others, until the plan is delivered."""
        execution = await region(cluster, "Execution")
        if execution["Phase"] == "REVIEW":
            for member in (await region(cluster, "Council"))["Members"]:
                for name, task in execution["Tasks"].items():
                    if task["Owner"] != member["Principal"]:
                        said = {"agent_id": member["Principal"].removeprefix("whoosh:"), "verdict": "approve"}
                        await callers.ask(f"/api/v1/tasks/{PROJECT}.{name}/review", said)
        return next(iter(execution["Submissions"]), None)

    submission = await cluster.wait_for("a submission", delivered, PATIENCE_SECONDS)
    folder = upstream.path / ".git" / "swoosh" / "content"
    made = json.loads(Corpus(folder).read_document(submission["Artifacts"][0].removeprefix("sha256-")))
    assert made["tasks"].keys() == {"design", "build"}
    assert (folder / "files" / "BRIEF.md").read_text() == BRIEF, "the environment is a folder with the files"

    council = await region(cluster, "Council")
    seats = {member["Role"]: member["Principal"] for member in council["Members"]}
    assert {name for name, profile in profiles.items() if profile.core} <= seats.keys()
    assert len(set(seats.values())) == len(seats) <= AGENTS, "one role, one agent"
    assert len(council["Certificate"]["Votes"]) >= 2, "the nodes vote"
