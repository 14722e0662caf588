"""The page of a task and the usage view: what they show, and each action but the verdicts."""

import re

import pytest
from playwright.async_api import expect

from swoosh.client.tasks import Ending, Report
from swoosh.state import Budget, Choice, Usage
from tests.helpers.page import accepted, assert_accessible, visit

pytestmark = pytest.mark.asyncio(loop_scope="module")

HOSTILE = """\
# Heading <img src=x onerror="window.ran = 1">

<script>window.ran = 1</script> \x1b[31mred\x1b]8;;http://example.org\x07

[script](javascript:window.ran=1) [data](data:text/html,x) ![picture](https://example.org/p.png) **bold**

- [x] done

| a | b |
|---|--:|
| 1 | 2 |

```python
def f(): return "</code><script>window.ran = 1</script>"
```
"""


async def submit_dialog(page, name):
    await page.get_by_role("dialog").get_by_role("button", name=name, exact=True).click()
    await expect(page.get_by_role("dialog")).to_have_count(0)


async def assert_accessible_in_both_schemes(page):
    for scheme in ("dark", "light"):
        await page.emulate_media(color_scheme=scheme)
        await assert_accessible(page)


async def test_markdown_is_drawn_and_hostile_text_stays_inert(up, page):
    await up.add("hostile", "<b onclick=x>Title</b> \x1b[2J", HOSTILE)
    await visit(page, up, "/tasks/hostile")
    text = page.locator(".markdown")
    await expect(page.get_by_role("heading", level=1)).to_have_text("<b onclick=x>Title</b>")
    await expect(text.locator("strong")).to_have_text("bold")
    await expect(text.get_by_role("checkbox")).to_be_checked()
    await expect(text.locator("pre .syntax-keyword")).to_have_text(["def", "return"])
    shown = await text.inner_text()
    assert "<script>window.ran = 1</script>" in shown and "\x1b" not in shown
    links = await text.locator("a").evaluate_all("links => links.map((each) => each.href)")
    assert links == ["http://example.org/", "https://example.org/p.png"]
    assert await page.locator("main :is(img, script, b)").count() == 0 and await page.evaluate("window.ran") is None
    await assert_accessible_in_both_schemes(page)

    forged = [{"tag": "script", "children": ["one"]}, {"tag": "a", "href": "javascript:x", "children": ["two"]}]
    draw = "async (tree) => (await import('./page/markdown.js')).markdown(tree).innerHTML"
    assert await page.evaluate(draw, forged) == "onetwo"


async def test_a_task_is_added_edited_stopped_retried_and_dropped(up, page):
    await up.add("grammar", "Write the grammar")
    await visit(page, up, "/tasks/grammar")
    await page.get_by_role("button", name="Add task").click()
    await page.get_by_label("Title").fill("Parser")
    await page.get_by_label("Description").fill("One\n\nTwo")
    await page.get_by_label("Depends on").fill("gram")
    await page.get_by_role("dialog").get_by_role("button", name="grammar").click()
    await submit_dialog(page, "Add task")
    await page.get_by_role("link", name="Parser").click()
    await expect(page.get_by_role("heading", level=1)).to_have_text("Parser")

    await page.keyboard.press("e")
    await page.get_by_label("Title").fill("Write the parser")
    await submit_dialog(page, "Save")
    await expect(page.get_by_role("heading", level=1)).to_have_text("Write the parser")
    task = await up.task("parser")
    assert (task.text, task.after) == ("One\n\nTwo", ("grammar",))

    for action, state in (("Stop", "STUCK"), ("Retry", "OPEN"), ("Drop", "DROPPED")):
        await page.get_by_role("button", name=action, exact=True).click()
        await page.get_by_role("dialog").get_by_role("textbox").fill(f"why {action}")
        await submit_dialog(page, f"{action} task")
        task = await up.task("parser")
        assert task.state == state and f"why {action}" in str(task)


