"""The page in a real browser: live while the leader dies, clear about refusals, and deaf to markup in users' texts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import msgspec
import pytest

from chaos.live import LiveCluster
from cluster.http.app import public_app
from cluster.http.listener import Listener
from cluster.http.request import Limits
from cluster.node.look_back import Seen
from cluster.telemetry.metrics import Metrics
from swoosh import state
from swoosh.client import Accepted, Board, Draft, Refused
from swoosh.machine import Applied, Machine, Position
from tests.helpers.browser import PROGRAM, Tab, browser
from tests.helpers.desk import CHART, Desk

pytestmark = pytest.mark.skipif(PROGRAM is None, reason="Chromium is not installed")
PROJECTS = 5_000
MARKUP = "<script>document.title='run'</script><img src=x onerror=\"document.title='run'\">"

HOLD_BACK = """new Promise((holds) => {
  const start = setTimeout, held = [];
  window.setTimeout = (then, wait) => (wait < 2000 ? start(then, wait) : holds(held.push(then)));
  window.goOn = () => { window.setTimeout = start; held.forEach((then) => then()); };
})"""
"""Resolves once the page waits for its next question to the node. Its promises then never end before `goOn()`."""

LOSE_STEPS = """{
  const ask = window.fetch;
  const hold = () => new Promise((_, fail) => { window.lose = () => { window.fetch = ask; fail(); }; });
  window.fetch = (path, ...rest) => (path.startsWith("wal?") && path.includes("limit=") ? hold() : ask(path, ...rest));
}"""
"""The answer about an earlier step is lost, but only at `lose()`."""


ANSWER = """{
  const ask = window.fetch;
  window.answer = (part, how) => {
    window.fetch = (path, ...rest) => (String(path).includes(part) ? how() : ask(path, ...rest));
  };
}"""
"""Lets a test answer the requests whose path has a part."""

END_STREAM = """for (const value of [true, false]) {
  Object.defineProperty(document, "hidden", { value, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""
"""The page ends its stream while nobody looks at it."""


async def test_the_page_in_a_browser(cluster: LiveCluster, tmp_path: Path) -> None:
    leader = await cluster.ready()
    follower = next(node for node in cluster.nodes if node != leader)
    await fill(cluster, leader)  # refusals are kept where they were given
    async with browser(tmp_path / "profile") as tab:
        await tab.open(cluster.nodes[follower])
        await tab.until("#verdict", f"{leader} leads, all nodes are connected, 1 more node may fail")
        assert await tab.text("#status") == "Healthy"
        await search(tab)
        await a_refusal_is_explained(tab)
        await markup_stays_text(tab)
        await the_keyboard_stays_where_it_was(tab)
        await looks_back(tab)
        await the_board_shows_the_work(cluster, tab)
        await the_leader_dies(cluster, tab, leader)
        assert tab.errors == []
        await an_unknown_project_is_named(tab)
        hosts = {urlsplit(url).netloc for url in tab.requests}
        assert hosts == {urlsplit(cluster.nodes[follower]).netloc}
        await this_node_restarts(cluster, tab, follower)


async def test_with_read_tokens_the_page_shows_nothing_without_one(tmp_path: Path) -> None:
    desk = Desk(read_tokens=("sesame",))
    listener = Listener(public_app(desk, Metrics(CHART)), desk.clock, Limits())  # type: ignore[arg-type]
    await listener.start("127.0.0.1", 0)
    async with browser(tmp_path / "profile") as tab:
        await tab.open(f"http://127.0.0.1:{listener.port}/")
        await tab.until("#token", "Read token")
        await enter(tab, "wrong")
        await tab.until("#token-error", "This token is not valid.")
        assert await tab.text("main") == ""
        await enter(tab, "sesame\u200b")  # as it may be copied
        await tab.until("#projects", "default")
        assert await tab.text("#token") == ""
        assert await tab.run("document.cookie + Object.keys(localStorage)") == ""
        assert not any("sesame" in url for url in tab.requests)
    await listener.stop()


@pytest.fixture
async def desk_tab(tmp_path: Path) -> AsyncIterator[tuple[Desk, Tab]]:
    """The page of a node without a cluster, whose project `default` has 50 open tasks, and `atlas` none."""
    desk = Desk()
    desk.begins("default")
    desk.begins("atlas")
    tasks = [{"id": f"t{number}", "title": f"Task {number}"} for number in range(50)]
    desk.does("default", "TASKS_ADDED", {"tasks": tasks})
    listener = Listener(public_app(desk, Metrics(CHART)), desk.clock, Limits())  # type: ignore[arg-type]
    await listener.start("127.0.0.1", 0)
    async with browser(tmp_path / "profile") as tab:
        await tab.open(f"http://127.0.0.1:{listener.port}/")
        await tab.until("#projects", "default")
        yield desk, tab
    await listener.stop()


async def test_only_a_node_that_does_not_answer_is_called_silent(desk_tab: tuple[Desk, Tab]) -> None:
    _, tab = desk_tab
    await tab.run(ANSWER)
    await tab.run("answer('rejections', () => Promise.reject())")
    await tab.until("#connection", "As of ")
    assert await tab.text("#status") != "No answer"
    await tab.run("answer('', async () => new Response('<html>', { status: 503 }))")  # as HAProxy does
    await tab.run(END_STREAM)
    await tab.until("#status", "No answer")


async def test_projects_that_could_not_be_read_are_read_again(desk_tab: tuple[Desk, Tab]) -> None:
    desk, tab = desk_tab
    await tab.until("#connection", "Live")
    await tab.run(ANSWER)
    await tab.run("answer('projects', () => Promise.reject())")
    desk.begins("later")
    await tab.until("#connection", "As of ")
    await tab.run("answer('no such part', null)")
    await tab.until("#projects", "later")


async def test_a_board_stays_where_it_was_scrolled_to(desk_tab: tuple[Desk, Tab]) -> None:
    desk, tab = desk_tab
    await tab.run("location.hash = 'default'")
    await tab.until("#standing", "To do: 50")
    await tab.until("#board .open", "and 10 more")
    scrolled = "document.querySelector('#board .open ol').scrollTop"
    await tab.run(f"{scrolled} = 300; getSelection().selectAllChildren(document.querySelector('#board .open code'))")
    desk.does("default", "TASK_CLAIMED", {"task": "t49", "agent": "ada", "lease_ms": 60_000}, "agent")
    await tab.until("#board .claimed", "t49")
    assert await tab.run(scrolled) == 300
    assert await tab.run("getSelection().toString()") == "t0"


async def test_a_project_is_not_shown_below_the_name_of_another(desk_tab: tuple[Desk, Tab]) -> None:
    _, tab = desk_tab
    await tab.run("location.hash = 'default'")
    await tab.until("#board .open", "Task 1")
    await tab.run(ANSWER)
    await tab.run("answer('rejections', () => Promise.reject())")
    await tab.run("location.hash = 'atlas'")
    await tab.until("#project-name", "atlas")
    assert await tab.text("#board") == await tab.text("#standing") == await tab.text("#chart") == ""


async def test_an_earlier_board_is_as_short_as_the_present_one(desk_tab: tuple[Desk, Tab]) -> None:
    _, tab = desk_tab
    entries = (
        "Object.fromEntries([...Array(99).keys()].map((n) => [`t${n}`, {State: 'MERGED', SinceMs: n, Number: n}]))"
    )
    board = f"import('/page/board.js').then(({{ boardOf }}) => boardOf({{ Entries: {entries} }}))"
    assert await tab.run(f"{board}.then(({{ tasks }}) => `${{tasks.length}} from ${{tasks[0].id}}`)") == "40 from t98"


async def test_a_merge_without_a_check_shows_as_unchecked(desk_tab):
    desk, tab = desk_tab
    work = {"task": "t1", "commit": "1" * 40}
    desk.does("default", "TASK_CLAIMED", {"task": "t1", "agent": "ada", "lease_ms": 60_000}, "agent")
    desk.does("default", "TASK_DONE", work, "agent")
    desk.does("default", "TASK_JUDGED", {**work, "verdict": "approve"})
    desk.does("default", "TASK_MERGED", {**work, "merged": "2" * 40})
    await tab.run("location.hash = 'default'")
    await tab.until("#board .merged", "Unchecked")


async def test_a_task_that_is_done_again_shows_its_new_commit(desk_tab: tuple[Desk, Tab]) -> None:
    desk, tab = desk_tab
    desk.merges_and_does_again("t1", "1" * 40)
    await tab.run("location.hash = 'default'")
    await tab.until("#board .done", "Commit 1111111")


async def test_the_board_shows_why_each_task_waits(desk_tab):
    desk, tab = desk_tab

    def step(transition, task, by="agent", **inputs):
        desk.does("default", transition, {"task": task, **inputs}, by)

    for number in range(1, 9):
        step("TASK_CLAIMED", f"t{number}", agent="ada", lease_ms=60_000)
    step("TASK_RETURNED", "t1", outcome="question", reason=f"Which {MARKUP}?")
    step("TASK_RETURNED", "t2", outcome="blocked", reason="no model yet", until_merges=2)
    step("TASK_RETURNED", "t3", outcome="unavailable", cause="limit", reason="try later", until_ms=4_000_000_000_000)
    step("TASK_RETURNED", "t4", outcome="unavailable", cause="login", reason="log in", until_ms=2**53 - 1)
    step("TASK_RETURNED", "t5", outcome="interrupted", cause="sleep", reason="the lid was closed")
    step("TASK_RETURNED", "t6", outcome="question", reason="Which?")
    step("TASK_ANSWERED", "t6", "operator", answer="The first.")
    step("TASK_DONE", "t7", commit="1" * 40)
    step("TASK_JUDGED", "t7", "operator", commit="1" * 40, verdict="approve")
    step("TASK_REOPENED", "t7", "operator", commit="1" * 40, conflict=True, reason="in parser.py")
    step("TASK_DONE", "t8", commit="1" * 40, holds=["a likely secret"], remarks=["a test is deleted"])
    review = {"role": "review", "agent": "bo", "started_ms": 0, "attempt": {"number": 1}}
    step("TASK_ATTEMPT_RECORDED", "t8", "operator", outcome="failed", reason="it said nothing", **review)
    await tab.run("location.hash = 'default'")
    await tab.until("#board .done", "The reviewer bo came to no verdict: it said nothing")
    expected = {
        "stuck": [f"The agent asks: Which {MARKUP}?", "swoosh task answer t1 'your answer'"],
        "done": ["Only a person can approve it: a likely secret", "For the reviewer: a test is deleted"],
        "open": [
            "Blocked until 2 of the tasks are finished: no model yet",
            "Unavailable (rate or usage limit, until ",
            "Unavailable (not logged in): log in",
            "Interrupted (machine slept): the lid was closed",
            "Answered: The first.",
            "Conflict: in parser.py",
        ],
    }
    for column, lines in expected.items():
        shown = await tab.text(f"#board .{column}")
        assert [line for line in lines if line not in shown] == [], shown


async def test_nobody_is_told_to_approve_work_of_the_past(desk_tab: tuple[Desk, Tab]) -> None:
    desk, tab = desk_tab
    desk.does("default", "TASK_CLAIMED", {"task": "t1", "agent": "ada", "lease_ms": 60_000}, "agent")
    desk.does("default", "TASK_DONE", {"task": "t1", "commit": "1" * 40}, "agent")
    await tab.run("location.hash = 'default'")
    await tab.until("#board .done", "swoosh task approve t1")
    project = desk.machine.project("default")
    assert project is not None

    async def see(*_: object, **__: object) -> Seen:
        return Seen(desk.machine.position.index, project, [])

    desk.look_back = SimpleNamespace(see=see)
    await slide(tab, project.seq - 1)
    await tab.until("#past output", "After step")
    assert "approve" not in await tab.text("#board")


async def enter(tab: Tab, token: str) -> None:
    await tab.run(f"document.querySelector('#token input').value = '{token}'")
    await tab.run("document.querySelector('#token button').click()")


async def fill(cluster: LiveCluster, node: str) -> None:
    """Thirty projects, one of them paused and with markup in its texts, and a refusal."""
    async with cluster.client("operator", via=[node]) as client:
        brief = {"brief": MARKUP, "planned_roles": ["lead"]}
        created = await client.batch([Draft("PROJECT_CREATED", brief, f"p{number:02}") for number in range(30)])
        assert all(isinstance(outcome, Accepted) for outcome in created)

        async def licensed() -> bool:
            found = await client.state("p07", projection=["Boot"])
            return found is not None and bool(found.projection["Boot"]["Licensed"])

        await cluster.wait_for("the last step of the nodes in p07", licensed)
        paused = await client.propose("CONTROL_PAUSED", inputs={"reason": MARKUP}, project="p07", on_stale="resubmit")
        assert isinstance(paused, Accepted)
        inputs = {"sources": ["https://example.org/a.git"]}
        refused = await client.propose("INGESTION_SOURCES_RESOLVED", inputs=inputs, project="p07", on_stale="resubmit")
        assert isinstance(refused, Refused) and refused.code == "PAUSED"


async def search(tab: Tab) -> None:
    await tab.until("#projects [role=status]", "31 projects")
    await tab.run(
        "let i = document.querySelector('#projects input'); i.value = '07'; i.dispatchEvent(new Event('input'))"
    )
    await tab.until("#projects", "paused")
    assert await tab.text("#projects [role=status]") == "1 project"


async def a_refusal_is_explained(tab: Tab) -> None:
    await tab.until("#refused", "p07, by operator. PAUSED: the project is on hold: an operator paused it")
    await tab.run("document.querySelector('#projects a').click()")
    await tab.until("#steps", "INGESTION_SOURCES_RESOLVED")
    assert "the project is on hold: an operator paused it" in await tab.text("#steps")
    assert await tab.run("document.querySelector('#regions svg.last').getAttribute('aria-label')") == (
        "Pause: in paused, of running, paused"
    )


async def the_keyboard_stays_where_it_was(tab: Tab) -> None:
    """The lists are made anew every few seconds, also while somebody goes through them with the tab key."""
    await tab.run("document.querySelector('#steps summary').focus()")
    focused = "document.activeElement.id"
    before = await tab.run(focused)
    await tab.run(
        "new Promise((done) => { new MutationObserver((_, seen) => done(seen.disconnect()))"
        ".observe(document.querySelector('#steps > div'), { childList: true });"
        " document.querySelector('#past input').dispatchEvent(new Event('change')); })"
    )
    assert before.startswith("unfold-") and await tab.run(focused) == before


async def looks_back(tab: Tab) -> None:
    """From a paused project to its first step, and back to the present."""
    await slide(tab, 1)
    await tab.until("#past output", "After step 1 of 4: PROJECT_CREATED, by operator")
    assert await tab.text("#standing") == "Boot: uninitialized" and await tab.text("#steps") == ""
    await slide(tab, 4)
    await tab.until("#standing", "paused: ")
    assert await tab.text("#past output") == "Now" and "INGESTION_SOURCES_RESOLVED" in await tab.text("#steps")
    await slide(tab, 3)
    await tab.until("#past output", "After step 3 of 4")
    await tab.run(LOSE_STEPS)
    await slide(tab, 2)
    await tab.run("document.querySelector('#past button').click()")
    await tab.run("lose()")
    await tab.until("#standing", "paused: ")
    assert await tab.text("#past output") == "Now"


async def the_board_shows_the_work(cluster: LiveCluster, tab: Tab) -> None:
    """Who has which task, what it waits for, and how it was before."""
    async with cluster.client("agent-1") as client:
        board = Board(client, "p08")
        await board.add(
            [{"id": "parser", "title": MARKUP}, {"id": "docs", "title": "Describe it", "after": ["parser"]}]
        )
        assert isinstance(await board.claim("parser", agent="ada", seconds=600), Accepted)
    await tab.run("location.hash = 'p08'")
    await tab.until("#board .claimed", f"At work 1\n{MARKUP}\nparser\n\nada, ")
    assert "Waits for parser" in await tab.text("#board .open")
    assert await tab.text("#standing") == "To do: 1, At work: 1"
    while await tab.run("Number(document.querySelector('#past input').max)") < 5:
        await asyncio.sleep(0.05)  # a follower may have told the tasks of a later entry than the state
    await slide(tab, 4)
    await tab.until("#board .open", "To do 2")
    await tab.run("location.hash = 'p07'")
    await tab.until("#standing", "paused: ")


async def slide(tab: Tab, step: int) -> None:
    slider = "document.querySelector('#past input')"
    await tab.run(f"{slider}.value = {step}; {slider}.dispatchEvent(new Event('change'))")


async def an_unknown_project_is_named(tab: Tab) -> None:
    await tab.run("location.hash = 'nowhere'")
    await tab.until("#standing", "There is no such project.")
    assert await tab.text("#chart") == ""
    await tab.run("location.hash = ''")


async def markup_stays_text(tab: Tab) -> None:
    assert await tab.text("#standing") == f"paused: {MARKUP}"
    assert await tab.text("#brief") == MARKUP
    assert await tab.run("document.title") == "Healthy – SWOOSH"
    assert await tab.run("document.querySelectorAll('main script, main img').length") == 0


async def the_leader_dies(cluster: LiveCluster, tab: Tab, leader: str) -> None:
    """The page names the next leader within two seconds. No clock is read, because this machine may be slow: everything
    that the page does after a wait of two seconds or more is held back until it has named the leader.
    """
    await tab.run(HOLD_BACK)
    cluster.kill(leader)
    successor = await cluster.ready()
    await tab.until("#summary", f"{successor} leads")
    await tab.run("goOn()")
    await tab.until("#summary", f"{leader} cannot be reached; {successor} leads, no node may fail")
    await tab.run("location.hash = ''")
    await tab.until("#members .leader", successor)
    await tab.until("#members .away", leader)
    async with cluster.client("operator") as client:
        assert isinstance(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="after"), Accepted)
    await tab.until("#accepted", "after, by operator")
    cluster.start(leader)
    await tab.until("#status", "Healthy")


async def this_node_restarts(cluster: LiveCluster, tab: Tab, node: str) -> None:
    cluster.kill(node)
    await tab.until("#summary", "This node cannot be reached")
    cluster.start(node)
    await tab.until("#status", "Healthy")
    async with cluster.client("operator") as client:
        assert isinstance(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="later"), Accepted)
    await tab.until("#accepted", "later, by operator")


async def test_thousands_of_projects_scroll(tmp_path: Path) -> None:
    """The list is read on while somebody scrolls, down to the last project."""
    desk = Desk()
    first = desk.machine.project("default")
    assert first is not None
    ids = ("2048-game", *(f"p{number:04}" for number in range(1, PROJECTS)))
    many = (msgspec.structs.replace(first, id=name) for name in ids)
    stored = tuple(row for each in many for row in state.rows_changed(None, each))
    desk.store.commit(Applied(Position(2, 1, 1), rows=stored))
    desk.machine = Machine(CHART, desk.cluster_id, desk.store)
    listener = Listener(public_app(desk, Metrics(CHART)), desk.clock, Limits())  # type: ignore[arg-type]
    await listener.start("127.0.0.1", 0)
    async with browser(tmp_path / "profile") as tab:
        await tab.open(f"http://127.0.0.1:{listener.port}/")
        await tab.until("#projects [role=status]", f"{PROJECTS + 1:,} projects")
        rows = "document.querySelectorAll('#projects li').length"
        seen = [await tab.run(rows)]
        while seen[-1] < PROJECTS + 1:
            await tab.run(
                f"new Promise(done => {{ const l = document.querySelector('#projects ol'), n = {rows};"
                f" new MutationObserver((_, o) => {rows} > n && done(o.disconnect())).observe(l, {{childList: true}});"
                " l.scrollTop = l.scrollHeight; })"
            )
            seen.append(await tab.run(rows))
        assert seen[0] <= 50, "a page that nobody scrolls reads little"
        assert await tab.run("document.querySelector('#projects li:last-child a').innerText") == f"p{PROJECTS - 1:04}"
        assert tab.errors == []
    await listener.stop()
