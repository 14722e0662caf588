"""`swoosh golden`, `swoosh shadow replay` and `swoosh whoosh` with the simulated WHOOSH."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web
from click.testing import CliRunner, Result

from cluster.agents.plans.brief import parse_brief_plan
from cluster.cli import main
from cluster.common import derived_ids
from cluster.from_whoosh import golden
from cluster.from_whoosh.simulated import SimulatedWhoosh, WhooshFaultSettings, build_whoosh_app
from cluster.from_whoosh.simulated_records import WhooshDatabase, WhooshWriteRequest
from cluster.providers.whoosh_settings import WhooshSettings as Settings
from cluster.runtime.clock import SystemClock
from cluster.security.bearer_tokens import BearerAccessConfig
from swoosh import limits
from tests.from_whoosh.conftest import ATLAS, issue
from tests.helpers.common import web as helper
from tests.helpers.core.removal import remove_on_node
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode

CLAIM = WhooshWriteRequest("role", "atlas", {"agent_id": "ada", "role_name": "lead"})


class Legacy:
    """A WHOOSH with one project, and a terminal."""

    def __init__(self, url: str, whoosh: SimulatedWhoosh) -> None:
        self.url = url
        self.whoosh = whoosh

    async def run(self, *arguments: str | Path) -> Result:
        return await asyncio.to_thread(CliRunner().invoke, main, [str(each) for each in arguments])

    def create(self, name: str, *titles: str, **said: str) -> None:
        """Create a project with open tasks."""
        issues = [
            WhooshWriteRequest("ingest", name, {"issue": {"number": at, "title": each}})
            for at, each in enumerate(titles, 1)
        ]
        for event in (WhooshWriteRequest("project", name, said), *issues):
            assert self.whoosh.apply_request_with_next_fault(event).status < 300

    @property
    def projects(self) -> list[str]:
        return [row["id"] for row in self.whoosh.records.query_rows("SELECT id FROM projects ORDER BY id")]

    @property
    def tasks(self) -> list[str]:
        return [row["id"] for row in self.whoosh.records.read_tasks("")]


@asynccontextmanager
async def served(*middlewares: Any) -> AsyncIterator[Legacy]:
    whoosh = SimulatedWhoosh(WhooshDatabase(":memory:", ("lead",)), WhooshFaultSettings(), SystemClock())
    app = build_whoosh_app(whoosh, SystemClock())
    app.middlewares.extend(middlewares)
    async with helper.served(app) as url:
        yield Legacy(url, whoosh)


@pytest.fixture
async def legacy() -> AsyncIterator[Legacy]:
    async with served() as made:
        made.whoosh.apply_request_with_next_fault(WhooshWriteRequest("project", "atlas", {}))
        yield made


async def test_a_capture_shows_what_changed_since(legacy: Legacy, tmp_path: Path) -> None:
    file = tmp_path / "whoosh.jsonl"
    mask = tmp_path / "mask.json"
    for _ in range(2):  # the second run replaces the file of the first
        assert (await legacy.run("golden", "capture", legacy.url, file)).exit_code == 0
    nowhere = await legacy.run("golden", "capture", legacy.url, tmp_path / "new" / "whoosh.jsonl")
    assert nowhere.exit_code == 2 and "make it first" in nowhere.stderr, "it says so before it asks"
    assert (await legacy.run("golden", "compare", file, legacy.url)).exit_code == 0
    legacy.whoosh.apply_request_with_next_fault(CLAIM)
    changed = await legacy.run("golden", "compare", file, legacy.url)
    assert changed.exit_code == 1 and "/api/v1/councils/atlas" in changed.stdout
    mask.write_text('{"*agent_id": ["core_roles.agent_id"], "status": ["status"]}')
    hidden = await legacy.run("golden", "compare", file, legacy.url, "--mask", f"@{mask}")
    assert hidden.exit_code == 1 and "also hides members.agent_id" in hidden.stderr


async def test_a_file_of_requests_is_compared_without_a_cluster(legacy: Legacy, tmp_path: Path) -> None:
    legacy.whoosh.apply_request_with_next_fault(CLAIM)
    requests = [
        {"method": "POST", "path": "/api/v1/projects", "body": json.dumps({"id": "atlas", "core_roles": ["lead"]})},
        {"method": "POST", "path": "/api/v1/councils/atlas/claims", "body": json.dumps(CLAIM.said)},
        {"method": "POST", "path": "/api/v1/scaling", "body": "{}"},
    ]
    file = tmp_path / "requests.jsonl"
    for count, differences in ((3, 0), (1, 1)):
        file.write_text("".join(json.dumps(each) + "\n" for each in requests[:count]))
        done = await legacy.run("shadow", "replay", file, legacy.url, "-o", "json")
        assert done.exit_code == 0, done.output
        council = json.loads(done.stdout)["summary"]["council"]
        assert (council["compared"], council["differences"]) == (min(count, 2), differences)
    legacy.create("lyra", "Draw")
    legacy.whoosh.records.database.execute("UPDATE tasks SET status = 'pending'")
    assert "'pending' is unknown" in (await legacy.run("shadow", "replay", file, legacy.url)).stderr
    assert (await legacy.run("shadow", "replay", file, legacy.url, "--task-status", "pending=open")).exit_code == 0


async def test_what_whoosh_holds_is_imported_once_and_handed_back(legacy: Legacy, tmp_path: Path) -> None:
    """Both sides speak WHOOSH's protocol, so a second simulated WHOOSH takes the place of the cluster."""
    changes = (
        CLAIM,
        WhooshWriteRequest("ingest", "atlas", {"issue": {"number": 1, "title": "Write it"}}),
        WhooshWriteRequest(
            "ingest", "atlas", {"issue": {"number": 2, "title": "Read it", "url": "https://git.example/2"}}
        ),
        WhooshWriteRequest("claim", "atlas.2", {"agent_id": "ada"}),
        WhooshWriteRequest("complete", "atlas.2", {"agent_id": "ada", "artifacts": ["ucxl://a:b@c:d/*^/"]}),
        WhooshWriteRequest("register", "", {"agent_id": "bo"}),
    )
    assert [legacy.whoosh.apply_request_with_next_fault(change).status for change in changes] == [
        201,
        200,
        200,
        200,
        200,
        201,
    ]
    async with served() as other:
        command = ("whoosh", "import", legacy.url, "--endpoint", other.url, "--briefs", tmp_path, "-o", "json")
        shown = json.loads((await legacy.run(*command, "--dry-run")).stdout)
        assert [row["what"] for row in shown] == ["agent ada", "agent bo", "project", "role lead", "task atlas.1"]
        assert other.whoosh.records.read_project("atlas").status == 404 and not list(tmp_path.iterdir())

        for left in (5, 1):
            done = await legacy.run(*command)
            rows = json.loads(done.stdout)
            assert done.exit_code == 0 and len(rows) == left
            assert rows[-1]["result"] == "for an operator"
        assert (tmp_path / "atlas.md").read_text() == "# atlas\n\n- [ ] Write it {#1}\n"
        (tmp_path / "atlas.md").write_text("# mine\n")
        assert f"{tmp_path / 'atlas.md'} is left as it is" in (await legacy.run(*command)).stderr
        assert (tmp_path / "atlas.md").read_text() == "# mine\n"
        assert other.whoosh.records.read_council("atlas").document["members"] == [
            {"role_name": "lead", "agent_id": "ada"}
        ]

        back = ("whoosh", "hand-back", other.url, "--endpoint", legacy.url)
        assert (await legacy.run(*back)).exit_code == 0
        for name in ("atlas.1", "atlas.2"):
            ours, theirs = (side.whoosh.records.read_task(name).document for side in (legacy, other))
            assert theirs == ours
        assert "nothing is missing" in (await legacy.run(*back)).stderr


