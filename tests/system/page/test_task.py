"""The page of a task and the usage view: what they show, each action, and reviewing."""

import asyncio
import re

import pytest
from msgspec.structs import replace
from playwright.async_api import expect

from swoosh.client.tasks import Ending, Report
from swoosh.state import Budget, Choice, PoolPause, Unpushed, Usage
from tests.helpers.system.page import accepted, assert_accessible, visit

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


async def test_dropping_a_task_asks_about_those_after_it(up, page):
    await up.add("producer")
    await up.add("consumer", after=["producer"])
    await visit(page, up, "/tasks/producer")
    await page.get_by_role("button", name="Drop", exact=True).click()
    await expect(page.get_by_role("dialog")).to_contain_text("consumer")
    await page.get_by_label("Tasks that wait for it").select_option("drop")
    await submit_dialog(page, "Drop task")
    assert [(await up.task(name)).state for name in ("producer", "consumer")] == ["DROPPED", "DROPPED"]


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


async def test_a_dialog_asks_one_thing_at_a_time_and_goes_with_its_view(up, page):
    await up.add("suggested")
    await visit(page, up, "/tasks/suggested")
    await page.get_by_role("navigation", name="Views").get_by_role("link", name="Usage").click()
    await expect(page.get_by_role("heading", level=1)).to_have_text("Usage")
    asked = []
    is_released = asyncio.Event()

    async def hold(route):
        asked.append(route.request.url)
        await is_released.wait()
        await route.continue_()

    await page.route("**/view/board?*state=*", hold)
    await page.get_by_role("button", name="Add task").click()
    await page.get_by_label("Depends on").press_sequentially("sugges")
    is_released.set()
    await expect(page.get_by_role("group", name="Matching tasks")).to_have_text("suggested")
    assert len(asked) <= 2

    await page.go_back()
    await expect(page.get_by_role("dialog")).to_have_count(0)
    await page.get_by_role("button", name="Add task").click()
    await expect(page.get_by_label("Depends on")).to_have_value("sugges")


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
    await expect(page.get_by_placeholder("Your answer")).to_have_count(0)


@pytest.mark.extended
async def test_typed_text_survives_a_reload_a_lost_answer_and_a_refusal(up, page, watch):
    watch.expect("409", "ERR_TIMED_OUT")
    await up.claim("patient")
    await visit(page, up, "/tasks/patient")
    field = page.get_by_label("Message to the agent")
    await field.fill("Only once")

    async def lose_the_answer(route):
        await route.fetch()
        await route.abort("timedout")

    await page.route("**/local/actions/message?*", lose_the_answer, times=1)
    await field.press("Enter")
    await expect(page.get_by_text("it is unknown whether this was done")).to_be_visible()
    await page.reload()
    await expect(field).to_have_value("Only once")
    await field.press("Enter")
    await expect(field).to_have_value("")
    assert [each.text for each in (await up.task("patient")).messages] == ["Only once"]

    await field.fill("Too late")
    async with up.board("ada") as ada:
        accepted(await ada.request("patient", "question", "Which name?"))
    await page.get_by_placeholder("Your answer").fill("Half an ans")
    async with up.board() as board:
        accepted(await board.drop("patient", "not needed"))
    await expect(page.get_by_text("Dropped", exact=True)).to_be_visible()
    await expect(page.get_by_text("The agent no longer waits for an answer")).to_be_visible()
    await page.keyboard.type("wer")
    await expect(page.get_by_placeholder("Your answer")).to_have_value("Half an answer")
    await field.press("Enter")
    await expect(page.get_by_text("no agent would read it")).to_be_visible()
    await expect(field).to_have_value("Too late")


async def end_with_question(up, name, question):
    await up.claim(name)
    async with up.board("ada") as ada:
        accepted(await ada.end_attempt(name, Ending("question", question), Report((await up.task(name)).claims)))


@pytest.mark.parametrize("route", ["", "/tasks/asking"])
async def test_an_answer_stays_with_its_question(up, page, watch, route):
    watch.expect("409")
    await end_with_question(up, "asking", "May I add a README section?")
    await visit(page, up, route)
    fields = page.get_by_label("Your answer about asking")
    await fields.fill("Yes, ")
    async with up.board() as board:
        accepted(await board.answer("asking", "No"))
        await end_with_question(up, "asking", "May I delete the old table?")
        await expect(fields).to_have_count(2)
        await page.keyboard.type("go ahead\n")
        await expect(page.get_by_role("alert").filter(has_text='now asks "May I delete the old')).to_be_visible()
        await page.reload()
        await expect(fields.first).to_have_value("Yes, go ahead")
        await expect(fields.last).to_have_value("")
        await page.get_by_role("button", name="Discard it").click()
        await expect(fields).to_have_count(1)
        assert (await up.task("asking")).state == "STUCK"
        accepted(await board.answer("asking", "No"))


