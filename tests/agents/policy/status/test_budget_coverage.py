"""No agent works under a budget of which no part can limit it."""

import pytest

from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.local.teams import AgentOptions
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.runtime.clock import ManualClock
from swoosh.state import Budget, TaskRules

MONEY = Budget(cost_micros=5_000_000)
BOTH = Budget(1_000_000, 5_000_000)


@pytest.fixture(autouse=True)
def all_programs_are_installed(monkeypatch):
    monkeypatch.setattr("shutil.which", lambda name: f"/bin/{name}")


@pytest.mark.parametrize(
    ("agents", "rules", "option"),
    [
        (AgentOptions("codex", "claude", run_budget=MONEY), TaskRules(), "--run-budget"),
        (AgentOptions("claude", "gemini"), TaskRules(task_budget=MONEY, day_budget=BOTH), "--task-budget"),
        (AgentOptions("claude", "claude", by_role={"tester": "codex"}), TaskRules(day_budget=MONEY), "--day-budget"),
    ],
)
def test_money_alone_is_refused_for_an_agent_that_reports_only_tokens(agents, rules, option):
    with pytest.raises(ValueError, match=rf"\$5.00 cannot limit (codex|gemini), .*`{option} 20usd,10M`"):
        agents.require_effective_budgets(rules)


@pytest.mark.parametrize(("agent", "budget"), [("claude", MONEY), ("codex", BOTH), ("codex", Budget())])
def test_a_budget_with_a_part_that_limits_the_agent_is_accepted(agent, budget):
    options = AgentOptions(agent, agent, run_budget=budget)
    assert options.require_effective_budgets(TaskRules(day_budget=budget)) is None


@pytest.mark.parametrize(("command", "is_refused"), [("claude -p", True), ("ask {}", True), ("make lint", False)])
def test_a_projects_budget_stops_a_plain_command_only_if_that_asks_a_model(tmp_path, command, is_refused):
    launcher = AgentProcessLauncher(PlainCommandAdapter(command.split()), tmp_path, ManualClock())
    assert bool(launcher.explain_ineffective_budget(TaskRules(day_budget=BOTH))) == is_refused
    assert launcher.explain_ineffective_budget(TaskRules()) is None
