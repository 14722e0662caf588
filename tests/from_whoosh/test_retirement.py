"""A WHOOSH that differs from the simulated one: each difference works, or is named before WHOOSH is retired."""

import json
from types import SimpleNamespace

import pytest
from aiohttp import web
from msgspec.structs import replace

from cluster.from_whoosh import legacy, retirement, traffic
from cluster.http import members
from cluster.http.whoosh import adapter, build_whoosh_routes
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.network.outbound import OutboundHttpTransport
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.whoosh_settings import WhooshConfigTable, WhooshSettings, was_council_formed_by_whoosh
from cluster.security.bearer_tokens import BearerAccessConfig
from tests.from_whoosh.conftest import ATLAS, issue
from tests.helpers.common.web import served
from tests.helpers.node.terminal import typed
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.helpers.standins.issues import SECRET_KEYS, Issue, delivery

PEERS = {"peers": [{"addrs": ["/ip4/192.0.2.1/tcp/9000"]}]}


class Migration:
    """A node whose parts are switched, before a WHOOSH that serves ``documents`` and accepts every change."""

    def __init__(self):
        self.documents = {"agents": [], "projects": [], "tasks": []}

    async def respond(self, request):
        document = self.documents.get(request.path.removeprefix("/api/v1/")) if request.method == "GET" else {}
        return web.json_response(document, status=404 if document is None else 200)

    def configure(self, **keys):
        self.node.config.whoosh = replace(self.node.config.whoosh, **keys)

    def switch(self, mode):
        for part in ("council", "ingestion", "execution"):
            self.node.does("@cluster", "FLAG_SET", {"name": f"route.{part}", "value": mode}, by="admin")

    async def get(self, path):
        return (await self.ask.get(f"/api/v1/{path}", checked=False)).body

    async def deliver(self, event):
        body, headers = delivery("gitea", event)
        return await self.ask.post("/webhooks/gitea", body, headers=headers, checked=False)

    async def risks(self, kind):
        return [
            each["problem"]
            for each in (await self.ask.get("/rollout/retirement")).body["risks"]
            if each["kind"] == kind
        ]

    async def run(self, *arguments, exit_code=0):
        result = await typed(*arguments, "--endpoint", self.ask.base)
        assert result.exit_code == exit_code, result.output
        return result.output


@pytest.fixture
async def site(serve, monkeypatch):
    async def boot(_, project):
        node.does(project, "BOOT_CONFIGURED", {"chart_hash": node.chart.hash}, "node")
        node.does(project, "BOOT_LICENSE_GRANTED", {}, "node")
        return True

    monkeypatch.setattr(adapter, "_wait_for_project_boot", boot)
    monkeypatch.setattr(members, "CACHE_TTL_SECONDS", 0)
    site = Migration()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", site.respond)
    async with served(app) as site.url:
        access = BearerAccessConfig(anonymous=frozenset({"admin"}))
        whoosh = WhooshSettings(
            legacy_url=site.url, rate_per_minute=0, access=access, profiles={"lead": RoleProfile("lead", core=True)}
        )
        site.node = node = UnreplicatedNode(whoosh=whoosh, issues=IssueSettings(**SECRET_KEYS))
        node.outbound_rules = type(node.outbound_rules)(node.clock, [site.url], closed=lambda _: None)
        node.begins("default")
        site.ask = await serve(node)
        yield site


def task(name, status="open", repository="chorus/atlas", **fields):
    return {"id": name, "title": f"Map {name}", "status": status, "repository": repository, **fields}


async def test_the_import_accounts_for_every_row(site):
    site.documents["tasks"] = [task("a"), task("b", "pending"), task("c", "cancelled"), task("d", repository=""), {}]
    assert "WHOOSH has work that SWOOSH lacks: task a" in await site.risks("work")
    output = await site.run("whoosh", "import", site.url)
    assert "tasks: WHOOSH lists 5; 1 copied, 0 already there, 4 left" in output
    for line in ("b: the status 'pending'", "c: it is cancelled", "d: it names neither", "row 5: it has no id"):
        assert f"left {line}" in output
    assert "nothing is missing" not in await site.run("whoosh", "import", site.url)
    site.configure(task_statuses=("pending=open",))
    assert "1 copied, 1 already there, 3 left" in await site.run("whoosh", "import", site.url)
    assert (await site.get("tasks?status=pending"))["total"] == 2
    assert [each.partition(":")[0] for each in await site.risks("work")] == [
        "The import leaves row 5",
        "The import leaves d",
        "No issue was found in the tasks a, b, so a webhook would add them again",
    ]