@web.middleware
async def as_small_as_a_node_takes(request: web.Request, handler: Any) -> web.StreamResponse:
    """Refuse the bodies that are too large for a node."""
    if len(await request.read()) > limits.BODY_BYTES_MAX:
        return web.json_response({"error": "too large"}, status=413)
    answer: web.StreamResponse = await handler(request)
    return answer


NAMES = ("acme/web", "../outside", "Über uns", "Cafe\u0301", "x" * 300)


@pytest.mark.extended
async def test_any_name_and_text_is_moved_there_and_back_whole(legacy: Legacy, tmp_path: Path) -> None:
    """WHOOSH's ids hold any characters; the cluster's id names the file of a brief, and both ids one project."""
    folder = tmp_path / "briefs"
    for name in NAMES:
        legacy.create(name, "Close <!-- the comment", "Read\nit", project_brief="界" * 60_000, repository="https://r")
        assert legacy.whoosh.apply_request_with_next_fault(CLAIM._replace(subject=name)).status == 201
    async with served(as_small_as_a_node_takes) as cluster:
        command = ("whoosh", "import", legacy.url, "--endpoint", cluster.url, "--briefs", folder, "-o", "json")
        done = await legacy.run(*command)
        assert done.exit_code == 0, done.output
        ids = sorted(map(derived_ids.derive_project_id, NAMES))
        assert cluster.projects == sorted(["atlas", *ids])
        assert sorted(each.name for each in folder.iterdir()) == [f"{each}.md" for each in ids]
        assert [each.name for each in tmp_path.iterdir()] == ["briefs"]
        for each in ids:
            council = cluster.whoosh.records.read_council(each).document
            assert (council["project_brief"], council["repository"]) == ("界" * 60_000, "https://r")
            assert council["members"] == [{"role_name": "lead", "agent_id": "ada"}]
            plan = parse_brief_plan((folder / f"{each}.md").read_text()).tasks
            assert plan == {"1": "Close &lt;!-- the comment", "2": "Read it"}
            cluster.whoosh.apply_request_with_next_fault(
                WhooshWriteRequest("ingest", each, {"issue": {"number": 1, "title": "Close <!-- the comment"}})
            )
            cluster.whoosh.apply_request_with_next_fault(WhooshWriteRequest("claim", f"{each}.1", {"agent_id": "ada"}))
        again = json.loads((await legacy.run(*command)).stdout)
        assert {row["what"].rpartition(".")[2] for row in again} == {"2"}, "only the task without a plan is left"

        held = (legacy.projects, legacy.tasks)
        back = ("whoosh", "hand-back", legacy.url, "--endpoint", cluster.url)
        assert (await legacy.run(*back)).exit_code == 0
        assert (legacy.projects, legacy.tasks) == held, "nothing is there twice"
        assert {legacy.whoosh.records.read_task(f"{name}.1").document["claimed_by"] for name in NAMES} == {"ada"}
        assert "nothing is missing" in (await legacy.run(*back)).stderr


