"""Defines the entries of a readable transcript.

A transcript's file has one JSON entry on each line. Secrets are removed from the texts of all entries.
"""

from enum import StrEnum

import msgspec


class TranscriptEntryKind(StrEnum):
    """Names the kind of a transcript entry."""

    PROMPT = "prompt"
    MESSAGE = "message"
    THINKING = "thinking"
    CALL = "call"
    RESULT = "result"
    OUTPUT = "output"
    """The entry holds lines that the agent's program printed and that are not structured events."""
    ERROR = "error"
    PERSON = "person"
    REQUEST = "request"
    ANSWER = "answer"
    NOTE = "note"


class TranscriptEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """Records one event of a run.

    Attributes:
        time_ms: It is the Unix time at which the entry was written, or None for a line of raw output.
        text: It is the message or output. For a call, it is the command, file or pattern that the call is about.
        continues: The text continues that of the previous entry.
        call: This id connects a call and its result.
        detail: It holds the other arguments of a call, or the subject of a request.
        diff: It shows the changes that a call makes to a file.
        choices: These are the answers that a request offers.
    """

    kind: TranscriptEntryKind
    time_ms: int | None = None
    text: str = ""
    continues: bool = False
    tool: str = ""
    call: str = ""
    detail: str = ""
    diff: str = ""
    failed: bool = False
    exit_code: int | None = None
    choices: tuple[str, ...] = ()
