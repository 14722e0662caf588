"""Turns the events of an agent's run into transcript entries, and into the activity line, which says what the agent is
doing.

Secrets are removed from all text that this module outputs. A message that comes in fragments is written only in whole
words, so that the scrubber never sees half a secret.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from cluster.agents.adapters import events
from cluster.agents.policy.scrubbing import SecretScrubber
from cluster.agents.transcripts.entries import TranscriptEntry, TranscriptEntryKind
from cluster.agents.transcripts.files import get_entries_file_path
from cluster.common.text import sanitize_text, to_one_line
from cluster.runtime.clock import Clock, TimerHandle
from cluster.runtime.durable import replace_file_atomically

ENTRY_TEXT_CHARS_MAX = 40_000
"""Is the maximum length of a transcript entry's text. Of a longer text, only the beginning and the end are kept."""
CONTINUED_MESSAGE_BYTES_MAX = 32 << 10
"""Limits a chain of transcript entries that continue one message.

Once the chain has this many bytes, the next piece of the message begins a new chain.
"""
FILE_BYTES_MAX, END_BYTES = 64 << 20, 8 << 20
"""Of a longer transcript, the file keeps the first entry and the last ``END_BYTES``."""
GATHER_SECONDS, GATHER_CHARS = 0.05, 16_000
"""Fragments and lines of output are gathered into one entry for so long, or up to this length."""
ACTIVITY_LINE_CHARS_MAX = 200
_SUBJECT_CHARS = 4_000
_NAME_CHARS = 200
_CHOICES_MAX = 20
_CUT_CHARS = 4_000
_CONTROL_CHARACTER_SYMBOLS = str.maketrans("\r\x1b", "\N{SYMBOL FOR CARRIAGE RETURN}\N{SYMBOL FOR ESCAPE}")
"""In a tool's arguments, these control characters are replaced by visible symbols, because they could hide a part
of a command.
"""
_TRUNCATION_NOTE = "SWOOSH has left out the middle of this transcript, because it was too long."


