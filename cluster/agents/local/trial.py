"""Before `swoosh up` starts agents: finds a check if the board has none, and tries setup and check once.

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
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import Git, git_succeeds
from cluster.agents.home import Home
from cluster.agents.interfaces import SetupFailed
from cluster.agents.local import passed_trial
from cluster.agents.local.trial_run import Progress, Trial, trial_run
from cluster.agents.merging.interfaces import MergeConflict
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.ecosystems.detection import UsualCheck, is_read, usual_checks
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.rules import RuleOptions
from cluster.agents.policy.startup.start import Start
from cluster.agents.policy.startup.trial_run import (
    Consequence,
    announcement,
    consequence,
    fails_already,
    not_installed,
    target_broken,
    unchecked,
)
from cluster.agents.policy.text import clean, listed, short_line
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.repository import GitRepository
from cluster.runtime.together import end_all
from swoosh.hlc import duration_text
from swoosh.state import TaskRules

Confirm = Callable[[str], Awaitable[bool]]

PROGRESS_SECONDS = (5, 10, 15, 30)
_NONE_FOUND = "because SWOOSH found no test command. Name one with --check 'COMMAND'."


@dataclass(frozen=True, slots=True)
class TriedRules:
    """The rules to store, and the warnings that the report repeats."""

    rules: TaskRules
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Outcome:
    """What came of trying some rules. If the check has failed with the agents' work, it was tried without that too."""

    rules: TaskRules
    trial: Trial | SetupFailed
    passes_on_branch: bool

    @property
    def works(self) -> bool:
        return self.passes_on_branch or (isinstance(self.trial, Trial) and self.trial.check.passed)


