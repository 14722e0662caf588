"""The page says who is signed in, and keeps nothing of a key that was refused, replaced or signed out."""

import pytest
from playwright.async_api import expect

from swoosh.client import Key
from swoosh.client.tokens import create_read_token
from tests.helpers.node.node_page import serving
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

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
