"""Before `swoosh up` starts agents: finds a check if the board has none, and tries setup and check once.

If the check that it has found fails on the base commit, the agents work without a check. Otherwise the merger would
refuse all their work, for a command that the user never chose. A check that the user named always stays.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from msgspec.structs import replace

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import git
from cluster.agents.home import Home
from cluster.agents.interfaces import SetupFailed
from cluster.agents.merging.interfaces import Conflict
from cluster.agents.merging.trial_merges import TrialMerges
from cluster.agents.merging.trial_run import trial_run
from cluster.agents.policy.rules import CHECK_SECONDS, RuleOptions
from cluster.agents.policy.start import Start
from cluster.agents.policy.usual_check import FILES_READ, UsualCheck, usual_check
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.repository import GitRepository
from swoosh.state import TaskRules

_NONE_FOUND = "because SWOOSH found no test command. Name one with --check 'COMMAND'."


@dataclass(frozen=True, slots=True)
class TriedRules:
    """The rules to store, and the warnings that the report repeats."""

    rules: TaskRules
    warnings: tuple[str, ...] = ()


async def try_rules(workspaces: Workspaces, rules: TaskRules, start: Start, say: Callable[[str], None]) -> TriedRules:
    """Complete the rules with the repository's usual check, and try them on the commit where agents begin.

    Raises:
        SetupFailed: the setup command fails, so no agent could work.
        RepositoryError: no workspace can be made.
    """
    home, commit = workspaces.home, await first_commit(workspaces, rules)
    needs_check = start.finds_check and not rules.check
    found = await find_check(home, commit) if needs_check else None
    tried = _with_found(rules, found, start.options.rules, say) if found else rules
    commands = " and ".join(f"`{command}`" for command in (tried.setup, tried.check) if command)
    say(f"Trying {commands or 'a workspace'} once before the agents start.")
    try:
        trial = await trial_run(workspaces, commit, tried, CHECK_SECONDS)
    except SetupFailed as error:
        raise SetupFailed(
            f"{error}\nNo agent was started. Fix the cause, name another command with --setup 'COMMAND', or go without "
            "one: --setup ''"
        ) from None
    unchecked = f"{'pull requests are opened' if rules.delivery else 'work is merged'} WITHOUT A CHECK"
    warnings = (f"{unchecked}, {_NONE_FOUND}", *trial.warnings) if needs_check and not found else trial.warnings
    if found and not trial.check.passed:
        tried = replace(tried, check="")
        others = (warning for warning in warnings if trial.check.text not in warning)
        warnings = (f"{unchecked}, {_fails_already(found, trial.check.text)}", *others)
    for warning in warnings:
        say(f"Warning: {warning}")
    return TriedRules(tried, warnings)


async def missing_commit(home: Home, rules: TaskRules) -> str | None:
    """The newest commit of the base branch, if the target exists and does not contain it yet."""
    if rules.delivery:  # agents begin on the base branch itself
        return None
    branches = Branches(home.git_folder, home.remote)
    tips = await branches.tips(rules.target, rules.base)
    if {rules.target, rules.base} <= tips.keys() and not await branches.contains(tips[rules.target], tips[rules.base]):
        return tips[rules.base]
    return None


async def first_commit(workspaces: Workspaces, rules: TaskRules) -> str:
    """The commit on which agents will begin, once the merger has brought the user's newest commits into the target.

    Those commits count, because they may be the user's fix for what the last trial run has found.
    """
    tip, newest = await GitRepository(workspaces).base(rules), await missing_commit(workspaces.home, rules)
    if newest is None:
        return tip
    async with TrialMerges(workspaces) as merges:
        merged = await merges.merge(tip, newest, rules)
    return newest if isinstance(merged, Conflict) else merged.commit


async def find_check(home: Home, commit: str) -> UsualCheck | None:
    """The usual test command of the repository at this commit."""
    paths = set(
        (await git(home.git_folder, "ls-tree", "-z", "--name-only", commit, ".", "test/", "tests/")).split("\0")
    )
    contents = {name: await git(home.git_folder, "show", f"{commit}:{name}") for name in FILES_READ if name in paths}
    return usual_check(paths, contents)


def _with_found(rules: TaskRules, found: UsualCheck, options: RuleOptions, say: Callable[[str], None]) -> TaskRules:
    say(f"Check: `{found.command}`, found in {found.source}. Change it with --check 'COMMAND', or --check '' for none.")
    if found.setup and not rules.setup and options.setup is None:
        say(f"Setup: `{found.setup}`, which it needs. Change it with --setup 'COMMAND', or --setup '' for none.")
        return replace(rules, check=found.command, setup=found.setup)
    return replace(rules, check=found.command)


def _fails_already(found: UsualCheck, failure: str) -> str:
    return (
        f"because `{found.command}` already fails before any agent has worked. Fix it, "
        "give it what it needs with --setup or .worktreeinclude, or name another command with --check. The next start "
        f"tries it again.\n{failure}"
    )
