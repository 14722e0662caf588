"""A transcript as plain text, for a terminal."""

from __future__ import annotations

from textwrap import indent

from cluster.agents.policy.text import short_line
from cluster.agents.transcripts.entries import Entry, Kind

FOLDED_LINES, FOLDED_CHARS = 6, 200
_LABELS = {
    Kind.PROMPT: "Prompt:",
    Kind.THINKING: "Thinking:",
    Kind.PERSON: "Message to the agent:",
    Kind.ANSWER: "Answer:",
}


class TranscriptText:
    """Turns entries into text, one after the other. Unless ``full``, prompts, edits and output of tools are cut."""

    def __init__(self, *, full: bool) -> None:
        self._full = full
        self._last: Entry | None = None
        self._calls: dict[str, Entry] = {}
        """The calls that have no result yet."""
        self.is_line_open = False

    def of(self, entry: Entry) -> str:
        """What to print for the next entry. After a piece of a message, the line stays open."""
        if entry.kind is Kind.THINKING and not self._full:
            return ""
        text, last = self._body(entry), self._last
        goes_on = entry.continues or (last is not None and last.kind is entry.kind is Kind.OUTPUT)
        if last is not None and not goes_on and not self._answers_last_call(entry):
            text = ("\n\n" if self.is_line_open else "\n") + text
        if entry.kind is Kind.CALL:
            self._calls[entry.call] = entry
        self._last, self.is_line_open = entry, not text.endswith("\n") if text else self.is_line_open
        return text

    def _answers_last_call(self, entry: Entry) -> bool:
        last = self._last
        return last is not None and (last.kind, entry.kind, last.call) == (Kind.CALL, Kind.RESULT, entry.call)

    def _body(self, entry: Entry) -> str:
        match entry.kind:
            case Kind.MESSAGE | Kind.OUTPUT:
                return entry.text
            case Kind.THINKING:
                return entry.text if entry.continues else f"{_LABELS[entry.kind]} {entry.text}"
            case Kind.PROMPT:
                return f"{_LABELS[entry.kind]}\n{self._block(entry.text)}"
            case Kind.PERSON | Kind.ANSWER:
                return f"{_LABELS[entry.kind]} {entry.text}\n"
            case Kind.CALL:
                return f"> {_heading(entry)}\n{self._block(entry.detail)}{self._block(entry.diff)}"
            case Kind.RESULT:
                call = self._calls.pop(entry.call, None)
                of = "" if call is None or self._answers_last_call(entry) else f"> Result of {_heading(call)}\n"
                code = f" with exit code {entry.exit_code}" if entry.exit_code else ""
                return of + self._block(entry.text, from_end=True) + (f"  Failed{code}.\n" if entry.failed else "")
            case Kind.REQUEST:
                choices = f"  Choices: {', '.join(entry.choices)}\n" if entry.choices else ""
                return f"The agent asks: {entry.text}\n{self._block(entry.detail)}{choices}"
            case Kind.ERROR:
                return f"Error: {entry.text}\n"
            case Kind.NOTE:
                return f"[{entry.text}]\n"

    def _block(self, text: str, *, from_end: bool = False) -> str:
        lines = text.strip("\n").splitlines()
        if not self._full:
            if (more := len(lines) - FOLDED_LINES) > 1:
                note = f"[{more} {'earlier' if from_end else 'more'} lines; --full shows them]"
                lines = [note, *lines[more:]] if from_end else [*lines[:FOLDED_LINES], note]
            lines = [line if len(line) <= FOLDED_CHARS else short_line(line, FOLDED_CHARS) for line in lines]
        return "".join(f"  | {line}".rstrip() + "\n" for line in lines)


def _heading(call: Entry) -> str:
    return f"{call.tool}: {indent(call.text, '    ').lstrip()}" if call.text else call.tool
