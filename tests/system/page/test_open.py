"""`swoosh open` serves the whole page on a machine that runs no agents, with a clone and without one."""

import asyncio
import json
import re

import pytest
from playwright.async_api import expect

from cluster.agents.policy.plans.goals import NewGoal
from cluster.events.outages import OUTAGE_CODE, OUTAGE_MS_MIN
from tests.helpers.common.caller_tls import Authority
from tests.helpers.system.gitea import needs_gitea
from tests.helpers.system.machines import machine, until
from tests.helpers.system.page import assert_accessible
from tests.helpers.system.runner_cluster import site

__all__ = ["machine", "site"]
pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]

PLAN = {"tasks": [{"id": "coast", "title": "Draw the coast", "acceptance": ["It is drawn"]}]}
WORK = f"""
if test -n "$SWOOSH_PLAN_FILE"; then echo '{json.dumps(PLAN)}' > "$SWOOSH_PLAN_FILE"
elif grep -q Turquoise "$SWOOSH_TASK_FILE"; then echo 'a turquoise line' > coast.txt
else echo 'QUESTION: Which colour?'
fi"""
BRIEF_WORK = f"""
if test -n "$SWOOSH_PLAN_FILE"; then echo '{json.dumps(PLAN)}' > "$SWOOSH_PLAN_FILE"
else echo done > "$SWOOSH_TASK_ID.txt"
fi"""


async def open_page(page, person, options, folder=None):
    server = person.starts(f"swoosh open --print {options}", folder)
    await asyncio.to_thread(server.wait_for_log_pattern, "Ctrl-C")
    await page.goto(address := next(word for word in server.read_log().split() if "#token=" in word))
    return address.partition("#")[0]


async def test_a_goal_is_steered_from_another_machine_over_tls(found, machine, page, tmp_path):
    cluster = found(nodes=1)
    authority = Authority(tmp_path / "tls")
    remote = tmp_path / "atlas.git"
    authority.issue()
    tls = f'[http]\ntls_certificate = "{authority.certificate}"\ntls_key = "{authority.key}"\n'
    for file in cluster.directory.glob("*/swoosh.toml"):
        file.write_text(file.read_text().replace("[http]\n", tls))
    cluster.start()
    ada = machine("ada")
    runner = machine("runner", work=WORK)
    for each in ada, runner:
        each.variables["SSL_CERT_FILE"] = str(authority.file)
    (settings := ada.home / ".config/swoosh").mkdir(parents=True)
    endpoints = json.dumps(list(cluster.endpoints)).replace("http:", "https:")
    (settings / "team.toml").write_text(f'endpoints = {endpoints}\nkey = "{cluster.keys}/operator.pem"\n')
    ada.sh(
        f"git init -qb main . && git commit -qm Start --allow-empty && git clone -q --bare . {remote}; rm -rf .git",
        ada.home,
    )
    ada.clone(remote.as_uri())
    until("a healthy cluster", lambda: ada.tries("swoosh health --cluster team").returncode == 0)
    admin = f"--cluster team --key {cluster.keys}/admin.pem"
    project = {"brief": "Maps", "repository": remote.as_uri()}
    ada.sh(f"swoosh propose PROJECT_CREATED --cluster team --project atlas --inputs '{json.dumps(project)}'")
    invitation = json.loads(ada.sh(f"swoosh invite runner-1 --project atlas {admin} -o json"))["invitation"]
    joining = f"swoosh join {invitation} --agent claude --count 1 --protect coast.txt --sandbox off --check true"
    await asyncio.to_thread(runner.starts(joining, runner.folder).wait_for_log_pattern, "Watch it")

    url = await open_page(page, ada, "--cluster team", ada.home)
    await page.goto(f"{url}#/atlas")
    await page.get_by_role("button", name="Plan a goal").first.click()
    await page.get_by_role("dialog").get_by_role("textbox").fill("Draw a map")
    await page.keyboard.press("Control+Enter")
    await expect(page.get_by_role("dialog")).to_be_hidden()
    await page.goto(f"{url}#/atlas/tasks/{NewGoal.from_text('Draw a map').id}/plan")
    await page.get_by_role("button", name="Accept").click()
    await page.get_by_role("dialog").get_by_role("button", name="Accept").click()
    await expect(page.get_by_role("button", name="Accept")).to_have_count(0)
    await page.goto(f"{url}#/atlas/tasks/coast")
    await page.locator(".task-question").get_by_role("textbox").fill("Turquoise")
    await page.keyboard.press("Control+Enter")
    await page.get_by_role("button", name="Approve").wait_for()
    await page.get_by_role("link", name="Changes").click()
    await expect(page.locator("main")).to_contain_text(f"in a clone of {remote.as_uri()}")

    url = await open_page(page, ada, "coast --cluster team")
    await expect(page.locator("main")).to_contain_text("a turquoise line")
    await page.get_by_role("link", name="Attempts").click()
    await expect(page.locator("main")).to_contain_text("worked on runner-1, and its transcript is")
    await assert_accessible(page)
    await page.get_by_role("button", name="Approve").click()
    await page.get_by_role("dialog").get_by_role("button", name="Approve").click()
    await expect(page.get_by_role("button", name="Approve")).to_have_count(0)
    await page.goto(f"{url}#/atlas")
    await expect(page.locator("#result")).to_contain_text("1 task, 1 file")
    await page.goto(f"{url}#/atlas/tasks/coast/receipt")
    await expect(page.locator("main")).to_contain_text("signed by trusted keys")
    await page.get_by_role("button", name="Revert").click()
    await page.get_by_role("dialog").get_by_role("button", name="Revert").click()
    await asyncio.to_thread(until, "the revert", lambda: not ada.sh(f"git -C {remote} ls-tree swoosh/merged"), runner)

    ada.sh(
        f"swoosh keys new ../eve.pem && swoosh identity add eve $(swoosh keys show ../eve.pem) --role reader {admin}"
    )
    url = await open_page(page, ada, "coast --cluster team --key ../eve.pem")
    await page.get_by_role("link", name="Changes").click()
    await expect(page.locator("main")).to_contain_text("a turquoise line")
    await expect(page.locator("main")).to_contain_text("Your key may only read")
    await expect(page.get_by_role("button", name="Add task")).to_have_count(0)
    await page.close()


