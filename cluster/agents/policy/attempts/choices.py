"""Matches a person's answer to one of the choices that an agent has offered."""

from collections.abc import Sequence

from swoosh.state import Choice


def find_matching_choice(choices: Sequence[Choice], written: str) -> Choice | None:
    """Return the choice whose id or label matches the answer ``written``, or None unless exactly one choice matches.

    Ignore case, a full stop and Markdown emphasis.
    """
    exact = [each for each in choices if each.id == written]
    found = exact or [
        each
        for each in choices
        if _normalize_answer(written) in (_normalize_answer(each.id), _normalize_answer(each.label))
    ]
    return found[0] if len(found) == 1 else None


def _normalize_answer(text: str) -> str:
    return text.strip("`*. ").casefold()