@pytest.mark.parametrize("command", ["import", "hand-back"])
@pytest.mark.parametrize("part", ["council", "execution"])
async def test_a_node_stands_for_whoosh_only_while_it_passes_every_list_on(site, command, part):
    site.switch("shadow")
    site.documents["tasks"] = [task("a")]
    output = await site.run("whoosh", command, site.ask.base, "--dry-run")
    assert ("WHOOSH lists 1; 1 to copy" if command == "import" else "the cluster lists") in output
    site.node.does("@cluster", "FLAG_SET", {"name": f"route.{part}", "value": "swoosh"}, by="admin")
    output = await site.run("whoosh", command, site.ask.base, exit_code=1)
    assert "compared with itself" in output and "nothing is missing" not in output


async def test_a_replay_does_not_take_a_node_for_whoosh(site, tmp_path):
    file = tmp_path / "requests.jsonl"
    file.write_text(json.dumps({"method": "POST", "path": "/api/v1/projects", "body": json.dumps(ATLAS)}))
    result = await typed("shadow", "replay", str(file), site.ask.base)
    assert result.exit_code == 1 and "SWOOSH answers at" in result.output


async def test_a_legacy_url_that_leads_to_the_nodes_is_named_instead_of_compared(site):
    site.switch("shadow")
    site.configure(legacy_url=site.ask.base)
    site.node.outbound_rules = type(site.node.outbound_rules)(site.node.clock, [site.ask.base], closed=lambda _: None)
    sockets = OutboundHttpTransport()
    try:
        read = legacy.build_whoosh_reader(site.node, sockets)
        with pytest.raises(legacy.WhooshReadError, match="legacy_url leads to a SWOOSH node"):
            await read("/api/v1/projects")
    finally:
        await sockets.close()


async def test_a_list_that_is_not_understood_is_never_taken_for_empty(site):
    site.documents["tasks"] = {"work": [task("a")]}
    assert "unknown shape" in await site.run("whoosh", "import", site.url, exit_code=1)
    assert "unknown shape" in (await site.risks("unchecked"))[-1]


async def test_a_claim_that_is_not_understood_is_not_offered_again_and_a_lost_result_is_named(site):
    site.documents["tasks"] = [task("1", "claimed", worker="ada")]
    assert "left 1: it is claimed" in await site.run("whoosh", "import", site.url)
    assert (await site.get("tasks"))["total"] == 0
    site.documents["tasks"] = [task("1", "completed", outcome="A map."), task("2", "completed", result="A globe.")]
    output = await site.run("whoosh", "import", site.url)
    assert (await site.get("tasks?status=completed"))["total"] == 2
    [risk] = await site.risks("work")
    assert risk == "No result was found in the completed tasks 1" and risk in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "kept"),
    [
        ({"work": {"map": "ucxl://a"}}, '{"work": {"map": "ucxl://a"}}'),
        ({"work": "x", "result": "A map."}, "A map."),
        ({}, None),
    ],
)
async def test_a_result_under_an_unknown_name_is_kept(site, fields, kept):
    name = (await site.deliver(Issue("gitea", "mona", "bzzz-task").opened())).body["task_id"]
    await site.ask.post(f"/api/v1/tasks/{name}/claim", {"agent_id": "ada"})
    await site.ask.post(f"/api/v1/tasks/{name}/complete", {"agent_id": "ada", "request_id": "r1", **fields})
    done = await site.get(f"tasks/{name}")
    assert (done["status"], done["result"]) == ("completed", kept)
    assert not kept or done["evidence"] == legacy.hash_result_text(kept)


async def test_a_monitored_repository_without_work_needs_a_webhook_too(site):
    site.documents["repositories"] = [{"full_name": "chorus/atlas"}, {"where": "chorus/lyra"}]
    assert "for chorus/atlas," in (await site.risks("webhook"))[0]
    assert "repositories are unknown" in (await site.risks("unchecked"))[-1]
    await site.deliver(Issue("gitea", "mona", "bzzz-task").opened())
    assert await site.risks("webhook") == []


