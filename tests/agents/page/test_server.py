"""The page server in this process, on the real statechart: who may use it, its actions, and what it passes on."""

import asyncio
import socket
from itertools import count
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from cluster.agents.actions.verdicts import COMMENTS_ONLY_REASON
from cluster.agents.adapters.events import MessageEvent
from cluster.agents.checks.output import get_check_output_path
from cluster.agents.page import checks, node_reads
from cluster.agents.page.address import get_page_token_path, load_or_create_token, read_stored_port, store_port
from cluster.agents.page.app import create_page_app
from cluster.agents.page.context import NAME_CACHE_SECONDS, PageContext
from cluster.agents.page.server import serve_page
from cluster.agents.policy.views.page_files import PAGE_FILE_HEADERS
from cluster.agents.policy.views.source import AgentActivity
from cluster.agents.workers.status import AgentStatus
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SeededEntropy
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Accepted, Board, Key
from swoosh.client.transport import ResponseLost
from swoosh.state import Budget, Choice, ProposedTask
from tests.helpers.agents.transcripts import write
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.secrets import A20
from tests.helpers.common.users import as_ordinary_user

COMMIT = "a" * 40
SECRET = f"ghp_{A20}{A20[:16]}"


class ServedPage:
    """A page server, a client with its token, and an agent on the same board."""

    def __init__(self, folder):
        self.world = World()
        self.home = RepositoryHome(folder, folder / "swoosh")
        self.logged = []
        self._keys = count()
        while self.world.regions.lifecycle.phase == "BOOT":
            self.world.others_act()
        self.world.busy = False
        self.home.store_cluster_membership(ClusterMembershipFile(("http://solo",), PROJECT), Key.generate())
        board = Board(sdk(self.world, "op", SeededEntropy(1)), PROJECT)
        self.page = PageContext(self.home, board, SystemClock(), self.logged.append)
        self.agent = Board(sdk(self.world, "alice", SeededEntropy(2)), PROJECT)

    def client(self):
        return TestClient(
            TestServer(create_page_app(self.page)),
            headers={"Authorization": f"Bearer {load_or_create_token(self.home)}"},
        )

    async def act(self, name, **body):
        answer = await self.http.post(f"/local/actions/{name}", json={"idem_key": f"key-{next(self._keys)}", **body})
        return answer.status, await answer.json()

    async def does(self, name, **body):
        status, answer = await self.act(name, **body)
        assert status == 200, answer
        return answer

    async def claimed(self):
        await self.does("add", title="Parser")
        assert isinstance(await self.agent.claim("parser", agent="ada", seconds=600), Accepted)

    async def submitted(self):
        await self.claimed()
        assert isinstance(await self.agent.done("parser", commit=COMMIT, branch="work"), Accepted)

    @property
    def tasks(self):
        return self.world.regions.tasks.entries


@pytest.fixture
async def site(tmp_path):
    made = ServedPage(tmp_path)
    async with made.client() as made.http:
        yield made


# --- goals ------------------------------------------------------------------------------------------------------------


async def test_an_edited_plan_is_validated_and_its_acceptance_names_the_proposal(site):
    goal = (await site.does("add-goal", text="Build a shop\nIt sells tea."))["task"]
    assert (await site.act("add-goal", text=" "))[0] == 400
    await site.agent.claim(goal, agent="ada", seconds=600)
    await site.agent.done(goal, evidence="plan:1", proposal=[ProposedTask("cart", "Cart")])
    circle = [{"id": "cart", "title": "Cart", "after": ["cart-2"]}, {"id": "", "title": "Cart", "after": ["cart"]}]
    shown = await (await site.http.post("/local/proposal", json={"tasks": circle})).json()
    assert (shown["graph"], shown["faults"]) == (None, ["tasks wait for each other: cart, cart-2"])
    basket = [{"id": "cart", "title": "Basket", "priority": 1}]
    for commit, tasks, why in (
        ("plan:1", [], "has no task"),
        ("plan:0", basket, "the work is plan:1"),
    ):
        status, answer = await site.act("accept-plan", task=goal, commit=commit, tasks=tasks)
        assert status == 409 and why in answer["error"] and "cart" not in site.tasks
    for _ in range(2):  # the first answer may have been lost
        await site.does("accept-plan", task=goal, commit="plan:1", tasks=basket, idem_key="once")
    assert (site.tasks["cart"].title, site.tasks["cart"].priority, site.tasks["cart"].part_of) == ("Basket", 1, goal)


