"""Turns the events of a run into the entries of its transcript, and into the line that says what the agent is doing.

Nothing leaves here unscrubbed. A message that comes in fragments is written word by word, so that a secret is whole
when it is looked for.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from cluster.agents.adapters import events
from cluster.agents.policy.scrubbing import Scrubber
from cluster.agents.policy.text import clean, one_line
from cluster.agents.transcripts.entries import Entry, Kind
from cluster.agents.transcripts.files import entries_beside
from cluster.runtime.clock import Clock, Handle

TEXT_CHARS_MAX = 40_000
"""Of a longer text, an entry keeps the beginning and the end."""
CONTINUED_BYTES_MAX = 32 << 10
"""When the pieces of a message have reached this size, the next piece begins a new entry."""
FILE_BYTES_MAX, END_BYTES = 64 << 20, 8 << 20
"""Of a longer transcript, the file keeps the first entry and the last ``END_BYTES``."""
GATHER_SECONDS, GATHER_CHARS = 0.05, 16_000
"""Fragments and lines of output are gathered into one entry for so long, or up to this length."""
ACTIVITY_CHARS = 200
_SUBJECT_CHARS, _NAME_CHARS, _CHOICES_MAX, _CUT_CHARS = 4_000, 200, 20, 4_000
_VISIBLE = str.maketrans("\r\x1b", "\N{SYMBOL FOR CARRIAGE RETURN}\N{SYMBOL FOR ESCAPE}")
"""In a tool's arguments, these are shown and not obeyed, or they could hide a part of a command."""
_SHORTENED = "SWOOSH has left out the middle of this transcript, because it was too long."