@pytest.mark.parametrize("paths", [["atlas/issues/3"], ["lyra/issues/1"], ["atlas/issues/1", "atlas/issues/2"]])
def test_a_link_that_may_be_to_another_issue_is_not_the_address_of_a_task(paths):
    links = {path: f"https://gitea.example/chorus/{path}" for path in paths}
    assert legacy.get_issue_address(task("a", number=1, parent=2, **links)) == ""


@pytest.mark.slow
@pytest.mark.parametrize("field", ["issue_url", "origin"])
async def test_an_issue_stays_one_task_whichever_project_its_repository_gets(site, field):
    event = Issue("gitea", "mona", "bzzz-task").opened()
    site.documents["tasks"] = [task("a", position="12", **{field: event["issue"]["html_url"]})]
    assert "gitea.example/chorus/atlas" in (await site.risks("webhook"))[0]
    assert (await site.deliver(event)).body["task_id"].endswith(".issue-12")
    assert await site.risks("webhook") == await site.risks("work") == []
    site.documents["projects"] = [{"id": "atlas", "repository": "chorus/atlas"}]
    await site.run("whoosh", "import", site.url)
    await site.deliver(event | {"action": "edited"})
    assert (await site.get("tasks"))["total"] == 1


async def test_a_brief_stays_one_project_and_a_formed_council_does_not_begin_again(site):
    old, new = (Issue("gitea", "mona", "chorus-entrypoint", title="Design Brief") for _ in range(2))
    new.number = 13
    new.text = "An index."
    await site.deliver(new.opened())
    site.documents |= {
        "projects": [{"id": name, "council_id": f"c{name}", "repository": "chorus/atlas"} for name in "123"],
        "councils/c1": {"project_brief": old.text, "status": "active", "formation_deadline": "2020-01-01T00:00:00Z"},
        "councils/c1/artifacts": {"artifacts": [{"name": "map.md"}]},
        "councils/c2": {"project_brief": new.text},
        "councils/c3": {"project_brief": "A globe.", "status": "forming"},
    }
    output = await site.run("whoosh", "import", site.url)
    assert "projects: WHOOSH lists 3; 2 copied, 1 already there" in output
    assert [was_council_formed_by_whoosh(site.node.machine.project(name).regions.meta) for name in "13"] == [
        True,
        False,
    ]
    assert "imported from WHOOSH as 1" in (await site.deliver(old.labelled("mona"))).text
    omissions = ["No members were found in the councils c1, c2", "The artifacts of the councils c1 are not imported"]
    assert await site.risks("work") == omissions and all(each in output for each in omissions)


async def test_the_mesh_stays_with_whoosh_until_its_peers_are_configured(site):
    site.documents |= {"bootstrap-peers": PEERS, "topology": {"agents": [{"id": "ada"}]}}
    assert await site.get("bootstrap-peers") == PEERS and await site.risks("mesh")
    assert await site.get("topology") == site.documents["topology"]
    files = SimpleNamespace(folder=None, decrypt_secret_file=None, read=lambda *_: json.dumps(PEERS).encode())
    site.configure(mesh=WhooshConfigTable(bootstrap_peers="peers.json").load(files).mesh)
    assert await site.get("bootstrap-peers") == PEERS | {"bootstrap_peers": []} and not await site.risks("mesh")


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["shadow", "swoosh"])
async def test_each_route_that_only_whoosh_answers_is_counted(site, mode):
    site.switch(mode)
    for path in (
        "councils/a/roles/lead/personas",
        "councils/b/roles/tpm/personas",
        "councils/atlas/artifacts",
        "scaling",
    ):
        assert (await site.ask.post(f"/api/v1/{path}", {}, checked=False)).status == 200
    await site.get("nobody-has-this")
    await site.ask.get("/api/bzzz/active-repos", checked=False)
    output = await site.run("rollout", "status")
    assert "Only WHOOSH has answered POST /api/v1/councils/{id}/roles/{id}/personas (calls: 2, last at 2" in output
    assert "use your container scheduler" in output and "nor forward GET /api/bzzz/active-repos" in output
    assert len(await site.risks("route")) == 4


