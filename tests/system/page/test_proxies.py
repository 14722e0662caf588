"""A node's page below a path, and behind a single sign-on proxy."""

import aiohttp
import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from playwright.async_api import expect

from tests.helpers.node.node_page import BoardNode, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

SIGNED_OUT = {
    "a redirect": lambda: web.Response(status=302, headers={"Location": "http://localhost:1/login"}),
    "401": lambda: web.Response(status=401, text="Unauthorized"),
    "403": lambda: web.Response(status=403, text="<html>Sign in", content_type="text/html"),
    "a login page": lambda: web.Response(text="<html>Sign in", content_type="text/html"),
}


class Proxy:
    """Serves a node below /swoosh. While `own_response` is set, it answers every request itself."""

    def __init__(self, node, session):
        self.node = node
        self.session = session
        self.own_response = None
        self.url = ""

    async def respond(self, request):
        if self.own_response:
            return self.own_response()
        if not request.path.startswith("/swoosh") or request.path == "/swoosh/watch":  # the page polls instead
            return web.Response(status=404, text="404 page not found")
        path = "/" + request.raw_path.removeprefix("/swoosh").removeprefix("/")
        async with self.session.get(path, headers=request.headers) as answer:
            return web.Response(status=answer.status, headers=answer.headers, body=await answer.read())


@pytest_asyncio.fixture(loop_scope="module")
async def proxy(context):
    node = BoardNode.with_tasks(2)
    async with serving(node, context) as url, aiohttp.ClientSession(url) as session:
        made = Proxy(node, session)
        async with RawTestServer(made.respond) as server:
            server.runner.server._kwargs["max_field_size"] = 65_536
            made.url = str(server.make_url("/swoosh"))
            yield made


async def open_board(context, proxy):
    page = await context.new_page()
    await page.goto(f"{proxy.url}#/default")
    await expect(page.get_by_text("Task 1")).to_be_visible()
    return page


async def test_the_page_works_below_a_path_without_its_final_slash_and_with_large_cookies(context, proxy):
    await context.add_cookies([{"name": f"sso_{n}", "value": "a" * 3_900, "url": proxy.url} for n in range(8)])
    page = await open_board(context, proxy)
    assert page.url == f"{proxy.url}/#/default"


async def test_the_views_for_operators_work_below_a_path(context, proxy):
    proxy.node.does("atlas", "CONTROL_PAUSED", {"reason": "so"})
    page = await context.new_page()
    addresses = []
    page.on("request", lambda request: addresses.append(request.url))
    await page.goto(f"{proxy.url}/#/cluster")
    await expect(page.locator("#lanes .axis")).to_be_visible()
    await page.get_by_role("link", name="1 paused").press("Enter")
    await expect(page.locator("#projects strong a")).to_have_text(["atlas"])
    await page.locator("#projects strong a").press("Enter")
    await page.get_by_role("link", name="Who paused it").press("Enter")
    await page.locator(".history li a").press("Enter")
    await expect(page.locator("#record")).to_contain_text("authorised holds")
    await expect(page.locator("#step-changes")).to_contain_text("this node keeps no earlier states")
    assert page.url.startswith(f"{proxy.url}/#/atlas/history?")
    assert [each for each in addresses if not each.startswith(f"{proxy.url}/")] == []
    await page.close()


@pytest.mark.parametrize("response", SIGNED_OUT.values(), ids=SIGNED_OUT)
async def test_the_page_says_that_the_login_has_expired(context, proxy, response):
    page = await open_board(context, proxy)
    proxy.own_response = response
    await expect(page.locator("#banners")).to_contain_text("Your login has expired.")
    await expect(page.locator("#gate")).to_be_hidden()
    await expect(page.get_by_text("Task 1")).to_be_visible()
    async with page.expect_request(lambda request: request.is_navigation_request()):
        await page.get_by_role("button", name="Sign in again").click()


async def test_a_proxys_404_is_an_outage_and_not_a_missing_project(context, proxy):
    page = await open_board(context, proxy)
    proxy.own_response = lambda: web.Response(status=404, text="404 page not found")
    await expect(page.locator("#banners")).to_contain_text("The server cannot be reached.")
    await expect(page.get_by_text("Task 1")).to_be_visible()
    proxy.own_response = None
    await expect(page.locator("#banners")).not_to_contain_text("The server cannot be reached.")
