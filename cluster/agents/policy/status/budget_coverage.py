"""Finds budgets that cannot limit an agent, because the agent reports no figure that they count.

Such an agent must not work, since its user would rely on a limit that does not exist.
"""

from msgspec import UnsetType

from cluster.agents.policy.status.usage import format_budget_limit
from swoosh.state import Budget, TaskRules

_AGENTS_WITHOUT_COST = frozenset({"codex", "gemini"})
"""These coding agents report only tokens."""


def explain_ineffective_budget(
    agent: str, budget: Budget | UnsetType | None, option: str, *, is_plain_command: bool = False
) -> str | None:
    """Say why no part of ``budget`` can limit the agent, or return None. ``option`` is what sets that budget."""
    if not budget or budget == Budget():
        return None
    problem = f"a budget of {format_budget_limit(budget)} cannot limit {agent}"
    if is_plain_command:
        return f"{problem}, since a command after -- reports no usage; use --agent instead, or `{option} none`"
    if agent in _AGENTS_WITHOUT_COST and not budget.tokens:
        return f"{problem}, which reports no cost; add a limit in tokens, as in `{option} 20usd,10M`"
    return None


def explain_ineffective_project_budget(agent: str, rules: TaskRules, *, is_plain_command: bool = False) -> str | None:
    """Say why the project's budget for each task or for each day cannot limit the agent, or return None."""
    for option, budget in (("swoosh budget --task", rules.task_budget), ("swoosh budget --day", rules.day_budget)):
        if reason := explain_ineffective_budget(agent, budget, option, is_plain_command=is_plain_command):
            return reason
    return None