async def test_dialogs_apply_only_to_what_they_have_shown(up, page, watch):
    watch.expect("409")
    await page.set_viewport_size({"width": 1366, "height": 650})
    await up.add("first", "The first, of two")
    await up.add("shared", text="Old")
    await visit(page, up, "/tasks/shared")
    dialog = page.get_by_role("dialog")
    await page.get_by_role("button", name="Edit", exact=True).click()
    await page.get_by_label("Description").fill("Mine")
    await page.get_by_label("Depends on").fill("Shared")
    async with up.board() as board:
        accepted(await board.edit("shared", "Shared", "Theirs"))
        await page.keyboard.press("Control+Enter")
        await expect(page.locator(".form-changes pre")).to_have_text(["Shared", "Theirs"])
        await expect(dialog).to_have_count(1)
        await expect(page.get_by_label("Description")).to_have_value("Mine")
        await page.keyboard.press("Control+Enter")
        refusal = dialog.locator(".error")
        await expect(refusal).to_contain_text("wait for each other")
        box = await refusal.bounding_box()
        assert 0 < box["y"] < box["y"] + box["height"] <= (await dialog.locator("footer").bounding_box())["y"] + 4
        await page.get_by_label("Depends on").fill("of two")
        await dialog.get_by_role("button", name="The first, of two").click()
        await submit_dialog(page, "Save")
        task = await up.task("shared")
        assert (task.title, task.text, task.after) == ("Shared", "Mine", ("first",))

        accepted(await board.stop("shared", "wait"))
        await page.get_by_role("button", name="Retry", exact=True).click()
        await dialog.get_by_role("textbox").fill("A hint")
        accepted(await board.drop("shared", "not needed"))
    await page.keyboard.press("Control+Enter")
    await expect(refusal).to_contain_text("it is now dropped")
    await expect(dialog.get_by_role("textbox")).to_have_value("A hint")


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


async def test_a_pause_after_an_error_shows_its_reason_and_can_be_ended(up, page):
    async with up.board() as board:
        pause = PoolPause("no credit", until_ms=4_102_444_800_000)
        accepted(await board.announce("claude", "work", seconds=600, available=False, pause=pause))
        await visit(page, up, "")
        paused = page.get_by_role("listitem").filter(has_text=re.compile("Until 2100.*no credit"))
        async with page.expect_response(lambda each: each.request.method == "POST") as answered:
            await paused.get_by_role("button", name="Try again now").click()
        assert (await answered.value).ok
        accepted(await board.announce("claude", "work", seconds=0))


@pytest.mark.extended
async def test_usage_tells_unknown_from_zero_and_budgets_are_changed(up, page, watch):
    watch.expect("400")
    for name, usage in (("priced", Usage(9_000, 1_000, cost_micros=2_000_000)), ("unpriced", Usage(400, 100))):
        await up.claim(name, agent=name)
        async with up.board(name) as agent:
            accepted(await agent.end_attempt(name, Ending("interrupted", "Ctrl-C"), Report(1, usage=usage)))
    await visit(page, up, "/usage")
    row = page.get_by_role("row").filter(has=page.get_by_role("link", name="unpriced"))
    await expect(row.get_by_role("cell")).to_have_text(["unknown", "500", "400", "100", "1", re.compile("s")])
    await expect(page.locator(".usage-tile", has_text="Total")).to_contain_text("at least $2.00")
    await expect(page.get_by_text("No limit")).to_have_count(2)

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


# --- reviewing --------------------------------------------------------------------------------------------------------


def review_bar(page):
    return page.get_by_role("region", name="Review")


@pytest.mark.extended
async def test_the_push_of_work_on_another_machine_is_allowed(up, page, watch):
    watch.expect("404")  # its diff
    await up.add("key", "Add the key")
    await up.claim("key")
    async with up.board("ada") as board:
        unpushed = Unpushed("laptop:/src/atlas", "withheld", "it adds a secret")
        accepted(await board.done("key", commit="1" * 40, holds=["it adds a secret"], unpushed=unpushed))
    await visit(page, up, "/tasks/key")
    await expect(page.get_by_text("The work is only on laptop:/src/atlas").first).to_be_visible()
    await review_bar(page).get_by_role("button", name="Allow the push").click()
    await expect(page.get_by_role("dialog")).to_contain_text("everybody who can read the remote")
    await submit_dialog(page, "Allow the push")
    await expect(review_bar(page).get_by_role("button", name="Allow the push")).to_have_count(0)
    assert (await up.until("key", "DONE")).is_push_allowed
    async with up.board() as board:  # the next test counts what awaits a review
        accepted(await board.drop("key", "it is no longer needed"))


