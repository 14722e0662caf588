"""Defines what the examiner needs to test commits. checker.py implements it with git, and the simulation has a fake."""

from __future__ import annotations

from typing import Protocol

from cluster.agents.evidence.policy.diff import Combination
from cluster.agents.evidence.policy.results import RunResult
from swoosh.state import TaskRules


class Checker(Protocol):
    """Tests commits for a worker. Every method may raise ``RepositoryError`` or ``OSError``."""

    async def conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        """The files in which the change from ``base`` to ``commit`` conflicts with the target as it is now."""
        ...

    async def tree(self, commit: str) -> str:
        """The id of a commit's files."""
        ...

    async def combine(self, base: str, commit: str, files: Combination) -> str:
        """A commit with some files of ``base``, and otherwise those of ``commit``."""
        ...

    async def run(self, commit: str, rules: TaskRules, command: str, *, alone: bool, with_report: bool) -> RunResult:
        """Run the setup and then a command, in a new workspace and in the check's sandbox.

        With ``alone``, no other check of the repository runs meanwhile. With ``with_report``, test runners are asked
        for their single tests. If the setup fails, the result has no ``starts``.
        """
        ...