async def test_a_task_gets_a_priority_and_labels_and_shows_which_agent_added_it(site):
    await site.does("add", title="Parser", priority=0, labels=["rust"])
    await site.does("edit", task="parser", priority=3, text="Fast")
    assert (site.tasks["parser"].priority, site.tasks["parser"].labels, site.tasks["parser"].text) == (
        3,
        ("rust",),
        "Fast",
    )
    await site.agent.add([{"id": "more", "title": "More"}])
    view = await (await site.http.get("/view/task?task=more")).json()
    assert view["added_by"] == "alice" and {"text": "Added by alice", "tone": "neutral"} in view["card"]["badges"]


# --- access -----------------------------------------------------------------------------------------------------------


async def test_without_the_token_only_the_files_of_the_page_are_served(site):
    for route in site.http.app.router.routes():
        path = route.resource.canonical.replace("{route}", "state").replace("{name}", "board")
        if route.method != "HEAD" and path != "/" and not path.startswith("/page/"):
            for shown in ("", "Bearer ", "Bearer é", f"Bearer {load_or_create_token(site.home)[:-1]}"):
                answer = await site.http.request(route.method, path, headers={"Authorization": shown})
                assert answer.status == 401 and "swoosh open" in (await answer.json())["error"], path
    for path, status in (("/", 200), ("/page/main.js", 200), ("/page/none.js", 404), ("/page/..%2Fpage.py", 401)):
        answer = await site.http.get(path, headers={"Authorization": ""})
        assert answer.status == status
        assert (
            status != 200 or answer.headers["Content-Security-Policy"] == PAGE_FILE_HEADERS["Content-Security-Policy"]
        )


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "localhost:9000", "Origin": "http://localhost:9000"}, 200),
        ({"Host": "example.org"}, 403),
        ({"Host": "localhost.example.org"}, 403),
        ({"Host": "localhost:9000", "Origin": "http://localhost:3000"}, 403),
        ({"Host": "localhost:900", "Origin": "http://localhost:9000"}, 403),
        ({"Host": "localhost:9000", "Origin": "http://localhost:900"}, 403),
        ({"Host": "localhost", "Origin": "http://localhost.example.org"}, 403),
        ({"Origin": "null"}, 403),
    ],
)
async def test_foreign_hosts_and_origins_are_refused_even_with_the_token(site, headers, status):
    assert (await site.http.get("/view/session", headers=headers)).status == status


@pytest.mark.needs_root
async def test_another_user_is_refused_even_with_the_token(site):
    with as_ordinary_user():
        theirs = socket.socket()
    theirs.connect((site.http.host, site.http.port))
    reader, writer = await asyncio.open_connection(sock=theirs)
    writer.write(
        f"GET / HTTP/1.0\r\nHost: localhost\r\nAuthorization: Bearer {load_or_create_token(site.home)}\r\n\r\n".encode()
    )
    answer = await reader.read()
    writer.close()
    assert b" 403 " in answer and b"Only the user who started" in answer


async def test_deleting_the_file_of_the_token_replaces_it_at_once(site):
    old = load_or_create_token(site.home)
    file = get_page_token_path(site.home)
    assert file.stat().st_mode & 0o777 == 0o600
    for spoil in (file.unlink, lambda: file.write_text("")):
        spoil()
        assert (await site.http.get("/view/session")).status == 401
        assert len(load_or_create_token(site.home)) == len(old) and load_or_create_token(site.home) != old


async def test_port_and_token_stay_until_another_program_has_the_port(tmp_path):
    home = ServedPage(tmp_path).home
    said = []

    async def start(wanted=None):
        async with serve_page(home, wanted, SystemClock(), said.append, said.append) as (_, port):
            assert read_stored_port(home) == port
            return port, load_or_create_token(home)

    first = await start()
    assert await start() == first and not said
    with socket.create_server(("127.0.0.1", 0)) as other:
        store_port(home, taken := other.getsockname()[1])
        with pytest.raises(OSError, match=f"cannot listen on port {taken}"):
            await start(taken)
        port, token = await start()
    assert port != taken and token != first[1]
    assert said == [f"Another program uses port {taken}, so the page has moved to port {port}, with a new token."]


