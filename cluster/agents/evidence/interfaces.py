"""Defines what the examiner needs to test commits. checker.py implements it with git, and the simulation has a fake."""

from __future__ import annotations

from typing import Protocol

from cluster.agents.evidence.policy.diff import FileCombination
from cluster.agents.evidence.policy.results import RunResult
from swoosh.state import TaskRules


class EvidenceChecker(Protocol):
    """Tests commits for a worker. Every method may raise ``RepositoryError`` or ``OSError``."""

    async def conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        """Return the files in which the change from ``base`` to ``commit`` conflicts with the current target."""
        ...

    async def tree(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        ...

    async def combine(self, base: str, commit: str, files: FileCombination) -> str:
        """Write a commit that has the files of ``commit``, except those that ``files`` restores or replaces."""
        ...

    async def run(self, commit: str, rules: TaskRules, command: str, *, alone: bool, with_report: bool) -> RunResult:
        """Run the setup command and then ``command``, in a new workspace and in the check's sandbox.

        With ``alone``, no other check of the repository runs meanwhile. With ``with_report``, test runners are asked to
        report individual tests. If the setup fails, the result's ``starts`` is 0.
        """
        ...
