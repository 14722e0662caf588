"""For tests of the launcher and the adapters: a job, and a workspace that is only a folder."""

import os
from dataclasses import replace

from cluster.agents.interfaces import Command, Identity, Job
from swoosh.state import AttemptRole


def job(**changes):
    usual = Job(AttemptRole.WORK, Identity("ada-1", "ada-1"), "note", "Write a note", "# Write a note\n", "", "note.1")
    return replace(usual, **changes)


class Folder:
    """As much of a workspace as a launcher uses. ``writable`` is what the latest command may write beside it."""

    def __init__(self, root):
        self.folder, self.scratch, self.writable = root / "folder", root / "scratch", ()
        self.folder.mkdir(parents=True)
        self.scratch.mkdir()

    def command(self, words, *, writable=()):
        self.writable = writable
        return Command(tuple(words), self.folder, {**os.environ, "PWD": str(self.folder)})
