"""A request to any of WHOOSH's routes is refused and changes nothing, or its fields read back, also after a restart."""

import asyncio
import json
from collections.abc import Callable
from typing import NamedTuple

import pytest
from hypothesis import HealthCheck, Phase, given, note, settings
from hypothesis import strategies as st

from cluster.http.whoosh import build_whoosh_routes
from cluster.http.whoosh.unserved import UNSERVED_ROUTES
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.whoosh_settings import WhooshSettings
from swoosh import limits
from tests.helpers.node.council_node import CouncilNode, requests_never_wait  # noqa: F401
from tests.helpers.node.unreplicated_node import KEYS
from tests.helpers.standins.issues import SECRET_KEYS, Issue, delivery
from tests.http.conftest import serving
from tests.http.generated_requests import (
    assert_exact,
    assert_same_text,
    assert_same_texts,
    bodies,
    lists_of,
    long_texts,
    objects,
    protect,
    rarely,
    results,
    short_texts,
    texts,
    trim,
    words,
)
from tests.http.webhook_site import FORGES

ADA = {"agent_id": st.just("ada")}
PLANNED, ON_BOARD = "atlas.index", "atlas.issue-1"


class Case(NamedTuple):
    """Describes the requests to one route. ``prepare`` runs before each, and ``check`` after each that got a 2xx."""

    route: str
    target: str
    requests: st.SearchStrategy
    check: Callable
    prepare: Callable | None = None
    encode: Callable = lambda said, number: (json.dumps(said).encode(), {})


async def read(ask, path):
    reply = await ask.get(f"/api/v1/{path}", checked=False)
    assert reply.status == 200, reply.text
    return reply.body


async def send(ask, path, **said):
    return await ask.post(f"/api/v1/{path}", said, checked=False)


# --- projects and councils --------------------------------------------------------------------------------------------

roles = bodies({"role_name": words}, agent_name=texts, description=texts, required_skills=lists_of(texts))
council_fields = {
    "project_name": texts,
    "project_brief": texts,
    "repository": texts,
    "optional_roles": st.lists(roles.map(lambda role: role | {"role_name": f"o{role['role_name']}"}), max_size=2),
    "formation_deadline": rarely(texts, st.just("2199-01-05T12:30:00.000+00:00")),
}
council_requests = bodies(
    {"project_id": st.just("lyra"), "core_roles": st.lists(roles, min_size=1, max_size=2)}, **council_fields
)


async def check_council(ask, said):
    project = await read(ask, "councils/lyra")
    shown = project | project.get("requested", {})
    for field in ("project_name", "project_brief", "repository", "formation_deadline"):
        if field in said:
            assert_same_text(shown[field], said[field])
    for field in ("core_roles", "optional_roles"):
        rows = {row["role_name"]: row for row in shown[field]}
        assert rows.keys() == {role["role_name"] for role in said.get(field, ())}
        for role in said.get(field, ()):
            for name, value in role.items():
                (assert_same_texts if name == "required_skills" else assert_same_text)(
                    rows[role["role_name"]][name], value
                )


async def license_council(node, ask):
    if node.machine.has_project("lyra") and node.machine.project("lyra").regions.lifecycle.phase == "BOOT":
        node.grant_license("lyra")


async def open_election(node, ask):
    if not node.machine.has_project("lyra"):
        await send(ask, "projects", project_id="lyra", core_roles=["lead"])
        node.grant_license("lyra")
        opened = await send(ask, "opportunities/council", project_id="lyra", core_roles=["lead", "dev"])
        assert opened.status == 200, opened.text


role_claims = bodies(
    {"agent_id": st.sampled_from(["cy", "di"]), "role_name": rarely(texts, st.sampled_from(["lead", "dev"]))},
    endpoint=rarely(texts, words.map("http://{}:8080".format)),
)


async def check_role_claim(ask, said):
    holders = {row["role_name"]: row["agent_id"] for row in (await read(ask, "councils/lyra"))["core_roles"]}
    assert holders[said["role_name"]] == said["agent_id"]
    if "endpoint" in said:
        assert (await read_agent(ask, said["agent_id"]))["endpoint"] == said["endpoint"]


# --- agents -----------------------------------------------------------------------------------------------------------

registrations = bodies(
    ADA, agent_name=texts, capabilities=lists_of(texts), endpoint=texts, multiaddrs=lists_of(texts), status=texts
)


async def read_agent(ask, agent):
    [row] = [each for each in (await read(ask, "agents"))["agents"] if each["agent_id"] == agent]
    [peer] = [each for each in (await read(ask, "topology"))["nodes"] if each["agent_id"] == agent]
    return {**peer, **row, "agent_name": row["name"]}


