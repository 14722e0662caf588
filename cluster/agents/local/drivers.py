"""Assembles the drivers that merge or deliver a project's work and follow its issues.

`swoosh up` and `swoosh helper` both get them here, so that a repository is served in the same way everywhere.
"""

from collections.abc import Callable, Iterator

from cluster.agents.forges.discovery import TASK_ISSUE_LABEL
from cluster.agents.forges.interface import Forge
from cluster.agents.issues.driver import IssueSync
from cluster.agents.merger import Merger
from cluster.agents.merging.interfaces import CheckFinder, MergeRepository
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.runtime.clock import Clock
from cluster.runtime.together import run_until_first_ends
from swoosh.state import Delivery
from swoosh.status.problems import Problem


class ProjectDrivers:
    """Runs a project's merger. With a ``forge`` and ``follows_issues``, it also follows the repository's issues.

    ``Merger`` and ``IssueSync`` explain the other arguments.
    """

    def __init__(
        self,
        board: PolicyAdoptingBoard,
        repository: MergeRepository,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float,
        check_finder: CheckFinder | None,
        forge: Forge | None = None,
        delivery: Delivery | None = None,
        follows_issues: bool = True,
        may_judge: bool = True,
        reports_events: bool = True,
    ) -> None:
        self.merger = Merger(
            board,
            repository,
            clock,
            say,
            check_seconds=check_seconds,
            forge=forge,
            delivery=delivery,
            reports_events=reports_events,
            check_finder=check_finder,
        )
        self._issues: IssueSync | None = None
        if forge and follows_issues:
            is_on_base_branch = self.merger.base_branch.is_task_change_on_base_branch
            self._issues = IssueSync(
                board,
                forge,
                clock,
                say,
                is_on_base_branch=is_on_base_branch,
                label=TASK_ISSUE_LABEL,
                may_judge=may_judge,
            )

    async def run(self) -> None:
        """Run the drivers until this is cancelled, or one of them fails."""
        await run_until_first_ends(self.merger.run(), *([self._issues.run()] if self._issues else []))

    async def sync_issues_now(self) -> None:
        """Bring the board and the issues up to date with each other."""
        if self._issues:
            await self._issues.sync_now()

    def list_notices(self) -> Iterator[Problem]:
        """Yield the drivers' problems that they have not recorded on the board."""
        if self._issues:
            yield from self._issues.list_notices()
