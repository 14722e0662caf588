"""Reads the CI checks of pull requests. To evaluate them, it also reads the base branch's rules and checks.

All pull requests share the data about the base branch, so the cost of reading it does not grow with their number. That
data is read only while a pull request has a check that has not passed. It is read again before SWOOSH acts on such a
check.
"""

import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from cluster.agents.forges.interface import Forge
from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, ForgePull
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.pull_requests.policy import checks as policy
from cluster.agents.pull_requests.policy.checks import BaselineChecks, UnpassedChecks
from cluster.runtime.clock import Clock

BASE_COMMITS_SEARCHED = 3
"""This many of the base branch's newest commits are searched for the result of a CI check, since CI may still be
running on the newest commit.
"""
FRESH_SECONDS, RUNNING_SECONDS, BASE_SECONDS, RULES_SECONDS, OLD_SECONDS = 2.0, 55.0, 295.0, 895.0, 3_600.0
"""For how long these are remembered: anything before an action, the base's checks while a request waits for them to
end, those of its tip, its rules, and the finished checks of its earlier commits."""


@dataclass(frozen=True, slots=True)
class _CachedValue[T]:
    value: T
    at: float


class ForgeCheckCache:
    """Caches the CI checks of commits and the rules of branches, as a forge reports them.

    Every method that reads may raise ``ForgeError``.

    Args:
        read: This function fetches the checks of a commit from the forge.
    """

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        clock: Clock,
        read: Callable[[str], Awaitable[list[ForgeCheck]]],
    ) -> None:
        self._forge = forge
        self._repository = repository
        self._clock = clock
        self._read = read
        self._checks: dict[str, _CachedValue[list[ForgeCheck]]] = {}
        self._rules: dict[str, _CachedValue[BranchRules]] = {}
        self._histories: dict[str, _CachedValue[list[str]]] = {}
        """The newest commits of each base branch, the newest first."""

    def evict_checks_of_unused_commits(self, heads: Collection[str | None]) -> None:
        """Remove the cached checks of all commits that are neither in ``heads`` nor among the newest commits of a
        base branch.
        """
        kept = {*heads, *(commit for each in self._histories.values() for commit in each.value)}
        self._checks = {commit: each for commit, each in self._checks.items() if commit in kept}

    async def read_commit_checks(self, commit: str, seconds: float = math.inf) -> list[ForgeCheck]:
        """Return the forge's CI checks of ``commit``.

        Fetch them again if the cached checks are at least ``seconds`` old.
        """
        return await self._read_through_cache(self._checks, commit, seconds, self._read)

    async def read_branch_rules(self, branch: str, seconds: float = math.inf) -> BranchRules:
        """Return the forge's protection rules for ``branch``.

        Fetch them again if the cached rules are at least ``seconds`` old.
        """
        return await self._read_through_cache(self._rules, branch, seconds, self._forge.read_branch_rules)

    async def find_unpassed_checks(
        self, pull: ForgePull, checks: Sequence[ForgeCheck], dependencies: Sequence[str], *, fresh: bool
    ) -> UnpassedChecks:
        """Classify the CI ``checks`` that ``pull`` has not passed.

        To do so, compare them with the checks of the base branch and of ``dependencies``. Those are the head commits of
        the other pull requests whose work ``pull`` includes.
        """
        rules = await self.read_branch_rules(pull.base, FRESH_SECONDS if fresh else RULES_SECONDS)
        if not (failures := policy.select_relevant_failed_checks(checks, rules)):
            return policy.classify_unpassed_checks(checks, rules, BaselineChecks())
        included = [
            check
            for head in dependencies
            for check in await self.read_commit_checks(head, FRESH_SECONDS if fresh else math.inf)
        ]
        base = await self._read_base_checks(pull.base, failures, fresh=fresh)
        return policy.classify_unpassed_checks(checks, rules, BaselineChecks(base, included))

    async def _read_base_checks(
        self, branch: str, failures: Sequence[ForgeCheck], *, fresh: bool
    ) -> list[list[ForgeCheck]]:
        """Read the checks of the base branch's newest commits, until there is a result for each of the ``failures``."""
        history = await self._read_through_cache(
            self._histories, branch, FRESH_SECONDS if fresh else BASE_SECONDS, self._read_recent_commits
        )
        found: list[list[ForgeCheck]] = []
        for commit in history:
            found.append(
                await self.read_commit_checks(
                    commit, FRESH_SECONDS if fresh else self._choose_cache_lifetime_seconds(commit, history, failures)
                )
            )
            if BaselineChecks(found).has_base_results_for_checks(failures):
                break
        return found

    def _choose_cache_lifetime_seconds(self, commit: str, history: list[str], failures: Sequence[ForgeCheck]) -> float:
        known = self._checks.get(commit)
        names = {each.name for each in failures}
        running = [each for each in (known.value if known else ()) if each.state is ForgeCheckState.PENDING]
        now_ms = self._clock.wall_us() // 1000
        if commit != history[0]:
            return BASE_SECONDS if running else OLD_SECONDS
        is_awaited = any(each.name in names and now_ms - each.at_ms < OLD_SECONDS * 1000 for each in running)
        return RUNNING_SECONDS if is_awaited else BASE_SECONDS

    async def _read_recent_commits(self, branch: str) -> list[str]:
        tip = (await self._repository.read_branch_tips(branch)).get(branch)
        found = [tip] if tip else []
        while 0 < len(found) < BASE_COMMITS_SEARCHED:
            parents = [each.parents[0] for each in await self._repository.read_commits(found[-1:]) if each.parents]
            if not parents:
                break
            found += parents
        return found

    async def _read_through_cache[T](
        self, known: dict[str, _CachedValue[T]], key: str, seconds: float, read: Callable[[str], Awaitable[T]]
    ) -> T:
        now = self._clock.monotonic()
        if key not in known or now >= known[key].at + seconds:
            known[key] = _CachedValue(await read(key), now)
        return known[key].value