async def test_a_task_is_found_under_the_name_that_the_plan_gave_it(legacy: Legacy) -> None:
    legacy.whoosh.apply_request_with_next_fault(
        WhooshWriteRequest("ingest", "atlas", {"issue": {"number": "Draw {a} Map", "title": "Draw"}})
    )
    async with served() as cluster:
        cluster.create("atlas")
        cluster.whoosh.apply_request_with_next_fault(
            WhooshWriteRequest("ingest", "atlas", {"issue": {"number": "draw-a-map", "title": "Draw"}})
        )
        for command in ("import", "hand-back"):
            done = await legacy.run("whoosh", command, legacy.url, "--endpoint", cluster.url)
            assert "nothing is missing" in done.stderr, done.output


def limiting(count: int, *, wait: str) -> Any:
    """Refuse each request after so many with 429, once if the caller may try again."""
    asked = 0

    @web.middleware
    async def limit(request: web.Request, handler: Any) -> web.StreamResponse:
        nonlocal asked
        asked += 1
        if asked > count and (wait != "0.01" or asked % 2):
            return web.json_response({"error": "too many"}, status=429, headers={"Retry-After": wait})
        answer: web.StreamResponse = await handler(request)
        return answer

    return limit


@asynccontextmanager
async def open_node() -> AsyncIterator[tuple[str, UnreplicatedNode]]:
    """A node that lets everybody use WHOOSH's routes."""
    node = UnreplicatedNode(
        whoosh=Settings(
            rate_per_minute=0, access=BearerAccessConfig(anonymous=frozenset({"service", "agent", "developer"}))
        )
    )
    async with listening(node) as url:
        yield url, node


