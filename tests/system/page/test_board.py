"""The first screen and the graph, on the read-only page of a node."""

import asyncio
import re

import pytest
from playwright.async_api import expect

from tests.helpers.core.removal import remove_on_node
from tests.helpers.node.node_page import COMMIT, MARKUP, WITHOUT_POLLING, BoardNode, serving
from tests.helpers.system.page import assert_accessible

pytestmark = pytest.mark.asyncio(loop_scope="module")


def column(page, state):
    return page.locator(f".board-column[data-state={state}]")


def card(page, task):
    return page.locator(f".board-card[data-key={task}]")


@pytest.mark.extended
async def test_addresses(page, context):
    node = BoardNode.with_tasks(1)
    async with serving(node, context) as url:
        for given, shown in {"": "#/cluster", "#atlas": "#/atlas/statechart", "#default": "#/default"}.items():
            await page.goto(url + given)
            await expect(page).to_have_url(url + shown)
        await page.goto(f"{url}#/atlas")
        await expect(page.locator("#view")).to_contain_text("swoosh task add")
        await page.goto(f"{url}#/default/%")
        await expect(page.locator("#view")).to_contain_text("There is no page at this address")


@pytest.mark.extended
async def test_a_removed_task_is_counted_and_its_page_gives_its_outcome(page, context):
    node = BoardNode.with_tasks(1)
    node.does("default", "TASK_DROPPED", {"task": "t0", "reason": "not now"})
    remove_on_node(node, "default")
    async with serving(node, context) as url:
        await page.goto(f"{url}#/default")
        await expect(page.locator("#columns")).to_contain_text("1 of 1 finished: 1 removed")
        await expect(page.locator("#columns")).to_contain_text("No task is left")
        await page.goto(f"{url}#/default/tasks/t0")
        await expect(page.locator("#view")).to_contain_text("and removed after the retention period")


async def test_a_change_appears_without_polling_and_disturbs_nothing(page, context):
    node = BoardNode.with_tasks(50)
    await page.add_init_script(WITHOUT_POLLING)
    async with serving(node, context) as url:
        await page.goto(f"{url}#/default")
        await column(page, "OPEN").get_by_role("button", name="Show 40 more").click()
        await card(page, "t20").get_by_text("t20").select_text()
        await card(page, "t20").get_by_role("link").focus()
        where = "[scrollY, getSelection().toString(), document.activeElement.textContent]"
        before = await page.evaluate(where)
        node.claim("t49")
        await expect(column(page, "CLAIMED")).to_contain_text("Task 49")
        assert await page.evaluate(where) == before and before[0] > 0 and before[1:] == ["t20", "Task 20"]

        node.ask("t48", "Which one?")
        await expect(page).to_have_title("(1) default – SWOOSH")
        await expect(page.locator("#banners")).to_be_empty()


async def test_many_changes_are_read_together(page, context):
    node = BoardNode.with_tasks(20)
    held = []
    is_released = asyncio.Event()

    async def hold(route):
        held.append(route)
        await is_released.wait()
        await route.continue_()

    await page.add_init_script(WITHOUT_POLLING)
    async with serving(node, context) as url:
        async with page.expect_response("**/watch?*"):
            await page.goto(f"{url}#/default")
        await expect(card(page, "t0")).to_be_visible()
        await page.route("**/view/board?*", hold)
        await page.evaluate("import('/page/api.js').then((api) => { window.api = api; })")
        for number in range(20):
            await page.evaluate("() => { window.heard = new Promise((done) => api.onChange(done)); }")
            node.claim(f"t{number}")
            await page.evaluate("heard")
        is_released.set()
        await expect(column(page, "CLAIMED").get_by_role("heading")).to_have_text("In progress 20")
        assert len(held) <= 3


@pytest.mark.extended
async def test_a_board_of_ten_thousand_tasks_is_small_and_can_be_searched(page, context):
    node = BoardNode.with_tasks(10_000)
    node.claim("t77", "bo")
    async with serving(node, context) as url:
        await page.goto(f"{url}#/default")
        await expect(column(page, "OPEN").get_by_role("heading")).to_have_text("Open 9,999")
        assert await page.locator("#view *").count() < 300
        await page.keyboard.press("/")
        await page.keyboard.type("task 9876")
        await expect(page.locator(".board-card a")).to_have_text(["Task 9876"])
        await page.reload()
        await expect(page.get_by_role("searchbox")).to_have_value("task 9876")
        await page.get_by_role("searchbox").fill("c?")  # no shortcuts while somebody types
        await expect(page.locator("#columns")).to_contain_text("No task matches")
        await page.keyboard.press("Escape")
        await page.get_by_label("Filter by agent").select_option("bo")
        await expect(page.locator(".board-card a")).to_have_text(["Task 77"])
        await page.get_by_label("Filter by state").select_option("Open")
        await expect(page.locator("#columns")).to_contain_text("0 of 10,000 tasks")
        await page.get_by_role("link", name="Clear filters").click()
        await expect(page.get_by_label("Filter by state")).to_have_value("")
        await expect(card(page, "t0")).to_be_visible()
        await page.keyboard.press("j")
        await page.keyboard.press("j")
        await page.keyboard.press("Enter")
        await expect(page).to_have_url(f"{url}#/default/tasks/t1")


