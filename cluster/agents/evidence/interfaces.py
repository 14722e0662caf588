"""Defines what the examiner needs to test commits. checker.py implements it with git, and the simulation has a fake."""

from __future__ import annotations

from typing import Protocol

from cluster.agents.evidence.policy.diff import FileCombination
from cluster.agents.evidence.policy.results import RunResult
from swoosh.state import TaskRules


class EvidenceChecker(Protocol):
    """Runs tests on commits for a worker, before a submission is reviewed.

    Every method may raise ``RepositoryError`` or ``OSError``.
    """

    async def conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        """Return the files in which the change from ``base`` to ``commit`` conflicts with the current target branch."""
        ...

    async def tree(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        ...

    async def write_combined_commit(self, base: str, commit: str, files: FileCombination) -> str:
        """Write a commit that has the files of ``commit``, except the files that ``files`` resets to ``base`` or
        gives new content. Return the new commit's id.
        """
        ...

    async def run(self, commit: str, rules: TaskRules, command: str, *, alone: bool, with_report: bool) -> RunResult:
        """Run the setup command and then ``command`` on ``commit``, in a new workspace and in the check's sandbox.

        With ``alone``, no other check of the repository runs meanwhile. With ``with_report``, test runners are asked to
        report individual tests. If the setup fails, the result's ``starts`` is 0, because ``command`` was never
        started.
        """
        ...
