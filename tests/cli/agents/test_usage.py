"""``swoosh usage`` and ``swoosh budget``."""

import json

import pytest

from swoosh.state import Budget


@pytest.fixture
def rules(operator):
    """Reads the rules of a board on which one agent has reported its usage, and one has not."""
    does = operator.node.does
    claim = {"lease_ms": 60_000}
    operator.node.begins("default")
    does("default", "TASKS_ADDED", {"tasks": [{"id": name, "title": name} for name in ("parser", "lexer")]})
    usage = {"input_tokens": 1_200_000, "output_tokens": 34_000, "cost_micros": 2_500_000}
    for task, agent, report in (("parser", "ada", {"usage": usage}), ("lexer", "bo", {})):
        does("default", "TASK_CLAIMED", {"task": task, "agent": agent, **claim}, "agent")
        does("default", "TASK_RETURNED", {"task": task, "reason": "no", "attempt": {"number": 1, **report}}, "agent")
    return lambda: operator.node.machine.project("default").regions.tasks.rules


async def test_usage_is_shown_by_agent_and_task_and_unknown_is_not_zero(operator, rules):
    shown = (await operator.run("usage")).stdout
    assert shown.startswith("Total:  at least 1.23M tokens, at least $2.50, in 2 attempts\n")
    rows = [line.split()[:4] for line in shown.splitlines()]
    assert ["ada", "1.23M", "$2.50", "1"] in rows and ["lexer", "unknown", "unknown", "1"] in rows
    assert "ada" not in (await operator.run("usage", "--by", "task")).stdout
    found = json.loads((await operator.run("usage", "-o", "json")).stdout)
    assert [(each["agent"], each["used"]["cost_micros"]) for each in found["agents"]] == [
        ("ada", 2_500_000),
        ("bo", None),
    ]


async def test_budgets_are_set_shown_and_removed(operator, rules):
    await operator.run("budget", "--task", "1M", "--day", "$5", "--key", operator.key)
    assert (rules().task_budget, rules().day_budget) == (Budget(1_000_000), Budget(cost_micros=5_000_000))
    assert (await operator.run("budget")).stdout.startswith("Each task: 1M tokens\nEach day:  $5.00; used today: ")
    assert "over budget: the task has used 1,234,000 tokens" in (await operator.run("tasks")).stdout
    await operator.run("budget", "--task", "none", "--key", operator.key)
    found = json.loads((await operator.run("budget", "-o", "json")).stdout)
    assert found["task"] is None and found["day"]["setting"] == "5usd"


async def test_money_alone_is_refused_while_an_agent_that_reports_no_cost_is_present(operator, rules):
    operator.node.does("default", "AGENTS_PRESENT", {"kind": "codex", "role": "work", "lease_ms": 600_000}, "agent")
    done = await operator.run("budget", "--day", "5usd", "--key", operator.key)
    assert done.exit_code == 1 and "cannot limit codex" in done.stderr and not rules().day_budget
    await operator.run("budget", "--day", "5usd,2M", "--key", operator.key)
    assert rules().day_budget == Budget(2_000_000, 5_000_000)


async def test_an_amount_that_the_shell_has_eaten_changes_nothing(operator, rules):
    done = await operator.run("budget", "--day", "", "--key", operator.key)
    assert done.exit_code == 2 and "write 5usd" in done.stderr and not rules().day_budget
