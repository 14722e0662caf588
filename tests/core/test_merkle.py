"""The map with a root hash: its entries, its hash, and the changes between two maps."""

import json
from hashlib import sha256
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swoosh.merkle import LEAF_ENTRIES_MAX, MerkleMap

Edits = list[tuple[str, int | None]]

KEYS = st.text("abcdefgh", min_size=1, max_size=3)
CONTENTS = st.dictionaries(KEYS, st.integers(0, 5), max_size=80)
EDITS = st.lists(st.tuples(KEYS, st.none() | st.integers(0, 5)), max_size=60)


def typed(kind: str, value: Any) -> str:
    return sha256(f"swoosh/{kind}/v1\n".encode() + json.dumps(value, separators=(",", ":")).encode()).hexdigest()


def naive_root(contents: dict[str, int], depth: int = 0) -> str:
    """The root as the docstring of the module defines it, without sharing or caching."""
    if len(contents) <= LEAF_ENTRIES_MAX:
        return typed("leaf", sorted(typed("entry", [key, value]) for key, value in contents.items()))
    path = {key: sha256(key.encode()).hexdigest()[depth] for key in contents}
    buckets = ({key: value for key, value in contents.items() if path[key] == digit} for digit in "0123456789abcdef")
    return typed("branch", [naive_root(bucket, depth + 1) for bucket in buckets])


def edited(start: MerkleMap[int], edits: Edits) -> tuple[MerkleMap[int], dict[str, int]]:
    """The map and a dict after the same edits; None removes a key."""
    held = start
    plain = dict(start)
    for key, value in edits:
        if value is not None:
            held = held.set(key, value)
            plain[key] = value
        elif key in plain:
            held = held.without_key(key)
            del plain[key]
    return held, plain


@pytest.mark.slow
@given(CONTENTS, EDITS)
def test_an_edited_map_behaves_as_a_dict_and_knows_what_has_changed(contents: dict[str, int], edits: Edits) -> None:
    older = MerkleMap(contents)
    newer, plain = edited(older, edits)
    assert dict(newer) == plain and len(newer) == len(plain) and list(newer) == sorted(plain)
    assert dict(older) == contents, "the old one stays as it was"
    assert newer.root == naive_root(plain)
    assert (newer == older) is (newer.root == older.root) is (plain == contents)
    wanted = {key: plain.get(key) for key in contents.keys() | plain.keys() if contents.get(key) != plain.get(key)}
    assert dict(newer.iter_changes_since(older)) == wanted


def is_odd(value: int) -> bool:
    return value % 2 == 1


@pytest.mark.extended
@given(CONTENTS, EDITS)
def test_count_and_where_follow_the_edits(contents: dict[str, int], edits: Edits) -> None:
    older = MerkleMap(contents | {f"even-{number}": 0 for number in range(LEAF_ENTRIES_MAX)})
    assert older.count(is_odd) == sum(map(is_odd, contents.values()))
    newer, _ = edited(older, edits)
    odd = [(key, value) for key, value in newer.entries() if is_odd(value)]
    assert (list(newer.iter_matching(is_odd)), newer.count(is_odd)) == (odd, len(odd))


def test_count_and_where_look_only_near_what_has_changed() -> None:
    asked = []

    def is_set(value: int) -> bool:
        asked.append(value)
        return value > 0

    older = MerkleMap({str(number): 0 for number in range(2_000)})
    assert (older.count(is_set), len(asked)) == (0, 2_000)
    asked.clear()
    newer = older.set("7", 1)
    assert (newer.count(is_set), list(newer.iter_matching(is_set))) == (1, [("7", 1)])
    assert len(asked) <= 2 * 16 * LEAF_ENTRIES_MAX, "twice the leaves of one branch"


@pytest.mark.slow
@given(CONTENTS, st.randoms(use_true_random=False))
def test_the_root_does_not_depend_on_the_order_of_insertion(contents: dict[str, int], rng: Any) -> None:
    shuffled = list(contents.items())
    rng.shuffle(shuffled)
    assert MerkleMap[int]().update(shuffled).root == MerkleMap(contents).root


def test_a_missing_key_raises_or_gives_none() -> None:
    held = MerkleMap({"a": 1})
    assert held.get("b") is None
    with pytest.raises(KeyError):
        held["b"]
    with pytest.raises(KeyError):
        held.without_key("b")
