"""Reads tasks that are written as fields, in JSON objects or YAML front matter.

Each record keeps its line number for messages.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.agents.plans.markdown import normalize_plan_text
from cluster.agents.plans.marks import PRIORITY_BY_SPELLING
from cluster.agents.policy.plans.model import PlanError, PlanItem, PlanItemState, PlanParserNote, format_plan_location
from swoosh.state import PRIORITY_NORMAL
from swoosh.text import build_dict_rejecting_duplicates, describe_json_error

_STRING_OR_BRACE = re.compile(r'"[^"\\]*+(?:\\.[^"\\]*+)*"|[{}]')
_STATE_BY_STATUS = {
    status: state
    for state, statuses in {
        PlanItemState.OPEN: "open, pending, to do, todo, new, ready, backlog, not started, planned",
        PlanItemState.DONE: "done, closed, complete, completed, finished, merged, resolved",
        PlanItemState.CANCELLED: (
            "cancelled, canceled, wont do, wontfix, wont fix, dropped, rejected, archived, tombstone"
        ),
        PlanItemState.DEFERRED: "deferred, blocked, draft, on hold, pinned, review, in review",
    }.items()
    for status in statuses.split(", ")
}
_IN_PROGRESS_STATUSES = ("in progress", "doing", "hooked")
_BOOKKEEPING_FIELD_PATTERN = re.compile(r"_.*|.*(?:_at|At|_by|_date)")


@dataclass(slots=True)
class PlanRecord:
    """Holds the fields of one task in a plan file.

    A method that takes several field names reads the first one that is present.

    Its methods raise ``PlanError`` for a value of the wrong type.
    """

    fields: dict[str, Any]
    file: str
    line: int
    _read: set[str] = field(default_factory=set)

    def read_raw_field(self, *names: str) -> Any:
        self._read.update(names)
        return next((self.fields[name] for name in names if self.fields.get(name) is not None), None)

    def read_text_field(self, *names: str) -> str:
        """Return a text or number field as text. Format a list with one bullet line per value."""
        value = self.read_raw_field(*names)
        if isinstance(value, list):
            return "\n".join(f"- {self._normalize_text_value(names[0], each)}" for each in value)
        return "" if value is None else self._normalize_text_value(names[0], value)

    def read_required_text_field(self, *names: str) -> str:
        """Return a text field collapsed to one line. Raise ``PlanError`` if it is missing or empty."""
        if text := " ".join(self.read_text_field(*names).split()):
            return text
        raise PlanError(self.file, self.line, f"this task has no {names[0]}; give it one")

    def read_text_list(self, *names: str) -> list[str]:
        """Return a list of texts. The field may be a list, or one text with commas."""
        value = self.read_raw_field(*names)
        if isinstance(value, list):
            return [text for each in value if each is not None and (text := self._normalize_text_value(names[0], each))]
        return [text for each in self.read_text_field(*names).split(",") if (text := each.strip())]

    def read_child_records(self, name: str) -> list[PlanRecord]:
        value = self.read_raw_field(name) or []
        if not isinstance(value, list) or not all(isinstance(each, PlanRecord) for each in value):
            raise PlanError(self.file, self.line, f"{name} must be a list of objects, [{{...}}]")
        return value

    def format_fields_as_sections(self, **headings: str) -> list[str]:
        """Format record fields as Markdown sections, skipping empty fields.

        ``headings`` maps each field's name to its heading.
        """
        return [f"## {heading}\n\n{text}" for name, heading in headings.items() if (text := self.read_text_field(name))]

    def read_acceptance_command(self) -> str:
        """Return the task's acceptance command, or an empty string if it has none."""
        return self._normalize_text_value(
            "acceptance_command", self.read_raw_field("acceptance_command", "acceptanceCommand") or ""
        )

    def format_tags_line(self) -> str:
        """Format the task's labels as a ``Tags:`` line for the task's text.

        They do not become labels on the board, because only agents with matching labels could then take the task.
        """
        tags = self.read_text_list("labels", "tags")
        return f"Tags: {', '.join(tags)}" if tags else ""

    def read_item_state(self, item_id: str, notes: list[PlanParserNote]) -> PlanItemState:
        status = self.read_text_field("status")[:40]
        word = " ".join(re.findall(r"[^\W_]+", re.sub("['’]", "", status.lower())))
        state = _STATE_BY_STATUS.get(word, PlanItemState.OPEN)
        if state is PlanItemState.DEFERRED:
            notes.append(self.build_plan_note(f"{item_id} is left out while its status is {status!r}"))
        elif word in _IN_PROGRESS_STATUSES:
            notes.append(self.build_plan_note(f"{item_id} has the status {status!r}, and is added as an open task"))
        elif status and word not in _STATE_BY_STATUS:
            notes.append(self.build_plan_note(f"the status {status!r} of {item_id} is not known, and is read as open"))
        return state

    def read_priority(self, notes: list[PlanParserNote], default: int = PRIORITY_NORMAL) -> int:
        priority = self.read_text_field("priority")
        if priority and priority.lower() not in PRIORITY_BY_SPELLING:
            notes.append(
                self.build_plan_note(f"the priority {priority[:40]!r} is not known; write high, medium, low, or 0 to 4")
            )
        return PRIORITY_BY_SPELLING.get(priority.lower(), default)

    def build_plan_note(self, text: str) -> PlanParserNote:
        return PlanParserNote(self.file, self.line, text)

    def iter_unread_fields(self) -> Iterator[str]:
        """Yield the names of the fields that have a value but were never read."""
        return (name for name, value in self.fields.items() if value and name not in self._read)

    def _normalize_text_value(self, name: str, value: Any) -> str:
        if not isinstance(value, str):
            raise PlanError(self.file, self.line, f"{name} must be text or a number")
        return normalize_plan_text(value.encode(errors="replace").decode()).strip()


