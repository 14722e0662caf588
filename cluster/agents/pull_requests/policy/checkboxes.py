"""Keeps what people have ticked or unticked in SWOOSH's part of a description, when SWOOSH writes that part again.

A hidden marker lists the boxes that the agent had ticked. A box that differs from that list was changed by a person.
"""

import re

from swoosh.hashing import compute_hex_digest

_BOX_PATTERN = re.compile(
    r"^(?P<bullet>[ \t>]*(?:[-*+]|\d+[.)])[ \t]+)\[(?P<tick>[ xX])\](?P<label>[ \t].*)", re.MULTILINE
)
_MARKER_PATTERN = re.compile(r"<!-- swoosh:ticked ([\w ]*) -->")
_HASH_DIGITS = 8


def format_ticks_marker(summary: str) -> str | None:
    """Return the marker for the boxes that are ticked in an agent's ``summary``, or None if none is."""
    ticked = [key for key, box in _list_boxes(summary) if box["tick"] != " "]
    return f"<!-- swoosh:ticked {' '.join(ticked)} -->" if ticked else None


def keep_ticks(old: str, new: str) -> str:
    """Return ``new`` with each box as a person has left it in ``old``. Boxes are recognized by their words."""
    marker = _MARKER_PATTERN.search(old)
    by_agent = marker[1].split() if marker else []
    changed = {key: box["tick"] for key, box in _list_boxes(old) if (box["tick"] != " ") != (key in by_agent)}
    for key, box in _list_boxes(new):
        if key in changed:
            new = new[: box.start("tick")] + changed[key] + new[box.end("tick") :]
    return new


def _list_boxes(text: str) -> list[tuple[str, re.Match[str]]]:
    """List each box with a hash of its words, and of how many boxes before it have the same words."""
    labels: list[str] = []
    boxes = []
    for box in _BOX_PATTERN.finditer(text):
        label = "".join(re.findall(r"\w+", box["label"].lower()))
        key = compute_hex_digest("checkbox", f"{labels.count(label)} {label}".encode())[:_HASH_DIGITS]
        labels.append(label)
        boxes.append((key, box))
    return boxes
