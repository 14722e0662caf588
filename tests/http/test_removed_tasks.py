"""What WHOOSH's callers, webhooks and readers of a board get for a task that was removed after the retention period."""

import pytest

from tests.helpers.core.removal import remove_on_node
from tests.helpers.standins.issues import Issue
from tests.http.webhook_site import every_forge, site
from tests.http.whoosh_callers import FLEET, SERVICE, bearer, regions
from tests.http.whoosh_tasks import TASK, claimed, ingest, node, shown, step, steps

__all__ = ["claimed", "node", "site", "steps"]


async def listed(ask, query=""):
    body = (await ask.get(f"/api/v1/tasks{query}", **bearer(FLEET))).body
    return [each["id"] for each in body["tasks"]], body["total"], body.get("removed")


async def test_a_completed_task_leaves_its_id_and_outcome(node, ask, claimed, steps):
    await step(ask, "complete", result="The maps are drawn.")
    node.does("atlas", "TASKS_ADDED", {"tasks": [{"id": "next", "title": "Next", "after": ["issue-1"]}]})
    assert await listed(ask, "?status=open") == ([], 0, None)
    assert remove_on_node(node, "atlas") == ["issue-1"]
    steps.clear()

    task = await shown(ask)
    assert (task["status"], task["removed"], task["outcome"]) == ("completed", True, "completed")
    assert (task["result"], task["issue_url"], task["claimed_by"]) == (None, None, None)
    assert await listed(ask) == await listed(ask, "?status=open") == (["atlas.next"], 1, 1)
    assert await listed(ask, "?status=completed") == ([], 0, 1)
    again = await ingest(ask)
    assert (again.status, again.body["task_id"], again.body["removed"]) == (200, TASK, True)
    for what in ("claim", "complete", "review"):
        reply = await step(ask, what, result="The maps are drawn.", verdict="reject")
        assert reply.status == 409 and "removed after the retention period" in reply.body["error"]
        assert reply.body["retryable"] is False
    assert not steps

    tasks = (await ask.get("/tasks?project=atlas")).body
    excerpt = (await ask.get("/board/excerpt?project=atlas&each=9")).body
    assert ([each["id"] for each in tasks["tasks"]], tasks["removed"]) == (["next"], 1)
    assert (excerpt["shown"], excerpt["finished"], excerpt["removed"]) == (["next"], 1, 1)
    assert 'swoosh_merge_queue_length{project="atlas"} 0.0' in (await ask.get("/metrics")).text


async def test_another_issue_with_the_title_of_a_removed_task_is_a_new_task(node, ask):
    async def brings(address):
        said = {"project_id": "atlas", "title": "Mend it", "issue_url": f"https://git.example/{address}"}
        return (await ask.post("/api/v1/tasks/ingest", said, **bearer(SERVICE))).body["task_id"]

    first = await brings("one")
    node.does("atlas", "TASK_DROPPED", {"task": "mend-it", "reason": "not now"})
    remove_on_node(node, "atlas")
    assert await brings("one") == first != await brings("two")
    assert len(regions(node, "atlas").tasks.entries) == 2


@pytest.mark.slow
@every_forge
async def test_no_webhook_brings_a_removed_task_back(site, forge):
    issue = Issue(forge, "lena")
    await site.hears(forge, issue.labelled("mona"))
    await site.hears(forge, issue.closed("mona"))
    remove_on_node(site.node, forge)
    tasks = site.tasks(forge)
    for said in (issue.reopened("mona"), issue.edited("lena", "New."), issue.labelled("lena", "bug")):
        reply = await site.hears(forge, said)
        assert reply.status == 200 and "open a new issue" in reply.body["reason"]
    assert (await site.hears(forge, issue.closed("mona"))).body["ignored"] and site.tasks(forge) == tasks
