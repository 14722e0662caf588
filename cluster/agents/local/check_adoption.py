"""Looks for a test command before and after each merge, as long as a project has no check.

`swoosh up` tries what it finds, and makes it the check. A helper holds keys, and an outsider's work may be hostile,
so in these cases nothing is run, and a warning tells a person how to set the check. Until then, the merger waits.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.check_search import CheckCandidates, find_check_candidates
from cluster.agents.local.project import store_project_rules
from cluster.agents.local.trial import TrialRuns
from cluster.agents.merging.log import MergerStepNotRecorded
from cluster.agents.policy.attempts.permissions import has_merged_untrusted_work
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.startup import found_checks
from cluster.agents.policy.startup.start import StartupDecision
from cluster.agents.policy.startup.suggested_checks import SuggestedCheck
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from swoosh.client import Board
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskRules
from swoosh.status.problems import Problem


@dataclass(frozen=True, slots=True)
class CheckAdopter:
    """Implements ``CheckFinder`` for `swoosh up`. ``on_adopted`` gets the warnings of the new check's trial run."""

    board: Board
    trials: TrialRuns
    start: StartupDecision
    known_merges: int
    on_adopted: Callable[[Sequence[str]], None]
    allows_untested_work: bool = False

    async def look_for_check(self, board: BoardSnapshot) -> Problem | None:
        rules = board.rules
        commit, found = await _search_merged_work(self.trials.workspaces, rules)
        if self.start.options.rules.setup is not None:
            found = found.without_setups()
        likeliest = found.likeliest_test_command
        if likeliest is None:
            return None
        if isinstance(likeliest, SuggestedCheck):
            return found_checks.build_suggestion_warning(likeliest)
        if has_merged_untrusted_work(board.tasks):
            return found_checks.build_outsider_warning(likeliest)
        tried = await self.trials.try_checks_on_merged_work(found.detected, rules, commit)
        if not tried.rules.check:
            return found_checks.build_failure_warning(likeliest, tried.warnings)
        if (await self.board.read()).rules.check:  # a person has named one during the trial
            return None
        try:
            await store_project_rules(self.board, self.start.rights, rules, tried.rules)
        except ValueError as error:
            raise MergerStepNotRecorded(str(error)) from None
        self.trials.say(f"SWOOSH has adopted `{tried.rules.check}` as the check. All further work must pass it.")
        for warning in tried.warnings:
            self.trials.say(f"Warning: {warning}")
        self.on_adopted(tried.warnings)
        return None


@dataclass(frozen=True, slots=True)
class CheckSuggester:
    """Implements ``CheckFinder`` for `swoosh helper`. It only reads files."""

    project: str
    workspaces: WorkspaceFactory
    known_merges = 0
    allows_untested_work = False

    async def look_for_check(self, board: BoardSnapshot) -> Problem | None:
        _, found = await _search_merged_work(self.workspaces, board.rules)
        likeliest = found.likeliest_test_command
        if likeliest is None:
            return None
        has_sandbox = self.workspaces.sandbox is not SandboxMode.OFF
        return found_checks.build_operator_warning(likeliest, self.project, board.rules, has_sandbox=has_sandbox)


async def _search_merged_work(workspaces: WorkspaceFactory, rules: TaskRules) -> tuple[str, CheckCandidates]:
    commit = await GitRepository(workspaces).find_start_commit(
        replace(rules, target=rules.target or DEFAULT_TARGET_BRANCH)
    )
    found = await find_check_candidates(workspaces.home, commit)
    return commit, found.without_setups() if rules.setup else found
