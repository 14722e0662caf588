"""The cluster and statechart views of a node: live while the leader dies, clear about refusals, and deaf to markup."""

import re
from types import SimpleNamespace
from urllib.parse import urlsplit

import msgspec
import pytest
from playwright.async_api import expect

from cluster.events.event import Event, EventKind
from swoosh import state
from swoosh.client import Accepted, Board, Draft, Refused
from swoosh.machine import Applied, Machine, Position
from tests.helpers.node.node_page import MARKUP, SET_HIDDEN, WITHOUT_POLLING, BoardNode, serving
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode
from tests.helpers.system.page import accepted, assert_accessible

pytestmark = pytest.mark.asyncio(loop_scope="module")
PROJECTS = 5_000


async def shows(page, selector, text):
    await expect(page.locator(selector)).to_contain_text(text, use_inner_text=True)


async def go(page, fragment):
    await page.evaluate("(fragment) => { location.hash = fragment; }", fragment)


@pytest.mark.extended
async def test_the_page_of_a_real_cluster(found, page, watch):
    cluster = found("--windows", "always_open")
    cluster.start()
    leader = await cluster.wait_until_ready()
    follower = next(node for node in cluster.nodes if node != leader)
    await fill(cluster, leader)  # refusals are kept where they were given
    hosts = set()
    page.on("request", lambda request: hosts.add(urlsplit(request.url).netloc))
    await page.goto(cluster.nodes[follower])
    await shows(page, "#verdict", f"{leader} leads, all nodes are connected, 1 more node may fail")
    await expect(page).to_have_title("Healthy – SWOOSH")
    await shows(page, "#elections li:first-child", f"{leader} was elected")
    await shows(page, "#ends", re.compile(r"License\s+does not expire.*between nodes\s+(9|10) years", re.DOTALL))
    await search(page)
    await assert_accessible(page)
    await a_refusal_is_explained(page)
    await assert_accessible(page)
    await markup_stays_text(page)
    await the_keyboard_stays_where_it_was(page)
    watch.expect("ERR_FAILED")
    await looks_back(page)
    await the_board_shows_the_work(cluster, page)
    watch.check()
    watch.expect(
        "status of 503",
        "status of 404",
        "ERR_CONNECTION",
        "ERR_SOCKET_NOT_CONNECTED",
        "ERR_INCOMPLETE_CHUNKED",
        "ERR_EMPTY_RESPONSE",
    )
    await the_leader_dies(cluster, page, leader)
    await an_unknown_project_is_named(page)
    await this_node_restarts(cluster, page, follower)
    assert hosts == {urlsplit(cluster.nodes[follower]).netloc}


async def fill(cluster, node):
    """Thirty projects, one of them paused and with markup in its texts, and a refusal."""
    async with cluster.open_client("operator", via=[node]) as client:
        brief = {"brief": MARKUP, "planned_roles": ["lead"]}
        created = await client.batch([Draft("PROJECT_CREATED", brief, f"p{number:02}") for number in range(30)])
        assert all(isinstance(outcome, Accepted) for outcome in created)

        async def licensed():
            found = await client.state("p07", projection=["Boot"])
            return found is not None and bool(found.projection["Boot"]["Licensed"])

        await cluster.wait_for("the last step of the nodes in p07", licensed)
        accepted(await client.propose("CONTROL_PAUSED", inputs={"reason": MARKUP}, project="p07", on_stale="resubmit"))
        inputs = {"sources": ["https://example.org/a.git"]}
        refused = await client.propose("INGESTION_SOURCES_RESOLVED", inputs=inputs, project="p07", on_stale="resubmit")
        assert isinstance(refused, Refused) and refused.code == "PAUSED"


async def search(page):
    await shows(page, "#projects [role=status]", "31 projects")
    await page.get_by_label("Search projects by id").fill("07")
    await expect(page.locator("#projects [role=status]")).to_have_text("1 project")
    await shows(page, "#projects", "the end of its pause")