@pytest.mark.slow
async def test_an_unknown_status_of_a_result_is_named_before_the_switch(site):
    site.switch("shadow")
    site.configure(access=BearerAccessConfig(anonymous=frozenset({"agent"})), result_statuses=("shipped=completed",))
    for status in ("completed", "shipped", "in_progress"):
        report = {"agent_id": "ada", "status": status}
        assert (await site.ask.post("/api/v1/tasks/a/complete", report, checked=False)).status == 200
    [risk] = await site.risks("caller")
    output = await site.run("rollout", "status")
    assert 'got "in_progress"' in risk and risk in output and "whoosh.result_statuses" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "said", "cause"),
    [
        ("tasks/a/complete", {"artifacts": list(map(str, range(101)))}, "101 are listed"),
        ("tasks/a/review", {"verdict": "reject", "reason": "No. " * 120_000}, "bytes as JSON"),
        ("teams/a/submissions", {"artifacts": ["ucxl://a"], "status": "failed"}, "has failed"),
        ("projects", {"project_id": "a", "project_brief": {"goal": "maps"}}, "expected a text"),
        ("agents/register", {"capabilities": [{"name": "go"}]}, "expected a list of texts"),
    ],
)
async def test_a_request_that_cannot_be_kept_is_named_before_the_switch(site, path, said, cause):
    site.switch("shadow")
    site.configure(access=BearerAccessConfig(anonymous=frozenset({"agent", "developer", "service"})))
    assert (await site.ask.post(f"/api/v1/{path}", {"agent_id": "ada", **said}, checked=False)).status == 200
    [risk] = await site.risks("caller")
    assert cause in risk


def test_thousands_of_paths_neither_fill_the_table_nor_displace_a_frequent_route():
    table = {"frequent": traffic.CallCount(2)}
    for number in range(3_000):
        traffic.add_calls(table, str(number), traffic.CallCount(1, number))
    assert len(table) <= traffic.ROUTES_MAX + 1 and "frequent" in table
    assert sum(each.count for each in table.values()) == 3_002


@pytest.mark.slow
@pytest.mark.parametrize("roles", [(), ("agent",), ("developer",), ("service",)])
async def test_exactly_the_callers_that_the_routes_refuse_are_predicted(site, roles):
    site.configure(access=BearerAccessConfig(anonymous=frozenset(roles)))
    site.switch("legacy")
    denied = set()
    for route in build_whoosh_routes():
        if (route.method, route.path) in UNSERVED_ROUTES or route.path.endswith(("github", "gitlab")):
            continue
        path = route.path.format(id="x", agent="x")
        site.documents.setdefault(path.removeprefix("/api/v1/"), {})
        for headers in ({}, {"X-Swoosh-Answered-By": "swoosh"}):
            async with site.ask.session.request(route.method, site.ask.base + path, json={}, headers=headers) as reply:
                if reply.status in (401, 403):
                    denied.add(f"SWOOSH refuses {route.method} {route.path}")
    predicted = [each for each in await site.risks("caller") if "one of the roles" in each or "signature" in each]
    assert {each.partition(":")[0] for each in predicted} == denied


async def test_an_issue_that_would_be_refused_for_its_labels_is_predicted(site):
    site.configure(access=BearerAccessConfig(anonymous=frozenset({"service"})))
    site.switch("legacy")
    site.documents.setdefault("tasks/ingest", {})
    await site.ask.session.post(f"{site.ask.base}/api/v1/tasks/ingest", json={"title": "A", "labels": ["x" * 129]})
    assert "labels: a text has 129 characters" in str(await site.risks("caller"))


async def test_a_missing_helper_role_file_setting_and_node_are_named(site):
    site.configure(profiles={})
    output = await site.run("rollout", "status")
    for text in ("start `swoosh helper`", "`core: true`", '"council_review"', "whoosh.discover", "calls on n2, n3"):
        assert text in output
    async with site.ask.session.get(f"{site.ask.base}/watch?project=*"):
        assert await site.risks("helper") == []


async def test_work_that_reaches_whoosh_past_the_nodes_is_named(pair):
    pair.post("/api/v1/projects", ATLAS)
    await pair.rounds()
    assert not list(retirement.find_comparison_risks(pair.record))
    pair.post("/api/v1/tasks/ingest", {"project_id": "atlas", "issue": issue(1)}, copied=False)
    await pair.rounds(10)
    [risk] = retirement.find_comparison_risks(pair.record)
    assert "has changed atlas" in risk.problem and "saw no request to WHOOSH" in risk.problem
    assert risk.advice.startswith("see `swoosh shadow report`")