@dataclass(frozen=True, slots=True)
class Trials:
    """Makes the trial runs of one start. ``confirm`` asks the user a question, if one is present."""

    workspaces: Workspaces
    check_seconds: float
    say: Callable[[str], None]
    confirm: Confirm | None = None

    async def try_rules(self, rules: TaskRules, start: Start) -> TriedRules:
        """Complete the rules with the repository's usual check, and try them on the commit where agents begin.

        Raises:
            SetupFailed: the setup command fails or its program is missing, so no agent could work.
            RepositoryError: no workspace can be made.
            ValueError: the check fails, and the user does not want to go on without it.
        """
        home, commit = self.workspaces.home, await first_commit(self.workspaces, rules)
        own = await _without_agents_work(home, rules, commit)
        needs_check = start.finds_check and not rules.check
        found = await find_checks(home, own) if needs_check else []
        if needs_check and not found and own != commit:
            found = await find_checks(home, commit)
        outcome = await (
            self._first_that_works(found, rules, start.options.rules, commit, own)
            if found
            else self._outcome(rules, commit, own)
        )
        tried, trial = outcome.rules, outcome.trial
        if isinstance(trial, SetupFailed):
            advice = "Fix the cause, name another command with --setup 'COMMAND', or go without one: --setup ''"
            if own != commit and await self._passes(own, replace(tried, check="")):
                advice = target_broken(tried, str(tried.setup))
            raise SetupFailed(f"{trial}\nNo agent was started. {advice}")
        result = TriedRules(tried, trial.warnings)
        if needs_check and not found:
            result = TriedRules(tried, (f"{unchecked(rules)}, {_NONE_FOUND}", *trial.warnings))
        elif not trial.check.passed:
            passes, can_ask = outcome.passes_on_branch, self.confirm is not None
            decided = consequence(passes_on_branch=passes, is_new=bool(found), can_ask=can_ask)
            result = await self._after_failure(decided, tried, trial)
        for warning in result.warnings:
            self.say(f"Warning: {warning}")
        return result

    async def _first_that_works(
        self, found: Sequence[UsualCheck], rules: TaskRules, options: RuleOptions, commit: str, own: str
    ) -> _Outcome:
        """Try the ways to run the tests. If none works, the outcome is that of the first."""
        chooses_setup = not rules.setup and options.setup is None
        failed: list[_Outcome] = []
        for each in found:
            if each.missing and chooses_setup:
                if each is not found[-1]:
                    self.say(f"`{each.command}` cannot run, because {listed(each.missing)} is not installed.")
                continue
            setup = each.setup if each.setup and chooses_setup else rules.setup
            tried = replace(rules, check=each.command, setup=setup)
            if any(tried == outcome.rules for outcome in failed):
                continue
            if failed:
                self.say("That has failed. There is another way to run these tests.")
            for line in announcement(each, with_setup=chooses_setup):
                self.say(line)
            if (outcome := await self._outcome(tried, commit, own)).works:
                return outcome
            failed.append(outcome)
        if found[0].missing and chooses_setup:
            raise SetupFailed(not_installed(found[0]))
        return failed[0]

    async def _outcome(self, rules: TaskRules, commit: str, own: str) -> _Outcome:
        try:
            trial = await self._trial(commit, rules)
        except SetupFailed as error:
            return _Outcome(rules, error, passes_on_branch=False)
        return _Outcome(rules, trial, not trial.check.passed and own != commit and await self._passes(own, rules))

    async def _after_failure(self, decided: Consequence, rules: TaskRules, trial: Trial) -> TriedRules:
        failure, (_, *others) = trial.check.text, trial.warnings
        if decided is Consequence.KEEP:
            return TriedRules(rules, trial.warnings)
        if decided is Consequence.TARGET_BROKEN:
            stays = "The check stays on, so only work that makes it pass is merged."
            return TriedRules(rules, (f"{target_broken(rules, rules.check)} {stays}\n{failure}", *others))
        if decided is Consequence.ASK and self.confirm:
            self.say(f"{failure}\n\n{fails_already(rules)}")
            if not await self.confirm(f"Start the agents anyway? Then {unchecked(rules)}."):
                raise ValueError("No agent was started. To go without a check and not be asked, add --check ''")
        warning = f"{unchecked(rules)}, because {fails_already(rules)}\n{failure}"
        return TriedRules(replace(rules, check=""), (warning, *others))

    async def _trial(self, commit: str, rules: TaskRules) -> Trial:
        """Run the trial, unless the same one has passed before."""
        home = self.workspaces.home
        commands = " and ".join(f"`{command}`" for command in (rules.setup, rules.check) if command) or "a workspace"
        inputs = await passed_trial.inputs_of(self.workspaces, commit, rules, self.check_seconds)
        if last := passed_trial.recall(home, inputs):
            self.say(f"Nothing has changed since {commands} passed the last trial run.")
            return Trial(CheckResult(), last.warnings)
        self.say(f"Trying {commands} once before the agents start.")
        trial = await self._run(commit, rules)
        if trial.check.passed:
            passed_trial.remember(home, passed_trial.PassedTrial(inputs, trial.warnings))
        return trial

    async def _passes(self, own: str, rules: TaskRules) -> bool:
        self.say(f"That has failed. Trying it on {rules.base} too, without the agents' work.")
        try:
            return (await self._run(own, rules)).check.passed
        except SetupFailed:
            return False

    async def _run(self, commit: str, rules: TaskRules) -> Trial:
        progress = Progress()
        showing = asyncio.ensure_future(self._show(progress))
        try:
            return await trial_run(self.workspaces, commit, rules, self.check_seconds, progress)
        finally:
            await end_all([showing])

    async def _show(self, progress: Progress) -> None:
        """Say what the trial does: often at first, and then once a minute."""
        clock = self.workspaces.clock
        began = clock.monotonic()
        for pause in chain(PROGRESS_SECONDS, repeat(60)):
            await clock.sleep(pause)
            took = duration_text(round(clock.monotonic() - began) * 1000)
            self.say(f"  {took}: {progress.step}" + (f": {short_line(clean(progress.line))}" if progress.line else ""))


async def _without_agents_work(home: Home, rules: TaskRules, commit: str) -> str:
    """The tip of the user's branch, or ``commit`` itself if that has the same files."""
    if rules.delivery:
        return commit
    own = (await Branches(home.git_folder, home.remote).tips(rules.base)).get(rules.base, commit)
    return commit if await git_succeeds(home.git_folder, "diff-tree", "--quiet", own, commit) else own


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
    async with TrialMerger(workspaces) as merges:
        merged = await merges.merge(tip, newest, rules)
    return newest if isinstance(merged, MergeConflict) else merged.commit


async def find_checks(home: Home, commit: str) -> list[UsualCheck]:
    """The usual test commands of the repository at this commit, the likeliest first."""
    repository = Git(home.git_folder)
    entries = [line.partition("\t") for line in await repository.read_entries("ls-tree", "-rtz", commit)]
    blobs = {path: about.split()[2] for about, _, path in entries if " blob " in about and is_read(path)}
    contents = {path: await repository("cat-file", "blob", blob) for path, blob in blobs.items()}
    files = ProjectFiles({path for _, _, path in entries}, contents)
    return usual_checks(files, lambda program: shutil.which(program) is not None)