async def a_refusal_is_explained(page):
    await shows(page, "#refused", "p07, by operator. PAUSED: the project is on hold: an operator paused it")
    await page.get_by_role("link", name="p07", exact=True).click()
    await expect(page).to_have_url(re.compile("#/p07/statechart$"))
    await shows(page, "#steps", "INGESTION_SOURCES_RESOLVED")
    await shows(page, "#steps", "the project is on hold: an operator paused it")
    await expect(page.locator("#regions svg.last")).to_have_accessible_name("Pause: in paused, of running, paused")


async def markup_stays_text(page):
    await expect(page.locator("#standing")).to_have_text(f"paused: {MARKUP}")
    await expect(page.locator("#brief")).to_have_text(MARKUP)
    await expect(page).to_have_title("(1) p07 – SWOOSH")  # its pause needs a person
    await expect(page.locator("main script, main img")).to_have_count(0)


async def the_keyboard_stays_where_it_was(page):
    """The lists are drawn again after each change, also while somebody goes through them with the tab key."""
    step = page.locator("#steps summary").first
    await step.press("Enter")
    await slide(page, 4)  # the newest step, so the present is drawn again
    await expect(step).to_be_focused()
    await expect(page.locator("#steps details[open]")).to_have_count(1)


async def slide(page, step):
    script = "(slider, step) => { slider.value = step; slider.dispatchEvent(new Event('change')); }"
    await page.locator("#past input").evaluate(script, step)


async def looks_back(page):
    """From a paused project to its first step, and back to the present."""
    await slide(page, 1)
    await shows(page, "#past output", "After step 1 of 4: PROJECT_CREATED, by operator")
    await expect(page.locator("#standing")).to_have_text("Boot: uninitialized")
    await expect(page.locator("#steps")).to_be_hidden()
    await slide(page, 4)
    await shows(page, "#standing", "paused: ")
    await shows(page, "#steps", "INGESTION_SOURCES_RESOLVED")
    await slide(page, 3)
    await shows(page, "#past output", "After step 3 of 4")

    async def return_and_lose(route):
        await page.get_by_role("button", name="Back to now").click()
        await route.abort()

    await page.route(re.compile(r"/wal\?.*limit="), return_and_lose, times=1)
    async with page.expect_event("requestfailed"):
        await slide(page, 2)
    await shows(page, "#standing", "paused: ")
    await expect(page.locator("#past output")).to_have_text("Now")


async def the_board_shows_the_work(cluster, page):
    """Who has which task, what it waits for, and how it was before."""
    async with cluster.open_client("agent-1") as client:
        board = Board(client, "p08")
        tasks = [{"id": "parser", "title": "Parse it"}, {"id": "docs", "title": "Describe it", "after": ["parser"]}]
        accepted(await board.add(tasks))
        accepted(await board.claim("parser", agent="ada", seconds=600))
    await go(page, "/p08")
    await shows(page, "[data-state=CLAIMED]", re.compile(r"Parse it.*\sada", re.DOTALL))
    await shows(page, "[data-state=OPEN]", "After parser")
    await page.get_by_role("link", name="Statechart").click()
    await shows(page, "#tasks", "1 claimed, 1 open")
    await expect(page.locator("#past input")).to_have_attribute("max", "5")
    await slide(page, 4)
    await shows(page, "#tasks", "2 open")


async def the_leader_dies(cluster, page, leader):
    """The page names the next leader within two seconds. No clock is read, because this machine may be slow: everything
    that the page does after a wait of two seconds or more is held back until it has named the leader.
    """
    await page.evaluate(f"() => {WITHOUT_POLLING}")
    await go(page, "/cluster")
    await shows(page, "#summary", f"{leader} leads")
    cluster.kill(leader)
    successor = await cluster.wait_until_ready()
    await shows(page, "#summary", f"{successor} leads")
    await page.evaluate("pollAgain()")
    await shows(page, "#summary", f"{leader} cannot be reached; {successor} leads, no node may fail")
    await shows(page, "#members .leader", successor)
    await shows(page, "#members .away", leader)
    await shows(page, "#term", f"led by {successor}")
    await shows(page, "#elections ol", re.compile(f"{successor} was elected.*{leader} was elected", re.DOTALL))
    await go(page, "/p08")
    await shows(page, "#banners", f"Cluster: Degraded. {leader} cannot be reached")
    await page.get_by_role("link", name="See the nodes").click()
    async with cluster.open_client("operator") as client:
        accepted(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="after"))
    await shows(page, "#accepted", "after, by operator")
    cluster.start(leader)
    await shows(page, "#status", "Healthy")


