"""Holds the conditions under which a step passes a closed gate: it stops or restricts work, and starts none.

A condition only opens the gate. The step's roles and guards still apply. Its docstring is its line in the reference.
"""

from collections.abc import Sequence

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from swoosh.catalog import Context, condition
from swoosh.guards import signed_by_operator
from swoosh.inputs import HasTask
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.regions.board import brief_steering, editing, settings, usage, verdicts
from swoosh.regions.execution import Approval
from swoosh.state import Budget, ForgeKind, TaskRules


@condition
def operator_signs(c: Context[object]) -> bool:
    """An operator signs."""
    return signed_by_operator(c)


@condition
def forge_reports(c: Context[object]) -> bool:
    """A node passes on a forge's webhook, which is sent only once."""
    senders = tuple(f"{WHOOSH_CALLER_PREFIX}{forge}:" for forge in ForgeKind)
    return c.signer != c.principal and f"{c.principal}:".startswith(senders)


@condition
def task_follows_issue(c: Context[HasTask]) -> bool:
    """The task comes from an issue, whose newest text the next agent must read."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    return task is not None and bool(task.source)


@condition
def agent_signs(c: Context[object]) -> bool:
    """An agent signs, or a node for an agent without a key."""
    return c.signer != c.principal or "agent" in c.roles


@condition
def owner_signs(c: Context[HasTask]) -> bool:
    """The owner of the task's claim signs."""
    tasks = c.regions.tasks.entries if c.transition.region == "tasks" else c.regions.execution.tasks
    return c.inputs.task in tasks and tasks[c.inputs.task].owner == c.principal


@condition
def operator_rejects(c: Context[verdicts.TaskVerdict | Approval]) -> bool:
    """An operator rejects the work."""
    return signed_by_operator(c) and c.inputs.verdict == verdicts.REJECT


@condition
def person_objects(c: Context[brief_steering.BriefSteering]) -> bool:
    """A person rejects a plan, or finds a criterion unmet."""
    return c.inputs.verdict != verdicts.APPROVE


@condition
def operator_takes_back(c: Context[HasTask]) -> bool:
    """An operator takes back work that awaits its review or its merge."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    return signed_by_operator(c) and task is not None and task.state in ("DONE", "ACCEPTED") and not task.is_finished


@condition
def operator_drops(c: Context[editing.Revisions]) -> bool:
    """An operator drops every task that the step names."""
    return signed_by_operator(c) and all(each.drop for each in c.inputs.tasks)


@condition
def review_tightens(c: Context[settings.BoardSettings]) -> bool:
    """It changes nothing but to require more approvals, or to allow fewer tries."""
    old = c.regions.tasks.rules
    new: TaskRules = settings.set_task_rules(c)["tasks"].rules
    return replace(old, approvals=max(old.approvals, new.approvals), tries=min(old.tries, new.tries)) == new


@condition
def protection_tightens(c: Context[settings.RuleChanges]) -> bool:
    """It changes nothing but to protect more paths, or to allow fewer follow-up tasks."""
    old, new = c.regions.tasks.rules, settings.change_task_rules(c)["tasks"].rules
    return (
        replace(old, protected=new.protected, follow_ups=new.follow_ups) == new
        and _is_limit_kept(old.follow_ups, new.follow_ups)
        and _is_protection_kept(old.protected or (), new.protected or ())
    )


@condition
def budgets_tighten(c: Context[usage.BudgetChanges]) -> bool:
    """It raises and removes no limit."""
    rules, sent = c.regions.tasks.rules, c.inputs
    return all(
        new is UNSET or (_is_limit_kept(old.tokens, new.tokens) and _is_limit_kept(old.cost_micros, new.cost_micros))
        for old, new in ((rules.task_budget or Budget(), sent.task), (rules.day_budget or Budget(), sent.day))
    )


def _is_limit_kept(old: int | UnsetType | None, new: int | UnsetType | None) -> bool:
    return not isinstance(old, int) or (isinstance(new, int) and new <= old)


def _is_protection_kept(old: Sequence[str], new: Sequence[str]) -> bool:
    """Return whether each old pattern remains, with no new exception after it. The last matching pattern decides."""
    after = _map_patterns_to_exceptions(new)
    return all(name in after and after[name] <= before for name, before in _map_patterns_to_exceptions(old).items())


def _map_patterns_to_exceptions(patterns: Sequence[str]) -> dict[str, set[str]]:
    return {
        pattern: {each for each in patterns[place:] if each.startswith("!")}
        for place, pattern in enumerate(patterns)
        if not pattern.startswith("!")
    }
