"""A project's history explains each step as the commands do, and the slider computes only what it shows."""

import asyncio
import json
import re

import pytest
from playwright.async_api import expect

from swoosh.client import Accepted, Draft
from swoosh.hashing import digest
from tests.helpers.node.council_node import CouncilNode
from tests.helpers.node.node_page import MARKUP, BoardNode, serving
from tests.helpers.system.page import accepted, assert_accessible

pytestmark = pytest.mark.asyncio(loop_scope="module")
TAB_STOPS_MAX = 60


async def pause_and_resume(cluster):
    """Steps 4 to 9 of `atlas` are three pauses and their ends. The first two share a log entry."""
    async with cluster.open_client("operator") as client:
        accepted(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="atlas"))

        async def is_licensed():
            return (await client.state("atlas", projection=["Boot"])).projection["Boot"]["Licensed"]

        await cluster.wait_for("the license of atlas", is_licensed)
        names = ("CONTROL_PAUSED", "CONTROL_RESUMED")
        outcomes = await client.batch([Draft(name, {"reason": MARKUP}, "atlas") for name in names])
        assert all(isinstance(each, Accepted) for each in outcomes)
        for number, name in enumerate(names * 2):
            inputs = {"reason": f"reason {number}"}
            accepted(await client.propose(name, inputs=inputs, project="atlas", on_stale="resubmit"))
        return (await client.get("/wal", project="atlas"))["records"]


async def test_records_comparisons_and_earlier_states_of_a_real_node(found, page):
    cluster = found(nodes=1)
    cluster.start()
    await cluster.wait_until_ready()
    records = await pause_and_resume(cluster)
    await page.goto(f"{cluster.endpoints[0]}/#/atlas/statechart?step=4")
    output = page.locator("#past output")
    await expect(output).to_contain_text("Step 4 shares a log entry with step 5")
    await expect(page.locator("#hashes")).to_contain_text(records[4]["state_post_hash"])

    await page.route("**/state?*at=*", lambda route: None, times=1)  # it gets no answer
    async with page.expect_request("**/state?*at=*"):
        await page.locator("#past input").press("ArrowLeft")
    await expect(output).to_have_text("Computing step 3 of 9… You still see step 5.")
    await expect(page.locator("#chart")).to_be_visible()
    async with page.expect_event("requestfailed", lambda request: "at=" in request.url):
        await page.go_back()
    await expect(output).to_contain_text("After step 5 of 9")

    await page.get_by_role("link", name="What step 4 has changed").click()
    for field in ("state_pre_hash", "state_post_hash", "inputs_hash", "signer"):
        await expect(page.locator("#record")).to_contain_text(records[3][field])
    changes = page.locator("#step-changes li")
    await expect(changes.filter(has_text="Pause.Phase")).to_contain_text("BeforeRUNNINGAfterPAUSED")
    await expect(changes.filter(has_text="Pause.Reason")).to_contain_text(MARKUP)
    await expect(page.locator("main script, main img")).to_have_count(0)

    await page.get_by_label("with step").fill("8")
    await page.keyboard.press("Enter")
    await expect(changes.filter(has_text="Pause.Phase")).to_contain_text("8. CONTROL_PAUSED, by operator")
    period = ("--from", str(records[2]["index"]), "--to", str(records[7]["index"]))
    done = await asyncio.to_thread(cluster.run_cluster_command, "diff", "--project", "atlas", *period, "-o", "json")
    paths = {change["path"] for step in json.loads(done.stdout) for change in step["changes"]}
    await expect(changes.locator("> strong")).to_have_text(sorted(paths))
    await page.set_viewport_size({"width": 320, "height": 700})
    assert await page.evaluate("document.documentElement.scrollWidth") == 320
    await assert_accessible(page)
    await page.go_back()
    await expect(page.locator("#record-title")).to_have_text("Step 4: CONTROL_PAUSED")
    await a_period_is_compared_within_five_clicks(page, cluster.endpoints[0])
    await page.close()


async def a_period_is_compared_within_five_clicks(page, url):
    """Each of the three fields needs one click."""
    await page.goto(url)
    await page.get_by_label("Search projects by id").fill("atl")
    await page.get_by_role("link", name="History of atlas").click()
    await page.get_by_label("Since").fill("2000-01-01T12:00")
    await page.get_by_label("Until").fill("2100-01-01T13:00")
    await page.get_by_role("button", name="Show what changed").click()
    await expect(page.locator("#step-changes")).to_contain_text("What has changed after step 0, up to step 9")
    await page.go_back()
    await page.get_by_label("Until").fill("2000-01-01T13:00")
    await page.get_by_role("button", name="Show what changed").click()
    await expect(page.locator(".history")).to_contain_text("No step matches.")
    await an_incomplete_time_is_refused(page)