async def an_unknown_project_is_named(page):
    await go(page, "nowhere")
    await shows(page, "#standing", "There is no such project.")
    await expect(page.locator("#chart")).to_be_hidden()
    await go(page, "/nowhere")
    await shows(page, "#view", "This board cannot be shown")
    await go(page, "/cluster")


async def this_node_restarts(cluster, page, node):
    cluster.kill(node)
    await shows(page, "#summary", "This node cannot be reached")
    cluster.start(node)
    await shows(page, "#status", "Healthy")
    async with cluster.open_client("operator") as client:
        accepted(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="later"))
    await shows(page, "#accepted", "later, by operator")


async def test_with_read_tokens_the_page_shows_nothing_without_one(page, context, watch):
    watch.expect("status of 401")
    addresses = []
    page.on("request", lambda request: addresses.append(request.url))
    async with serving(UnreplicatedNode(read_tokens=("sesame",)), context) as url:
        await page.goto(url)
        await page.get_by_label("Token").fill("wrong")
        await page.keyboard.press("Enter")
        await shows(page, "#gate", "This token is not valid: this node does not know")
        await expect(page.locator("#cluster")).to_be_hidden()
        await page.get_by_label("Token").fill("sesame\u200b")  # as it may be copied
        await page.keyboard.press("Enter")
        await shows(page, "#projects", "default")
        await expect(page.locator("#gate")).to_be_hidden()
        assert await page.evaluate("document.cookie + Object.keys(localStorage)") == ""
        assert not any("sesame" in address for address in addresses)


async def test_an_earlier_state_has_an_address_and_its_time_has_a_zone(found, browser):
    cluster = found(nodes=1)
    cluster.start()
    await fill(cluster, await cluster.wait_until_ready())
    async with await browser.new_context(timezone_id="Australia/Darwin") as context:
        page = await context.new_page()
        await page.goto(f"{cluster.endpoints[0]}/#/p07/statechart")
        await shows(page, "#standing", "paused: ")
        await slide(page, 1)
        await shows(page, "#past output", "After step 1 of 4")
        shared = await context.new_page()
        await shared.goto(page.url)
        await expect(shared.locator("#standing")).to_have_text("Boot: uninitialized")
        await go(shared, "/p07/statechart?step=99")
        await shows(shared, "#past output", "Step 99 cannot be shown: the project has the steps 1 to 4.")
        await expect(shared.locator("#standing")).to_be_hidden()
        await shared.get_by_role("button", name="Back to now").click()
        await shows(shared, "#standing", "paused: ")
        paused_at = await shared.locator("#last-step time").inner_text()
    assert paused_at.endswith(" +09:30")
    assert "PAUSED" in cluster.run_cluster_command("state", "--project", "p07", "--at", paused_at).stdout