@needs_gitea
@pytest.mark.extended
async def test_several_briefs_go_on_when_another_repository_takes_the_name(site, page):
    runner = site.start_runner("runner-1", work=BRIEF_WORK)
    atlas = site.atlas
    atlas.call("ada", "PUT", "/collaborators/eve", permission="read")
    atlas.open_issue("ada", "An atlas", "Draw the map.", ["swoosh-brief"])
    atlas.open_issue("ada", "Rivers", "- [ ] Write tests", ["swoosh-brief"])
    atlas.open_issue("eve", "Lakes", "- [ ] Write tests")
    atlas.open_issue("ada", "A typo", labels=["swoosh"])
    atlas.next_second()
    atlas.label("ada", 3, "swoosh-brief")
    until("two pull requests", lambda: len(atlas.pulls()) == 2 and "swoosh:plan" in str(atlas.comments(3)), runner)
    old = atlas.path
    atlas.rename(f"{old}-globe")
    (other := atlas.create_other(old)).open_issue("ada", "Theirs", labels=["swoosh"])

    url = await open_page(
        page, site.admin, f"--cluster my-cluster --key {site.cluster.keys}/operator.pem", site.admin.home
    )
    await page.goto(f"{url}#/{site.project}")
    await expect(page.locator("main")).to_contain_text("Lakes")
    await page.goto(f"{url}#/{site.project}/tasks/brief-3")
    await page.get_by_role("button", name="Accept").click()
    await page.get_by_role("dialog").get_by_role("button", name="Accept").click()
    atlas.close("ada", 1)
    await asyncio.to_thread(until, "the closing", lambda: "dropped" in str(atlas.comments(1)), runner)
    (pull,) = await asyncio.to_thread(until, "the third pull request", lambda: atlas.pulls()[2:], runner)
    assert f"Part of {atlas.url}/issues/3" in pull["body"]
    tasks = json.loads(site.shows("tasks --all -o json"))["tasks"]
    assert len(tasks) == 6 and [name for name, each in tasks.items() if each["State"] == "DROPPED"] == ["brief-1"]
    assert not other.comments(1) and other.call("ada", "GET", "")["empty"]
    await page.close()


async def test_the_page_opens_without_a_leader_and_goes_on_with_one(found, machine, page, watch):
    watch.expect("503", "ERR_INCOMPLETE_CHUNKED")
    cluster = found()
    cluster.start()
    survivor = await cluster.wait_until_ready()
    others = [node for node in cluster.nodes if node != survivor]
    cluster.kill(*others)
    options = " ".join(map(str, cluster.build_client_options("operator")))
    ada = machine("ada")
    await open_page(page, ada, options, ada.home)
    for _ in range(2):
        await expect(page.locator("#timeline-summary")).to_contain_text("unknown whether the cluster accepted work")
        await expect(page.locator("#summary")).to_contain_text(f"{survivor} has had no contact with a majority since")
        await expect(page.locator("#term")).to_contain_text("without a leader")
        await expect(page.locator("#lanes [data-key=cluster] .unknown").last).to_be_visible()
        await expect(
            page.locator(f"#lanes [data-key={survivor}]").get_by_title("no contact with a majority").last
        ).to_be_visible()
        await expect(page.get_by_role("rowheader", name=others[0])).to_be_visible()
        await page.reload()

    async def read_events():
        async with cluster.open_client("operator", via=[survivor]) as client:
            return await client.get("/members/events")

    async def is_long_enough_for_an_outage():
        found = await read_events()
        return found["now_ms"] - found["no_majority_since_ms"] > OUTAGE_MS_MIN

    async def has_reported_its_end():
        states = {each["state"] for each in (await read_events())["events"] if each["code"] == OUTAGE_CODE}
        return states == {"ended"}

    await cluster.wait_for("an outage", is_long_enough_for_an_outage)
    cluster.start(*others)
    await expect(page.locator("#timeline-summary")).to_contain_text(re.compile(r"^\d outages?\b"))
    await expect(page.locator("#events li", has_text="had an outage").first).not_to_contain_text("ongoing")
    await cluster.wait_for("the survivor's report", has_reported_its_end)  # the page may have asked another node

    cluster.kill(*others)
    await asyncio.to_thread(cluster.stop, survivor)
    cluster.start(survivor)
    await cluster.wait_until_nodes_respond(survivor)
    await page.reload()
    await expect(page.locator("#status")).to_have_text("No leader")
    said = f"^{survivor} has had no contact with a majority since .*\\sFor the last .*; \\d outages?\\b"
    await expect(page.locator("#timeline-summary")).to_contain_text(re.compile(said))
    await expect(page.locator("#projects")).to_contain_text("when this node has caught up")
    assert re.match(said, (await asyncio.to_thread(cluster.run_cluster_command, "events", via=[survivor])).stdout)
    await page.close()
