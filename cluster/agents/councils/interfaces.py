"""What a council's driver needs from the project's repository. The simulation has a fake of it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from cluster.shhh.scanner import SecretFinding
from swoosh.state import TaskRules


class CommitMissing(Exception):
    """The repository does not have the commit that is being ingested, so ingestion must start again."""


class ProjectContent(Protocol):
    """The repository of a project whose council works on the board.

    A source is the address of one commit. Every method may raise ``RepositoryError``, after which the driver waits and
    calls it again.
    """

    @property
    def poll_seconds(self) -> float:
        """How often a project that rests looks for new commits."""
        ...

    async def find_default_branch(self) -> str:
        """Return the branch on which work begins if the rules name none."""
        ...

    async def find_source(self, rules: TaskRules) -> str:
        """Return the source of the commit on which new work begins: the target's, or with a forge the base's."""
        ...

    async def hash_content(self, source: str) -> str:
        """Fetch a source, and return the content hash of its files. Raise ``CommitMissing`` if there is none."""
        ...

    async def scan(self, source: str) -> Sequence[SecretFinding]:
        """Return what the built-in policy finds in a source's files. Raise ``CommitMissing`` if there is none."""
        ...

    async def run_trial(self, rules: TaskRules) -> None:
        """Prepare a workspace on the commit on which new work begins, and run the setup and the check there.

        Raises:
            SetupFailed: the setup command has failed. A check that fails is only a warning.
        """
        ...