async def test_elections_a_change_of_members_and_what_ends_soon(page, context):
    node = UnreplicatedNode()
    day = 86_400
    now = node.clock.wall_us() // 1_000_000
    for term, leader in ((3, "n2"), (4, None), (5, "n1")):
        node.elections.record_leader(term, leader)
    change = {"stage": "catching_up", "members": ["n1", "n2", "n4"], "adding": ["n4"], "removing": ["n3"]}
    change["waiting_for"] = {"n4": f"cannot be reached: {MARKUP}"}
    license = {"id": "ours", "status": "active", "valid_until": now + 10 * day + 600, "grace_until": now + 11 * day}
    node.member_change.build_status, node.license.describe_license = lambda: change, lambda: license
    node.caller_certificate = SimpleNamespace(expires_at=now + 20 * day + 600, is_expiring=True)
    async with serving(node, context) as url:
        await page.goto(f"{url}#/cluster")
        elections = [re.compile(r"Term 5: n1 was elected.*\d\d:\d\d"), re.compile("Term 3: n2 was elected.*unknown")]
        await expect(page.locator("#elections li")).to_have_text(elections)
        await shows(page, "#change", "It adds n4, and removes n3. The members will be n1, n2, and n4.")
        await shows(page, "#change", f"n4 cannot be reached: {MARKUP}")
        await shows(page, "#ends", re.compile(r"for callers\s+20 days"))
        await expect(page.locator("#ends .bad")).to_have_text("10 days")
        await assert_accessible(page)
        change["stage"], license["valid_until"], license["grace_until"] = "sealed", now - day, now - 1
        await shows(page, "#change", "it can only be finished")
        await shows(page, "#ends", re.compile("expired.*Calls to outside systems have stopped", re.DOTALL))
        change = None
        await expect(page.locator("#change")).to_be_hidden()


async def test_a_cold_node_says_why(page, context, watch):
    watch.expect("status of 503")
    async with serving(
        UnreplicatedNode(has_caught_up=False, unready_reasons=["the log is being replayed"]), context
    ) as url:
        await page.goto(url)
        await shows(page, "#verdict", "This node is catching up: the log is being replayed")


async def test_only_a_node_that_does_not_answer_is_called_silent(page, context, watch):
    watch.expect("ERR_FAILED", "status of 503")
    async with serving(UnreplicatedNode(), context) as url:
        await page.clock.install()
        await page.goto(url)
        await expect(page.locator("#refused .nothing")).to_be_visible()  # lists that were never read have no age
        await page.route("**/rejections?*", lambda route: route.abort())
        await page.clock.fast_forward(5_000)
        await shows(page, "#connection", re.compile("^As of [^,]+$"))
        await expect(page.locator("#status")).not_to_have_text("No response")
        await page.route("**/*", lambda route: route.fulfill(status=503, body="<html>"))  # as HAProxy does
        for is_hidden in (True, False):  # the page ends its stream while nobody looks at it
            await page.evaluate(SET_HIDDEN, is_hidden)
        await shows(page, "#status", "No response")


async def test_a_node_that_hangs_is_not_called_live_or_healthy(page, context):
    async with serving(BoardNode.with_tasks(1), context) as url:
        await page.clock.install()
        await page.route("**/watch?*", lambda route: None)
        await page.goto(f"{url}#/cluster")
        await shows(page, "#connection", "Live")
        await page.route("**/members", lambda route: None)
        await page.clock.fast_forward(4_500)
        await shows(page, "#connection", re.compile(r"As of .*, \d+s ago"))
        await expect(page).not_to_have_title("Healthy – SWOOSH")
        await shows(page, "#summary", "try the page of n2 or n3")


async def test_a_board_says_its_age_while_the_node_hangs(page, context):
    async with serving(BoardNode.with_tasks(1), context) as url:
        async with page.expect_event("requestfinished", lambda request: request.url.endswith("/members")):
            await page.goto(f"{url}#/default")
        await page.route("**/members", lambda route: None)
        await shows(page, "#banners", "What you see is from ")


