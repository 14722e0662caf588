"""The encoder writes RFC 8785 to the byte, and the parser refuses input that it would have to change."""

import json
import unicodedata
from typing import Any

import pytest
import rfc8785
from hypothesis import given
from hypothesis import strategies as st

from swoosh import canonical, limits
from swoosh.errors import Malformed

KEYS = st.text(st.characters(min_codepoint=0x20, max_codepoint=0x7E), min_size=1, max_size=12)
TEXTS = st.text(st.characters(exclude_categories=["Cs"]), max_size=20).map(
    lambda text: unicodedata.normalize("NFC", text)
)
INTEGERS = st.integers(-limits.INTEGER_MAX, limits.INTEGER_MAX)
VALUES = st.recursive(
    st.none() | st.booleans() | INTEGERS | TEXTS,
    lambda inner: st.lists(inner, max_size=5) | st.dictionaries(KEYS, inner, max_size=5),
    max_leaves=20,
)


@pytest.mark.slow
@given(VALUES)
def test_a_value_is_written_as_an_independent_rfc_8785_encoder_does_and_parsed_back(value: Any) -> None:
    canonical.check(value)
    assert canonical.encode(value) == rfc8785.dumps(value)
    assert canonical.parse(canonical.encode(value)) == value


def nested(depth: int) -> bytes:
    return b"[" * depth + b"]" * depth


REFUSED = {
    "not UTF-8": (b'{"a": "\xff"}', "not valid UTF-8 at byte 7"),
    "not JSON": (b"{", "not valid JSON"),
    "nothing": (b"", "not valid JSON"),
    "text after the value": (b"{} {}", "not valid JSON"),
    "byte order mark": (b"\xef\xbb\xbf{}", "not valid JSON"),
    "duplicate member": (b'{"a": 1, "a": 1}', "the field 'a' is there twice"),
    "duplicate member, escaped": (b'{"a": 1, "\\u0061": 2}', "the field 'a' is there twice"),
    "duplicate member deep inside": (b'[{"b": {"a": 1, "a": 2}}]', "the field 'a' is there twice"),
    "float": (b'{"a": 1.0}', "1.0 is not an integer"),
    "float with an exponent": (b"[1e3]", "1e3 is not an integer"),
    "NaN": (b"[NaN]", "NaN is not an integer"),
    "infinity": (b"[-Infinity]", "-Infinity is not an integer"),
    "integer too great": (b"[9007199254740992]", r"outside ±\(2\^53−1\)"),
    "integer too small": (b"[-9007199254740992]", r"outside ±\(2\^53−1\)"),
    "integer of many digits": (b"[" + b"9" * 5000 + b"]", r"outside ±\(2\^53−1\)"),
    "lone surrogate": (b'["\\ud800"]', "half of a surrogate pair"),
    "surrogates in the wrong order": (b'["\\udc00\\ud800"]', "half of a surrogate pair"),
    "text that is not NFC": ('["e\u0301"]'.encode(), "normal form C"),
    "member name that is not NFC": ('{"e\u0301": 1}'.encode(), "printable ASCII"),
    "member name with a line feed": (b'{"a\\n": 1}', "printable ASCII"),
    "member name that is empty": (b'{"": 1}', "printable ASCII"),
    "member name with NUL": (b'{"a\\u0000": 1}', "printable ASCII"),
    "too deep": (nested(limits.DEPTH_MAX + 1), "nested more than"),
    "far too deep": (nested(200_000), "nested more than"),
    "too many members": (b"[" + b"1," * limits.MEMBERS_MAX + b"1]", "more than 1000 fields"),
}


@pytest.mark.parametrize(("data", "reason"), REFUSED.values(), ids=REFUSED)
def test_input_outside_the_domain_is_refused_with_its_place(data: bytes, reason: str) -> None:
    with pytest.raises(Malformed, match=reason):
        canonical.parse(data)


TAKEN = {
    "the greatest integer": (b"[9007199254740991, -9007199254740991]", [2**53 - 1, -(2**53 - 1)]),
    "text in NFC": ('["\u00e9"]'.encode(), ["\u00e9"]),
    "a pair of surrogates": (b'["\\ud83d\\ude00"]', ["\U0001f600"]),
    "NUL inside text": (b'["\\u0000"]', ["\0"]),
    "as deep as allowed": (nested(limits.DEPTH_MAX), None),
    "white space": (b' {"a" : [ 1 , 2 ] } ', {"a": [1, 2]}),
}


@pytest.mark.parametrize(("data", "value"), TAKEN.values(), ids=TAKEN)
def test_input_inside_the_domain_is_accepted(data: bytes, value: Any) -> None:
    parsed = canonical.parse(data)
    assert value is None or parsed == value


PIECES = st.sampled_from(
    ['{"a":', '"b":', "1", "1.0", "1e3", "-0", '"é"', '"e\u0301"', '"\\u0041"', ",", "}", "[", "]", " "]
)


@pytest.mark.slow
@given(VALUES.map(canonical.encode) | st.lists(PIECES, max_size=12).map(lambda found: "".join(found).encode()))
def test_the_quick_parser_agrees_with_the_strict_one(data: bytes) -> None:
    quick = canonical._try_parse_compact_json(data)
    if quick is not None:
        assert quick == canonical._parse_strictly(data, "body")


def test_the_quick_parser_leaves_duplicate_fields_to_the_strict_one() -> None:
    assert canonical._try_parse_compact_json(b'{"a":1,"b":2}') == {"a": 1, "b": 2}
    assert canonical._try_parse_compact_json(b'{"a":1,"a":1}') is None


@pytest.mark.parametrize("value", [1.5, b"bytes", {1: "a"}, {"a": {2}}, object()])
def test_values_that_are_not_json_are_refused(value: Any) -> None:
    with pytest.raises(Malformed):
        canonical.check({"a": value})


@pytest.mark.parametrize(
    "value",
    [
        *(sign * (limits.INTEGER_MAX + more) for sign in (1, -1) for more in (0, 1)),
        *([limits.INTEGER_MAX + 1], [0, limits.INTEGER_MAX + 1], 1.5, "e\u0301", {"": 1}, {"\x7f": 1}, {"\n": 1}),
        *([0] * (limits.MEMBERS_MAX - less) for less in (0, 1)),
        *(json.loads("[" * depth + "]" * depth) for depth in (limits.DEPTH_MAX - 1, limits.DEPTH_MAX)),
    ],
)
def test_compact_and_spaced_json_get_the_same_verdict_at_each_limit(value):
    def judge(data):
        try:
            return canonical.parse(data)
        except Malformed as error:
            return error.reason

    compact = canonical.encode({"a": value})
    assert judge(compact) == judge(compact + b" ")