@asynccontextmanager
async def node_with_atlas(**said: Any) -> AsyncIterator[tuple[str, UnreplicatedNode, aiohttp.ClientSession]]:
    async with open_node() as (url, node), aiohttp.ClientSession(f"{url}/api/v1/", raise_for_status=True) as session:
        await session.post("projects", json=ATLAS | said)
        node.grant_license("atlas")
        yield url, node, session


def contents(tasks: list[dict[str, Any]]) -> list[tuple[Any, ...]]:
    fields = ("issue_url", "title", "description", "labels", "priority", "status", "claimed_by", "result")
    return sorted((tuple(task[field] for field in fields) for task in tasks), key=str)


async def listed(session: aiohttp.ClientSession) -> Any:
    return (await (await session.get("tasks?limit=500")).json())["tasks"]


@pytest.mark.system
async def test_300_issues_are_imported_and_handed_back_whole(legacy: Legacy, tmp_path: Path) -> None:
    for number in range(300):
        legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("ingest", "atlas", {"issue": issue(number)}))
    for number in range(0, 300, 30):
        legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("claim", f"atlas.{number}", {"agent_id": "ada"}))
    for number in range(0, 300, 60):
        legacy.whoosh.apply_request_with_next_fault(
            WhooshWriteRequest("complete", f"atlas.{number}", {"agent_id": "ada", "result": f"Did {number}."})
        )
    async with node_with_atlas() as (url, _, session), served() as empty:
        await session.post("tasks/ingest", json={"project_id": "atlas", "issue": issue(60)})
        command = ("whoosh", "import", legacy.url, "--endpoint", url)
        done = await legacy.run(*command)
        assert done.exit_code == 0, done.output
        assert contents(await listed(session)) == contents(legacy.whoosh.records.read_tasks(""))
        assert "nothing is missing" in (await legacy.run(*command, "--briefs", tmp_path)).stderr
        assert not list(tmp_path.iterdir()), "a task on the board is not planned as well"

        await session.post("tasks/ingest", json={"project_id": "atlas", "issue": issue(300)})
        for number in (30, 299, 300):
            for step in ("claim", "complete"):
                await session.post(f"tasks/atlas.issue-{number}/{step}", json={"agent_id": "ada", "result": "Later."})
        ours = contents(await listed(session))
        assert len(ours) == 301
        for whoosh in (legacy, empty):
            back = ("whoosh", "hand-back", whoosh.url, "--endpoint", url)
            assert (await legacy.run(*back)).exit_code == 0
            assert contents(whoosh.whoosh.records.read_tasks("")) == ours
            assert "nothing is missing" in (await legacy.run(*back)).stderr


@pytest.mark.slow
async def test_a_projects_tasks_are_imported_one_after_the_other_in_their_order(legacy: Legacy) -> None:
    for number in range(1, 6):
        legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("ingest", "atlas", {"issue": issue(number)}))

    @web.middleware
    async def delay_early_issues(request: web.Request, handler: Any) -> web.StreamResponse:
        if request.path.endswith("/ingest"):
            await asyncio.sleep(0.02 * (5 - int((await request.json())["issue"]["number"])))
        return await handler(request)

    async with served(delay_early_issues) as other:
        assert (await legacy.run("whoosh", "import", legacy.url, "--endpoint", other.url)).exit_code == 0
        added = other.whoosh.records.query_rows("SELECT id FROM tasks ORDER BY rowid")
        assert [row["id"] for row in added] == legacy.tasks