def troubled():
    """A board with a task in each state, each kind of wait, and markup in all that users and agents write."""
    node = BoardNode.with_tasks(12)
    node.add({"id": "markup", "title": MARKUP, "after": ["t1", "t9"]})
    node.ask("t1", f"Which {MARKUP}?")
    for number in range(2, 6):
        node.claim(f"t{number}")
    node.step("TASK_RETURNED", "t2", outcome="blocked", reason="no model yet", until_merges=2)
    node.step("TASK_RETURNED", "t3", outcome="unavailable", cause="limit", reason="try later", until_ms=2**53 - 1)
    node.step("TASK_RETURNED", "t4", outcome="interrupted", cause="sleep", reason="the lid was closed")
    node.step("TASK_RENEWED", "t5", lease_ms=600_000, note=MARKUP)
    node.accept("t6")
    node.step("TASK_REOPENED", "t6", "operator", commit=COMMIT, conflict=True, reason="in parser.py")
    node.accept("t7")
    node.submit("t8", holds=["a likely secret"])
    node.merge("t9")
    node.merges_and_does_again("t10", "6" * 40)
    node.step("TASK_DROPPED", "t11", "operator", reason="not needed")
    node.break_target(f"FAILED {MARKUP}")
    node.does("default", "CHECK_STARTED", {"purpose": "batch", "tasks": ["t7"], "timeout_ms": 600_000})
    return node


async def test_a_troubled_board_says_why_each_task_waits_and_what_to_type(page, context):
    async with serving(troubled(), context) as url:
        await page.goto(f"{url}#/default")
        needs = page.locator("#needs")
        for text in (f"Which {MARKUP}?", "swoosh task answer t1", "A likely secret", f"FAILED {MARKUP}", "swoosh open"):
            await expect(needs).to_contain_text(text)
        await expect(page.get_by_role("button", name=re.compile("Add task|Pause|Answer|Retry|Stop"))).to_have_count(0)
        lines = {"t2": "no model yet", "t3": "try later", "t4": "the lid was closed", "t6": "in parser.py"}
        for task, text in (lines | {"t9": "Unchecked", "markup": MARKUP}).items():
            await expect(card(page, task)).to_contain_text(text)
        await expect(page.locator("#agents")).to_contain_text(re.compile(f"ada.*Task 5.*{re.escape(MARKUP)}"))
        await expect(page.locator("#queue .queue-batch")).to_contain_text(re.compile("Checking 1 task.*Task 7"))
        await page.get_by_role("button", name="Show dropped tasks").click()
        await expect(card(page, "t11")).to_be_visible()
        await expect(page.locator("main script, main img")).to_have_count(0)
        await expect(page).to_have_title("(4) default – SWOOSH")
        for scheme, width in (("light", 1400), ("dark", 400)):
            await page.emulate_media(color_scheme=scheme)
            await page.set_viewport_size({"width": width, "height": 900})
            await assert_accessible(page)
            assert await page.evaluate("document.documentElement.scrollWidth") <= width
        await card(page, "t10").get_by_role("link").click()
        await expect(page.locator("#view")).to_contain_text("6666666666")  # not the commit that was merged before


async def test_the_graph_links_to_tasks_and_has_a_table(page, context):
    async with serving(troubled(), context) as url:
        await page.goto(f"{url}#/default")
        await expect(page.locator("#needs")).to_be_visible()
        await page.keyboard.press("?")
        await expect(page.get_by_role("dialog")).to_contain_text("Go to Graph")
        await page.keyboard.press("Escape")
        await page.keyboard.type("gg")
        await expect(page.locator(".graph-task strong")).to_have_text(["Task 1", "Task 9", MARKUP])
        await page.locator(".graph-task").first.focus()
        await expect(page.locator(".graph-edge")).to_have_class([re.compile("near"), re.compile("met$")])
        await expect(page.locator(".graph-task").first).to_have_attribute("href", "#/default/tasks/t1")
        await assert_accessible(page)
        await page.get_by_role("link", name="Table").click()
        await expect(page.get_by_role("row").last.get_by_role("link")).to_have_text([MARKUP, "Task 1", "Task 9"])
