"""The event loop never cleans the fields of a long body."""

import json

import pytest

from cluster.common import lenient
from cluster.http.whoosh import adapter, redaction, webhooks
from tests.helpers.node.council_node import CouncilNode, requests_never_wait  # noqa: F401
from tests.helpers.standins.issues import Issue
from tests.http.webhook_site import site

__all__ = ["site"]

LONG = "The map is blank. " * 500


@pytest.fixture
def node():
    node = CouncilNode.seated(council_review="optional")
    node.step("TASKS_ADDED", {"tasks": [{"id": "map", "title": "Draw the map"}]}, by="operator")
    return node


def watch_long_texts(node, monkeypatch):
    """Return a list that says for each long text that is cleaned whether that happened beside the loop."""
    seen = []
    running = []

    async def compute(work):
        running.append(work)
        try:
            return work()
        finally:
            running.pop()

    def watch(module, name):
        clean = getattr(module, name)

        def note(text):
            if len(text) > adapter.QUICKLY_READ_BYTES:
                seen.append(bool(running))
            return clean(text)

        monkeypatch.setattr(module, name, note)

    node.compute = compute
    watch(lenient, "sanitize_text")
    watch(webhooks, "sanitize_text")
    watch(redaction, "protect_text")
    return seen


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("tasks/ingest", {"project_id": "atlas", "title": "Blank", "body": LONG}),
        ("tasks/atlas.map/complete", {"result": LONG}),
        ("tasks/atlas.map/review", {"verdict": "reject", "reason": LONG}),
        ("teams/atlas/submissions", {"artifacts": [LONG], "result": LONG}),
        ("agents/register", {"capabilities": [LONG]}),
        ("projects", {"project_id": "new", "brief": LONG, "roles": ["lead"]}),
        ("opportunities/council", {"council_id": "new", "brief": LONG, "roles": ["lead"]}),
    ],
)
async def test_a_long_request_is_read_beside_the_loop(node, ask, monkeypatch, path, fields):
    seen = watch_long_texts(node, monkeypatch)
    await ask.post(f"/api/v1/{path}", json.dumps({"agent_id": "ada", **fields}).encode(), checked=False)
    assert seen and all(seen)


async def test_a_long_issue_is_read_beside_the_loop(site, monkeypatch):
    seen = watch_long_texts(site.node, monkeypatch)
    issue = Issue("gitea", "lena")
    issue.text = LONG * 8
    await site.hears("gitea", issue.labelled("max"))
    assert site.task("gitea").text.startswith(LONG)
    assert seen and all(seen)
