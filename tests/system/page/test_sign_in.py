"""The page says who is signed in, and keeps nothing of a key that was refused, replaced or signed out."""

from contextlib import asynccontextmanager

import pytest
from playwright.async_api import expect

from cluster.agents.page.context import PageContext
from cluster.agents.page.operator_page import serve_operator_page
from cluster.chaos.programs import find_free_port
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.client.tokens import create_read_token
from tests.helpers.node.node_page import BoardNode, serving
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.helpers.system.page import assert_accessible

pytestmark = pytest.mark.asyncio(loop_scope="module")


def create_token(node, name):
    return create_read_token(Key.from_seed(KEYS[name].private.private_bytes_raw()), node.cluster_id)


def limit_ada_to(node, project):
    identity = {"name": "ada", "principal": KEYS["stranger"].principal, "roles": ["reader"], "projects": [project]}
    node.does("@cluster", "IDENTITY_ADDED", identity, "admin")


async def sign_in(page, token):
    await expect(page.get_by_label("Token")).to_be_focused()
    await page.keyboard.insert_text(token)
    await page.keyboard.press("Enter")


async def test_nothing_of_one_key_is_left_for_the_next(page, context, watch):
    watch.expect("status of 401", "status of 403", "ERR_INCOMPLETE_CHUNKED", "ERR_CONNECTION_RESET")
    node = UnreplicatedNode(read_tokens=("sesame",))
    node.begins("takeover")
    node.begins("hub")
    limit_ada_to(node, "hub")
    async with serving(node, context) as url:
        await page.goto(url)
        await sign_in(page, create_token(node, "operator"))
        await expect(page.locator("#bar")).to_contain_text("Signed in as operator")
        await expect(page.locator("#projects")).to_contain_text("takeover")

        node.does("@cluster", "IDENTITY_REVOKED", {"principal": KEYS["operator"].principal}, "admin")
        await expect(page.locator("#gate")).to_contain_text("This token is not valid")
        await expect(page).to_have_title("Sign in – SWOOSH")
        assert "takeover" not in await page.content()
        reads = "performance.getEntriesByType('resource').filter((each) => each.initiatorType === 'fetch').length"
        assert await page.evaluate(reads) == 0

        await page.goto(f"{url}#/")
        await sign_in(page, create_token(node, "stranger"))
        await expect(page).to_have_url(f"{url}#/hub/statechart")
        await expect(page.locator("#chart")).to_be_visible()
        for view, refusal in (("statechart", "#standing"), ("history", ".history [role=alert]")):
            await page.goto(f"{url}#/takeover/{view}")
            await expect(page.locator(refusal)).to_contain_text("ada may only read hub")

        await page.goto(f"{url}#/hub/statechart")
        await expect(page.locator("#chart")).to_be_visible()
        async with page.expect_event("load"):  # the view shows the refusal a moment before the page loads itself anew
            limit_ada_to(node, "takeover")
        await expect(page.locator("#standing")).to_contain_text("ada may only read takeover")
        await expect(page.locator("#chart")).to_be_hidden()

        async with page.expect_event("load"):
            await page.evaluate("location.hash = '#token=sesame'")
        await expect(page.locator("#bar")).to_contain_text("Signed in as a token")
        await page.get_by_role("button", name="Sign out").click()
        await expect(page.get_by_label("Token")).to_be_focused()
        assert await page.evaluate("localStorage.length + sessionStorage.length") == 0
        assert "takeover" not in await page.content()
        await page.set_viewport_size({"width": 320, "height": 700})
        assert await page.evaluate("document.documentElement.scrollWidth") == 320
        await assert_accessible(page)


async def test_a_draft_outlasts_a_new_token_but_neither_another_key_nor_signing_out(page, context, watch):
    watch.expect("status of 401")
    port = find_free_port()

    @asynccontextmanager
    async def type_title(url, name, expected):
        async with Client(url, key=Key(KEYS[name].private)) as client:
            served = PageContext(None, Board(client, "default"), SystemClock(), pytest.fail, is_own_project=False)
            async with serve_operator_page(served, [url.rstrip("/")], None, [port], "/default") as address:
                await page.goto(address)
                await page.locator("#bar").get_by_role("button", name="Add task").click()
                await expect(page.get_by_label("Title", exact=True)).to_have_value(expected)
                await page.get_by_label("Title", exact=True).fill(f"A secret of {name}")
                await page.keyboard.press("Escape")
                yield
                await page.goto("about:blank")

    node = BoardNode.with_tasks(1)
    ada = {"name": "ada", "principal": KEYS["stranger"].principal, "roles": ["operator"]}
    node.does("@cluster", "IDENTITY_ADDED", ada, "admin")
    async with serving(node, context) as url:
        for expected in ("", "A secret of operator"):
            async with type_title(url, "operator", expected):
                pass
        async with type_title(url, "stranger", ""):
            await page.get_by_role("button", name="Sign out").click()
            await expect(page.locator("#gate")).to_contain_text("This page needs its token")
            assert await page.evaluate("localStorage.length + sessionStorage.length") == 0