@pytest.mark.extended
async def test_two_submissions_are_reviewed_by_keyboard_alone(up, page):
    async with up.board() as board:
        accepted(await board.configure(replace((await board.read()).rules, check="echo 6 times 7 is $((6 * 7))")))
    first = await up.submit("first", {"first.py": "answer = 41\n"}, remarks=["a test is deleted"])
    await up.submit("second", holds=["it changes a protected path"])
    await visit(page, up, "/tasks/first")
    await expect(page.get_by_text("answer = 41")).to_be_visible()
    await expect(page.get_by_text("a test is deleted")).to_be_visible()
    await expect(review_bar(page)).to_contain_text("1 of 2 to review")

    await page.keyboard.press("?")
    await expect(page.get_by_role("dialog")).to_contain_text("Request changes")
    await page.keyboard.press("Escape")
    for key in "nc":
        await page.keyboard.press(key)
    await expect(page.locator("textarea")).to_be_focused()
    await page.keyboard.type("It is 42")
    await page.keyboard.press("Control+Enter")
    await expect(review_bar(page)).to_contain_text("1 pending comment")

    await page.keyboard.press("a")
    await page.keyboard.press("Control+Enter")  # not sent: it would discard the comment
    await expect(page.get_by_role("checkbox", name="Discard my 1 pending comment")).to_be_focused()
    await page.keyboard.press("Escape")
    await page.keyboard.press("r")
    await page.keyboard.type("Almost")
    await assert_accessible(page)
    await page.keyboard.press("Control+Enter")
    await expect(page).to_have_url(re.compile("/tasks/second$"))
    [verdict] = (await up.until("first", "OPEN")).past_verdicts
    assert (verdict.commit, verdict.verdict, verdict.reason) == (first, "reject", "Almost")
    assert [(c.file, c.line, c.text, c.quote) for c in verdict.comments] == [("first.py", 1, "It is 42", "answer = 41")]

    await expect(page.get_by_text("it changes a protected path")).to_be_visible()
    await page.emulate_media(color_scheme="dark")
    await assert_accessible(page)
    await page.keyboard.type("add a tag")  # a comment that is typed into no field
    await expect(page.get_by_role("dialog")).to_have_count(0)
    await page.keyboard.press("Control+Enter")
    await page.keyboard.press("a")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("dialog", name="Approve second?")).to_be_visible()
    assert (await up.task("second")).state == "DONE"
    await page.keyboard.press("Control+Enter")
    await up.until("second", "MERGED")
    await expect(review_bar(page)).to_be_hidden()
    await expect(page.get_by_role("link", name="Receipt")).to_be_visible()
    await page.keyboard.press("5")
    await expect(page.get_by_text("6 times 7 is 42")).to_be_visible()
    await page.keyboard.press("6")
    await expect(page.get_by_text("The receipt is signed by trusted keys")).to_be_visible()

    await visit(page, up, "/tasks/first/verdicts")
    await expect(page.get_by_role("listitem").filter(has_text="first.py:1")).to_contain_text("answer = 41It is 42")


CLOSE_AND_PRESS_AT_ONCE = """(key) => {
  document.querySelector("dialog").close();
  document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
}"""
"""A key that follows Escape so quickly that the focus is still in the closed dialog."""


async def test_a_verdict_names_the_commit_on_the_screen(up, page, watch):
    watch.expect("409")
    await up.add("moving")
    await visit(page, up, "/tasks/moving/changes")
    await expect(page.get_by_role("link", name="Changes")).to_have_attribute("aria-current", "page")
    old = await up.submit("moving", {"moving.txt": "what was read\n"})
    await page.get_by_role("button", name="Load the new submission").click()
    await expect(page.get_by_text("what was read")).to_be_visible()
    await review_bar(page).get_by_role("button", name="Request changes").click()
    await page.get_by_label("What must change?").fill("Shorter, please")

    async with up.board() as board:
        accepted(await board.reopen("moving", "once more"))
    new = await up.submit("moving", {"moving.txt": "what nobody has read\n"})
    await expect(page.get_by_text(f"A new submission has arrived. You still see {old[:10]}.")).to_be_visible()
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_contain_text("so this verdict was not recorded")
    task = await up.task("moving")
    assert task.state == "DONE" and not task.past_verdicts

    await page.evaluate(CLOSE_AND_PRESS_AT_ONCE, "a")
    await expect(page.get_by_text("Load the new submission first.")).to_be_visible()
    await expect(page.get_by_text("what was read")).to_be_visible()
    await page.keyboard.press("L")
    await expect(page.get_by_text("what nobody has read")).to_be_visible()
    await page.keyboard.press("r")
    await expect(page.get_by_label("What must change?")).to_have_value("Shorter, please")
    await page.keyboard.press("Control+Enter")
    assert [each.commit for each in (await up.until("moving", "OPEN")).past_verdicts] == [new]


async def test_a_node_shows_the_task_and_says_where_to_act(up, page):
    await up.submit("seen", note="All tests pass.")
    await page.goto(up.build_node_link(f"/{up.project}/tasks/seen"))
    await expect(page.get_by_text("All tests pass.")).to_be_visible()
    await expect(page.get_by_text("This page is read-only")).to_contain_text("swoosh open")
    await page.keyboard.press("2")
    await expect(page.get_by_text("swoosh task diff seen")).to_be_visible()
    await expect(page.get_by_role("button", name=re.compile("Approve|Drop|Retry"))).to_have_count(0)
    async with up.board() as board:
        accepted(await board.drop("seen", "the other tests count the work to review"))
