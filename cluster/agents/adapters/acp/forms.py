"""Puts a form of an agent (the protocol's elicitation) to a person, as one question for each field."""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from acp import schema

from cluster.agents.adapters.acp.requests import Requests
from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import RequestKind

Value = str | int | float | bool | list[str]
_NONE = "-"
_HINTS = {
    "integer": "Answer with a whole number.",
    "number": "Answer with a number.",
    "array": "Put commas between several answers.",
}


async def fill_in(requests: Requests, message: str, form: schema.ElicitationSchema) -> dict[str, Value] | None:
    """The values that a person gives, by field. None if the form only asks for consent, and they refuse it."""
    if not form.properties:
        refused = await requests.choose(RequestKind.QUESTION, message, "", [("Yes", False), ("No", False)])
        return None if refused else {}
    values: dict[str, Value] = {}
    for name, about in form.properties.items():
        field = about.model_dump(exclude_none=True)
        title = field.get("title") or (name if len(form.properties) > 1 else None)
        text = "\n".join(dict.fromkeys(filter(None, (message, title, field.get("description")))))
        value = await _value(requests, text, field, is_required=name in (form.required or ()))
        if value is not None:
            values[name] = value
    return values


async def _value(requests: Requests, text: str, field: Mapping[str, Any], *, is_required: bool) -> Value | None:
    kind, options = field["type"], _options(field)
    if kind != "array" and 0 < len(options) < CHOICES_MAX:
        choices = [*options, *([] if is_required else [("No answer", None)])]
        return choices[await requests.choose(RequestKind.QUESTION, text, "", [(each[0], False) for each in choices])][1]
    hints = (
        f"Choose from: {', '.join(label for label, _ in options)}." if options else None,
        _HINTS.get(kind),
        None if is_required else f"Answer {_NONE} to leave it empty.",
    )
    detail = hint = " ".join(filter(None, hints))
    while True:
        answer = (await requests.ask(text, detail)).strip()
        if answer == _NONE and not is_required:
            return None
        with suppress(ValueError, KeyError):
            return _parsed(answer, kind, options)
        detail = f"That answer does not fit. {hint}"


def _options(field: Mapping[str, Any]) -> list[tuple[str, Value]]:
    """The label and value of each answer that a field offers."""
    if field["type"] == "boolean":
        return [("Yes", True), ("No", False)]
    offer = field.get("items", field)
    titled = offer.get("one_of") or offer.get("any_of") or ()
    return [(each["title"], each["const"]) for each in titled] or [(each, each) for each in offer.get("enum", ())]


def _parsed(answer: str, kind: str, options: list[tuple[str, Value]]) -> Value:
    """Raises ValueError or KeyError if the answer does not fit the field."""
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