def parse_json_records(text: str, file: str, first_line: int = 1) -> Any:
    """Parse JSON, turning objects into records and numbers into text, so that 1.10 stays unchanged.

    Raises:
        PlanError: The text is not valid JSON, or an object has a duplicate field.
    """
    lines = _find_object_start_lines(text, first_line) if "\n" in text else iter(())

    def record(pairs: list[tuple[str, Any]]) -> PlanRecord:
        line = next(lines, first_line)
        try:
            return PlanRecord(build_dict_rejecting_duplicates(pairs), file, line)
        except ValueError as error:
            raise PlanError(file, line, f"{error}; remove one") from None

    try:
        return json.loads(
            text, object_pairs_hook=record, parse_int=str, parse_float=lambda each: each.removesuffix(".0")
        )
    except json.JSONDecodeError as error:
        line, cause = split_error_line_number(describe_json_error(error))
        raise PlanError(file, (line or 1) + first_line - 1, f"this is not valid JSON: {cause}") from None
    except RecursionError:
        raise PlanError(file, first_line, "this JSON is nested too deeply") from None


def split_error_line_number(fault: str) -> tuple[int | None, str]:
    """Split an error message from ``swoosh.text`` into its leading line number and the cause of the error.

    The line number is None if the message has none.
    """
    found = re.match(r"line (\d+)(?:: )?", fault)
    if found is None:
        return None, fault
    return int(found[1]), fault[found.end() :] if found[0].endswith(" ") else f"this line{fault[found.end() :]}"


def _find_object_start_lines(text: str, line: int) -> Iterator[int]:
    """Yield the line on which each JSON object begins, in the order in which the objects end."""
    begun = list[int]()
    position = 0
    for found in _STRING_OR_BRACE.finditer(text):
        if found[0] == "{":
            line = line + text.count("\n", position, found.start())
            position = found.start()
            begun.append(line)
        elif found[0] == "}":
            yield begun.pop()


def join_paragraphs(*paragraphs: str) -> str:
    return "\n\n".join(filter(None, paragraphs))


def build_unread_field_notes(records: Iterable[PlanRecord], ignored: str) -> list[PlanParserNote]:
    """Return one note for each field name in ``records`` that the plan's reader has not used.

    Skip fields for dates and authors, and the names in ``ignored``.
    """
    seen = set(ignored.split())
    notes = []
    for record in records:
        for name in record.iter_unread_fields():
            if name not in seen and not _BOOKKEEPING_FIELD_PATTERN.fullmatch(name):
                notes.append(record.build_plan_note(f"the field {name[:40]!r} is not read, here and in any other task"))
            seen.add(name)
    return notes


def check_unique_item_ids(items: Sequence[PlanItem]) -> None:
    """Raise ``PlanError`` if two items share an id and at least one of them is open.

    One open item is enough, because either of the two items may be out of date.
    """
    first: dict[str, PlanItem] = {}
    for item in items:
        other = first.setdefault(item.id, item)
        if other is not item and (item.is_open or other.is_open):
            cause = (
                f"the id {item.id} is also used at {format_plan_location(other.file, other.line)}; "
                "give one task another id"
            )
            raise PlanError(item.file, item.line, cause)
