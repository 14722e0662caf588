"""An operator reads what a council waits for, and judges its tasks, on the page that `swoosh open` serves."""

import pytest
from playwright.async_api import expect

from cluster.agents.page.address import PAGE_PORT_RANGE
from cluster.agents.page.context import PageContext
from cluster.agents.page.operator_page import serve_operator_page
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from tests.helpers.node.council_node import CouncilNode
from tests.helpers.node.node_page import MARKUP, serving
from tests.helpers.node.unreplicated_node import KEYS
from tests.helpers.system.page import assert_accessible

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_an_operator_judges_the_tasks_of_a_council(context, page, watch):
    node = CouncilNode.seated()
    node.lock("lexer", "parser")
    node.work(MARKUP)
    node.open_review()
    watch.expect("status of 409")
    async with serving(node, context) as url, Client(url, key=Key(KEYS["operator"].private)) as client:
        await page.goto(f"{url}#/atlas")
        await page.get_by_role("link", name="Show the council's tasks").click()
        await expect(page.locator("#waits")).to_contain_text("which no member has begun to review (from: operator)")
        await expect(page.locator("#council-tasks footer")).to_contain_text("swoosh open --project atlas")
        await expect(page.locator("#council-tasks").get_by_role("button", name="Approve")).to_have_count(0)
        environment = page.get_by_role("img", name="Environment: in ready")
        await expect(environment.locator(".station.skipped")).to_have_text(["allocate", "provision", "healthcheck"])
        await expect(page.get_by_role("img", name="Execution: in review")).to_contain_text("reverb")

        served = PageContext(None, Board(client, "atlas"), SystemClock(), pytest.fail, is_own_project=False)
        async with serve_operator_page(served, [url.rstrip("/")], None, PAGE_PORT_RANGE, "atlas") as address:
            await page.goto(address)
            lexer, parser = (page.locator("#council-tasks li", has_text=name) for name in ("lexer", "parser"))
            await expect(lexer.locator(".result")).to_have_text(MARKUP)
            await assert_accessible(page)
            await lexer.get_by_role("button", name="Approve").click()
            await expect(lexer).to_contain_text("operator approves")

            node.clock.move_to("work")
            node.clock.ms += 29_900
            await parser.get_by_role("button", name="Reject").click()
            await page.get_by_label("What should change?").fill("No tests.")
            await page.get_by_role("dialog").get_by_role("button", name="Reject").click()
            await expect(parser).to_contain_text("is sent when the review window opens")
            assert not node.regions.execution.tasks["parser"].verdicts
            node.clock.move_to("review")
            await expect(parser).to_contain_text("operator rejects: No tests.")
            await page.close()
