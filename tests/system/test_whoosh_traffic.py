"""A small run of `make whoosh-traffic`."""

import pytest

from chaos.whoosh_traffic import scenario
from tests.helpers.needs import needs


@needs("haproxy")
@pytest.mark.timeout(600)
async def test_each_issue_is_completed_once_although_the_leader_is_killed(tmp_path, monkeypatch):
    # On a busy machine, the default timeouts cause elections that the scenario has not asked for.
    monkeypatch.setenv("SWOOSH_RAFT_ELECTION_MIN_MS", "2000")
    monkeypatch.setenv("SWOOSH_RAFT_ELECTION_MAX_MS", "3000")
    size = scenario.SIZES["small"]
    result = await scenario.conduct(size, 0, tmp_path)
    assert result.violations == []
    assert result.completed == size.issues
    assert result.refusals["malformed issue 400 MALFORMED"] >= 5