class TranscriptWriter:
    """Writes the entries of a transcript to a file beside the raw output file ``output``.

    With ``append``, the entries are added to the entries of an earlier run. The callback ``show`` receives each line
    about the agent's activity. If a tool call names a file in ``workspace``, the entry has the file's relative path. If
    the disk is full, entries are lost and nothing is raised: writing the raw output fails too, and that failure ends
    the run.
    """

    def __init__(
        self,
        output: Path,
        scrubber: SecretScrubber,
        clock: Clock,
        *,
        append: bool = False,
        show: Callable[[str], None] | None = None,
        workspace: Path | None = None,
    ) -> None:
        self._path = get_entries_file_path(output)
        self._scrubber = scrubber
        self._clock = clock
        self._show = show
        self._workspace = f"{workspace}/" if workspace else ""
        self.activity = ""
        """What the agent is doing now, in one scrubbed line."""
        self._kind: TranscriptEntryKind | None = None
        """The kind of the text that may still be continued."""
        self._waiting = ""
        """What is not written of it yet."""
        self._written, self._written_bytes = "", 0
        """The end of what is written of it, and the size of the entries that continue each other."""
        self._unshown = ""
        """Its last line, until that is complete."""
        self._timer: TimerHandle | None = None
        self._last: events.AgentEvent | None = None
        if not append:
            self._path.unlink(missing_ok=True)

    def write(self, event: events.AgentEvent) -> None:
        """Add the agent's next event to the transcript.

        Skip an event that repeats the previous message or tool call, since some agents send those twice.
        """
        if isinstance(
            event, events.UsageEvent | events.ProgressEvent | events.CommandDenied
        ) or self._is_repeated_event(event):
            return
        self._last = event
        match event:
            case events.MessageEvent(text=text, fragment=fragment):
                self._buffer_message_text(TranscriptEntryKind.MESSAGE, text, is_piece=fragment)
            case events.ThinkingEvent(text=text, fragment=fragment):
                self._buffer_message_text(TranscriptEntryKind.THINKING, text, is_piece=fragment)
            case events.PrintedLine(text=text):
                self._buffer_message_text(TranscriptEntryKind.OUTPUT, f"{text}\n", is_piece=True)
            case _:
                if entry := self._convert_event_to_entry(event):
                    self.close()
                    self._append_entry(entry)
                    self._report_activity_from_entry(entry)

    def close(self) -> None:
        """Write the buffered text. Call this when a run ends, however it ends."""
        self._flush_buffered_text(is_complete=True)
        self._show_activity_lines(self._unshown)
        self._kind = None
        self._written = ""
        self._written_bytes = 0
        self._unshown = ""

    def _is_repeated_event(self, event: events.AgentEvent) -> bool:
        match self._last, event:
            case events.MessageEvent(text=before), events.MessageEvent(text=text, fragment=False):
                return text == before
            case events.ToolCall(id=before), events.ToolCall(id=call):
                return call == before != "" and event == self._last
            case _:
                return False

    def _buffer_message_text(self, kind: TranscriptEntryKind, text: str, *, is_piece: bool) -> None:
        if kind is not self._kind or not is_piece:
            self.close()
        if self._waiting and len(self._waiting) + len(text) > GATHER_CHARS:
            # No secret is one word of that length.
            self._flush_buffered_text(is_complete=len(self._waiting) > ENTRY_TEXT_CHARS_MAX)
        self._kind = kind
        self._waiting += text
        if is_piece:
            self._timer = self._timer or self._clock.call_later(GATHER_SECONDS, self._flush_buffered_text)
        else:
            self.close()

    def _flush_buffered_text(self, *, is_complete: bool = False) -> None:
        if self._timer:
            self._timer.cancel()
        text = self._waiting
        self._timer = None
        length = len(text) if is_complete else self._scrubber.measure_redactable_prefix(text)
        self._waiting = text[length:]
        if self._kind is None or not length:
            return
        text = self._scrub_and_truncate(text[:length], before=self._written)
        continues = 0 < self._written_bytes < CONTINUED_MESSAGE_BYTES_MAX
        size = self._append_entry(TranscriptEntry(self._kind, self._get_now_ms(), text, continues))
        self._written = (self._written + text)[-_CUT_CHARS:]
        self._written_bytes = self._written_bytes * continues + size
        if self._kind is not TranscriptEntryKind.THINKING:
            lines, _, rest = (self._unshown + text).rpartition("\n")
            self._show_activity_lines(lines)
            self._unshown = rest[:_SUBJECT_CHARS]
            latest = (
                self._written.rstrip().rpartition("\n")[2]
                if self._kind is TranscriptEntryKind.OUTPUT
                else self._written
            )
            self._update_activity_line(latest)

    def _convert_event_to_entry(self, event: events.AgentEvent) -> TranscriptEntry | None:
        now = self._get_now_ms()
        scrubbed = self._scrub_and_truncate
        match event:
            case events.ToolCall():
                return TranscriptEntry(
                    TranscriptEntryKind.CALL,
                    now,
                    scrubbed(
                        event.subject.removeprefix(self._workspace).translate(_CONTROL_CHARACTER_SYMBOLS),
                        _SUBJECT_CHARS,
                    ),
                    tool=scrubbed(event.tool, _NAME_CHARS),
                    call=scrubbed(event.id, _NAME_CHARS),
                    detail=scrubbed(event.detail.translate(_CONTROL_CHARACTER_SYMBOLS)),
                    diff=scrubbed(event.diff.translate(_CONTROL_CHARACTER_SYMBOLS)),
                )
            case events.ToolResult(failed=failed, exit_code=code):
                call = scrubbed(event.id, _NAME_CHARS)
                return TranscriptEntry(
                    TranscriptEntryKind.RESULT, now, scrubbed(event.output), call=call, failed=failed, exit_code=code
                )
            case events.ErrorEvent(message=text, retrying=retrying):
                return TranscriptEntry(
                    TranscriptEntryKind.ERROR, now, scrubbed(f"waits to try again: {text}" if retrying else text)
                )
            case events.RequestEvent(request=request):
                choices = tuple(scrubbed(each.label, _NAME_CHARS) for each in request.choices[:_CHOICES_MAX])
                return TranscriptEntry(
                    TranscriptEntryKind.REQUEST,
                    now,
                    scrubbed(request.text),
                    detail=scrubbed(request.detail),
                    choices=choices,
                )
            case events.PromptEvent(text=text):
                return TranscriptEntry(TranscriptEntryKind.PROMPT, now, scrubbed(text))
            case events.PersonMessage(text=text):
                return TranscriptEntry(TranscriptEntryKind.PERSON, now, scrubbed(text))
            case events.AnswerEvent(text=text):
                return TranscriptEntry(TranscriptEntryKind.ANSWER, now, scrubbed(text))
            case events.NoteEvent(text=text):
                return TranscriptEntry(TranscriptEntryKind.NOTE, now, scrubbed(text))
            case _:
                return None

    def _scrub_and_truncate(self, text: str, chars: int = ENTRY_TEXT_CHARS_MAX, before: str = "") -> str:
        """Remove secrets from ``text``, and shorten it to about ``chars`` characters by leaving out its middle.

        The search for secrets extends beyond each cut, because a cut may divide a secret.
        """
        if len(text) <= chars + 2 * _CUT_CHARS:
            text = self._scrubber.redact_next_stream_chunk(before, text)
            if len(text) <= chars:
                return text
            start, end = text[: chars // 2], text[-chars // 2 :]
        else:
            start = self._scrubber.redact_next_stream_chunk(before, text[: chars // 2 + _CUT_CHARS])[:-_CUT_CHARS]
            end = self._scrubber.redact_secrets(text[-chars // 2 - _CUT_CHARS :])[_CUT_CHARS:]
        return f"{start}\n[about {len(text) - chars:,} characters are left out]\n{end}"

    def _report_activity_from_entry(self, entry: TranscriptEntry) -> None:
        match entry.kind:
            case TranscriptEntryKind.CALL:
                words = f"{entry.tool}: {entry.text}" if entry.text else entry.tool
            case TranscriptEntryKind.REQUEST:
                words = f"asks: {entry.text}"
            case TranscriptEntryKind.ERROR:
                words = entry.text
            case _:
                return
        self._update_activity_line(words)
        self._show_activity_lines(words)

    def _update_activity_line(self, text: str) -> None:
        """Set the activity line, which says what the agent is doing, from ``text``.

        Sanitize the line again before it enters the log, since joining lines and truncating can make harmless text look
        like a secret.
        """
        line = to_one_line(text[: 4 * ACTIVITY_LINE_CHARS_MAX])[:ACTIVITY_LINE_CHARS_MAX]
        self.activity = sanitize_text(line)[:ACTIVITY_LINE_CHARS_MAX] or self.activity

    def _show_activity_lines(self, text: str) -> None:
        if self._show:
            for line in filter(str.strip, text.splitlines()):
                self._show(line[:_SUBJECT_CHARS].rstrip())

    def _append_entry(self, entry: TranscriptEntry) -> int:
        """Append ``entry`` to the transcript's file, and return the size of the encoded entry in bytes."""
        line = msgspec.json.encode(entry) + b"\n"
        with suppress(OSError):
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("ab") as file:
                file.write(line)
                size = file.tell()
            if size > FILE_BYTES_MAX:
                self._remove_middle_of_file()
        return len(line)

    def _remove_middle_of_file(self) -> None:
        """Remove the middle of the transcript's file.

        Replace the file with a new file, so that readers notice that their byte offsets are out of date.
        """
        with self._path.open("rb") as file:
            first = file.readline()
            file.seek(-END_BYTES, os.SEEK_END)
            end = file.read().partition(b"\n")[2]
        note = TranscriptEntry(TranscriptEntryKind.NOTE, self._get_now_ms(), _TRUNCATION_NOTE)
        with replace_file_atomically(self._path, sync=False) as draft:
            draft.write_bytes(first + msgspec.json.encode(note) + b"\n" + end)

    def _get_now_ms(self) -> int:
        return self._clock.wall_us() // 1_000
