"""``make screenshots``: takes the manual's pictures of the page from the demo, with Chromium."""

from __future__ import annotations

from pathlib import Path

from playwright.async_api import Page, async_playwright

from chaos.demo.links import Demo, running
from chaos.live.browser import launch
from chaos.live.tools import require
from cluster.agents.page.address import build_page_url, load_or_create_token, read_stored_port
from cluster.chaos.result import RunVerdict
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import TaskState

WIDTH, HEIGHT = 1400, 900
SETTLE_MS = 700
STATES = {
    "expiring-links": TaskState.DONE,
    "click-table": TaskState.DONE,
    "custom-aliases": TaskState.STUCK,
    "qr-codes": TaskState.STUCK,
    "link-preview": TaskState.CLAIMED,
}
"""The demo stays like this for two minutes."""


def _is_busy(now: FullBoardSnapshot) -> bool:
    tasks = now.board.tasks
    return all(name in tasks and tasks[name].state == state for name, state in STATES.items())


class Camera:
    """A tab on the page of the demo. Its pictures go into ``target``."""

    def __init__(self, demo: Demo, page: Page, target: Path) -> None:
        self._demo, self.page, self._target = demo, page, target

    async def visit(self, route: str, shown: str) -> None:
        """Go to a place on the page, and wait for this text."""
        home = self._demo.home
        await self.page.goto(build_page_url(read_stored_port(home) or 0, load_or_create_token(home), route))
        await self.page.get_by_text(shown).first.wait_for()

    async def take(self, name: str) -> None:
        """Save what the tab shows."""
        await self.page.wait_for_timeout(SETTLE_MS)
        await self.page.screenshot(path=self._target / f"{name}.png")
        print(self._target / f"{name}.png")


async def _take_all(demo: Demo, camera: Camera) -> None:
    page = camera.page
    await demo.until("a busy board", _is_busy)
    await camera.visit("/links/tasks/expiring-links/changes", "is_expired")
    await page.get_by_role("button", name="Comment on line 18").first.click()
    await page.keyboard.type("A link should already be gone at the second it expires: use <=, and test that.")
    await page.keyboard.press("Control+Enter")
    await page.evaluate("scrollTo(0, 0)")
    await page.mouse.move(0, 0)
    await camera.take("page-review")

    await page.emulate_media(color_scheme="dark")
    await camera.visit("/links/tasks/rate-limit/attempts", "Ran 1 test")
    await camera.take("page-transcript")
    await page.emulate_media(color_scheme="light")

    await camera.visit("/links", "Needs you")
    await demo.board.judge("click-table", (await demo.board.read()).tasks["click-table"].commit, "approve")
    await demo.until("a running check", lambda now: now.queue.running)
    await camera.take("page-board")

    await camera.visit("/cluster", "Nodes")
    await camera.take("page-cluster")
    await camera.visit("/links/statechart", "Last steps")
    await camera.take("page-statechart")


async def conduct(target: Path, folder: Path) -> RunVerdict:
    """Run the demo in ``folder``, and write the pictures into ``target``."""
    require("chromium")
    async with running(folder, folder / "up.log", nodes=3) as demo, async_playwright() as playwright:
        browser = await launch(playwright)
        page = await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}, reduced_motion="reduce")
        await _take_all(demo, Camera(demo, page, target))
        await browser.close()
    return RunVerdict.HELD
