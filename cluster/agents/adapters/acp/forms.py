"""Presents an agent's form (an ACP elicitation) to a person, as one question for each field."""

import math
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from acp import schema

from cluster.agents.adapters.acp.requests import AgentRequestQueue
from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import RequestKind

FieldValue = str | int | float | bool | list[str]
_EMPTY_ANSWER = "-"
_HINTS_BY_FIELD_TYPE = {
    "integer": "Answer with a whole number.",
    "number": "Answer with a number.",
    "array": "Put commas between several answers.",
}


async def ask_person_to_fill_form(
    requests: AgentRequestQueue, message: str, form: schema.ElicitationSchema
) -> dict[str, FieldValue] | None:
    """Ask a person to fill in the form, and return the values by field name.

    Return None if the form only asks for consent and the person refuses.
    """
    if not form.properties:
        refused = await requests.ask_person_to_choose(
            RequestKind.QUESTION, message, "", [("Yes", False), ("No", False)]
        )
        return None if refused else {}
    values: dict[str, FieldValue] = {}
    for name, about in form.properties.items():
        field = about.model_dump(exclude_none=True)
        title = field.get("title") or (name if len(form.properties) > 1 else None)
        text = "\n".join(dict.fromkeys(filter(None, (message, title, field.get("description")))))
        value = await _ask_person_for_field(requests, text, field, is_required=name in (form.required or ()))
        if value is not None:
            values[name] = value
    return values


async def _ask_person_for_field(
    requests: AgentRequestQueue, text: str, field: Mapping[str, Any], *, is_required: bool
) -> FieldValue | None:
    kind = field["type"]
    options = _list_field_options(field)
    if kind != "array" and 0 < len(options) < CHOICES_MAX:
        choices = [*options, *([] if is_required else [("No answer", None)])]
        return choices[
            await requests.ask_person_to_choose(RequestKind.QUESTION, text, "", [(each[0], False) for each in choices])
        ][1]
    hints = (
        f"Choose from: {', '.join(label for label, _ in options)}." if options else None,
        _HINTS_BY_FIELD_TYPE.get(kind),
        None if is_required else f"Answer {_EMPTY_ANSWER} to leave it empty.",
    )
    detail = hint = " ".join(filter(None, hints))
    while True:
        answer = (await requests.ask_question(text, detail)).strip()
        if answer == _EMPTY_ANSWER and not is_required:
            return None
        with suppress(ValueError, KeyError):
            return _parse_field_answer(answer, kind, options)
        detail = f"That answer does not fit. {hint}"


def _list_field_options(field: Mapping[str, Any]) -> list[tuple[str, FieldValue]]:
    """Return the label and value of each answer that a field offers."""
    if field["type"] == "boolean":
        return [("Yes", True), ("No", False)]
    offer = field.get("items", field)
    titled = offer.get("one_of") or offer.get("any_of") or ()
    return [(each["title"], each["const"]) for each in titled] or [(each, each) for each in offer.get("enum", ())]


def _parse_field_answer(answer: str, kind: str, options: list[tuple[str, FieldValue]]) -> FieldValue:
    """Convert an answer to the field's type. Raise ValueError or KeyError if it does not fit the field."""
    if kind == "integer":
        return int(answer)
    if kind == "number":
        if not math.isfinite(number := float(answer)):
            raise ValueError(answer)
        return number
    named = {str(name).casefold(): str(value) for label, value in options for name in (label, value)}
    words = [each.strip() for each in answer.split(",")] if kind == "array" else [answer]
    chosen = [named[each.casefold()] for each in words] if options else words
    return chosen if kind == "array" else chosen[0]
