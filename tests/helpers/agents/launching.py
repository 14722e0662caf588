"""For tests of the launcher and the adapters: a job, and a workspace that is only a folder."""

import asyncio
import json
import os
from dataclasses import replace

from cluster.agents.interfaces import NO_GRANT, AgentIdentity, AgentJob, ApplicationEnvironment, PreparedCommand
from cluster.agents.transcripts.files import get_entries_file_path
from swoosh.state import AttemptRole


def job(**changes):
    usual = AgentJob(
        AttemptRole.WORK, AgentIdentity("ada-1", "ada-1"), "note", "Write a note", "# Write a note\n", "", "note.1"
    )
    return replace(usual, **changes)


class Folder:
    """As much of a workspace as a launcher uses. ``grant`` is that of the latest command."""

    def __init__(self, root):
        self.folder = root / "folder"
        self.scratch_folder = root / "scratch"
        self.grant = NO_GRANT
        self.caches = ()
        self.offline_variables = {}
        self.replaced_settings = ()
        self.application = ApplicationEnvironment()
        self.folder.mkdir(parents=True)
        self.scratch_folder.mkdir()

    def unlink(self, name):
        (self.folder / name).unlink(missing_ok=True)

    def command(self, words, *, grant=NO_GRANT):
        self.grant = grant
        return PreparedCommand(tuple(words), self.folder, {**os.environ, "PWD": str(self.folder)})


def entries(execution):
    """The readable transcript of a run."""
    return [json.loads(line) for line in get_entries_file_path(execution.transcript).read_text().splitlines()]


async def until(holds, running):
    """What ``holds`` returns, once that is true. The run must not end before."""
    while not (found := holds()):
        assert not running.done(), running.result()
        await asyncio.sleep(0.005)
    return found
