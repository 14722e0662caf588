"""Until the activation, a node ingests issues as its peers of 0.14.0 do, and stores nothing that they cannot read."""

import pytest

from tests.helpers.core.charts import released_chart
from tests.http.whoosh_callers import regions
from tests.http.whoosh_tasks import ingest, node

__all__ = ["node"]


@pytest.fixture(autouse=True)
def last_statechart(monkeypatch):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(12))


async def test_an_issue_is_added_once_and_has_no_version(node, ask):
    assert (await ingest(ask, state="closed", labels=["x" * 129, "bug"])).body["warnings"][0].startswith("labels: 1 ")
    assert (await ingest(ask, description="Edited")).body["duplicate"] is True
    assert (await ingest(ask, 2, description="x" * 70_000)).status == 400
    [task] = regions(node, "atlas").tasks.entries.values()
    assert (task.state, task.text, task.issue.labels, bool(task.ingested)) == ("OPEN", "", ("bug",), False)