async def check_agent(ask, said):
    shown = await read_agent(ask, "ada")
    for field, value in said.items():
        (assert_same_texts if isinstance(value, list) else assert_same_text)(shown[field], value)


async def register(node, ask):
    if not (await read(ask, "agents"))["agents"]:
        await send(ask, "agents/register", agent_id="ada")


# --- results ----------------------------------------------------------------------------------------------------------

artifacts = lists_of(words.map("ucxl://{}".format) | short_texts | rarely(long_texts, objects))
completions = bodies(
    ADA,
    status=st.sampled_from(["completed", "failed", "released"]),
    result=results,
    summary=results,
    error=short_texts | long_texts,
    artifacts=artifacts,
    ucxl_address=short_texts,
)
reviews = bodies(
    {"agent_id": st.just("bo"), "verdict": st.sampled_from(["approve", "reject"])}, reason=results, comment=texts
)
submissions = bodies({**ADA, "artifacts": artifacts}, result=results, summary=results, ucxl_address=short_texts)


def assert_has_texts(main, details, said, fields):
    """One of the fields is the main text, and each other one is among the details."""
    sent = [field for field in fields if field in said]
    assert len(set(sent) - details.keys()) == min(len(sent), 1)
    for field in sent:
        assert_exact(details.get(field, main), said[field])


def assert_has_result(shown, main, said):
    is_completed = main == "result"
    assert_has_texts(shown[main], shown["details"], said, ("result", "summary", *(() if is_completed else ["error"])))
    if is_completed and "error" in said:
        assert_exact(shown["details"]["error"], said["error"])
    if "artifacts" in said:
        assert shown["artifacts"] == protect(said["artifacts"])
    if "ucxl_address" in said:
        assert_exact(shown["details"].get("ucxl_address") or shown["artifacts"][0], said["ucxl_address"])


def list_task_cases(task):
    async def claim(node, ask):
        await send(ask, f"tasks/{task}/claim", agent_id="ada")

    async def complete(node, ask):
        if (await read(ask, f"tasks/{task}"))["status"] == "open":
            await claim(node, ask)
            await send(ask, f"tasks/{task}/complete", agent_id="ada", result=f"Step {node.machine.position.index}")
            if task == PLANNED:
                node.open_review()

    async def check_claim(ask, said):
        assert_same_text((await read(ask, f"tasks/{task}"))["claimed_by"], said["agent_id"])

    async def check_completion(ask, said):
        is_completed = said.get("status", "failed" if "error" in said else "completed") == "completed"
        shown = await read(ask, f"tasks/{task}")
        assert (shown["status"] == "completed") == is_completed
        assert_has_result(shown, "result" if is_completed else "reason", said)

    async def check_review(ask, said):
        [shown] = (await read(ask, f"tasks/{task}"))["reviews"]
        assert (shown["agent_id"], shown["verdict"]) == ("bo", said["verdict"])
        assert_has_texts(shown["reason"], shown["details"], said, ("reason", "comment"))

    return [
        Case(
            "/api/v1/tasks/{id}/claim",
            task,
            bodies({"agent_id": rarely(texts, st.sampled_from(["ada", "bo"]))}),
            check_claim,
        ),
        Case("/api/v1/tasks/{id}/complete", task, completions, check_completion, claim),
        Case("/api/v1/tasks/{id}/review", task, reviews, check_review, complete),
    ]


async def check_submission(ask, said):
    listed = (await read(ask, "councils/atlas/artifacts"))["submissions"]
    [shown] = [each for each in listed if each["artifacts"] == protect(said["artifacts"])]
    assert_has_result(shown, "result", said)


# --- issues -----------------------------------------------------------------------------------------------------------

issue_texts = rarely(long_texts, short_texts)
ingestions = bodies(
    {
        "project_id": st.just("atlas"),
        "issue": bodies(
            {"number": st.just(12), "title": texts},
            html_url=st.just("https://git.example/atlas/issues/12"),
            body=texts,
            labels=lists_of(issue_texts),
            priority=texts,
        ),
    }
)
forge_issues = bodies({"title": issue_texts, "body": short_texts | long_texts, "labels": lists_of(issue_texts)})


async def check_issue(ask, issue, project="atlas"):
    """A text that is too long for a task may be cut, if the task says so."""
    shown = await read(ask, f"tasks/{project}.issue-12")
    title, text = shown["title"], shown["description"]
    sent_text = issue.get("body", "")
    if title.endswith("…") and len(issue["title"]) > limits.TEXT_CHARS_MAX:
        sent_text = f"{trim(protect(issue['title']))}\n\n{issue.get('body', '')}"
    else:
        assert_same_text(title, issue["title"])
    beginning, cut, _ = text.partition("\n\n[The text ends here")
    if cut and sent_text:
        assert len(beginning) > 50_000 and trim(protect(sent_text)).startswith(trim(beginning))
    elif "body" in issue:
        assert_same_text(text, sent_text)
    if "labels" in issue and not any("…" in each for each in shown["labels"]):
        assert_same_texts(shown["labels"], issue["labels"])
    for field, shown_as in (("priority", "priority"), ("html_url", "issue_url")):
        if field in issue:
            assert_same_text(shown[shown_as], issue[field])


