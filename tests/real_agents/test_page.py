"""A whole evening on the page, in a real browser and with each real agent."""

import asyncio
import os

import pytest
from playwright.async_api import async_playwright, expect

from chaos.live.browser import CHROMIUM, launch
from tests.helpers.standins.model import Script
from tests.helpers.system.page import SECONDS, Up, Watch, visit
from tests.real_agents.programs import runs, writes

pytestmark = [pytest.mark.system, pytest.mark.timeout(400)]
CHECK = "sh check.sh"
CHECK_SCRIPT = """\
while test -e draft.txt && ! test -e {go}; do sleep 0.1; done
echo the check has "finished"
"""
"""Once the agent has written its draft, this waits for the test. The file is on the PATH, which the sandbox shows."""
COMMENT = "Add a farewell too"


@pytest.fixture
async def page(model):
    if CHROMIUM is None:
        pytest.skip("chromium is not installed")
    expect.set_options(timeout=SECONDS * 1000)
    async with async_playwright() as playwright:
        browser = await launch(playwright)
        context = await browser.new_context(viewport={"width": 1400, "height": 900})
        context.set_default_timeout(SECONDS * 1000)
        watch = Watch(context)
        watch.expect(
            "ERR_CONNECTION", "ERR_SOCKET_NOT_CONNECTED", "ERR_INCOMPLETE_CHUNKED", "ERR_EMPTY_RESPONSE", "status of 50"
        )  # the restart
        yield await context.new_page()
        await browser.close()
    watch.check()


@pytest.fixture
async def up(root, model):
    made = Up(root / "work", {"check.sh": CHECK_SCRIPT.format(go=root / "work/bin/go")})
    (made.bin / "claude").unlink()
    made.variables["HOME"] = os.environ["HOME"]
    yield made
    await asyncio.to_thread(made.stop)


def model_for(name):
    """It asks a question, then greets, then follows the comment. As a reviewer it approves."""
    scripts = {
        "Judge whether": Script(reply="APPROVE"),
        "Sign it": Script([writes(name, "signature.txt", "Atlas")]),
        COMMENT: Script([writes(name, "farewell.txt", "oant sjen")]),
        "In Frisian": Script([writes(name, "greeting.txt", "goeie")]),
        "": Script([writes(name, "draft.txt", "hello"), runs(name, CHECK)], "QUESTION: In which language?"),
    }
    return lambda request: next(script for words, script in scripts.items() if words in request)


async def add(page, title):
    await page.get_by_role("button", name="Add task").first.click()
    await page.get_by_label("Title").fill(title)
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_have_count(0)


async def set_day_budget(page, button, amount):
    await page.get_by_role("button", name=button).click()
    await page.get_by_label("For each day").fill(amount)
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_have_count(0)


async def test_work_is_watched_answered_reviewed_merged_and_limited(name, root, model, up, page):
    model.decide = model_for(name)
    options = ("--agent", name, "--count", "1", "--check", CHECK, "--protect", "greeting.txt")
    await asyncio.to_thread(up.start, *options)
    await visit(page, up)
    await add(page, "Greet")

    await visit(page, up, "/tasks/greet/attempts")
    transcript = page.get_by_role("log")
    await expect(transcript).to_contain_text("draft.txt")
    await expect(transcript).not_to_contain_text("the check has finished")
    (up.bin / "go").touch()
    await expect(transcript).to_contain_text("the check has finished")

    await visit(page, up)
    await expect(page.locator("#needs")).to_contain_text("In which language?")
    await page.get_by_label("Your answer about").fill("In Frisian")
    await page.keyboard.press("Enter")

    await page.locator("#needs").get_by_role("link", name="Review").click()
    await expect(page.get_by_role("group", name="greeting.txt")).to_contain_text("goeie")
    for key in "nnc":  # the second change, and a comment on its line
        await page.keyboard.press(key)
    await page.keyboard.type(COMMENT)
    await page.keyboard.press("Control+Enter")
    await page.keyboard.press("r")
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_have_count(0)
    await up.until("greet", "DONE")
    prompt = next(request for request in model.requests if COMMENT in request)
    around = prompt[prompt.index(COMMENT) - 200 : prompt.index(COMMENT) + 200]
    assert all(words in around for words in ("greeting.txt", "line 1", "goeie")), around

    await visit(page, up)
    await page.locator("#needs").get_by_role("link", name="Review").click()
    await expect(page.get_by_role("group", name="farewell.txt")).to_contain_text("oant sjen")
    await page.keyboard.press("a")
    await page.keyboard.press("Control+Enter")
    greet = await up.until("greet", "MERGED")
    assert up.repository.git("show", "swoosh/merged:farewell.txt") == "oant sjen"
    await visit(page, up, "/tasks/greet/receipt")
    await expect(page.get_by_text("The receipt is signed by trusted keys")).to_be_visible()

    await visit(page, up, "/usage")
    await set_day_budget(page, "budget", f"{greet.used.usage.tokens + 1} tokens")
    await visit(page, up)
    await add(page, "Sign it")
    await expect(page.locator("#needs")).to_contain_text("Today's budget is spent")

    await asyncio.to_thread(up.stop)
    await expect(page.locator("#banners")).to_contain_text("swoosh up does not answer")
    await asyncio.to_thread(up.start, *options)
    await expect(page.locator("#banners")).not_to_contain_text("swoosh up does not answer")
    assert (await up.task("sign-it")).state in ("OPEN", "DONE"), "the budget holds after the restart"
    await set_day_budget(page, "Raise budget", "1M")
    assert (await up.until("sign-it", "MERGED")).failures == 0