async def test_a_running_agent_gets_messages_and_answers(up, page):
    await up.claim("talk")
    await visit(page, up, "/tasks/talk")
    await expect(page.get_by_role("button", name="Attempt 1")).to_have_attribute("aria-expanded", "true")
    await page.keyboard.type("mKeep ")
    async with up.board("ada") as ada:
        choices = [Choice("yes", "Allow once", allows=True), Choice("no", "Deny")]
        accepted(await ada.request("talk", "permission", "May I?", detail="rm -r build", choices=choices))
        await expect(page.get_by_text("rm -r build")).to_be_visible()
        await page.keyboard.type("TOML\n")  # the update has taken neither the text nor the focus
        await expect(page.get_by_role("listitem").filter(has_text="Keep TOML")).to_contain_text("Not delivered yet")
        accepted(await ada.renew("talk", seconds=600, messages=1))
        await expect(page.get_by_text("Delivered", exact=True)).to_be_visible()
        await assert_accessible_in_both_schemes(page)

        await page.get_by_role("button", name="Deny").click()
        await expect(page.get_by_text("May I?")).to_be_hidden()
        assert (await up.task("talk")).request.answer == "no"
        accepted(await ada.request("talk", "question", "Which name?"))
        await page.get_by_placeholder("Your answer").fill("Atlas")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("Which name?")).to_be_hidden()
        assert (await up.task("talk")).request.answer == "Atlas"
        accepted(await ada.end_attempt("talk", Ending("question", "Which version?"), Report(1)))
    await page.get_by_placeholder("Your answer").fill("1.0")
    await page.get_by_role("button", name="Answer").click()
    assert (await up.until("talk", "OPEN")).answers[-1].answer == "1.0"


async def test_typed_text_survives_a_reload_a_lost_answer_and_a_refusal(up, page, watch):
    watch.expect("409", "ERR_TIMED_OUT")
    await up.claim("patient")
    await visit(page, up, "/tasks/patient")
    field = page.get_by_label("Message to the agent")
    await field.fill("Only once")

    async def lose_the_answer(route):
        await route.fetch()
        await route.abort("timedout")

    await page.route("**/local/actions/message", lose_the_answer, times=1)
    await field.press("Enter")
    await expect(page.get_by_text("it is unknown whether this was done")).to_be_visible()
    await page.reload()
    await expect(field).to_have_value("Only once")
    await field.press("Enter")
    await expect(field).to_have_value("")
    assert [each.text for each in (await up.task("patient")).messages] == ["Only once"]

    await field.fill("Too late")
    async with up.board() as board:
        accepted(await board.drop("patient", "not needed"))
    await expect(page.get_by_text("Dropped", exact=True)).to_be_visible()
    await field.press("Enter")
    await expect(page.get_by_text("no agent would read it")).to_be_visible()
    await expect(field).to_have_value("Too late")


async def test_the_agents_are_paused_and_resumed(up, page):
    await up.add("idle")
    await visit(page, up, "/tasks/idle")
    await page.get_by_role("button", name="Pause").click()
    await page.get_by_label("Stop running attempts now").check()
    await submit_dialog(page, "Pause")
    async with up.board() as board:
        assert (await board.read()).rules.paused.now
        await page.get_by_role("button", name="Resume").click()
        await expect(page.get_by_role("button", name="Pause")).to_be_visible()
        assert not (await board.read()).rules.paused


async def test_usage_tells_unknown_from_zero_and_budgets_are_changed(up, page, watch):
    watch.expect("400")
    for name, usage in (("priced", Usage(9_000, 1_000, cost_micros=2_000_000)), ("unpriced", Usage(400, 100))):
        await up.claim(name, agent=name)
        async with up.board(name) as agent:
            accepted(await agent.end_attempt(name, Ending("interrupted", "Ctrl-C"), Report(1, usage=usage)))
    await visit(page, up, "/usage")
    row = page.get_by_role("row").filter(has=page.get_by_role("link", name="unpriced"))
    await expect(row.get_by_role("cell")).to_have_text(["unknown", "500", "400", "100", "1", re.compile("s")])
    await expect(page.locator(".usage-tile", has_text="In all")).to_contain_text("at least $2.00")

    await page.get_by_role("button", name="Change budgets").click()
    await page.get_by_label("For each task").fill("8")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("dialog")).to_contain_text("needs a unit")
    await page.get_by_label("For each task").fill("$8")
    await page.get_by_label("For each day").fill("5M")
    await submit_dialog(page, "Save")
    await expect(page.get_by_role("meter", name="Budget of priced")).to_have_attribute("aria-valuenow", "25")
    await expect(page.get_by_role("meter", name="Budget of unpriced")).to_have_count(0)
    async with up.board() as board:
        rules = (await board.read()).rules
    assert (rules.task_budget, rules.day_budget) == (Budget(cost_micros=8_000_000), Budget(tokens=5_000_000))
    await assert_accessible_in_both_schemes(page)
