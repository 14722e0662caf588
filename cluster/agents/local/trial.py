"""Detects a check command if the board has none, and tries the setup and the check once before `swoosh up` starts
agents.

``cluster.agents.policy.startup.trial_run`` decides what follows from a failure.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import chain, repeat

from msgspec.structs import replace

from cluster.agents.checks.result import CheckResult
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.command import Git, does_git_command_succeed
from cluster.agents.home import RepositoryHome
from cluster.agents.interfaces import SetupFailed
from cluster.agents.local import passed_trial
from cluster.agents.local.trial_run import TrialProgress, TrialRunResult, run_trial
from cluster.agents.merging.interfaces import MergeConflict
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.ecosystems.detection import (
    DetectedCheckCommand,
    detect_check_commands,
    is_content_needed_for_detection,
)
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.rules import BoardRuleOptions
from cluster.agents.policy.startup.start import StartupDecision
from cluster.agents.policy.startup.trial_run import (
    FailedTrialDecision,
    decide_after_failed_trial,
    describe_detected_check,
    format_broken_target_warning,
    format_check_already_failing_error,
    format_missing_programs_error,
    format_no_check_warning,
)
from cluster.agents.policy.text import format_name_list, sanitize_text, to_short_line
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.runtime.together import cancel_and_wait
from swoosh.hlc import duration_text
from swoosh.state import TaskRules

ConfirmCallback = Callable[[str], Awaitable[bool]]

PROGRESS_INTERVALS_SECONDS = (5, 10, 15, 30)
_NO_TEST_COMMAND_REASON = "because SWOOSH found no test command. Name one with --check 'COMMAND'."


@dataclass(frozen=True, slots=True)
class RulesAfterTrialRun:
    """Holds the project rules to store after a trial run, and the trial's warnings, which `swoosh report` repeats."""

    rules: TaskRules
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _TrialOutcome:
    """Holds the result of a trial run of the setup and check commands in ``rules``.

    ``passes_on_branch`` says that the check failed with the agents' work, but passed on the user's branch without that
    work.
    """

    rules: TaskRules
    trial: TrialRunResult | SetupFailed
    passes_on_branch: bool

    @property
    def is_usable(self) -> bool:
        return self.passes_on_branch or (isinstance(self.trial, TrialRunResult) and self.trial.check.passed)


