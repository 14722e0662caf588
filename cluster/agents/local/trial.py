"""Detects a check command if the board has none, and tries the setup and the check once before `swoosh up` starts
agents.

A check that the user has chosen is kept even if it fails. A detected one that fails is not used, since the merger would
refuse all work because of a command that nobody chose. The start then ends, unless the user agrees to untested work.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import chain, repeat

from msgspec.structs import replace

from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.git.branches import SharedBranches
from cluster.agents.interfaces import SetupFailed
from cluster.agents.local import passed_trial
from cluster.agents.local.check_search import CheckCandidates, find_check_candidates
from cluster.agents.local.trial_run import TrialProgress, TrialRunResult, run_trial
from cluster.agents.merging.interfaces import MergeConflict
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.ecosystems.detection import (
    DetectedCheckCommand,
)
from cluster.agents.policy.rules import BoardRuleOptions
from cluster.agents.policy.startup.start import StartupDecision
from cluster.agents.policy.startup.suggested_checks import SuggestedCheck
from cluster.agents.policy.startup.trial_run import (
    NOT_STARTED_WITHOUT_CHECK,
    describe_detected_check,
    describe_missing_programs,
    describe_suggested_check,
    describe_unused_partial_check,
    explain_missing_check,
    format_broken_target_warning,
    format_check_already_failing_error,
    format_check_options,
    format_missing_programs_error,
    format_no_check_warning,
    format_suggestion_question,
    list_left_out_test_warnings,
)
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.teardown import Teardowns
from cluster.common.text import sanitize_text, to_short_line
from cluster.git.command import does_git_command_succeed
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.together import cancel_and_wait
from swoosh.hlc import duration_text
from swoosh.state import TaskRules

ConfirmCallback = Callable[[str], Awaitable[bool]]

PROGRESS_INTERVALS_SECONDS = (5, 10, 15, 30)


@dataclass(frozen=True, slots=True)
class RulesAfterTrialRun:
    """Holds the project rules to store after a trial run, and the trial's warnings, which `swoosh report` repeats.

    If no check was found, ``check_suggestion`` may hold the options that choose a command from the project's files.
    ``allows_untested_work`` says that the project has tests, and that the user has agreed to go on without them.
    """

    rules: TaskRules
    warnings: tuple[str, ...] = ()
    check_suggestion: str | None = None
    allows_untested_work: bool = False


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

    def predicts_failure_of(self, rules: TaskRules) -> bool:
        """Return whether a trial of ``rules`` would only repeat this failed one."""
        return rules.setup == self.rules.setup if isinstance(self.trial, SetupFailed) else rules == self.rules

    def describe_failure(self) -> str:
        if isinstance(self.trial, SetupFailed):
            advice = "Fix the cause, or name another setup command with --setup 'COMMAND'."
            return f"`{self.rules.check}` cannot run, because {self.trial}\n{advice}"
        return f"{format_check_already_failing_error(self.rules)}\n{self.trial.check.text}"


@dataclass(frozen=True, slots=True)
class TrialRuns:
    """Performs the trial runs of the setup and check commands for one start of `swoosh up`.

    ``confirm`` asks the user a question, and is None if no user is present. ``has_untrusted_work`` says that an
    outsider's work is merged, in which no check may be found. ``occasion`` says when the trials take place.
    """

    workspaces: WorkspaceFactory
    check_seconds: float
    say: Callable[[str], None]
    confirm: ConfirmCallback | None = None
    has_untrusted_work: bool = False
    occasion: str = "before the agents start"
    requires_programs: bool = False
    """Makes it an error that the check's program is missing, which on a runner would fail every task unseen."""

    async def complete_and_try_rules(self, rules: TaskRules, start: StartupDecision) -> RulesAfterTrialRun:
        """Complete the rules with the repository's usual check, and try them on the commit where agents begin.

        Raises:
            SetupFailed: the setup command fails or its program is missing, so no agent could work.
            RepositoryError: no workspace can be made.
            ValueError: no check passes, and the user has not agreed to go on without one.
        """
        home = self.workspaces.home
        commit = await compute_start_commit(self.workspaces, rules)
        own = await _find_commit_without_agent_work(home, rules, commit)
        if start.finds_check_at_start and not rules.check:
            result = await self._find_check(rules, start.options.rules, commit, own)
        else:
            result = await self._keep_rules(await self._run_trial_of_rules(rules, commit, own), commit, own)
        for warning in result.warnings:
            self.say(f"Warning: {warning}")
        return result

    async def has_test_commands(self, rules: TaskRules) -> bool:
        """Return whether the files on which agents begin have a test command. Run nothing."""
        try:
            commit = await GitRepository(self.workspaces).find_start_commit(rules)
            own = await _find_commit_without_agent_work(self.workspaces.home, rules, commit)
        except RepositoryError:  # there may be no commit yet; the merger looks again before it merges
            return False
        found = await self._find_candidates(commit, own)
        return found.likeliest_test_command is not None

    async def try_checks_on_merged_work(
        self, detected: Sequence[DetectedCheckCommand], rules: TaskRules, commit: str
    ) -> RulesAfterTrialRun:
        """Return the rules with the first command that passes on ``commit``, or else unchanged and with the reason.

        Nobody is asked now, so a command that leaves out some of the tests is not used.
        """
        allowed = [each for each in detected if not each.omitted_suites]
        outcome = await self._try_detected_checks(allowed, rules, commit, commit)
        if outcome is None:
            reasons = [explain_missing_check(allowed, None)] if allowed else list_left_out_test_warnings(detected[0])
            return RulesAfterTrialRun(rules, tuple(reasons))
        if outcome.is_usable:
            return _add_left_out_test_warnings(await self._keep_rules(outcome, commit, commit), allowed)
        trial = outcome.trial
        return RulesAfterTrialRun(rules, (str(trial) if isinstance(trial, SetupFailed) else trial.check.text,))

    async def _find_check(
        self, rules: TaskRules, options: BoardRuleOptions, commit: str, own: str
    ) -> RulesAfterTrialRun:
        """Try the detected test commands, then the suggested ones that the user accepts, and keep the first to pass."""
        found = await self._find_candidates(commit, own)
        if rules.setup or options.setup is not None:
            found = found.without_setups()
        outcome = await self._try_detected_checks(found.detected, rules, commit, own)
        if outcome and outcome.is_usable:
            return _add_left_out_test_warnings(await self._keep_rules(outcome, commit, own), found.detected)
        reason = explain_missing_check(found.detected, outcome.describe_failure() if outcome else None)
        suggested = [
            each for each in found.suggested if not (outcome and outcome.predicts_failure_of(_apply_check(each, rules)))
        ]
        if self.confirm and suggested:
            self.say(reason)
            if accepted := await self._offer_suggested_checks(self.confirm, suggested, rules, commit, own):
                return _add_left_out_test_warnings(await self._keep_rules(accepted, commit, own), suggested)
        await self._require_standard_setup(found.detected, outcome, commit, own)
        has_tests = found.likeliest_test_command is not None
        if has_tests and not self.confirm:
            raise ValueError("\n".join((reason, *map(describe_suggested_check, suggested), NOT_STARTED_WITHOUT_CHECK)))
        if self.confirm and not suggested:
            self.say(reason)
        unchecked = await self._continue_without_check(rules, outcome, commit, own)
        lines = f"{format_no_check_warning(rules)}. {reason}", *map(describe_suggested_check, suggested)
        suggestion = next((format_check_options(each) for each in suggested if not each.needs_preparation), None)
        return RulesAfterTrialRun(unchecked.rules, ("\n".join(lines), *unchecked.warnings), suggestion, has_tests)

    async def _find_candidates(self, commit: str, own: str) -> CheckCandidates:
        """Look for test commands on the user's branch. If it has none, the agents' work may have added tests."""
        found = await find_check_candidates(self.workspaces.home, own)
        if found.detected or own == commit or self.has_untrusted_work:
            return found
        with_work = await find_check_candidates(self.workspaces.home, commit)
        return CheckCandidates(with_work.detected, found.suggested)

    async def _require_standard_setup(
        self, detected: Sequence[DetectedCheckCommand], outcome: _TrialOutcome | None, commit: str, own: str
    ) -> None:
        """Raise SetupFailed if a project with a standard layout cannot be set up, since agents need its packages."""
        if standard := next((each for each in detected if each.is_standard), None):
            if standard.missing:
                raise SetupFailed(format_missing_programs_error(standard))
            if outcome and isinstance(outcome.trial, SetupFailed):
                raise await self._explain_failed_setup(outcome, commit, own)

    async def _continue_without_check(
        self, rules: TaskRules, outcome: _TrialOutcome | None, commit: str, own: str
    ) -> RulesAfterTrialRun:
        """Return rules without a check, unless the user objects. They keep a detected setup that has worked."""
        if self.confirm and not await self.confirm(f"Start the agents anyway? Then {format_no_check_warning(rules)}."):
            raise ValueError(NOT_STARTED_WITHOUT_CHECK)
        if outcome and isinstance(outcome.trial, TrialRunResult):
            return RulesAfterTrialRun(replace(outcome.rules, check=""), outcome.trial.warnings[1:])
        return await self._keep_rules(await self._run_trial_of_rules(rules, commit, own), commit, own)

    async def _try_detected_checks(
        self, found: Sequence[DetectedCheckCommand], rules: TaskRules, commit: str, own: str
    ) -> _TrialOutcome | None:
        """Try each detected test command, and return the outcome of the first that works, or else the first failure.

        The failure of a standard command comes before others. Return None if no command could be tried.
        """
        failed: list[_TrialOutcome] = []
        for each in found:
            if each.missing:
                if each is not found[-1]:
                    self.say(describe_missing_programs(each))
                continue
            tried = _apply_check(each, rules)
            if any(outcome.predicts_failure_of(tried) for outcome in failed):
                continue
            if each.omitted_suites and not self.confirm:
                self.say(describe_unused_partial_check(each))
                break
            if failed:
                self.say("That has failed. There is another way to run these tests.")
            for line in describe_detected_check(each):
                self.say(line)
            if each.omitted_suites and self.confirm and not await self.confirm("Use it anyway, if it passes?"):
                break
            if (outcome := await self._run_trial_of_rules(tried, commit, own)).is_usable:
                return outcome
            failed.append(outcome)
        standard = {each.command for each in found if each.is_standard}
        return min(failed, key=lambda each: each.rules.check not in standard, default=None)

    async def _offer_suggested_checks(
        self, confirm: ConfirmCallback, suggested: Sequence[SuggestedCheck], rules: TaskRules, commit: str, own: str
    ) -> _TrialOutcome | None:
        """Try each suggestion to which the user agrees, and return the outcome of the first that works, if any."""
        for each in suggested:
            if each.needs_preparation:
                self.say(describe_suggested_check(each))
            elif await confirm(format_suggestion_question(each)):
                tried = _apply_check(each, rules)
                if (outcome := await self._run_trial_of_rules(tried, commit, own)).is_usable:
                    return outcome
                self.say(outcome.describe_failure())
        return None

    async def _run_trial_of_rules(self, rules: TaskRules, commit: str, own: str) -> _TrialOutcome:
        try:
            trial = await self.run_trial_unless_passed_before(commit, rules)
        except SetupFailed as error:
            return _TrialOutcome(rules, error, passes_on_branch=False)
        return _TrialOutcome(
            rules, trial, not trial.check.passed and own != commit and await self._passes_without_agent_work(own, rules)
        )

    async def _keep_rules(self, outcome: _TrialOutcome, commit: str, own: str) -> RulesAfterTrialRun:
        """Return the tried rules with the trial's warnings. Raise SetupFailed if their setup has failed."""
        rules = outcome.rules
        trial = outcome.trial
        if isinstance(trial, SetupFailed):
            raise await self._explain_failed_setup(outcome, commit, own)
        if not outcome.passes_on_branch:
            if self.requires_programs and trial.check.status is CheckStatus.PROGRAM_MISSING:
                raise SetupFailed(
                    f"this machine lacks a program that the check needs. Install it, or name another check with "
                    f"--check: {trial.check.text}"
                )
            return RulesAfterTrialRun(rules, trial.warnings)
        stays = "The check stays on, so only work that makes it pass is merged."
        broken = f"{format_broken_target_warning(rules, rules.check)} {stays}\n{trial.check.text}"
        return RulesAfterTrialRun(rules, (broken, *trial.warnings[1:]))

    async def _explain_failed_setup(self, outcome: _TrialOutcome, commit: str, own: str) -> SetupFailed:
        advice = "Fix the cause, name another command with --setup 'COMMAND', or go without one: --setup ''"
        if own != commit and await self._passes_without_agent_work(own, replace(outcome.rules, check="")):
            advice = format_broken_target_warning(outcome.rules, str(outcome.rules.setup))
        return SetupFailed(f"{outcome.trial}\nNo agent was started. {advice}")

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
        self.say(f"Trying {commands} once {self.occasion}.")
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
            if warning := Teardowns(self.workspaces.home, self.workspaces.clock).describe_failures():
                self.say(f"Warning: {warning}")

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


def _add_left_out_test_warnings(
    kept: RulesAfterTrialRun, candidates: Sequence[DetectedCheckCommand | SuggestedCheck]
) -> RulesAfterTrialRun:
    chosen = next(each for each in candidates if each.command == kept.rules.check)
    return RulesAfterTrialRun(kept.rules, (*list_left_out_test_warnings(chosen), *kept.warnings))


def _apply_check(check: DetectedCheckCommand | SuggestedCheck, rules: TaskRules) -> TaskRules:
    return replace(rules, check=check.command, setup=check.setup or rules.setup)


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
    tip = await GitRepository(workspaces).find_start_commit(rules)
    newest = await find_unmerged_base_tip(workspaces.home, rules)
    if newest is None:
        return tip
    async with TrialMerger(workspaces) as merges:
        merged = await merges.merge(tip, newest, rules)
    return newest if isinstance(merged, MergeConflict) else merged.commit
