"""A goal on the page: from its text, through an edited proposal, to its tasks."""

import pytest
from playwright.async_api import expect

from cluster.agents.policy.plans.goals import NewGoal
from swoosh.client.tasks import Ending, Report
from swoosh.state import ProposedTask
from tests.helpers.system.page import accepted, assert_accessible, visit

pytestmark = pytest.mark.asyncio(loop_scope="module")
GOAL = NewGoal.from_text("Build a shop").id
PLAN = [
    ProposedTask("cart", "Cart", "Acceptance criteria:\n- It adds up", files=("cart.py",)),
    ProposedTask("pay", "Pay", after=("cart",)),
    ProposedTask("ship", "Ship <b>it</b>", after=("pay",), priority=1),
]


async def propose(up, evidence):
    await up.claim(GOAL)
    async with up.board("ada") as board:
        accepted(await board.done(GOAL, evidence=evidence, note="Three steps.", proposal=PLAN))


async def submit(page):
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.mark.extended
async def test_a_goal_is_entered_and_its_plan_is_edited_and_accepted(up, page, watch):
    await visit(page, up)
    await page.get_by_role("button", name="Add task").click()
    await page.get_by_role("button", name="Plan a goal instead").click()
    await page.get_by_label("What do you want?").fill("Build a shop")
    await submit(page)
    await expect(page.get_by_text("No plan yet")).to_be_visible()
    await up.claim(GOAL)
    async with up.board("ada") as board:
        accepted(await board.end_attempt(GOAL, Ending("question", "Which currency?"), Report(1)))
    await page.get_by_label("Applies to all tasks").check()
    await page.get_by_label("Your answer about").fill("Euro")
    await page.keyboard.press("Enter")
    await up.until(GOAL, "OPEN")
    await propose(up, "plan:2")

    await visit(page, up)
    await expect(page.locator("#needs")).to_contain_text("A plan to review")
    await page.keyboard.press("r")
    titles = page.locator(".plan-item h3")
    await expect(titles).to_have_text(["Cart", "Pay", "Ship <b>it</b>"])
    await page.keyboard.press("a")
    async with up.board() as board:
        accepted(await board.judge(GOAL, "plan:2", "reject", "Once more"))
    await propose(up, "plan:3")
    await expect(page.get_by_text("A new submission has arrived")).to_be_visible()
    watch.expect("409")
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_contain_text("this verdict was not recorded")
    await page.keyboard.press("Escape")
    await page.keyboard.press("L")

    await page.get_by_role("button", name="Remove pay").click()
    await page.get_by_role("button", name="Edit cart").click()
    await expect(page.get_by_role("checkbox", name="ship")).to_have_count(0)  # that would be a circle
    await page.get_by_label("Title", exact=True).fill("Basket")
    await page.get_by_label("Expected files").fill("../cart.py")
    await submit(page)
    await expect(page.locator(".plan-faults")).to_contain_text("from the top of the repository")
    await page.get_by_role("button", name="Edit cart").click()
    await page.get_by_label("Expected files").fill("cart.py")
    await submit(page)
    await page.get_by_role("button", name="Add to the plan").click()
    await page.get_by_label("Title", exact=True).fill("Send a receipt")
    await page.get_by_role("checkbox", name="ship").check()
    await page.get_by_label("Priority").select_option("Low")
    await assert_accessible(page)
    await submit(page)

    await page.reload()
    await expect(titles).to_have_text(["Basket", "Ship <b>it</b>", "Send a receipt"])
    await expect(page.locator(".graph-edge")).to_have_count(2)
    await assert_accessible(page)
    await page.keyboard.press("a")
    await submit(page)
    await expect(page.get_by_role("heading", name="The plan has added 3 tasks")).to_be_visible()
    async with up.board() as board:
        rules, tasks = await board.read()
    added = {name: (task.after, task.effective_priority) for name, task in tasks.items() if task.part_of == GOAL}
    assert added == {"cart": ((), 2), "ship": (("cart",), 1), "send-a-receipt": (("ship",), 3)}
    assert [each.answer for each in rules.answers] == ["Euro"]
    await page.get_by_role("link", name="Basket").click()
    await expect(page.locator(".task-facts").first).to_contain_text("GoalBuild a shop")
    await expect(page.locator(".task-facts").first).to_contain_text("Expected filescart.py")


@pytest.mark.extended
async def test_a_task_that_nobody_can_take_shows_the_command_that_starts_an_agent(up, page):
    async with up.board() as board:
        accepted(await board.add([{"id": "render", "title": "Render", "labels": ["gpu"]}]))
    async with up.board("ada") as board:
        accepted(await board.announce("claude", "work", seconds=600))
    await visit(page, up)
    await expect(page.locator("#needs .command")).to_contain_text("swoosh agent --label gpu")


@pytest.mark.extended
async def test_an_acceptance_command_is_shown_before_it_is_accepted(up, page):
    async with up.board() as board:
        accepted(await board.add([{"id": "wiki", "title": "Build a wiki", "goal": True}]))
    await up.claim("wiki")
    async with up.board("ada") as board:
        proposal = [ProposedTask("links", "Links", acceptance="make links")]
        accepted(await board.done("wiki", evidence="plan:1", proposal=proposal))
    await visit(page, up, "/tasks/wiki")
    await page.get_by_role("button", name="Accept").click()
    await expect(page.get_by_role("dialog")).to_contain_text("make links")
    await submit(page)
    assert (await up.task("links")).acceptance == "make links"
    await visit(page, up, "/tasks/links")
    await page.get_by_role("button", name="Edit", exact=True).click()
    await page.get_by_label("Acceptance command").fill("make pages")
    await submit(page)
    assert (await up.task("links")).acceptance == "make pages"


async def test_a_second_tab_accepts_only_the_plan_that_it_shows(up, page, context):
    async with up.board() as board:
        accepted(await board.add([{"id": "two-tabs", "title": "Two tabs", "goal": True}]))
    await up.claim("two-tabs")
    async with up.board("ada") as board:
        plan = [ProposedTask(name, name) for name in ("one", "two", "three")]
        accepted(await board.done("two-tabs", evidence="plan:1", proposal=plan))
    other = await context.new_page()
    for tab in (other, page):
        await visit(tab, up, "/tasks/two-tabs")
    await page.get_by_role("button", name="Accept", exact=False).click()
    await other.get_by_role("button", name="Remove two").click()
    await expect(page.locator(".plan-item h3")).to_have_text(["one", "three"])
    await page.get_by_role("button", name="Accept the plan").click()
    await expect(page.get_by_role("dialog")).to_contain_text("edited in another tab")
    assert (await up.task("two-tabs")).state == "DONE"