@pytest.mark.slow
async def test_tasks_that_share_a_number_or_a_title_are_each_imported_once(legacy: Legacy) -> None:
    issues = [issue(7), {"url": "https://git.example/other/issues/7"}, {}, {}]
    for number, each in zip("abcd", issues, strict=True):
        legacy.whoosh.apply_request_with_next_fault(
            WhooshWriteRequest("ingest", "atlas", {"issue": each | {"number": number, "title": "Update"}})
        )
    legacy.whoosh.records.database.execute("UPDATE tasks SET status = 'completed' WHERE id = 'atlas.d'")
    async with node_with_atlas() as (url, _, session):
        assert (await legacy.run("whoosh", "import", legacy.url, "--endpoint", url)).exit_code == 0
        assert sorted(task["status"] for task in await listed(session)) == ["completed", "open", "open", "open"]
        for command in ("import", "hand-back"):
            assert "task" not in (await legacy.run("whoosh", command, legacy.url, "--endpoint", url)).stdout


async def test_a_long_issue_and_a_lone_surrogate_are_imported_once() -> None:
    @web.middleware
    async def with_lone_surrogate(request: web.Request, handler: Any) -> web.StreamResponse:
        answer = await handler(request)
        answer.body = answer.body.replace(b"HALF", rb"\ud83d \\ud83d \ud83d\ude00")
        return answer

    long = issue(1) | {"body": "Журнал. " * 50_000}
    async with served(with_lone_surrogate) as legacy, node_with_atlas() as (url, _, session):
        legacy.create("atlas")
        for each in (long, issue(2) | {"title": "HALF"}, {"number": 3, "title": "long " * 1_000}):
            legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("ingest", "atlas", {"issue": each}))
        command = ("whoosh", "import", legacy.url, "--endpoint", url)
        assert (await legacy.run(*command)).exit_code == 0
        cut, broken, titled = await listed(session)
        assert cut["description"].startswith(long["body"][:65_000])
        assert cut["description"].endswith(f"The rest is in {long['html_url']}")
        assert broken["title"] == "\N{REPLACEMENT CHARACTER} \\ud83d \N{GRINNING FACE}"
        assert titled["description"] == ("long " * 1_000).strip()
        assert "nothing is missing" in (await legacy.run(*command)).stderr


@pytest.mark.slow
async def test_a_removed_task_is_not_imported_again_and_a_hand_back_warns_of_it(legacy: Legacy) -> None:
    legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("ingest", "atlas", {"issue": issue(1)}))
    for step in ("claim", "complete"):
        legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest(step, "atlas.1", {"agent_id": "ada"}))
    async with node_with_atlas() as (url, node, session):
        command = ("whoosh", "import", legacy.url, "--endpoint", url)
        await legacy.run(*command)
        assert remove_on_node(node, "atlas") == ["issue-1"]
        assert ((await legacy.run(*command)).exit_code, await listed(session)) == (0, [])
        back = await legacy.run("whoosh", "hand-back", legacy.url, "--endpoint", url)
        assert back.exit_code == 0 and "are not handed back: 1." in back.stderr


@pytest.mark.slow
async def test_issues_that_an_earlier_release_stored_as_sources_become_tasks_once(legacy: Legacy) -> None:
    only_source, with_task, dropped, at_whoosh = (issue(number)["html_url"] for number in (1, 2, 3, 4))
    foreign = "https://git.example/api-2/issues/1"
    no_issues = [ATLAS["repository"], "https://git.example/api-2", "https://docs.example/guide"]
    legacy.whoosh.apply_request_with_next_fault(WhooshWriteRequest("ingest", "atlas", {"issue": issue(4)}))
    async with node_with_atlas() as (url, node, session):
        sources = [only_source, with_task, dropped, at_whoosh, foreign, *no_issues]
        for said in ({"sources": sources}, {"issue": issue(2)}, {"issue": issue(3)}):
            await session.post("tasks/ingest", json={"project_id": "atlas", **said})
        node.does("atlas", "TASK_DROPPED", {"task": "issue-3", "reason": "nobody needs it"})
        back = ("whoosh", "hand-back", legacy.url, "--endpoint", url)
        assert (await legacy.run(*back)).exit_code == 0
        theirs = [task["issue_url"] for task in legacy.whoosh.records.read_tasks("")]
        assert theirs == [only_source, with_task, at_whoosh, foreign]
        assert (await legacy.run("whoosh", "import", legacy.url, "--endpoint", url)).exit_code == 0
        assert sorted(task["issue_url"] for task in await listed(session)) == sorted([*theirs, dropped])
        assert "nothing is missing" in (await legacy.run(*back)).stderr