@dataclass(frozen=True, slots=True)
class TrialRunner:
    """Performs the trial runs of the setup and check commands for one start of `swoosh up`.

    ``confirm`` asks the user a question, and is None if no user is present.
    """

    workspaces: WorkspaceFactory
    check_seconds: float
    say: Callable[[str], None]
    confirm: ConfirmCallback | None = None

    async def complete_and_try_rules(self, rules: TaskRules, start: StartupDecision) -> RulesAfterTrialRun:
        """Complete the rules with the repository's usual check, and try them on the commit where agents begin.

        Raises:
            SetupFailed: the setup command fails or its program is missing, so no agent could work.
            RepositoryError: no workspace can be made.
            ValueError: the check fails, and the user does not want to go on without it.
        """
        home, commit = self.workspaces.home, await compute_start_commit(self.workspaces, rules)
        own = await _find_commit_without_agent_work(home, rules, commit)
        needs_check = start.finds_check and not rules.check
        found = await detect_test_commands(home, own) if needs_check else []
        if needs_check and not found and own != commit:
            found = await detect_test_commands(home, commit)
        outcome = await (
            self._try_candidate_checks(found, rules, start.options.rules, commit, own)
            if found
            else self._run_trial_of_rules(rules, commit, own)
        )
        tried, trial = outcome.rules, outcome.trial
        if isinstance(trial, SetupFailed):
            advice = "Fix the cause, name another command with --setup 'COMMAND', or go without one: --setup ''"
            if own != commit and await self._passes_without_agent_work(own, replace(tried, check="")):
                advice = format_broken_target_warning(tried, str(tried.setup))
            raise SetupFailed(f"{trial}\nNo agent was started. {advice}")
        result = RulesAfterTrialRun(tried, trial.warnings)
        if needs_check and not found:
            result = RulesAfterTrialRun(
                tried, (f"{format_no_check_warning(rules)}, {_NO_TEST_COMMAND_REASON}", *trial.warnings)
            )
        elif not trial.check.passed:
            passes, can_ask = outcome.passes_on_branch, self.confirm is not None
            decided = decide_after_failed_trial(passes_on_branch=passes, is_new=bool(found), can_ask=can_ask)
            result = await self._handle_failed_check(decided, tried, trial)
        for warning in result.warnings:
            self.say(f"Warning: {warning}")
        return result

    async def _try_candidate_checks(
        self, found: Sequence[DetectedCheckCommand], rules: TaskRules, options: BoardRuleOptions, commit: str, own: str
    ) -> _TrialOutcome:
        """Try each detected test command in ``found``, and return the outcome of the first command that works.

        If no command works, return the outcome of the first failure.
        """
        chooses_setup = not rules.setup and options.setup is None
        failed: list[_TrialOutcome] = []
        for each in found:
            if each.missing and chooses_setup:
                if each is not found[-1]:
                    self.say(f"`{each.command}` cannot run, because {format_name_list(each.missing)} is not installed.")
                continue
            setup = each.setup if each.setup and chooses_setup else rules.setup
            tried = replace(rules, check=each.command, setup=setup)
            if any(tried == outcome.rules for outcome in failed):
                continue
            if failed:
                self.say("That has failed. There is another way to run these tests.")
            for line in describe_detected_check(each, with_setup=chooses_setup):
                self.say(line)
            if (outcome := await self._run_trial_of_rules(tried, commit, own)).is_usable:
                return outcome
            failed.append(outcome)
        if found[0].missing and chooses_setup:
            raise SetupFailed(format_missing_programs_error(found[0]))
        return failed[0]

    async def _run_trial_of_rules(self, rules: TaskRules, commit: str, own: str) -> _TrialOutcome:
        try:
            trial = await self.run_trial_unless_passed_before(commit, rules)
        except SetupFailed as error:
            return _TrialOutcome(rules, error, passes_on_branch=False)
        return _TrialOutcome(
            rules, trial, not trial.check.passed and own != commit and await self._passes_without_agent_work(own, rules)
        )

    async def _handle_failed_check(
        self, decided: FailedTrialDecision, rules: TaskRules, trial: TrialRunResult
    ) -> RulesAfterTrialRun:
        failure, (_, *others) = trial.check.text, trial.warnings
        if decided is FailedTrialDecision.KEEP:
            return RulesAfterTrialRun(rules, trial.warnings)
        if decided is FailedTrialDecision.TARGET_BROKEN:
            stays = "The check stays on, so only work that makes it pass is merged."
            return RulesAfterTrialRun(
                rules, (f"{format_broken_target_warning(rules, rules.check)} {stays}\n{failure}", *others)
            )
        if decided is FailedTrialDecision.ASK and self.confirm:
            self.say(f"{failure}\n\n{format_check_already_failing_error(rules)}")
            if not await self.confirm(f"Start the agents anyway? Then {format_no_check_warning(rules)}."):
                raise ValueError("No agent was started. To go without a check and not be asked, add --check ''")
        warning = f"{format_no_check_warning(rules)}, because {format_check_already_failing_error(rules)}\n{failure}"
        return RulesAfterTrialRun(replace(rules, check=""), (warning, *others))

    async def has_same_trial_passed(self, commit: str, rules: TaskRules) -> bool:
        """Return whether a trial run with the same files, rules and environment has already passed, so that it need
        not be repeated.
        """
        inputs = await passed_trial.hash_trial_inputs(self.workspaces, commit, rules, self.check_seconds)
        return passed_trial.load_passed_trial(self.workspaces.home, inputs) is not None

    async def run_trial_unless_passed_before(self, commit: str, rules: TaskRules) -> TrialRunResult:
        """Run the trial of the setup and check on ``commit``, unless an identical trial has passed before.

        Raise the same errors as ``run_trial``.
        """
        home = self.workspaces.home
        commands = " and ".join(f"`{command}`" for command in (rules.setup, rules.check) if command) or "a workspace"
        inputs = await passed_trial.hash_trial_inputs(self.workspaces, commit, rules, self.check_seconds)
        if last := passed_trial.load_passed_trial(home, inputs):
            self.say(f"Nothing has changed since {commands} passed the last trial run.")
            return TrialRunResult(CheckResult(), last.warnings)
        self.say(f"Trying {commands} once before the agents start.")
        trial = await self._run_trial_with_progress(commit, rules)
        if trial.check.passed:
            passed_trial.save_passed_trial(home, passed_trial.PassedTrial(inputs, trial.warnings))
        return trial

    async def _passes_without_agent_work(self, own: str, rules: TaskRules) -> bool:
        self.say(f"That has failed. Trying it on {rules.base} too, without the agents' work.")
        try:
            return (await self._run_trial_with_progress(own, rules)).check.passed
        except SetupFailed:
            return False

    async def _run_trial_with_progress(self, commit: str, rules: TaskRules) -> TrialRunResult:
        progress = TrialProgress()
        showing = asyncio.ensure_future(self._report_progress(progress))
        try:
            return await run_trial(self.workspaces, commit, rules, self.check_seconds, progress)
        finally:
            await cancel_and_wait([showing])

    async def _report_progress(self, progress: TrialProgress) -> None:
        """Print what the trial is doing: often at first, and then once a minute."""
        clock = self.workspaces.clock
        began = clock.monotonic()
        for pause in chain(PROGRESS_INTERVALS_SECONDS, repeat(60)):
            await clock.sleep(pause)
            took = duration_text(round(clock.monotonic() - began) * 1000)
            self.say(
                f"  {took}: {progress.step}"
                + (f": {to_short_line(sanitize_text(progress.line))}" if progress.line else "")
            )