async def test_projects_that_need_a_person_are_counted_and_listed(page, context):
    node = BoardNode.with_tasks(0)
    node.begins("zeta")
    node.does("zeta", "CONTROL_PAUSED", {"reason": MARKUP})
    node.does("atlas", "AGENTS_PAUSED", {})
    listed = page.locator("#projects strong a")
    async with serving(node, context) as url:
        await page.set_viewport_size({"width": 320, "height": 700})
        await page.goto(f"{url}#/cluster?hours=1")
        await shows(page, "#attention", "2 projects need a person")
        await expect(page.locator("#members tbody tr")).to_have_count(3)  # what appears later would move the list
        await expect(page.locator("#lanes .axis")).to_be_visible()
        await expect(listed).to_have_count(3)
        await page.get_by_role("link", name="2 paused").press("Enter")
        await expect(listed).to_have_text(["atlas", "zeta"])
        await expect(page.locator("#projects ol")).to_be_in_viewport()
        await expect(page.locator("#projects li .bad")).to_contain_text(["its agents' pause", MARKUP])
        await page.get_by_label("Filter projects by phase").select_option("Pause:PAUSED")
        await page.get_by_label("Search projects by id").fill("ze")
        await expect(page).to_have_url(f"{url}#/cluster?hours=1&attention=paused&phase=Pause%3APAUSED&q=ze")
        await expect(listed).to_have_text(["zeta"])
        assert await page.evaluate("document.documentElement.scrollWidth") == 320
        await assert_accessible(page)
        await page.go_back()
        await expect(page.get_by_label("Search projects by id")).to_have_value("")
        await expect(listed).to_have_text(["atlas", "zeta"])


async def test_a_lane_is_one_tab_stop_and_the_arrow_keys_go_through_it_by_time(page, context):
    node = UnreplicatedNode()
    since = node.events.now_ms - 600_000
    for code, begin, length in (("disk_low", 1, 20), ("clock", 100, 5), ("certificate", 200, 60)):
        times = {"at_ms": since + 1_000 * begin, "until_ms": since + 1_000 * (begin + length)}
        node.events.add(Event(kind=EventKind.PROBLEM, code=code, node="n1", text=f"had {code}", **times))
    async with serving(node, context) as url:
        await page.goto(f"{url}#/cluster?since={since}&until={since + 300_000}")
        await page.get_by_title("had disk_low").focus()
        for key, code in (("ArrowRight", "clock"), ("ArrowRight", "certificate"), ("ArrowLeft", "clock")):
            await page.keyboard.press(key)
            await expect(page.get_by_title(f"had {code}")).to_be_focused()
        await page.keyboard.press("ArrowLeft")
        await page.keyboard.press("Tab")
        await expect(page.locator("#events summary")).to_be_focused()
        await page.get_by_title("had clock").press("Enter")
        await expect(page.locator("#events li span")).to_have_text([re.compile("^had clock")])


async def test_the_latency_is_that_of_all_members_and_ends_with_the_writes(page, context):
    show = """async ([at, accepted]) => {
      const idle = { id: "n1", accepted: 7, accepted_seconds: 7 };
      const members = [idle, { id: "n2", accepted, accepted_seconds: accepted * 0.034 }, { id: "n3", accepted: null }];
      (await import("/page/curves.js")).showTraffic({ node: "n1", traffic: { at, applied: accepted }, members });
      return document.querySelector("#traffic figure:last-child").textContent;
    }"""
    async with serving(BoardNode.with_tasks(0), context) as url:
        await page.goto(f"{url}#/default/history")  # no other samples arrive in this view
        shown = [await page.evaluate(show, sample) for sample in enumerate((0, 10, 20, 20, 20, 20))]
    assert shown == [f"{each} ms to accept one" for each in ("–", 34, 34, 34, 34, "–")]


async def test_a_list_that_could_not_be_read_is_not_called_empty(page, context, watch):
    watch.expect("ERR_FAILED")
    async with serving(UnreplicatedNode(), context) as url:
        await page.route("**/rejections?*", lambda route: route.abort())
        async with page.expect_event("requestfailed", lambda request: "/rejections?" in request.url):
            await page.goto(url)
        await expect(page.locator("#refused")).to_be_visible()
        await expect(page.locator("#refused .nothing")).to_be_hidden()
        await page.unroute("**/rejections?*")
        await page.reload()
        await expect(page.locator("#refused .nothing")).to_be_visible()


async def test_projects_that_could_not_be_read_are_read_again(page, context, watch):
    watch.expect("ERR_FAILED")
    node = UnreplicatedNode()
    async with serving(node, context) as url:
        await page.clock.install()
        await page.goto(url)
        await shows(page, "#connection", "Live")
        await page.route("**/projects?*", lambda route: route.abort(), times=1)
        async with page.expect_event("requestfailed"):
            node.begins("later")
            await page.clock.fast_forward(5_000)
        await page.clock.fast_forward(5_000)
        await shows(page, "#projects", "later")


