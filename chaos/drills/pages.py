"""Keeps the page of each node open in Chromium, from before a drill's fault until after it."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from playwright.async_api import Page, async_playwright

from chaos.drills.page_truth import ShownCluster, Truth, find_untruths
from chaos.live.browser import CHROMIUM, HEADLESS_SHELL, launch

AGREEMENT_SECONDS = 20.0
"""Some faults come and go, and the timeline is read only every few seconds. So the pages are read until they agree."""
_READ_PAGE = """() => {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const text = (selector) => document.querySelector(selector).textContent;
  const reachesPresent = ({ style }) => parseFloat(style.left) + parseFloat(style.width) > 99.9;
  return {
    status: text("#status"),
    summary: text("#summary"),
    connection: text("#connection"),
    term: text("#term"),
    timeline: text("#timeline-summary"),
    leaders: all("#members .leader th").map((each) => each.textContent),
    away: all("#members .away th").map((each) => each.textContent),
    leading_lanes: all("#lanes .led").filter(reachesPresent).map((each) => each.closest(".lane").dataset.key),
  };
}"""


@asynccontextmanager
async def open_pages(urls: Mapping[str, str]) -> AsyncIterator[dict[str, Page]]:
    """Open the cluster view of each node, and wait until it is live."""
    async with async_playwright() as playwright, await launch(playwright, HEADLESS_SHELL or CHROMIUM) as browser:
        pages = {}
        for node, url in urls.items():
            page = pages[node] = await browser.new_page(reduced_motion="reduce")
            await page.goto(f"{url}/#/cluster")
            await page.get_by_text(f"Live from {node}").wait_for()
        yield pages


async def compare_pages(pages: Mapping[str, Page], truth: Truth) -> list[str]:
    """Describe what is untrue on the open pages, or else on those that somebody opens only now."""
    if untruths := await _wait_for_agreement(pages, truth):
        return untruths
    for node in truth.serving | truth.cut_off:
        await pages[node].reload()
    return await _wait_for_agreement(pages, truth)


async def _wait_for_agreement(pages: Mapping[str, Page], truth: Truth) -> list[str]:
    deadline = time.monotonic() + AGREEMENT_SECONDS
    while True:
        shown = {node: ShownCluster(**await page.evaluate(_READ_PAGE)) for node, page in pages.items()}
        untruths = list(find_untruths(truth, shown))
        if not untruths or time.monotonic() > deadline:
            return untruths
        await asyncio.sleep(0.5)
