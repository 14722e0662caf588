"""Applies one change to a changelog entry by entry, for cherry-picks and reverts.

There, the lines around an entry are those of other changes, which the file may not have. So each version is read as a
tree of sections and entries. An added entry brings its headings along, and a heading stays while it has any entry.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from cluster.agents.policy.changelogs.lines import TEXT, ChangelogConflict, Line, merge_versions

_Key = tuple[tuple[Line, ...], int]
"""The lines of a heading or an entry, and how many of its earlier siblings have the same."""


class _Node(NamedTuple):
    """A heading with all that is below it, or an entry."""

    lines: tuple[Line, ...]
    children: dict[_Key, _Node]

    @property
    def is_heading(self) -> bool:
        return self.lines[0].level != TEXT

    @property
    def kind(self) -> tuple[int, bool]:
        return self.lines[0].level, self.lines[0].is_bullet


_Nodes = dict[_Key, _Node]


def apply_entries(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """``ours`` with the entries that ``theirs`` has added to ``base``, and without those that it has removed.

    Returns None if the file is binary, or if ``theirs`` reorders entries, or edits or removes one that ``ours`` lacks.
    """
    return merge_versions(_apply_to_lines, base, ours, theirs)


def _apply_to_lines(base: list[Line], ours: list[Line], theirs: list[Line]) -> list[Line]:
    return [*_lines(_apply(*(_tree(each[:-1]) for each in (base, ours, theirs)))), ours[-1]]


def _tree(lines: Sequence[Line]) -> _Nodes:
    parts: list[list[Line]] = []
    for line in lines:
        if parts and _belongs_to(parts[-1][0], line):
            parts[-1].append(line)
        else:
            parts.append([line])
    nodes, seen = _Nodes(), Counter[tuple[Line, ...]]()
    for first, *rest in parts:
        node = _Node((first, *rest), {}) if first.level == TEXT else _Node((first,), _tree(rest))
        nodes[node.lines, seen[node.lines]] = node
        seen[node.lines] += 1
    return nodes


def _belongs_to(first: Line, line: Line) -> bool:
    if first.level != TEXT or line.level != TEXT:
        return line.level > first.level
    if line.is_bullet:
        return first.is_bullet and line.indent > first.indent
    return line.indent > first.indent or (first.is_bullet and not line.gap)


def _lines(nodes: _Nodes) -> Iterator[Line]:
    for node in nodes.values():
        yield from node.lines
        yield from _lines(node.children)


def _apply(base: _Nodes, ours: _Nodes, theirs: _Nodes) -> _Nodes:
    if [key for key in base if key in theirs] != [key for key in theirs if key in base]:
        raise ChangelogConflict
    if any(key not in theirs and key not in ours for key in base):
        raise ChangelogConflict
    if len({key in ours for key, node in theirs.items() if key not in base and node.kind == (TEXT, False)}) > 1:
        raise ChangelogConflict  # two paragraphs have a line in common
    kept = _Nodes()
    for key, node in (theirs | ours).items():
        children = _apply(*(side[key].children if key in side else {} for side in (base, ours, theirs)))
        if children or key not in base or (key in ours and key in theirs):
            kept[key] = node._replace(children=children)
    order = [key for key in ours if key in kept]
    for key in theirs:
        if key in kept and key not in ours:
            order.insert(_position(key, order, ours, theirs), key)
    return _spaced({key: kept[key] for key in order}, ours, theirs)


def _position(key: _Key, order: list[_Key], ours: _Nodes, theirs: _Nodes) -> int:
    """An entry goes after ours, as in a merge. A section goes before ours, which may be that of a newer release."""
    keys, places = list(theirs), {each: index for index, each in enumerate(order)}
    at, entries = keys.index(key), sum(not (ours.get(each) or theirs[each]).is_heading for each in order)
    if theirs[key].is_heading:
        return max([entries, *(places[each] + 1 for each in keys[:at] if each in places)])
    return min([entries, *(places[each] for each in keys[at:] if each in places)])


def _spaced(nodes: _Nodes, ours: _Nodes, theirs: _Nodes) -> _Nodes:
    """A node that now follows another kind of node gets the blank lines that are usual there."""
    usual: dict[object, bytes] = {}
    followed: dict[_Key, object] = {}
    for side in (theirs, ours):
        for above, key, node in _with_kind_above(side):
            usual[above, node.kind], followed[key] = node.lines[0].gap, above
    spaced = dict(nodes)
    for above, key, node in _with_kind_above(nodes):
        if above != followed[key]:
            first, *rest = node.lines
            gap = usual.get((above, node.kind), b"" if first.is_bullet and above == node.kind else first.gap)
            spaced[key] = node._replace(lines=(replace(first, gap=gap), *rest))
    return spaced


def _with_kind_above(nodes: _Nodes) -> Iterator[tuple[tuple[int, bool] | None, _Key, _Node]]:
    above = None
    for key, node in nodes.items():
        yield above, key, node
        above = node.kind
