"""What a request for a council says about the project and its roles comes back, and never gets the request refused."""

import pytest

from cluster.node.automatic_votes import build_council_inputs
from cluster.providers.agents import FormingCouncil, build_council_offer
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.security.bearer_tokens import BearerAccessConfig
from tests.helpers.common.secrets import CANARY
from tests.helpers.core.charts import released_chart
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

FILE = {"scribe": RoleProfile("scribe", "Scribe", "Writes it down", capabilities=("prose",))}
SURVEYOR = {"role_name": "surveyor", "agent_name": "Surveyor", "required_skills": ["gis"], "description": "Reads maps"}
ASKED = {
    "id": "c1",
    "council_id": "c1",
    "project_name": "Atlas Three",
    "project_brief": "Index the maps.",
    "core_roles": [SURVEYOR],
    "optional_roles": [{"role_name": "scribe", "required_skills": ["latin"], "description": ""}],
}


@pytest.fixture
def node():
    return UnreplicatedNode(
        whoosh=WhooshSettings(access=BearerAccessConfig(anonymous=frozenset({"admin"})), profiles=FILE)
    )


def offer(node):
    """Open the election as the leader does, and return what it sends to agents."""
    node.grant_license("c1")
    meta = node.machine.project("c1").regions.meta
    inputs = build_council_inputs(node.machine.registry, meta.planned_roles, meta.formation)
    electors = {"electorate": [KEYS[name].principal for name in ("ed", "eli", "eva")], "threshold": 2}
    node.does("c1", "COUNCIL_PROFILES_LOADED", inputs | electors, by="node")
    project = node.machine.project("c1")
    return build_council_offer(FormingCouncil(project, project.regions, ()), FILE)


@pytest.mark.parametrize("route", ["projects", "opportunities/council"])
async def test_the_name_and_the_roles_come_back_as_they_were_asked_for(node, serve, route):
    ask = await serve(node)
    made = await ask.post(f"/api/v1/{route}", ASKED)
    assert made.status == 201 and "warnings" not in made.body
    for shown in (offer(node), (await ask.get("/api/v1/councils/c1")).body):
        assert shown["project_name"] == "Atlas Three"
        assert SURVEYOR.items() <= shown["core_roles"][0].items()
        [scribe] = shown["optional_roles"]
        assert (scribe["required_skills"], scribe["description"]) == (["latin"], "Writes it down")
    assert (await ask.get("/api/v1/projects/c1")).body["name"] == "Atlas Three"
    claimed = await ask.post("/api/v1/councils/c1/claims", {"agent_id": "ada", "role_name": "surveyor"})
    assert claimed.body["role_profile"]["capabilities"] == ["gis"]


def many(**role):
    return {"core_roles": [{**SURVEYOR, "role_name": f"r{n}", **role} for n in range(63)]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "warning"),
    [
        ({"project_name": "x" * 5000}, "project_name is not kept, because it has more than 4096"),
        ({"project_name": CANARY}, "project_name is not kept, because it seems to contain a secret"),
        (many(description=f"use {CANARY}"), "the description of r0 is not kept"),
        (many(required_skills=["gis", CANARY, "x" * 200, 7]), "a skill of r0 is not kept"),
        (many(required_skills=["gis", *map(str, range(99))]), "only the first 64 of the 100 skills of r0"),
        (many(description="x" * 3800), "only the name of r16 is kept"),
    ],
)
async def test_before_the_activation_what_cannot_be_stored_is_left_out(node, serve, monkeypatch, changes, warning):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(12))
    node = UnreplicatedNode(whoosh=node.whoosh)
    made = await (await serve(node)).post("/api/v1/opportunities/council", ASKED | changes)
    assert made.status == 201 and made.body["warnings"][0].startswith(warning)
    offered = offer(node)
    assert offered["core_roles"][0]["required_skills"][0] == "gis"
    assert CANARY not in str((made.body, offered))


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"project_name": "x" * 5000}, "project_name has 5000 characters; at most 4096"),
        (many(required_skills=["x" * 200]), "a skill of r0 has 200 characters; at most 128"),
        (many(required_skills=["gis", 7]), "required_skills: expected a list of texts, got a number"),
        (many(required_skills=list(map(str, range(65)))), "r0 has 65 skills; at most 64"),
        (many(required_skills=list(map(str, range(8)))), "together have 505 skills; at most 500"),
        (many(description="x" * 3800), "bytes; at most 65536"),
        ({"core_roles": [SURVEYOR, {**SURVEYOR, "description": "Another"}]}, "is described twice"),
        ({"core_roles": [SURVEYOR, {"description": "Nameless"}]}, "core_roles: expected each role as a name"),
        ({"project_brief": {"goal": "Maps"}}, "project_brief: expected a text, got an object"),
    ],
)
async def test_what_cannot_be_stored_is_refused(node, ask, changes, reason):
    made = await ask.post("/api/v1/opportunities/council", ASKED | changes)
    assert made.status == 400 and reason in made.body["error"]
    assert not node.machine.has_project("c1")


async def test_a_secret_in_a_description_is_redacted_in_place(node, ask):
    changes = {"project_name": f"the {CANARY}", "core_roles": [{**SURVEYOR, "description": f"use {CANARY} now"}]}
    made = await ask.post("/api/v1/opportunities/council", ASKED | changes)
    assert (made.status, len(made.body["warnings"])) == (201, 2)
    offered = offer(node)
    assert (offered["project_name"], offered["core_roles"][0]["description"]) == (
        "the [REDACTED]",
        "use [REDACTED] now",
    )


async def test_an_outdated_statechart_refuses_the_whole_request(node, serve, monkeypatch):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(5))
    old = UnreplicatedNode(whoosh=node.whoosh)
    made = await (await serve(old)).post("/api/v1/opportunities/council", ASKED)
    assert made.status == 503 and "swoosh upgrade activate" in made.body["error"]
    assert not old.machine.has_project("c1")