async def test_a_fault_in_a_request_is_answered_and_logged(site, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(site.page.board, "snapshot", lambda: 1 / 0)
        answer = await site.http.get("/view/board")
    assert answer.status == 500 and "ZeroDivisionError" in (await answer.json())["error"]
    assert "Traceback" in site.logged[0]
    assert (await site.http.get("/view/board")).status == 200
    assert (await site.http.get("/view/task?task=none")).status == 404
    assert (await site.http.get("/view/board?limit=many")).status == 400


# --- actions ----------------------------------------------------------------------------------------------------------


async def test_a_task_is_added_and_steered_in_the_name_of_the_user(site):
    await site.claimed()
    assert (await site.does("add", title=" Write the docs ", text="All", after=["parser"]))["task"] == "write-the-docs"
    await site.does("edit", task="write-the-docs", title="Describe it")
    docs = site.tasks["write-the-docs"]
    assert (docs.title, docs.text, docs.after) == ("Describe it", "All", ("parser",))
    await site.does("message", task="parser", text="Keep the format")
    assert [(each.text, each.by) for each in site.tasks["parser"].messages] == [
        ("Keep the format", site.page.board.client.principal)
    ]
    await site.agent.request("parser", "permission", "Run make?", choices=[Choice("yes", "Allow")])
    await site.does("answer-request", task="parser", attempt=1, number=1, answer="yes")
    assert site.tasks["parser"].request.answer == "yes"
    for name, state in (("stop", "STUCK"), ("retry", "OPEN"), ("drop", "DROPPED")):
        await site.does(name, task="parser", reason="")
        assert site.tasks["parser"].state == state


async def test_the_agents_are_paused_and_get_budgets(site):
    await site.does("pause", now=True)
    assert site.world.regions.tasks.rules.paused.now
    await site.does("resume")
    assert (await site.does("budgets", task="5usd", day="2M"))["message"] == "The budgets are set."
    await site.does("budgets", task="")
    rules = site.world.regions.tasks.rules
    assert not rules.paused and not rules.task_budget and rules.day_budget == Budget(tokens=2_000_000)


async def test_a_verdict_counts_only_for_the_commit_on_the_screen_and_loses_no_comment(site):
    await site.submitted()
    status, answer = await site.act("approve", task="parser", commit="b" * 40)
    assert status == 409 and "the verdict is about bbbb" in answer["error"].lower()
    assert (await site.act("approve", task="parser", commit=""))[0] == 400
    comments = [{"file": "a.py", "line": 1, "text": "Why?"}]
    status, answer = await site.act("approve", task="parser", commit=COMMIT, comments=comments)
    assert status == 409 and "would be lost" in answer["error"]
    assert site.tasks["parser"].state == "DONE"
    await site.does("approve", task="parser", commit=COMMIT, reason="", comments=[])
    assert site.tasks["parser"].state == "ACCEPTED"


async def test_comments_need_no_reason_and_quote_no_secret(site):
    await site.submitted()
    assert await site.act("reject", task="parser", commit=COMMIT, reason=" ") == (
        400,
        {"error": "The reason is empty.", "code": "BAD_REQUEST"},
    )
    comment = {"file": "a.py", "line": 3, "text": "Remove this", "quote": f"key = '{SECRET}'", "removed": False}
    await site.does("reject", task="parser", commit=COMMIT, comments=[comment])
    (verdict,) = site.tasks["parser"].past_verdicts
    assert verdict.reason == COMMENTS_ONLY_REASON
    assert [(each.file, each.line, each.quote) for each in verdict.comments] == [("a.py", 3, "key = '[REDACTED]'")]


async def test_a_lost_answer_is_unknown_and_the_repetition_takes_no_second_step(site, monkeypatch):
    await site.claimed()
    answer_of = site.world.answer

    def lose(method, url, body):
        answer = answer_of(method, url, body)
        if method == "POST":
            raise ResponseLost("no answer")
        return answer

    with monkeypatch.context() as patch:
        patch.setattr(site.world, "answer", lose)
        status, answer = await site.act("message", task="parser", text="Hurry", idem_key="click")
    assert (status, answer["code"]) == (504, "OUTCOME_UNKNOWN")
    await site.does("message", task="parser", text="Hurry", idem_key="click")
    status, answer = await site.act("message", task="parser", text="Hurry up", idem_key="click")
    assert status == 409 and "earlier version" in answer["error"]
    assert len(site.tasks["parser"].messages) == 1


async def test_tasks_whose_titles_suggest_one_id_are_different_tasks(site):
    tasks = [{"title": "Support C++"}, {"title": "Support C#"}, {"title": "Support C++", "text": "In the parser"}]
    names = [(await site.does("add", **each))["task"] for each in tasks]
    assert (names[0], len(set(names))) == ("support-c", 3)


async def test_a_wrong_request_is_explained_and_takes_no_step(site):
    await site.does("add", title="Parser")
    for name, body, status, said in (
        ("add", {"title": "Parser"}, 409, "There already is a task parser"),
        ("add", {"title": " "}, 400, "The title is empty."),
        ("add", {"title": "Deploy", "after": ["none"]}, 409, "none"),
        ("add", {"title": "Deploy", "text": "x" * 500_000}, 400, "The description may have 65,536 characters"),
        ("add", {"title": "Deploy", "notes": "x"}, 400, "unknown field `notes`"),
        ("add", {"title": "Deploy", "idem_key": ""}, 400, "idem_key"),
        ("answer", {"task": "parser", "text": "Yes"}, 409, "parser"),
        ("answer-request", {"task": "parser", "attempt": 10**18, "number": 1, "answer": "a"}, 400, "not valid"),
        ("budgets", {"day": "5"}, 400, "needs a unit"),
        ("merge", {}, 404, "no such action"),
    ):
        found, answer = await site.act(name, **body)
        assert found == status and said in answer["error"], (name, found, answer)
    assert list(site.tasks) == ["parser"] and not site.logged


# --- transcripts ------------------------------------------------------------------------------------------------------


async def test_a_position_in_a_transcript_that_was_replaced_is_ignored(site):
    async def read(**position):
        return await (await site.http.get("/local/transcript", params={"task": "a", "attempt": 1, **position})).json()

    write(site.page.transcripts_folder, "a.1", MessageEvent("Hello"))
    end = await read()
    assert not (await read(after=end["end"], version=end["version"]))["entries"]
    assert await read(after=end["end"], version="earlier") == end and end["entries"]


# --- the output of checks ---------------------------------------------------------------------------------------------


async def test_the_output_of_a_check_is_scrubbed_and_limited(site):
    output = "sha256-" + "0" * 64

    async def get(output):
        answer = await site.http.get("/local/check-output", params={"output": output})
        return answer.status, await answer.json()

    assert (await get(output))[0] == 404 and (await get("../key"))[0] == 400
    (file := get_check_output_path(site.home, output)).parent.mkdir()
    file.write_text(
        f"$ make\n\x1b[31m{SECRET}\x1b[0m {load_or_create_token(site.home)}\n" + f"{'.' * 999}\n" * 600 + "FAILED\n"
    )
    _, shown = await get(output)
    assert shown["text"].startswith("$ make\n[REDACTED] [REDACTED]\n") and shown["text"].endswith(".\nFAILED\n")
    assert f"{shown['left_out']:,} bytes are left out" in shown["text"]
    assert len(shown["text"]) < checks.START_BYTES + checks.END_BYTES + 500


# --- reads of a node --------------------------------------------------------------------------------------------------


def node(handler):
    async def name_node(request, response):
        response.headers["X-Swoosh-Node"] = "n1"

    app = web.Application()
    app.on_response_prepare.append(name_node)
    app.router.add_get("/{path}", handler)
    return TestServer(app)


async def test_reads_go_to_a_node_that_answers_with_the_token_of_the_cluster(tmp_path):
    site = ServedPage(tmp_path)
    rest = asyncio.Event()
    asked = []

    async def away(request):
        asked.append(request.path)
        return web.json_response({}, status=503)

    async def serve(request):
        if request.path != "/watch":
            return web.json_response([request.path_qs, request.headers["Authorization"]])
        stream = web.StreamResponse()
        await stream.prepare(request)
        await stream.write(b"data: 1\n\ndata: ")
        await rest.wait()
        await stream.write(b"2\n\n")
        return stream

    (tmp_path / "read-token").write_text("of-the-cluster\n")
    async with node(away) as first, node(serve) as second:
        endpoints = tuple(f"http://127.0.0.1:{each.port}" for each in (first, second))
        site.home.store_cluster_membership(
            ClusterMembershipFile(endpoints, PROJECT, token_file=str(tmp_path / "read-token")), Key.generate()
        )
        async with site.client() as http:
            assert await (await http.get("/state?project=a%26b")).json() == [
                "/state?project=a%26b",
                "Bearer of-the-cluster",
            ]
            assert (await http.get("/metrics")).status == 404 and (await http.post("/state")).status == 405
            stream = (await http.get("/watch")).content
            assert await stream.readuntil(b"\n\n") == b"data: 1\n\n"
            site.page.record_agent_status(AgentStatus("ada", AgentActivity.REVIEWING, 0.0))
            assert await stream.readuntil(b"\n\n") == node_reads.AGENTS_CHANGED_EVENT
            rest.set()
            assert await stream.read() == b"data: 2\n\n"
            assert asked == ["/state"], "the node that has answered is asked first"
            assert [each["name"] for each in (await (await http.get("/view/board")).json())["agents"]] == ["ada"]
            await second.close()
            assert (await http.get("/state")).status == 503


async def test_a_load_balancers_404_is_shown_as_an_outage(tmp_path):
    site = ServedPage(tmp_path)
    async with TestServer(web.Application()) as balancer:
        endpoints = (f"http://127.0.0.1:{balancer.port}",)
        site.home.store_cluster_membership(ClusterMembershipFile(endpoints, PROJECT), Key.generate())
        async with site.client() as http:
            answer = await http.get("/state")
            assert answer.status == 503 and "not a response from a SWOOSH node" in (await answer.json())["error"]


async def test_a_silent_node_is_asked_last_once_the_browser_has_given_up_on_it(tmp_path):
    site = ServedPage(tmp_path)
    reached = asyncio.Event()
    left = asyncio.Event()

    async def silent(request):
        if reached.is_set():
            return web.json_response("silent")
        reached.set()
        try:
            await asyncio.Event().wait()
        finally:
            left.set()

    async def serve(request):
        return web.json_response("healthy")

    async with node(silent) as first, node(serve) as second:
        endpoints = tuple(f"http://127.0.0.1:{each.port}" for each in (first, second))
        site.home.store_cluster_membership(ClusterMembershipFile(endpoints, PROJECT), Key.generate())
        async with site.client() as http:
            asking = asyncio.ensure_future(http.get("/members"))
            await reached.wait()
            await cancel_and_wait([asking])
            await left.wait()
            assert await (await http.get("/members")).json() == "healthy"


async def test_tabs_hear_of_an_agent_only_when_it_does_something_else(tmp_path):
    page = ServedPage(tmp_path).page
    status = AgentStatus("ada", AgentActivity.WORKING, 0.0, "parser", "Bash: make")
    page.record_agent_status(status)
    changed = page.agents_changed
    page.record_agent_status(status)
    assert not changed.is_set()
    page.record_agent_status(AgentStatus("ada", AgentActivity.WORKING, 0.0, "parser", "Bash: ls"))
    assert changed.is_set()


async def test_a_key_that_is_registered_later_gets_its_name(tmp_path, monkeypatch):
    page = ServedPage(tmp_path).page
    monkeypatch.setattr(page.board, "names", AsyncMock(side_effect=[{"a": "ada"}, {"a": "ada", "b": "bo"}]))
    page.clock = Mock(monotonic=lambda: 0)
    assert await page.read_key_names() == await page.read_key_names() == {"a": "ada"}
    page.clock = Mock(monotonic=lambda: NAME_CACHE_SECONDS)
    assert (await page.read_key_names())["b"] == "bo"
