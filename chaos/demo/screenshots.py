"""Implements ``make screenshots``, which takes the manual's pictures of the sample project's page, with Chromium.

The sample's migrations are protected here, so that one task waits for a person's review.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from playwright.async_api import Page, async_playwright

from chaos.live.browser import launch
from chaos.live.tools import require
from cluster.agents.page.address import build_page_url, load_or_create_token, read_stored_port
from cluster.chaos.programs import SWOOSH_COMMAND, BackgroundProgram, ExpectationFailed, find_free_ports
from cluster.chaos.result import RunVerdict
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.standins.sample import repository
from swoosh.client import Board, Unavailable
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskState

WIDTH = 1400
HEIGHT = 900
SETTLE_MS = 700
TIMEOUT_SECONDS = 240.0
POLL_SECONDS = 0.1
HELD_TASK = "expiring-links"


class ScreenshotTab:
    """Controls a browser tab that shows the sample's page. Its screenshots go into ``target``."""

    def __init__(self, home: RepositoryHome, page: Page, target: Path) -> None:
        self._home = home
        self.page = page
        self._target = target

    async def open_route(self, route: str, shown: str) -> None:
        """Go to a place on the page, and wait for this text."""
        await self.page.goto(build_page_url(read_stored_port(self._home) or 0, load_or_create_token(self._home), route))
        await self.page.get_by_text(shown).first.wait_for()

    async def save_screenshot(self, name: str) -> None:
        """Save what the tab shows."""
        await self.page.wait_for_timeout(SETTLE_MS)
        await self.page.screenshot(path=self._target / f"{name}.png")
        print(self._target / f"{name}.png")


async def _wait_for_state(board: Board, task: str, state: TaskState) -> None:
    await _wait_until(board, f"{task} to be {state}", lambda seen: task in seen.in_state(state))


async def _wait_until(board: Board, what: str, holds: Callable[[BoardSnapshot], object]) -> None:
    for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS)):
        with suppress(Unavailable):
            if holds(await board.read()):
                return
        await asyncio.sleep(POLL_SECONDS)
    raise ExpectationFailed(f"the sample has waited in vain for {what}")


async def _take_all(board: Board, tab: ScreenshotTab) -> None:
    page = tab.page
    await tab.open_route("/links", "links")
    await _wait_for_state(board, HELD_TASK, TaskState.DONE)
    await _wait_for_state(board, "shortener", TaskState.CLAIMED)

    await tab.open_route(f"/links/tasks/{HELD_TASK}/changes", "is_expired")
    await page.get_by_role("button", name="Comment on line 20").first.click()
    await page.keyboard.type("A link should already be gone at the second it expires: use <=, and test that.")
    await page.keyboard.press("Control+Enter")
    await page.evaluate("scrollTo(0, 0)")
    await page.mouse.move(0, 0)
    await tab.save_screenshot("page-review")

    await page.emulate_media(color_scheme="dark")
    await tab.open_route(f"/links/tasks/{HELD_TASK}/attempts", "Ran 2 tests")
    await tab.save_screenshot("page-transcript")

    await page.emulate_media(color_scheme="light")
    await tab.open_route("/cluster", "Nodes")
    for drawn in ("#lanes .led", "#attention a", "#projects li", "#accepted li"):
        await page.locator(drawn).first.wait_for()
    await tab.save_screenshot("page-cluster")

    await tab.open_route("/links/statechart", "Last steps")
    await tab.save_screenshot("page-statechart")

    await board.judge(HELD_TASK, (await board.read()).tasks[HELD_TASK].commit, "approve")
    await _wait_until(board, "its brief to be met", lambda seen: not seen.unfinished)
    await tab.open_route("/links", "4 of 4 criteria met")
    await page.get_by_text("6 tasks, ").first.wait_for()
    await tab.save_screenshot("page-board")


async def take_screenshots(target: Path, folder: Path) -> RunVerdict:
    """Run the sample in ``folder``, and write the pictures into ``target``."""
    require("chromium")
    top = await repository.create_sample_repository(folder)
    options = ("--nodes", 3, "--port", find_free_ports(3)[0], "--protect", "migrations")
    up = BackgroundProgram(
        folder / "up.log",
        *SWOOSH_COMMAND,
        "up",
        *repository.build_swoosh_up_arguments(top),
        *options,
    )
    async with async_playwright() as playwright:
        browser = await launch(playwright)
        page = await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}, reduced_motion="reduce")
        up.start()
        try:
            await asyncio.to_thread(up.wait_for_log_pattern, "Watch it:", TIMEOUT_SECONDS)
            home = await find_repository_home(top)
            async with home.read_membership().open_client(home.load_signing_key()) as client:
                await _take_all(Board(client, home.read_membership().project), ScreenshotTab(home, page, target))
        finally:
            up.stop()
        await browser.close()
    return RunVerdict.HELD