def build_webhook_case(forge):
    def encode(said, number):
        issue = Issue(forge, "mona", "swoosh", *said["labels"], title=said["title"])
        issue.text, issue.changes = said["body"], number
        return delivery(forge, issue.edited("mona", said["body"]) if number else issue.opened())

    async def prepare(node, ask):
        if not node.machine.has_project(forge):
            node.begins(forge, repository=f"git@{forge}.example:chorus/atlas.git")

    async def check(ask, said):
        await check_issue(ask, said | {"labels": ["swoosh", *said["labels"]]}, forge)

    return Case(f"/webhooks/{forge}", "", forge_issues, check, prepare, encode)


CASES = [
    Case("/api/v1/projects", "", council_requests, check_council),
    Case("/api/v1/opportunities/council", "", council_requests, check_council, license_council),
    Case("/api/v1/councils/{id}/claims", "lyra", role_claims, check_role_claim, open_election),
    Case("/api/v1/agents/register", "", registrations, check_agent),
    Case("/api/v1/agents/{id}/status", "ada", bodies({"status": texts}), check_agent, register),
    *list_task_cases(PLANNED),
    *list_task_cases(ON_BOARD),
    Case("/api/v1/teams/{id}/submissions", "atlas", submissions, check_submission),
    Case("/api/v1/tasks/ingest", "", ingestions, lambda ask, said: check_issue(ask, said["issue"])),
    *map(build_webhook_case, FORGES),
]


def start_node():
    node = CouncilNode.seated()
    for name in ("ed", "eli"):
        identity = {"name": name, "principal": KEYS[name].principal, "roles": ["node", "elector"]}
        node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
    node.lock("index")
    node.step("TASKS_ADDED", {"tasks": [{"id": "issue-1", "title": "Draw the map"}]}, by="operator")
    return restart(node)


def restart(node):
    """Return a node that has nothing of ``node`` but its disk."""
    whoosh = WhooshSettings(access=node.whoosh.access, discover=("tasks.chorus:8080",), rate_per_minute=0)
    return CouncilNode(
        clock=node.clock, whoosh=whoosh, issues=IssueSettings(**SECRET_KEYS, authors=("mona",)), kv=node.store.kv
    )


async def observe(node, ask, case):
    """Return what a refused request must leave alone. It may still be a sign of life, or identify a repository."""
    projects = (node.machine.project(name).regions for name in node.machine.project_ids() if name != "@cluster")
    agents = (await read(ask, "agents"))["agents"] if "/agents/" in case.route else []
    reported = [agent | {"last_seen": None} for agent in agents]
    return [(each.meta.brief, each.council, each.execution, each.tasks.entries) for each in projects], reported


async def run_requests(case, requests):
    """Send the requests, and return how many were accepted."""
    node, accepted = start_node(), 0
    async with serving() as serve:
        ask = await serve(node)
        for number, said in enumerate(requests):
            node.clock.ms += 100
            if case.prepare:
                await case.prepare(node, ask)
            node.clock.ms += 100
            before = await observe(node, ask, case)
            body, headers = case.encode(said, number)
            reply = await ask.post(case.route.replace("{id}", case.target), body, headers=headers, checked=False)
            note(f"The response to request {number}: {reply.status} {reply.text}")
            assert reply.status < 500, reply.text
            if reply.status >= 400 or reply.body.get("duplicate"):
                assert await observe(node, ask, case) == before
            if reply.status < 300:
                accepted += 1
                await case.check(ask, said)
                node = restart(node)
                ask = await serve(node)
                await case.check(ask, said)
    return accepted


def test_every_route_that_changes_something_has_a_case():
    served = {each.path for each in build_whoosh_routes() if each.method == "POST"}
    assert {case.route for case in CASES} == served - {path for method, path in UNSERVED_ROUTES if method == "POST"}


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:Generating overly large repr")
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.route.replace("{id}", case.target))
def test_a_request_is_refused_or_reads_back(case):
    accepted = []

    # Each example starts nodes, so shrinking would take many minutes.
    @settings(
        max_examples=settings.default.max_examples // 10,
        phases=[Phase.generate],
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    @given(st.lists(case.requests, min_size=2, max_size=3))
    def check(requests):
        accepted.append(asyncio.run(run_requests(case, requests)))

    check()
    assert any(accepted), "a route that refuses everything would pass too"
