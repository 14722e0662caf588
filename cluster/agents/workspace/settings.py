"""Stores ``--env``, ``--teardown`` and ``--sandbox`` in ``.git/swoosh``, for every process that makes workspaces.

They are no rules on the board. The variables may contain passwords, and a teardown command that ran with another
machine's variables could delete that user's own database.
"""

from collections.abc import Mapping
from dataclasses import dataclass

import msgspec
from msgspec import UNSET, UnsetType

from cluster.agents.interfaces import SandboxMode
from cluster.agents.workspace.sandbox.mode import read_default_sandbox_mode
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome, replace_private_file
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

_FILE_NAME = "workspace-settings.json"


class WorkspaceSettings(msgspec.Struct, frozen=True):
    """Holds the user's settings for the workspaces of one repository on this machine.

    Attributes:
        variables: their values still have placeholders.
        accepted_databases: the file, variable and location of each database that the user has agreed to share.
    """

    variables: dict[str, str] = {}
    teardown: str | None = None
    accepted_databases: tuple[tuple[str | None, str | None, str], ...] = ()
    sandbox: SandboxMode | None = None

    @classmethod
    def read(cls, home: RepositoryHome) -> WorkspaceSettings:
        """Read the settings. Raise ``RepositoryError`` if they are damaged, since the defaults may share a database."""
        try:
            return msgspec.json.decode((home.folder / _FILE_NAME).read_bytes(), type=cls)
        except FileNotFoundError:
            return cls()
        except DECODE_OR_DEPTH_ERRORS:
            advice = "delete it, and give --env and --teardown again"
            raise RepositoryError(f"{home.folder / _FILE_NAME} is damaged; {advice}") from None

    def write(self, home: RepositoryHome) -> None:
        """Replace the stored settings."""
        replace_private_file(home.folder / _FILE_NAME, msgspec.json.encode(self))


def read_sandbox_mode(home: RepositoryHome | None, given: str | None = None) -> SandboxMode:
    """Return the mode ``given`` with ``--sandbox``, or else the one that the repository remembers, or the default."""
    if given:
        return SandboxMode(given)
    return (WorkspaceSettings.read(home).sandbox if home else None) or read_default_sandbox_mode()


@dataclass(frozen=True, slots=True, repr=False)
class WorkspaceOptions:
    """Holds ``--env``, ``--teardown`` and ``--sandbox``. An option that was not given keeps its stored value."""

    variables: Mapping[str, str] | UnsetType = UNSET
    teardown: str | UnsetType | None = UNSET
    sandbox: SandboxMode | None = None

    def store(self, home: RepositoryHome) -> None:
        """Apply the options to the stored settings."""
        stored = WorkspaceSettings.read(home)
        wanted = WorkspaceSettings(
            stored.variables if self.variables is UNSET else dict(self.variables),
            stored.teardown if self.teardown is UNSET else self.teardown,
            stored.accepted_databases,
            stored.sandbox if self.sandbox in (None, read_sandbox_mode(home)) else self.sandbox,
        )
        if wanted != stored:
            wanted.write(home)