async def an_incomplete_time_is_refused(page):
    await page.get_by_label("Since").fill("")
    await page.get_by_label("Since").press_sequentially("0110202712")
    address = page.url
    await page.get_by_role("button", name="Show what changed").click()
    await expect(page.get_by_label("Since")).to_be_focused()
    assert page.url == address


async def test_steps_are_paged_and_filtered_and_a_quarantine_names_its_finding(page, context, watch):
    watch.expect("status of 501")
    node = BoardNode.with_tasks(2)
    node.claim("t1")
    for _ in range(30):
        node.does("default", "CONTROL_PAUSED", {"reason": "so"})
        node.does("default", "CONTROL_RESUMED", {"reason": "so"})
    finding = {"rule": "private-key", "severity": "critical", "location": "a.py:1", "value_hash": digest("secret", "x")}
    node.does("default", "POLICY_BREACHED", {"rationale": "a scan", "findings": [finding]}, "provider")
    steps = page.locator(".history li a")
    async with serving(node, context) as url:
        await page.goto(f"{url}#/default/statechart")
        await page.get_by_role("link", name="Who quarantined it").click()
        await expect(steps).to_have_text(["65. POLICY_BREACHED"])
        await steps.click()
        await expect(page.locator("#record")).to_contain_text(re.compile("provider holds .*private-key at a.py:1"))
        await expect(page.locator("#step-changes")).to_contain_text("this node keeps no earlier states")
        await assert_accessible(page)

        await page.get_by_role("link", name="History").click()
        await expect(steps).to_have_count(50)
        await page.get_by_role("link", name="Older").click()
        await expect(steps).to_have_text([re.compile(rf"^{seq}\. ") for seq in range(15, 0, -1)])
        await page.get_by_role("link", name="Newer").click()
        await expect(steps).to_have_text([re.compile(rf"^{seq}\. ") for seq in range(65, 15, -1)])
        await page.get_by_label("Task", exact=True).fill("t1")
        await page.get_by_label("Signer").fill("agent, nobody")
        await page.keyboard.press("Enter")
        await expect(steps).to_have_text(["4. TASK_CLAIMED"])
        await expect(page.locator(".history")).to_contain_text("No registered key is named nobody.")
        await assert_accessible(page)
        await page.go_back()
        await expect(page.get_by_label("Signer")).to_have_value("")

        times = [json.loads(each)["timestamp"] // 1000 for each in node.store.wal("default", 1, 100)]
        await page.goto(f"{url}#/default/history?since={times[29]}&until={times[29]}")
        within = [seq for seq, ms in enumerate(times, 1) if ms >= times[29] and ms // 1000 == times[29] // 1000]
        await expect(page.get_by_role("link", name="What changed in this period")).to_have_attribute(
            "href", re.compile(f"compare={within[0] - 1}&step={within[-1]}$")
        )
        await page.goto(f"{url}#/default/history?step=66")
        await expect(page.get_by_role("alert")).to_contain_text("the project has the steps 1 to 65")


async def test_why_a_council_was_accepted_is_found_by_keyboard_on_a_phone(page, context, watch):
    watch.expect("status of 501")

    async def follow(name, shown):
        link = page.get_by_role("link", name=name)
        await expect(link).to_be_visible()
        await expect(page.locator(shown)).to_be_visible()
        assert await page.evaluate("document.documentElement.scrollWidth") == 320
        for _ in range(TAB_STOPS_MAX):
            await page.keyboard.press("Tab")
            if await link.evaluate("(link) => link === document.activeElement"):
                return await page.keyboard.press("Enter")
        pytest.fail(f"the tab key does not reach {name}")

    async with serving(CouncilNode.seated(), context) as url:
        await page.set_viewport_size({"width": 320, "height": 700})
        await page.goto(f"{url}#/atlas/statechart")
        await follow("Why its council was accepted", "#chart")
        await follow(re.compile(r"^\d+\. COUNCIL_"), "nav[aria-label=Pages]")
        await expect(page.locator("#record")).to_contain_text("2 of 3 electors signed")
        await expect(page.get_by_role("heading", name="History of atlas")).to_be_focused()
        await follow("Previous step", "#step-changes .notice")
        await expect(page.locator("#record-title")).to_contain_text("COUNCIL_ROLE_CLAIMED")
