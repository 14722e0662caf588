"""Reads a person's answer to a request for which the agent offers choices."""

from __future__ import annotations

from collections.abc import Sequence

from swoosh.state import Choice


def choice_named(choices: Sequence[Choice], written: str) -> Choice | None:
    """The one choice with this id or label. Case, a full stop and Markdown's emphasis do not matter."""
    exact = [each for each in choices if each.id == written]
    found = exact or [each for each in choices if _plain(written) in (_plain(each.id), _plain(each.label))]
    return found[0] if len(found) == 1 else None


def _plain(text: str) -> str:
    return text.strip("`*. ").casefold()
