"""Transcripts for tests: written from events, and read back."""

from cluster.agents.policy.scrubbing import Scrubber
from cluster.agents.transcripts import files, reader
from cluster.agents.transcripts.writer import TranscriptWriter
from cluster.runtime.clock import ManualClock

GITHUB_TOKEN = "ghp_" + "a1B2c3" * 6


def write(logs, name, *events, append=False):
    """Write a whole run, or with ``append`` more of it. Returns the path of its raw output."""
    output = files.path_of(logs, name)
    writer = TranscriptWriter(output, Scrubber(), ManualClock(), append=append)
    for event in events:
        writer.write(event)
    writer.close()
    output.touch()
    return output


def entries_of(output):
    """All entries, with the pieces of each message joined."""
    with reader.opened(output) as transcript:
        lines = []
        while transcript and (part := transcript.after(lines[-1].end if lines else 0)):
            lines += part
    return [line.entry for line in reader.joined(lines)]
