"""Lets the retention period pass, and removes finished tasks as the leader does."""

from swoosh import limits
from swoosh.outcome import Accepted
from swoosh.regions.board.removal import iter_removable_tasks

PERIOD = {"period_ms": limits.RETENTION_MS_MIN, "allow_short": True}


def expire(solo):
    """Set the shortest period, and let it pass."""
    assert isinstance(solo.propose("RETENTION_SET", PERIOD), Accepted)
    solo.tick(PERIOD["period_ms"])


def remove_finished(solo):
    """Returns the ids of the removed tasks, sorted."""
    expire(solo)
    names = sorted(name for name, _ in iter_removable_tasks(solo.regions().tasks))
    outcome = solo.propose("TASKS_REMOVED", {"tasks": names})
    assert isinstance(outcome, Accepted), outcome
    return names


def remove_on_node(node, project):
    """As ``remove_finished``, for a node. Its clock is ahead by the period afterwards."""
    node.does(project, "RETENTION_SET", PERIOD, "admin")
    wall_us = node.clock.wall_us
    node.clock.wall_us = lambda: wall_us() + PERIOD["period_ms"] * 1000
    names = sorted(name for name, _ in iter_removable_tasks(node.machine.project(project).regions.tasks))
    node.does(project, "TASKS_REMOVED", {"tasks": names}, "node")
    return names
