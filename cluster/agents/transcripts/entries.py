"""The entries of a readable transcript. Its file has one on each line, as JSON; all their texts are scrubbed."""

from __future__ import annotations

from enum import StrEnum

import msgspec


class Kind(StrEnum):
    """What an entry is."""

    PROMPT = "prompt"
    MESSAGE = "message"
    THINKING = "thinking"
    CALL = "call"
    RESULT = "result"
    OUTPUT = "output"
    """Lines that the program printed and that are no events."""
    ERROR = "error"
    PERSON = "person"
    REQUEST = "request"
    ANSWER = "answer"
    NOTE = "note"


class Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One thing that happened in a run.

    Attributes:
        time_ms: when it was written, since 1970. None for a line of raw output.
        text: what was said or printed. For a call, the command, file or pattern that it is about.
        continues: the text goes on from that of the entry before it.
        call: connects a call and its result.
        detail: the other arguments of a call, or what a request is about.
        diff: what a call changes in a file.
        choices: the answers that a request offers.
    """

    kind: Kind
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
