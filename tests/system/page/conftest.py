"""Fixtures for tests of the page: a real `swoosh up`, and Chromium driven by Playwright.

The tests of a module share one browser, and so one event loop. A module that uses ``page`` therefore says::

    pytestmark = pytest.mark.asyncio(loop_scope="module")
"""

import pytest
import pytest_asyncio
from playwright.async_api import async_playwright, expect

from chaos.live.browser import CHROMIUM, HEADLESS_SHELL, launch
from tests.helpers.system.page import SECONDS, Up, Watch

expect.set_options(timeout=SECONDS * 1000)


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    """One `swoosh up` without agents for all tests of a module. Give your tasks names of their own."""
    made = Up(tmp_path_factory.mktemp("up"))
    try:
        yield made.start()
    finally:
        made.stop()


@pytest.fixture
def own_up(tmp_path):
    """A repository for one test, which calls ``start`` with the options that it needs."""
    made = Up(tmp_path)
    yield made
    made.stop()


@pytest.fixture(scope="module")
def chromium():
    """The program to start. A module that needs the whole browser overrides this."""
    return HEADLESS_SHELL or CHROMIUM


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser(chromium):
    if chromium is None:
        pytest.skip("chromium is not installed")
    async with async_playwright() as playwright:
        started = await launch(playwright, chromium)
        yield started
        await started.close()


@pytest_asyncio.fixture(loop_scope="module")
async def context(browser):
    """A browser profile of its own, with an empty localStorage."""
    made = await browser.new_context(viewport={"width": 1400, "height": 900}, reduced_motion="reduce")
    made.set_default_timeout(SECONDS * 1000)
    yield made
    await made.close()


@pytest_asyncio.fixture(loop_scope="module")
async def watch(context):
    """Fails the test on a console error that it did not ``expect``, and on a request to another host."""
    watching = Watch(context)
    yield watching
    watching.check()


@pytest_asyncio.fixture(loop_scope="module")
async def page(context, watch):
    """An empty tab. ``visit`` opens the page in it."""
    return await context.new_page()
