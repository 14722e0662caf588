"""Persistent maps with a root hash: the collections of a project and the table of all projects.

A map is a tree over the SHA-256 of its keys. Up to ``LEAF_MAX`` entries form a leaf; more are split into sixteen by the
next hex digit. The shape therefore depends only on the entries, not on the order they were added in. Setting one entry
copies one path, so the cost of a transition depends on what it changes, not on the size of the project.

    entry  = H("swoosh/entry/v1\\n"  + canonical([key, value]))
    leaf   = H("swoosh/leaf/v1\\n"   + canonical(sorted entry hashes))
    branch = H("swoosh/branch/v1\\n" + canonical([16 child hashes]))

Callers must not change values: a map returns the same object it was given.

Small collections (claims, members) stay plain: below some dozens of entries a tree gains nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Generic, NamedTuple, TypeVar

from swoosh import canonical
from swoosh.hashing import digest_hex, key_path

LEAF_MAX = 16
_DIGITS = "0123456789abcdef"
V = TypeVar("V")


class _Entry(NamedTuple):
    path: str
    value: Any
    hash: str


class _Leaf:
    __slots__ = ("_count", "_counted_by", "_hash", "entries")

    def __init__(self, entries: dict[str, _Entry]) -> None:
        self.entries = entries
        self._hash: str | None = None
        self._counted_by: Callable[[Any], bool] | None = None  # there are many leaves, so each keeps only one count
        self._count = 0

    @property
    def hash(self) -> str:
        if self._hash is None:
            self._hash = digest_hex("leaf", canonical.encode(sorted(entry.hash for entry in self.entries.values())))
        return self._hash

    @property
    def size(self) -> int:
        return len(self.entries)

    def count(self, test: Callable[[Any], bool]) -> int:
        if self._counted_by is not test:
            self._count, self._counted_by = sum(test(entry.value) for entry in self.entries.values()), test
        return self._count


class _Branch:
    __slots__ = ("_counts", "_hash", "children", "size")

    def __init__(self, children: tuple[_Node, ...], size: int) -> None:
        self.children = children
        self.size = size
        self._hash: str | None = None
        self._counts: dict[Callable[[Any], bool], int] | None = None

    def count(self, test: Callable[[Any], bool]) -> int:
        if self._counts is None:
            self._counts = {}
        if test not in self._counts:
            self._counts[test] = sum(child.count(test) for child in self.children)
        return self._counts[test]

    @property
    def hash(self) -> str:
        if self._hash is None:
            self._hash = digest_hex("branch", canonical.encode([child._hash or child.hash for child in self.children]))
        return self._hash


_Node = _Leaf | _Branch
_EMPTY = _Leaf({})


class MerkleMap(Mapping[str, V], Generic[V]):
    """An immutable mapping from text to values with a root hash. ``set`` and ``without`` give new maps."""

    __slots__ = ("_node",)

    def __init__(self, items: Mapping[str, V] | None = None) -> None:
        entries = {key: _entry(key, value) for key, value in (items or {}).items()}
        self._node: _Node = _build(entries, 0)

    @classmethod
    def _of(cls, node: _Node) -> MerkleMap[V]:
        made = cls.__new__(cls)
        made._node = node
        return made

    @property
    def root(self) -> str:
        """64 hex digits over all entries; equal exactly when the entries are equal."""
        return self._node.hash

    def set(self, key: str, value: V) -> MerkleMap[V]:
        """The map with ``key`` holding ``value``."""
        return self._of(_put(self._node, key, _entry(key, value), 0))

    def update(self, items: Iterable[tuple[str, V]]) -> MerkleMap[V]:
        """The map with every (key, value) of ``items`` set."""
        node = self._node
        for key, value in items:
            node = _put(node, key, _entry(key, value), 0)
        return self._of(node)

    def without(self, key: str) -> MerkleMap[V]:
        """The map without ``key``, which must be there."""
        if key not in self:
            raise KeyError(key)
        return self._of(_remove(self._node, key, key_path(key), 0))

    def changes_since(self, older: MerkleMap[V]) -> Iterator[tuple[str, V | None]]:
        """(key, value) of each difference from ``older``, None for a removed key. The cost depends on the number of
        differences."""
        yield from _diff(older._node, self._node)

    def beside(self, key: str) -> Iterator[tuple[str, V]]:
        """The entries in the leaf of ``key``, including its own: up to ``LEAF_MAX``, and the same in every equal
        map."""
        entries = self._leaf_of(key).entries
        yield from ((name, entries[name].value) for name in sorted(entries))

    def entries(self) -> Iterator[tuple[str, V]]:
        """Every key and value in the order of the tree. Fast for large maps, because it neither sorts nor looks up."""
        for leaf in _leaves(self._node):
            yield from ((key, leaf.entries[key].value) for key in sorted(leaf.entries))

    def count(self, test: Callable[[V], bool]) -> int:
        """How many values pass the test, which must be a pure function defined at the top of a module.

        Each node remembers its count, as it does its hash. So only the first call looks at all entries; a later one,
        also on a map that was made from this one, looks only at the paths that have changed.
        """
        return self._node.count(test)

    def where(self, test: Callable[[V], bool]) -> Iterator[tuple[str, V]]:
        """Those of ``entries`` whose value passes the test. It uses ``count`` to skip branches that have none."""
        return _where(self._node, test)

    def __getitem__(self, key: str) -> V:
        value: V = self._leaf_of(key).entries[key].value
        return value

    def _leaf_of(self, key: str) -> _Leaf:
        """The leaf where ``key`` is, or would be."""
        node = self._node
        if isinstance(node, _Branch):
            path, depth = key_path(key), 0
            while isinstance(node, _Branch):
                node, depth = node.children[int(path[depth], 16)], depth + 1
        return node

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(key for leaf in _leaves(self._node) for key in leaf.entries))

    def __len__(self) -> int:
        return self._node.size

    def __eq__(self, other: object) -> bool:
        return isinstance(other, MerkleMap) and (self._node is other._node or self.root == other.root)

    def __hash__(self) -> int:
        return hash(self.root)

    def __repr__(self) -> str:
        return f"MerkleMap({len(self)} entries, {self.root[:12]})"


def _entry(key: str, value: Any) -> _Entry:
    return _Entry(key_path(key), value, digest_hex("entry", canonical.encode([key, value])))


def _build(entries: dict[str, _Entry], depth: int) -> _Node:
    if len(entries) <= LEAF_MAX:
        return _Leaf(entries) if entries else _EMPTY
    buckets: list[dict[str, _Entry]] = [{} for _ in _DIGITS]
    for key, entry in entries.items():
        buckets[int(entry.path[depth], 16)][key] = entry
    return _Branch(tuple(_build(bucket, depth + 1) for bucket in buckets), len(entries))


def _put(node: _Node, key: str, entry: _Entry, depth: int) -> _Node:
    if isinstance(node, _Leaf):
        return _build({**node.entries, key: entry}, depth)
    slot = int(entry.path[depth], 16)
    return _with_child(node, slot, _put(node.children[slot], key, entry, depth + 1))


def _remove(node: _Node, key: str, path: str, depth: int) -> _Node:
    if isinstance(node, _Leaf):
        return _build({other: entry for other, entry in node.entries.items() if other != key}, depth)
    slot = int(path[depth], 16)
    smaller = _with_child(node, slot, _remove(node.children[slot], key, path, depth + 1))
    if smaller.size > LEAF_MAX:
        return smaller
    return _Leaf({key: entry for leaf in _leaves(smaller) for key, entry in leaf.entries.items()})


def _with_child(node: _Branch, slot: int, child: _Node) -> _Branch:
    size = node.size - node.children[slot].size + child.size
    return _Branch((*node.children[:slot], child, *node.children[slot + 1 :]), size)


def _leaves(node: _Node) -> Iterator[_Leaf]:
    if isinstance(node, _Leaf):
        yield node
    else:
        for child in node.children:
            yield from _leaves(child)


def _where(node: _Node, test: Callable[[Any], bool]) -> Iterator[tuple[str, Any]]:
    if isinstance(node, _Leaf):
        yield from ((key, node.entries[key].value) for key in sorted(node.entries) if test(node.entries[key].value))
    elif node.count(test):
        for child in node.children:
            yield from _where(child, test)


def _diff(older: _Node, newer: _Node) -> Iterator[tuple[str, Any]]:
    if older is newer:
        return
    if isinstance(older, _Branch) and isinstance(newer, _Branch):
        for before, after in zip(older.children, newer.children, strict=True):
            if before is not after:
                yield from _diff(before, after)
        return
    before_entries = {key: entry for leaf in _leaves(older) for key, entry in leaf.entries.items()}
    after_entries = {key: entry for leaf in _leaves(newer) for key, entry in leaf.entries.items()}
    for key, entry in after_entries.items():
        if key not in before_entries or before_entries[key].hash != entry.hash:
            yield key, entry.value
    for key in before_entries:
        if key not in after_entries:
            yield key, None
