"""Defines what the examiner needs to test commits. checker.py implements it with git, and the simulation has a fake."""

from collections.abc import Collection, Sequence
from typing import NamedTuple, Protocol

from cluster.agents.evidence.policy.diff import FileCombination
from cluster.agents.evidence.policy.layout import SourceLayout
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.evidence.policy.scripts import FileReferences
from cluster.agents.policy.submissions.gate_rules import FileChange
from swoosh.state import TaskRules


class InvalidFiles(NamedTuple):
    """Names the files that are made invalid for one run, and how many ``seconds`` its command may take."""

    paths: Sequence[str]
    seconds: float


class PreReviewTester(Protocol):
    """Runs tests on commits for a worker, before a submission is reviewed.

    Every method may raise ``RepositoryError`` or ``OSError``.
    """

    async def find_target_conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        """Return the files in which the change from ``base`` to ``commit`` conflicts with the current target branch."""
        ...

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        """Return whether the files of ``after`` may need other packages from a registry than those of ``before``."""
        ...

    async def read_tree_id(self, commit: str) -> str:
        """Return the id of a commit's tree."""
        ...

    async def read_file_references(
        self, base: str, commit: str, changed: Collection[str], commands: str
    ) -> FileReferences:
        """Find what the check's ``commands`` run on ``base``, and which ``changed`` files the code names."""
        ...

    async def read_source_layout(self, base: str, commit: str, changes: Sequence[FileChange]) -> SourceLayout:
        """Read the packages and tests of ``commit``, and which of its ``changes`` concern only comments."""
        ...

    async def write_combined_commit(self, base: str, commit: str, files: FileCombination) -> str:
        """Write a commit that mixes files of ``base`` and ``commit``, and return its id.

        Start from the files of ``commit``. ``files`` says which paths are reset to ``base``, and which get new content.
        """
        ...

    async def run_command_on_commit(
        self,
        commit: str,
        rules: TaskRules,
        command: str,
        *,
        alone: bool,
        with_report: bool,
        reinstall: bool = False,
        invalid: InvalidFiles | None = None,
        is_final: bool = False,
    ) -> RunResult:
        """Run the setup command and then ``command`` on ``commit``, in a new workspace and in the check's sandbox.

        With ``alone``, no other check of the repository runs meanwhile. With ``with_report``, test runners are asked to
        report individual tests. If the setup fails, the result's ``starts`` is 0, because ``command`` was never
        started. With ``reinstall``, no cached result replaces the setup command. The ``invalid`` files exist only in
        the workspace, and count as ``rewritten`` unless the run has restored them. ``is_final`` says that a failure
        would use up the task's last try, so it counts only if no agent has run meanwhile.
        """
        ...
