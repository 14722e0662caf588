"""Reviewing on the page of a task."""

import re

import pytest
from playwright.async_api import expect

from tests.helpers.page import accepted, assert_accessible, visit

pytestmark = pytest.mark.asyncio(loop_scope="module")


def review_bar(page):
    return page.get_by_role("region", name="Review")


async def test_two_submissions_are_reviewed_by_keyboard_alone(up, page):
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
    for key in ("a", "a", "Enter", "Space"):  # stray keys only end up in the note
        await page.keyboard.press(key)
    await expect(page.get_by_label("Note")).to_have_value("a\n ")
    assert (await up.task("second")).state == "DONE"
    await page.keyboard.press("Control+Enter")
    await up.until("second", "MERGED")
    await expect(review_bar(page)).to_be_hidden()
    await expect(page.get_by_role("link", name="Receipt")).to_be_visible()
    await page.keyboard.press("6")
    await expect(page.get_by_text("The receipt is signed by trusted keys")).to_be_visible()

    await visit(page, up, "/tasks/first/verdicts")
    await expect(page.get_by_role("listitem").filter(has_text="first.py:1")).to_contain_text("answer = 41It is 42")


async def test_a_verdict_names_the_commit_on_the_screen(up, page, watch):
    watch.expect("409")
    old = await up.submit("moving", {"moving.txt": "what was read\n"})
    await visit(page, up, "/tasks/moving")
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

    await page.keyboard.press("Escape")
    await page.keyboard.press("a")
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
    await page.goto(f"{up.node_url}#/{up.project}/tasks/seen")
    await expect(page.get_by_text("All tests pass.")).to_be_visible()
    await expect(page.get_by_text("This page is read-only")).to_contain_text("swoosh open")
    await page.keyboard.press("2")
    await expect(page.get_by_text("swoosh task diff seen")).to_be_visible()
    await expect(page.get_by_role("button", name=re.compile("Approve|Drop|Retry"))).to_have_count(0)
