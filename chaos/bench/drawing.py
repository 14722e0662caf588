"""Measures when Chromium has drawn the frame that shows a text."""

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from statistics import median

import msgspec
from playwright.async_api import Browser, Page

from chaos.demo.screenshots import HEIGHT, WIDTH

_FAILURE_TEXT = "cannot be shown"
_WHEN_DRAWN = """async ([selector, pattern, patience]) => {
  const frame = () => new Promise(requestAnimationFrame);
  for (const due = Date.now() + patience; Date.now() < due; await frame()) {
    const found = [...document.querySelectorAll(selector)].map((each) => each.textContent.match(pattern)).find(Boolean);
    if (found) return frame().then(() => [Date.now(), found[0], performance.timeOrigin]);
  }
  throw new Error(`${selector} has not shown ${pattern}`);
}"""


class Row(msgspec.Struct, frozen=True):
    """Seconds in the large case, and for the same view of a tiny one."""

    title: str
    goal: float
    large: list[float]
    tiny: list[float]

    @property
    def holds(self) -> bool:
        """Return whether the large case reaches the goal."""
        return median(self.large) <= self.goal


@dataclass(frozen=True)
class Drawn:
    """A text on the screen. Both times are seconds since 1970."""

    text: str
    at: float
    navigated_at: float


@asynccontextmanager
async def open_tab(browser: Browser, url: str) -> AsyncIterator[Page]:
    """Open a tab in a new browser profile, which has nothing cached and no open connection."""
    async with await browser.new_context(viewport={"width": WIDTH, "height": HEIGHT}) as context:
        page = await context.new_page()
        await page.goto(url, wait_until="commit")
        yield page


async def measure_first_screen(browser: Browser, url: str, selector: str, pattern: str) -> float:
    """Return the seconds from the start of a navigation until an element shows a text, or infinity if it fails."""
    async with open_tab(browser, url) as page:
        drawn = await wait_until_drawn(page, selector, f"{pattern}|{_FAILURE_TEXT}")
    return math.inf if drawn.text == _FAILURE_TEXT else drawn.at - drawn.navigated_at


async def wait_until_drawn(page: Page, selector: str, pattern: str) -> Drawn:
    at_ms, text, navigated_ms = await page.evaluate(_WHEN_DRAWN, [selector, pattern, 60_000])
    return Drawn(text, at_ms / 1000, navigated_ms / 1000)
