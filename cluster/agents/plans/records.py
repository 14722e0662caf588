"""Tasks that are written as fields: JSON objects and YAML front matter. Each knows its line, for messages."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.agents.plans.markdown import normalized
from cluster.agents.plans.marks import PRIORITIES
from cluster.agents.policy.plans.model import ItemState, Note, PlanError, PlanItem, place
from swoosh.state import PRIORITY_NORMAL
from swoosh.text import json_fault, once

_STRING_OR_BRACE = re.compile(r'"[^"\\]*+(?:\\.[^"\\]*+)*"|[{}]')
_STATUSES = {
    status: state
    for state, statuses in {
        ItemState.OPEN: "open, pending, to do, todo, new, ready, backlog, not started, planned",
        ItemState.DONE: "done, closed, complete, completed, finished, merged, resolved",
        ItemState.CANCELLED: "cancelled, canceled, wont do, wontfix, wont fix, dropped, rejected, archived, tombstone",
        ItemState.DEFERRED: "deferred, blocked, draft, on hold, pinned, review, in review",
    }.items()
    for status in statuses.split(", ")
}
_BEGUN = ("in progress", "doing", "hooked")
_BOOKKEEPING = re.compile(r"_.*|.*(?:_at|At|_by|_date)")


@dataclass(slots=True)
class Record:
    """The fields of one task. A method that takes several names reads the first that is there.

    Its methods raise PlanError for a value of the wrong type.
    """

    fields: dict[str, Any]
    file: str
    line: int
    _read: set[str] = field(default_factory=set)

    def value(self, *names: str) -> Any:
        self._read.update(names)
        return next((self.fields[name] for name in names if self.fields.get(name) is not None), None)

    def text(self, *names: str) -> str:
        """A text or a number as text. A list of them is one line each."""
        value = self.value(*names)
        if isinstance(value, list):
            return "\n".join(f"- {self._text(names[0], each)}" for each in value)
        return "" if value is None else self._text(names[0], value)

    def required(self, *names: str) -> str:
        """A text that must be there, on one line."""
        if text := " ".join(self.text(*names).split()):
            return text
        raise PlanError(self.file, self.line, f"this task has no {names[0]}; give it one")

    def texts(self, *names: str) -> list[str]:
        """A list of texts, which may also be written as one text with commas."""
        value = self.value(*names)
        if isinstance(value, list):
            return [text for each in value if each is not None and (text := self._text(names[0], each))]
        return [text for each in self.text(*names).split(",") if (text := each.strip())]

    def records(self, name: str) -> list[Record]:
        value = self.value(name) or []
        if not isinstance(value, list) or not all(isinstance(each, Record) for each in value):
            raise PlanError(self.file, self.line, f"{name} must be a list of objects, [{{...}}]")
        return value

    def sections(self, **headings: str) -> list[str]:
        """The texts of these fields as Markdown, each below its heading."""
        return [f"## {heading}\n\n{text}" for name, heading in headings.items() if (text := self.text(name))]

    def command(self) -> str:
        """The task's acceptance command, if it has one."""
        return self._text("acceptance_command", self.value("acceptance_command", "acceptanceCommand") or "")

    def tags(self) -> str:
        """A line with the task's labels. On the board, labels would keep agents without them from taking the task."""
        tags = self.texts("labels", "tags")
        return f"Tags: {', '.join(tags)}" if tags else ""

    def state(self, item_id: str, notes: list[Note]) -> ItemState:
        status = self.text("status")[:40]
        word = " ".join(re.findall(r"[^\W_]+", re.sub("['’]", "", status.lower())))
        state = _STATUSES.get(word, ItemState.OPEN)
        if state is ItemState.DEFERRED:
            notes.append(self.note(f"{item_id} is left out while its status is {status!r}"))
        elif word in _BEGUN:
            notes.append(self.note(f"{item_id} has the status {status!r}, and is added as an open task"))
        elif status and word not in _STATUSES:
            notes.append(self.note(f"the status {status!r} of {item_id} is not known, and is read as open"))
        return state

    def priority(self, notes: list[Note], default: int = PRIORITY_NORMAL) -> int:
        priority = self.text("priority")
        if priority and priority.lower() not in PRIORITIES:
            notes.append(self.note(f"the priority {priority[:40]!r} is not known; write high, medium, low, or 0 to 4"))
        return PRIORITIES.get(priority.lower(), default)

    def note(self, text: str) -> Note:
        return Note(self.file, self.line, text)

    def unread(self) -> Iterator[str]:
        """The fields that have a value, and that nobody has asked for."""
        return (name for name, value in self.fields.items() if value and name not in self._read)

    def _text(self, name: str, value: Any) -> str:
        if not isinstance(value, str):
            raise PlanError(self.file, self.line, f"{name} must be text or a number")
        return normalized(value.encode(errors="replace").decode()).strip()


def parse_records(text: str, file: str, first_line: int = 1) -> Any:
    """The value of a JSON text, with records for objects and texts for numbers, so that 1.10 stays what it is.

    Raises:
        PlanError: it is no JSON, or an object has a field twice.
    """
    lines = _lines_of_objects(text, first_line) if "\n" in text else iter(())

    def record(pairs: list[tuple[str, Any]]) -> Record:
        line = next(lines, first_line)
        try:
            return Record(once(pairs), file, line)
        except ValueError as error:
            raise PlanError(file, line, f"{error}; remove one") from None

    try:
        return json.loads(
            text, object_pairs_hook=record, parse_int=str, parse_float=lambda each: each.removesuffix(".0")
        )
    except json.JSONDecodeError as error:
        line, cause = line_and_cause(json_fault(error))
        raise PlanError(file, (line or 1) + first_line - 1, f"this is not valid JSON: {cause}") from None
    except RecursionError:
        raise PlanError(file, first_line, "this JSON is nested too deeply") from None


def line_and_cause(fault: str) -> tuple[int | None, str]:
    """The parts of a message from ``swoosh.text``, which may begin with a line."""
    found = re.match(r"line (\d+)(?:: )?", fault)
    if found is None:
        return None, fault
    return int(found[1]), fault[found.end() :] if found[0].endswith(" ") else f"this line{fault[found.end() :]}"


def _lines_of_objects(text: str, line: int) -> Iterator[int]:
    """The line on which each object begins, in the order in which the objects end."""
    begun, position = list[int](), 0
    for found in _STRING_OR_BRACE.finditer(text):
        if found[0] == "{":
            line, position = line + text.count("\n", position, found.start()), found.start()
            begun.append(line)
        elif found[0] == "}":
            yield begun.pop()


def joined(*paragraphs: str) -> str:
    return "\n\n".join(filter(None, paragraphs))


def unread_fields(records: Iterable[Record], ignored: str) -> list[Note]:
    """One note for each field that was not read, except for dates, authors and the ``ignored`` words."""
    seen, notes = set(ignored.split()), []
    for record in records:
        for name in record.unread():
            if name not in seen and not _BOOKKEEPING.fullmatch(name):
                notes.append(record.note(f"the field {name[:40]!r} is not read, here and in any other task"))
            seen.add(name)
    return notes


def check_distinct(items: Sequence[PlanItem]) -> None:
    """Refuse an id that is used twice, also if only one of its tasks is open: either may be out of date."""
    first: dict[str, PlanItem] = {}
    for item in items:
        other = first.setdefault(item.id, item)
        if other is not item and (item.is_open or other.is_open):
            cause = f"the id {item.id} is also used at {place(other.file, other.line)}; give one task another id"
            raise PlanError(item.file, item.line, cause)