async def test_a_project_keeps_its_name_and_the_skills_of_its_roles(legacy: Legacy) -> None:
    described = {"project_name": "Atlas Three", "core_roles": [{"role_name": "lead", "required_skills": ["gis"]}]}
    async with node_with_atlas(**described) as (source, other, _), open_node() as (url, node):
        other.machine.cluster_id = "another-cluster"  # all test nodes have the same id
        assert (await legacy.run("whoosh", "import", source, "--endpoint", url)).exit_code == 0
    formation = node.machine.project("atlas").regions.meta.formation
    assert (formation.project_name, formation.descriptions[0].skills) == ("Atlas Three", ("gis",))


async def test_a_move_waits_as_long_as_the_other_side_asks(legacy: Legacy) -> None:
    legacy.create("beta")
    async with served(limiting(4, wait="0.01")) as cluster:
        done = await legacy.run("whoosh", "import", legacy.url, "--endpoint", cluster.url)
        assert done.exit_code == 0, done.output
        assert cluster.projects == ["atlas", "beta"]
        assert done.stderr.count("limits the number of requests") == 1


async def test_a_move_that_fails_shows_what_was_done_and_who_refused(legacy: Legacy) -> None:
    async with served(limiting(5, wait="3600")) as cluster:  # the cluster's id, three lists, and the new project
        done = await legacy.run("whoosh", "import", legacy.url, "--endpoint", cluster.url, "-o", "json")
        assert done.exit_code == 1 and cluster.projects == ["atlas"]
        assert [(row["what"], row["result"]) for row in json.loads(done.stdout)] == [("project", "done")]
        assert f"the cluster at {cluster.url}: GET /api/v1/agents" in done.stderr and "429" in done.stderr


@pytest.mark.parametrize("command", ["import", "hand-back"])
@pytest.mark.parametrize("status", [401, 403])
async def test_a_move_names_the_option_for_a_missing_token(legacy: Legacy, command: str, status: int) -> None:
    @web.middleware
    async def deny(request: web.Request, handler: Any) -> web.StreamResponse:
        return web.json_response({"error": "denied"}, status=status)

    async with served(deny) as closed:
        at_cluster = await legacy.run("whoosh", command, legacy.url, "--endpoint", closed.url)
        at_whoosh = await legacy.run("whoosh", command, closed.url, "--endpoint", legacy.url)
    assert at_cluster.exit_code == 1 and "the role admin with --token-file" in at_cluster.stderr
    assert at_whoosh.exit_code == 1 and "WHOOSH accepts with --whoosh-token-file" in at_whoosh.stderr


async def test_a_capture_holds_no_refusal_of_too_many_requests(tmp_path: Path) -> None:
    async with served(limiting(1, wait="0.01")) as whoosh:
        whoosh.create("atlas")
        assert (await whoosh.run("golden", "capture", whoosh.url, tmp_path / "whoosh.jsonl")).exit_code == 0
        answers = golden.parse_exchanges((tmp_path / "whoosh.jsonl").read_text())
        assert {each.status for each in answers} == {200} and len(answers) > 4


async def test_a_node_that_passes_calls_on_is_compared_by_its_own_answers(legacy: Legacy, tmp_path: Path) -> None:
    @web.middleware
    async def pass_on(request: web.Request, handler: Any) -> web.StreamResponse:
        """Give the answers of WHOOSH, as a node does, unless the caller wants those of the node."""
        if request.headers.get("X-Swoosh-Answered-By") == "swoosh":
            return web.json_response({"by": "swoosh"})
        answer: web.StreamResponse = await handler(request)
        return answer

    file = tmp_path / "whoosh.jsonl"
    async with served(pass_on) as cluster:
        assert (await legacy.run("golden", "capture", cluster.url, file)).exit_code == 0
        assert "swoosh" not in file.read_text()
        done = await legacy.run("golden", "compare", file, cluster.url)
        assert done.exit_code == 1 and "4 of 4 responses differ" in done.stderr