class TranscriptWriter:
    """Writes the entries beside the raw output ``output``. With ``append``, it continues those of an earlier run.

    ``show`` receives each line about what the agent does. A tool's file in ``workspace`` is named by its relative path.
    If the disk is full, entries are lost and nothing is raised: the raw output notices that too, and ends the run.
    """

    def __init__(
        self,
        output: Path,
        scrubber: Scrubber,
        clock: Clock,
        *,
        append: bool = False,
        show: Callable[[str], None] | None = None,
        workspace: Path | None = None,
    ) -> None:
        self._path, self._scrubber, self._clock, self._show = entries_beside(output), scrubber, clock, show
        self._workspace = f"{workspace}/" if workspace else ""
        self.activity = ""
        """What the agent is doing now, in one scrubbed line."""
        self._kind: Kind | None = None
        """The kind of the text that may still be continued."""
        self._waiting = ""
        """What is not written of it yet."""
        self._written, self._written_bytes = "", 0
        """The end of what is written of it, and the size of the entries that continue each other."""
        self._unshown = ""
        """Its last line, until that is complete."""
        self._timer: Handle | None = None
        self._last: events.Event | None = None
        if not append:
            self._path.unlink(missing_ok=True)

    def write(self, event: events.Event) -> None:
        """Add the next event. Some agents repeat their last message when they end, or a call; that is left out."""
        if isinstance(event, events.Used | events.Progress | events.Denied) or self._repeats(event):
            return
        self._last = event
        match event:
            case events.Message(text=text, fragment=fragment):
                self._gather(Kind.MESSAGE, text, is_piece=fragment)
            case events.Thinking(text=text, fragment=fragment):
                self._gather(Kind.THINKING, text, is_piece=fragment)
            case events.Printed(text=text):
                self._gather(Kind.OUTPUT, f"{text}\n", is_piece=True)
            case _:
                if entry := self._entry(event):
                    self.close()
                    self._append(entry)
                    self._announce(entry)

    def close(self) -> None:
        """Write what was held back. Call it when a run ends, however it ends."""
        self._flush(is_complete=True)
        self._show_lines(self._unshown)
        self._kind, self._written, self._written_bytes, self._unshown = None, "", 0, ""

    def _repeats(self, event: events.Event) -> bool:
        match self._last, event:
            case events.Message(text=before), events.Message(text=text, fragment=False):
                return text == before
            case events.ToolCall(id=before), events.ToolCall(id=call):
                return call == before != "" and event == self._last
            case _:
                return False

    def _gather(self, kind: Kind, text: str, *, is_piece: bool) -> None:
        if kind is not self._kind or not is_piece:
            self.close()
        if self._waiting and len(self._waiting) + len(text) > GATHER_CHARS:
            self._flush(is_complete=len(self._waiting) > TEXT_CHARS_MAX)  # no secret is one word of that length
        self._kind, self._waiting = kind, self._waiting + text
        if is_piece:
            self._timer = self._timer or self._clock.call_later(GATHER_SECONDS, self._flush)
        else:
            self.close()

    def _flush(self, *, is_complete: bool = False) -> None:
        if self._timer:
            self._timer.cancel()
        text, self._timer = self._waiting, None
        length = len(text) if is_complete else self._scrubber.finished_length(text)
        self._waiting = text[length:]
        if self._kind is None or not length:
            return
        text = self._scrubbed(text[:length], before=self._written)
        continues = 0 < self._written_bytes < CONTINUED_BYTES_MAX
        size = self._append(Entry(self._kind, self._now_ms(), text, continues))
        self._written, self._written_bytes = (
            (self._written + text)[-_CUT_CHARS:],
            self._written_bytes * continues + size,
        )
        if self._kind is not Kind.THINKING:
            lines, _, rest = (self._unshown + text).rpartition("\n")
            self._show_lines(lines)
            self._unshown = rest[:_SUBJECT_CHARS]
            latest = self._written.rstrip().rpartition("\n")[2] if self._kind is Kind.OUTPUT else self._written
            self._note_activity(latest)

    def _entry(self, event: events.Event) -> Entry | None:
        now, scrubbed = self._now_ms(), self._scrubbed
        match event:
            case events.ToolCall():
                return Entry(
                    Kind.CALL,
                    now,
                    scrubbed(event.subject.removeprefix(self._workspace).translate(_VISIBLE), _SUBJECT_CHARS),
                    tool=scrubbed(event.tool, _NAME_CHARS),
                    call=scrubbed(event.id, _NAME_CHARS),
                    detail=scrubbed(event.detail.translate(_VISIBLE)),
                    diff=scrubbed(event.diff.translate(_VISIBLE)),
                )
            case events.ToolResult(failed=failed, exit_code=code):
                call = scrubbed(event.id, _NAME_CHARS)
                return Entry(Kind.RESULT, now, scrubbed(event.output), call=call, failed=failed, exit_code=code)
            case events.Error(message=text, retrying=retrying):
                return Entry(Kind.ERROR, now, scrubbed(f"waits to try again: {text}" if retrying else text))
            case events.Asked(request=request):
                choices = tuple(scrubbed(each.label, _NAME_CHARS) for each in request.choices[:_CHOICES_MAX])
                return Entry(
                    Kind.REQUEST, now, scrubbed(request.text), detail=scrubbed(request.detail), choices=choices
                )
            case events.Prompt(text=text):
                return Entry(Kind.PROMPT, now, scrubbed(text))
            case events.PersonMessage(text=text):
                return Entry(Kind.PERSON, now, scrubbed(text))
            case events.Answered(text=text):
                return Entry(Kind.ANSWER, now, scrubbed(text))
            case events.Note(text=text):
                return Entry(Kind.NOTE, now, scrubbed(text))
            case _:
                return None

    def _scrubbed(self, text: str, chars: int = TEXT_CHARS_MAX, before: str = "") -> str:
        """A text of about ``chars`` characters at most. It is scrubbed beyond each cut, which may divide a secret."""
        if len(text) <= chars + 2 * _CUT_CHARS:
            text = self._scrubber.scrub_after(before, text)
            if len(text) <= chars:
                return text
            start, end = text[: chars // 2], text[-chars // 2 :]
        else:
            start = self._scrubber.scrub_after(before, text[: chars // 2 + _CUT_CHARS])[:-_CUT_CHARS]
            end = self._scrubber.scrub(text[-chars // 2 - _CUT_CHARS :])[_CUT_CHARS:]
        return f"{start}\n[about {len(text) - chars:,} characters are left out]\n{end}"

    def _announce(self, entry: Entry) -> None:
        match entry.kind:
            case Kind.CALL:
                words = f"{entry.tool}: {entry.text}" if entry.text else entry.tool
            case Kind.REQUEST:
                words = f"asks: {entry.text}"
            case Kind.ERROR:
                words = entry.text
            case _:
                return
        self._note_activity(words)
        self._show_lines(words)

    def _note_activity(self, text: str) -> None:
        """Joining lines and cutting can give a text the form of a secret, so it is cleaned once more for the log."""
        line = one_line(text[: 4 * ACTIVITY_CHARS])[:ACTIVITY_CHARS]
        self.activity = clean(line)[:ACTIVITY_CHARS] or self.activity

    def _show_lines(self, text: str) -> None:
        if self._show:
            for line in filter(str.strip, text.splitlines()):
                self._show(line[:_SUBJECT_CHARS].rstrip())

    def _append(self, entry: Entry) -> int:
        """Write one entry, and return its size."""
        line = msgspec.json.encode(entry) + b"\n"
        with suppress(OSError):
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("ab") as file:
                file.write(line)
                size = file.tell()
            if size > FILE_BYTES_MAX:
                self._shorten()
        return len(line)

    def _shorten(self) -> None:
        """Replace the file, so that readers notice that their positions in it are out of date."""
        with self._path.open("rb") as file:
            first = file.readline()
            file.seek(-END_BYTES, os.SEEK_END)
            end = file.read().partition(b"\n")[2]
        draft = self._path.with_suffix(".new")
        try:
            draft.write_bytes(first + msgspec.json.encode(Entry(Kind.NOTE, self._now_ms(), _SHORTENED)) + b"\n" + end)
            draft.replace(self._path)
        finally:
            draft.unlink(missing_ok=True)

    def _now_ms(self) -> int:
        return self._clock.wall_us() // 1_000
