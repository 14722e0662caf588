"""Reads the checks of pull requests, and what is needed to judge them: the base branch's rules and its own checks.

All requests share the latter, so their cost does not grow with the number of requests. They are read only while a
request has a check that has not passed, and anew before anything is done about that.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from cluster.agents.forges.interface import Forge
from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, ForgePull
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.pull_requests.policy import checks as policy
from cluster.agents.pull_requests.policy.checks import Below, Standing
from cluster.runtime.clock import Clock

BASE_COMMITS = 3
"""How many commits of the base branch are searched for a result, since CI may still run on the newest."""
FRESH_SECONDS, RUNNING_SECONDS, BASE_SECONDS, RULES_SECONDS, OLD_SECONDS = 2.0, 55.0, 295.0, 895.0, 3_600.0
"""For how long these are remembered: anything before an action, the base's checks while a request waits for them to
end, those of its tip, its rules, and the finished checks of its earlier commits."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class _Read(Generic[T]):
    value: T
    at: float


class PullChecks:
    """The checks of commits, as they were last read. Every method that reads may raise ``ForgeError``.

    Args:
        read: gives the checks of a commit.
    """

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        clock: Clock,
        read: Callable[[str], Awaitable[list[ForgeCheck]]],
    ) -> None:
        self._forge, self._repository, self._clock, self._read = forge, repository, clock, read
        self._checks: dict[str, _Read[list[ForgeCheck]]] = {}
        self._rules: dict[str, _Read[BranchRules]] = {}
        self._histories: dict[str, _Read[list[str]]] = {}
        """The newest commits of each base branch, the newest first."""

    def keep_only(self, heads: Collection[str | None]) -> None:
        """Forget the checks of commits that are neither among these nor on a base branch."""
        kept = {*heads, *(commit for each in self._histories.values() for commit in each.value)}
        self._checks = {commit: each for commit, each in self._checks.items() if commit in kept}

    async def of(self, commit: str, seconds: float = math.inf) -> list[ForgeCheck]:
        """The checks of a commit, which are read again if that was last done ``seconds`` ago or more."""
        return await self._recent(self._checks, commit, seconds, self._read)

    async def rules(self, branch: str, seconds: float = math.inf) -> BranchRules:
        """As ``of``, for the rules of a branch."""
        return await self._recent(self._rules, branch, seconds, self._forge.branch_rules)

    async def standing(
        self, pull: ForgePull, checks: Sequence[ForgeCheck], dependencies: Sequence[str], *, fresh: bool
    ) -> Standing:
        """How a request with these checks stands. ``dependencies`` are the heads of the requests that it includes."""
        rules = await self.rules(pull.base, FRESH_SECONDS if fresh else RULES_SECONDS)
        if not (failures := policy.counted_failures(checks, rules)):
            return policy.standing(checks, rules, Below())
        included = [
            check for head in dependencies for check in await self.of(head, FRESH_SECONDS if fresh else math.inf)
        ]
        base = await self._on_base(pull.base, failures, fresh=fresh)
        return policy.standing(checks, rules, Below(base, included))

    async def _on_base(self, branch: str, failures: Sequence[ForgeCheck], *, fresh: bool) -> list[list[ForgeCheck]]:
        """The checks of as many of its commits as it takes to find a result for each of the ``failures``."""
        history = await self._recent(self._histories, branch, FRESH_SECONDS if fresh else BASE_SECONDS, self._history)
        found: list[list[ForgeCheck]] = []
        for commit in history:
            found.append(
                await self.of(commit, FRESH_SECONDS if fresh else self._seconds_for(commit, history, failures))
            )
            if Below(found).has_results(failures):
                break
        return found

    def _seconds_for(self, commit: str, history: list[str], failures: Sequence[ForgeCheck]) -> float:
        known, names = self._checks.get(commit), {each.name for each in failures}
        running = [each for each in (known.value if known else ()) if each.state is ForgeCheckState.PENDING]
        now_ms = self._clock.wall_us() // 1000
        if commit != history[0]:
            return BASE_SECONDS if running else OLD_SECONDS
        is_awaited = any(each.name in names and now_ms - each.at_ms < OLD_SECONDS * 1000 for each in running)
        return RUNNING_SECONDS if is_awaited else BASE_SECONDS

    async def _history(self, branch: str) -> list[str]:
        tip = (await self._repository.tips(branch)).get(branch)
        found = [tip] if tip else []
        while 0 < len(found) < BASE_COMMITS:
            parents = [each.parents[0] for each in await self._repository.read_commits(found[-1:]) if each.parents]
            if not parents:
                break
            found += parents
        return found

    async def _recent(
        self, known: dict[str, _Read[T]], key: str, seconds: float, read: Callable[[str], Awaitable[T]]
    ) -> T:
        now = self._clock.monotonic()
        if key not in known or now >= known[key].at + seconds:
            known[key] = _Read(await read(key), now)
        return known[key].value
