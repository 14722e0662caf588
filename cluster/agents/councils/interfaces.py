"""Defines what a council's driver needs from the project's repository. The simulation has a fake implementation."""

from collections.abc import Sequence
from typing import Protocol

from cluster.shhh.scanner import SecretFinding
from swoosh.state import TaskRules


class CommitMissing(Exception):
    """The repository does not have the commit that is being ingested, so ingestion must start again."""


class CouncilRepository(Protocol):
    """Gives a council's driver access to the project's repository.

    A source is the address of one commit. Every method may raise ``RepositoryError``, after which the driver waits and
    calls the method again.
    """

    @property
    def poll_seconds(self) -> float:
        """Return the interval, in seconds, at which an idle project looks for new commits."""
        ...

    async def find_default_branch(self) -> str:
        """Return the branch on which work begins if the board's rules name no base branch."""
        ...

    async def find_start_commit_address(self, rules: TaskRules) -> str:
        """Return the address of the commit on which new work begins: the tip of the target branch, or the tip of
        the base branch if a forge merges the work.
        """
        ...

    async def fetch_and_hash_commit_files(self, source: str) -> str:
        """Fetch the commit that ``source`` names, and return the content hash of its files.

        Raise ``CommitMissing`` if that commit does not exist.
        """
        ...

    async def scan_for_secrets(self, source: str) -> Sequence[SecretFinding]:
        """Return the secrets that the built-in scanner finds in the files of the commit ``source``.

        Raise ``CommitMissing`` if that commit does not exist.
        """
        ...

    async def run_setup_trial(self, rules: TaskRules) -> None:
        """Prepare a workspace on the commit on which new work begins, and run the setup and the check there.

        Raises:
            SetupFailed: the setup command has failed. A check that fails is only a warning.
        """
        ...
