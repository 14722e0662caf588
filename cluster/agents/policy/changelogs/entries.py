"""Applies one commit's change to a changelog entry by entry, for cherry-picks and reverts.

In a cherry-pick or revert, the lines around an entry come from other changes, which the target file may not have. So
each version of the changelog is read as a tree of sections and entries. An added entry brings its headings along, and a
heading stays while it has any entry.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from cluster.agents.policy.changelogs.lines import TEXT, ChangelogConflict, ChangelogLine, merge_changelog_versions

_NodeKey = tuple[tuple[ChangelogLine, ...], int]
"""Identifies a heading or an entry in a changelog's tree.

It holds the node's lines, and the number of earlier siblings with the same lines.
"""


class _ChangelogNode(NamedTuple):
    """Represents either a heading with everything below it, or a single entry."""

    lines: tuple[ChangelogLine, ...]
    children: dict[_NodeKey, _ChangelogNode]

    @property
    def is_heading(self) -> bool:
        return self.lines[0].level != TEXT

    @property
    def level_and_bullet(self) -> tuple[int, bool]:
        return self.lines[0].level, self.lines[0].is_bullet


_NodesByKey = dict[_NodeKey, _ChangelogNode]


def apply_changelog_entries(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """Apply the changelog entries that ``theirs`` has added or removed since ``base`` to ``ours``, and return the
    result.

    Return None if the file is binary, or if ``theirs`` reorders entries. Also return None if ``theirs`` edits or
    removes an entry that ``ours`` lacks.
    """
    return merge_changelog_versions(_apply_their_entries_to_our_lines, base, ours, theirs)


def _apply_their_entries_to_our_lines(
    base: list[ChangelogLine], ours: list[ChangelogLine], theirs: list[ChangelogLine]
) -> list[ChangelogLine]:
    return [
        *_flatten_tree(
            _apply_their_entries_to_our_tree(*(_build_section_tree(each[:-1]) for each in (base, ours, theirs)))
        ),
        ours[-1],
    ]


def _build_section_tree(lines: Sequence[ChangelogLine]) -> _NodesByKey:
    parts: list[list[ChangelogLine]] = []
    for line in lines:
        if parts and _is_nested_under(parts[-1][0], line):
            parts[-1].append(line)
        else:
            parts.append([line])
    nodes = _NodesByKey()
    seen = Counter[tuple[ChangelogLine, ...]]()
    for first, *rest in parts:
        node = (
            _ChangelogNode((first, *rest), {})
            if first.level == TEXT
            else _ChangelogNode((first,), _build_section_tree(rest))
        )
        nodes[node.lines, seen[node.lines]] = node
        seen[node.lines] += 1
    return nodes


def _is_nested_under(first: ChangelogLine, line: ChangelogLine) -> bool:
    if first.level != TEXT or line.level != TEXT:
        return line.level > first.level
    if line.is_bullet:
        return first.is_bullet and line.indent_width > first.indent_width
    return line.indent_width > first.indent_width or (first.is_bullet and not line.gap)


def _flatten_tree(nodes: _NodesByKey) -> Iterator[ChangelogLine]:
    for node in nodes.values():
        yield from node.lines
        yield from _flatten_tree(node.children)


def _apply_their_entries_to_our_tree(base: _NodesByKey, ours: _NodesByKey, theirs: _NodesByKey) -> _NodesByKey:
    if [key for key in base if key in theirs] != [key for key in theirs if key in base]:
        raise ChangelogConflict
    if any(key not in theirs and key not in ours for key in base):
        raise ChangelogConflict
    if (
        len({key in ours for key, node in theirs.items() if key not in base and node.level_and_bullet == (TEXT, False)})
        > 1
    ):
        raise ChangelogConflict  # two paragraphs have a line in common
    kept = _NodesByKey()
    for key, node in (theirs | ours).items():
        children = _apply_their_entries_to_our_tree(
            *(side[key].children if key in side else {} for side in (base, ours, theirs))
        )
        if children or key not in base or (key in ours and key in theirs):
            kept[key] = node._replace(children=children)
    order = [key for key in ours if key in kept]
    for key in theirs:
        if key in kept and key not in ours:
            order.insert(_find_insert_position(key, order, ours, theirs), key)
    return _adjust_blank_lines({key: kept[key] for key in order}, ours, theirs)


def _find_insert_position(key: _NodeKey, order: list[_NodeKey], ours: _NodesByKey, theirs: _NodesByKey) -> int:
    """Return the index in ``order`` at which to insert the changelog node ``key``, which only ``theirs`` has.

    A new entry goes after the entries of ``ours``, as in a merge. A new section goes before the sections of ``ours``,
    which may belong to a newer release.
    """
    keys = list(theirs)
    places = {each: index for index, each in enumerate(order)}
    at = keys.index(key)
    entries = sum(not (ours.get(each) or theirs[each]).is_heading for each in order)
    if theirs[key].is_heading:
        return max([entries, *(places[each] + 1 for each in keys[:at] if each in places)])
    return min([entries, *(places[each] for each in keys[at:] if each in places)])


def _adjust_blank_lines(nodes: _NodesByKey, ours: _NodesByKey, theirs: _NodesByKey) -> _NodesByKey:
    """Correct the blank lines before each changelog node that now follows a different kind of node.

    For example, a bullet may now follow a heading. Use the spacing that ``ours`` and ``theirs`` have between those two
    kinds.
    """
    usual: dict[object, bytes] = {}
    followed: dict[_NodeKey, object] = {}
    for side in (theirs, ours):
        for above, key, node in _iter_nodes_with_previous_kind(side):
            usual[above, node.level_and_bullet] = node.lines[0].gap
            followed[key] = above
    spaced = dict(nodes)
    for above, key, node in _iter_nodes_with_previous_kind(nodes):
        if above != followed[key]:
            first, *rest = node.lines
            gap = usual.get(
                (above, node.level_and_bullet), b"" if first.is_bullet and above == node.level_and_bullet else first.gap
            )
            spaced[key] = node._replace(lines=(replace(first, gap=gap), *rest))
    return spaced


def _iter_nodes_with_previous_kind(
    nodes: _NodesByKey,
) -> Iterator[tuple[tuple[int, bool] | None, _NodeKey, _ChangelogNode]]:
    above = None
    for key, node in nodes.items():
        yield above, key, node
        above = node.level_and_bullet