async def _find_commit_without_agent_work(home: RepositoryHome, rules: TaskRules, commit: str) -> str:
    """Return the tip of the user's branch, which lacks the agents' work.

    Return ``commit`` itself if it has the same files, or if the project delivers pull requests.
    """
    if rules.delivery:
        return commit
    own = (await SharedBranches(home.git_folder, home.remote).read_branch_tips(rules.base)).get(rules.base, commit)
    return commit if await does_git_command_succeed(home.git_folder, "diff-tree", "--quiet", own, commit) else own


async def find_unmerged_base_tip(home: RepositoryHome, rules: TaskRules) -> str | None:
    """Return the newest commit of the base branch, if the target branch exists and does not contain that commit yet.

    Otherwise return None.
    """
    if rules.delivery:  # agents begin on the base branch itself
        return None
    branches = SharedBranches(home.git_folder, home.remote)
    tips = await branches.read_branch_tips(rules.target, rules.base)
    if {rules.target, rules.base} <= tips.keys() and not await branches.has_ancestor(
        tips[rules.target], tips[rules.base]
    ):
        return tips[rules.base]
    return None


async def compute_start_commit(workspaces: WorkspaceFactory, rules: TaskRules) -> str:
    """Return the commit on which agents will begin. It includes the user's newest commits.

    The merger will bring those commits into the target branch, and they may fix the problem that the last trial run
    found.
    """
    tip, newest = (
        await GitRepository(workspaces).find_start_commit(rules),
        await find_unmerged_base_tip(workspaces.home, rules),
    )
    if newest is None:
        return tip
    async with TrialMerger(workspaces) as merges:
        merged = await merges.merge(tip, newest, rules)
    return newest if isinstance(merged, MergeConflict) else merged.commit


async def detect_test_commands(home: RepositoryHome, commit: str) -> list[DetectedCheckCommand]:
    """Return the usual test commands of the repository at this commit, with the likeliest first."""
    repository = Git(home.git_folder)
    entries = [line.partition("\t") for line in await repository.read_nul_terminated_entries("ls-tree", "-rtz", commit)]
    blobs = {
        path: about.split()[2]
        for about, _, path in entries
        if " blob " in about and is_content_needed_for_detection(path)
    }
    contents = {path: await repository("cat-file", "blob", blob) for path, blob in blobs.items()}
    files = ProjectFiles({path for _, _, path in entries}, contents)
    return detect_check_commands(files, lambda program: shutil.which(program) is not None)
