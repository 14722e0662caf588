"""Transcripts for tests: written from events, and read back."""

from cluster.agents.policy.scrubbing import SecretScrubber
from cluster.agents.transcripts import files, reader
from cluster.agents.transcripts.writer import TranscriptWriter
from cluster.runtime.clock import ManualClock

GITHUB_TOKEN = "ghp_" + "a1B2c3" * 6


def write(logs, name, *events, append=False):
    """Write a whole run, or with ``append`` more of it. Returns the path of its raw output."""
    output = files.get_raw_output_path(logs, name)
    writer = TranscriptWriter(output, SecretScrubber(), ManualClock(), append=append)
    for event in events:
        writer.write(event)
    writer.close()
    output.touch()
    return output


def entries_of(output):
    """All entries, with the pieces of each message joined."""
    with reader.open_transcript(output) as transcript:
        lines = []
        while transcript and (part := transcript.read_part_after(lines[-1].end if lines else 0)):
            lines += part
    return [line.entry for line in reader.join_message_pieces(lines)]
