"""Formats a transcript as plain text for a terminal."""

from textwrap import indent

from cluster.agents.transcripts.entries import TranscriptEntry, TranscriptEntryKind
from cluster.common.text import to_short_line

FOLDED_LINES = 6
FOLDED_CHARS = 200
_LABEL_BY_ENTRY_KIND = {
    TranscriptEntryKind.PROMPT: "Prompt:",
    TranscriptEntryKind.THINKING: "Thinking:",
    TranscriptEntryKind.PERSON: "Message to the agent:",
    TranscriptEntryKind.ANSWER: "Answer:",
}


class TranscriptFormatter:
    """Formats transcript entries as text, one after the other.

    Unless ``full`` is set, prompts, edits and tool output are truncated.
    """

    def __init__(self, *, full: bool) -> None:
        self._full = full
        self._last: TranscriptEntry | None = None
        self._calls: dict[str, TranscriptEntry] = {}
        """The calls that have no result yet."""
        self.is_line_open = False

    def format_entry(self, entry: TranscriptEntry) -> str:
        """Return the text to print for the next transcript entry.

        No line break is added after a piece of a message, so that the next piece can continue the line.
        """
        if entry.kind is TranscriptEntryKind.THINKING and not self._full:
            return ""
        text = self._format_entry_body(entry)
        last = self._last
        goes_on = entry.continues or (last is not None and last.kind is entry.kind is TranscriptEntryKind.OUTPUT)
        if last is not None and not goes_on and not self._is_result_of_last_call(entry):
            text = ("\n\n" if self.is_line_open else "\n") + text
        if entry.kind is TranscriptEntryKind.CALL:
            self._calls[entry.call] = entry
        self._last = entry
        self.is_line_open = not text.endswith("\n") if text else self.is_line_open
        return text

    def _is_result_of_last_call(self, entry: TranscriptEntry) -> bool:
        last = self._last
        return last is not None and (last.kind, entry.kind, last.call) == (
            TranscriptEntryKind.CALL,
            TranscriptEntryKind.RESULT,
            entry.call,
        )

    def _format_entry_body(self, entry: TranscriptEntry) -> str:
        match entry.kind:
            case TranscriptEntryKind.MESSAGE | TranscriptEntryKind.OUTPUT:
                return entry.text
            case TranscriptEntryKind.THINKING:
                return entry.text if entry.continues else f"{_LABEL_BY_ENTRY_KIND[entry.kind]} {entry.text}"
            case TranscriptEntryKind.PROMPT:
                return f"{_LABEL_BY_ENTRY_KIND[entry.kind]}\n{self._format_indented_block(entry.text)}"
            case TranscriptEntryKind.PERSON | TranscriptEntryKind.ANSWER:
                return f"{_LABEL_BY_ENTRY_KIND[entry.kind]} {entry.text}\n"
            case TranscriptEntryKind.CALL:
                return (
                    f"> {_format_call_heading(entry)}\n"
                    f"{self._format_indented_block(entry.detail)}{self._format_indented_block(entry.diff)}"
                )
            case TranscriptEntryKind.RESULT:
                call = self._calls.pop(entry.call, None)
                heading = (
                    ""
                    if call is None or self._is_result_of_last_call(entry)
                    else f"> Result of {_format_call_heading(call)}\n"
                )
                code = f" with exit code {entry.exit_code}" if entry.exit_code else ""
                return (
                    heading
                    + self._format_indented_block(entry.text, from_end=True)
                    + (f"  Failed{code}.\n" if entry.failed else "")
                )
            case TranscriptEntryKind.REQUEST:
                choices = f"  Choices: {', '.join(entry.choices)}\n" if entry.choices else ""
                return f"The agent asks: {entry.text}\n{self._format_indented_block(entry.detail)}{choices}"
            case TranscriptEntryKind.ERROR:
                return f"Error: {entry.text}\n"
            case TranscriptEntryKind.NOTE:
                return f"[{entry.text}]\n"

    def _format_indented_block(self, text: str, *, from_end: bool = False) -> str:
        lines = text.strip("\n").splitlines()
        if not self._full:
            if (more := len(lines) - FOLDED_LINES) > 1:
                note = f"[{more} {'earlier' if from_end else 'more'} lines; --full shows them]"
                lines = [note, *lines[more:]] if from_end else [*lines[:FOLDED_LINES], note]
            lines = [line if len(line) <= FOLDED_CHARS else to_short_line(line, FOLDED_CHARS) for line in lines]
        return "".join(f"  | {line}".rstrip() + "\n" for line in lines)


def _format_call_heading(call: TranscriptEntry) -> str:
    return f"{call.tool}: {indent(call.text, '    ').lstrip()}" if call.text else call.tool
