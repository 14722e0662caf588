"""Runs the user's teardown command, which removes what a workspace's setup has made elsewhere, such as a database.

The command and its variables are recorded in ``.git/swoosh/teardowns`` before the setup runs, and the record stays
until the command has succeeded. It runs in an empty folder: a workspace has files that an agent may have edited, and
the ``.env`` of the checkout names the user's own database.
"""

import asyncio
import json
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from cluster.agents.interfaces import PreparedCommand
from cluster.agents.policy.rules import NOTIFY_URLS_VARIABLE
from cluster.agents.policy.scrubbing import is_secret_variable, list_secret_values, redact_known_secrets
from cluster.agents.process import CommandOutputFile, run_command
from cluster.agents.workspace.location import choose_workspace_root
from cluster.common.text import format_name_list, to_one_line
from cluster.git.command import build_inherited_environment
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome, replace_private_file
from cluster.runtime.clock import Clock

TEARDOWN_TIMEOUT_SECONDS = 60.0


@dataclass(frozen=True, slots=True, repr=False)
class _TeardownRecord:
    """Says how to tear down one workspace.

    ``inherited_secrets`` names the further variables that the setup had. Their values, such as the key for a model, are
    not written to disk, so the teardown inherits them again. ``failure`` says how its last run has ended.
    """

    command: str
    variables: dict[str, str]
    inherited_secrets: tuple[str, ...]
    failure: str | None = None


class Teardowns:
    """Records and runs the teardowns of one repository's workspaces, each under the workspace's unique name."""

    def __init__(self, home: RepositoryHome, clock: Clock) -> None:
        self._home = home
        self._clock = clock
        self.folder = home.folder / "teardowns"

    def record(self, name: str, command: str, variables: Mapping[str, str]) -> None:
        """Record durably that ``command`` must run with the present environment and the workspace's ``variables``."""
        if (existing := self._read(name)) and not existing.failure:
            return
        inherited = build_inherited_environment()
        secrets = tuple(filter(is_secret_variable, inherited))
        for each in (*secrets, NOTIFY_URLS_VARIABLE, "PWD", "OLDPWD"):
            inherited.pop(each, None)
        self._write(name, _TeardownRecord(command, {**inherited, **variables}, secrets))

    async def run_if_recorded(self, name: str) -> None:
        """Run a workspace's teardown, and record a failure. It finishes even if this call is cancelled."""
        if record := self._read(name):
            running = asyncio.ensure_future(self._run(name, record))
            try:
                await asyncio.shield(running)
            finally:
                await running

    async def retry_failed(self) -> None:
        """Run the failed teardowns again. Begin no further one after the time limit of one, since all may hang."""
        deadline = self._clock.monotonic() + TEARDOWN_TIMEOUT_SECONDS
        for name in self.read_failures():
            if self._clock.monotonic() < deadline:
                await self.run_if_recorded(name)

    def read_failures(self) -> dict[str, str]:
        """Return how each failed teardown has ended, by its workspace's name. The oldest failure comes first."""
        return {name: failure for _, name, failure in sorted(self._list_failures())}

    def describe_failures(self) -> str | None:
        """Return the warning about the failed teardowns, if there are any."""
        if not (failures := self.read_failures()):
            return None
        return (
            f"the teardown has failed, so a database or the like may be left for {format_name_list([*failures], 10)}. "
            "The next start tries the same command again. If that cannot work, remove them yourself, and type "
            f"`swoosh clean`. The last one {[*failures.values()][-1]}"
        )

    def get_record_path(self, name: str) -> Path:
        """Return the file without which a teardown is forgotten."""
        return self.folder / f"{name}.json"

    def _list_failures(self) -> Iterator[tuple[float, str, str]]:
        for path in self.folder.glob("*.json"):
            with suppress(FileNotFoundError):
                if (record := self._read(path.stem)) and record.failure:
                    yield path.stat().st_mtime, path.stem, record.failure

    async def _run(self, name: str, record: _TeardownRecord) -> None:
        environment = {each: os.environ[each] for each in record.inherited_secrets if each in os.environ}
        environment |= record.variables
        secrets = tuple(list_secret_values({**environment, "command": record.command}))
        try:
            with TemporaryDirectory(prefix="_teardown-", dir=choose_workspace_root(self._home)) as top:
                (folder := Path(top, name)).mkdir()  # Compose names a project after its folder
                command = PreparedCommand(("sh", "-c", record.command), folder, environment, secrets)
                output = CommandOutputFile(Path(top, "output"))
                ended = await run_command(command, output=output, seconds=TEARDOWN_TIMEOUT_SECONDS, clock=self._clock)
                if ended.succeeded:
                    self.get_record_path(name).unlink(missing_ok=True)
                    return
                failure = f"ran in an empty folder, and {ended}: {output.read_sanitized_tail(3) or 'no output'}"
        except (OSError, RepositoryError) as error:
            failure = f"could not run: {redact_known_secrets(str(error), secrets)}"
        self._write(name, replace(record, failure=to_one_line(failure)))

    def _read(self, name: str) -> _TeardownRecord | None:
        try:
            return msgspec.convert(json.loads(self.get_record_path(name).read_bytes()), _TeardownRecord)
        except FileNotFoundError, ValueError:
            return None

    def _write(self, name: str, record: _TeardownRecord) -> None:
        replace_private_file(self.get_record_path(name), json.dumps(msgspec.to_builtins(record)).encode())
