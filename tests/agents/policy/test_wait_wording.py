"""A task that waits for hundreds of others still has a short line in a list."""

import pytest

from cluster.agents.policy.status.task_status import WaitingForDependencies
from cluster.agents.policy.status.task_wording import explain_wait_from_status


@pytest.mark.parametrize(("count", "end"), [(8, "t6, t7"), (500, "t6, t7 and 492 more")])
def test_only_a_few_dependencies_are_named(count, end):
    names = tuple(f"t{number}" for number in range(count))
    assert explain_wait_from_status(WaitingForDependencies(names)).endswith(end)