async def test_a_project_is_not_shown_below_the_name_of_another(page, context, watch):
    watch.expect("ERR_FAILED")
    async with serving(BoardNode.with_tasks(2), context) as url:
        await page.goto(f"{url}#/default/statechart")
        await shows(page, "#tasks", "Task 1")
        await page.route(re.compile("project=atlas"), lambda route: route.abort())
        await go(page, "/atlas/statechart")
        await shows(page, "#project-name", "atlas")
        await expect(page.locator("#standing")).to_be_empty()
        await expect(page.locator("#tasks")).to_be_hidden()
        await go(page, "/default")
        await shows(page, "#columns", "Task 1")
        await go(page, "/atlas")
        await expect(page.locator("#columns")).to_have_count(0)

        entries = {f"t{number}": {"State": "MERGED", "SinceMs": number, "Number": number} for number in range(99)}
        earlier = "async (Entries) => (await import('/page/statechart.js')).tasksIn({ Tasks: { Entries } }).tasks"
        tasks = await page.evaluate(earlier, entries)
        assert (len(tasks), tasks[0]["id"]) == (40, "t98"), "an earlier list of tasks is as short as the present one"


@pytest.mark.extended
async def test_thousands_of_projects_scroll(page, context):
    """The list is read on while somebody scrolls, down to the last project."""
    node = UnreplicatedNode()
    first = node.machine.project("default")
    ids = ("2048-game", *(f"p{number:04}" for number in range(1, PROJECTS)))
    many = (msgspec.structs.replace(first, id=name) for name in ids)
    stored = tuple(row for each in many for row in state.iter_changed_rows(None, each))
    node.store.commit_applied_entry(Applied(Position(2, 1, 1), rows=stored))
    node.machine = Machine(CHART, node.cluster_id, node.store)
    scroll = """(list) => new Promise((done) => {
      const before = list.children.length;
      const seen = new MutationObserver(() => list.children.length > before && done(seen.disconnect()));
      seen.observe(list, { childList: true });
      list.scrollTop = list.scrollHeight;
    })"""
    async with serving(node, context) as url:
        await page.goto(url)
        await shows(page, "#projects [role=status]", f"{PROJECTS + 1:,} projects")
        rows = "document.querySelectorAll('#projects li').length"
        assert await page.evaluate(rows) <= 50, "a page that nobody scrolls reads little"
        while await page.evaluate(rows) < PROJECTS + 1:
            await page.evaluate(f"({scroll})(document.querySelector('#projects ol'))")
        await expect(page.locator("#projects li:last-child strong a")).to_have_text(f"p{PROJECTS - 1:04}")


@pytest.mark.extended
async def test_an_erased_project_says_who_erased_it(page, context):
    node = BoardNode.with_tasks(0)
    node.does("atlas", "TASKS_ADDED", {"tasks": [{"id": "t", "title": "A password"}]})
    async with serving(node, context) as url:
        await page.goto(f"{url}#/atlas")
        await shows(page, ".board", "A password")
        node.does("atlas", "PROJECT_CLOSED", {"reason": "done"})
        node.does("atlas", "PROJECT_ERASED", {}, "admin")
        await shows(page, ".board", "This project was erased by admin")
        await go(page, "/atlas/statechart")
        await shows(page, "#standing", "erased")
        await shows(page, "#last-step", "PROJECT_ERASED, by admin")


@pytest.mark.extended
async def test_the_statechart_shows_a_project_whose_oldest_steps_were_removed(page, context):
    node = BoardNode.with_tasks(1)
    async with serving(node, context) as url:
        await page.goto(f"{url}#/default/statechart")
        await shows(page, "#history", "TASKS_ADDED")
        await expect(page.locator("#removed-steps")).to_be_empty()
        node.removes("default", 2)
        await shows(page, "#history", "Steps before number 3 were removed.")
        await expect(page.locator("#past input")).to_have_attribute("min", "3")
