"""Generates the fields of requests to WHOOSH's routes, and says what may differ when they are read back.

The expectations do not use the product's own cleaning, so that they notice when that removes more.
"""

import json
import re
import unicodedata

from hypothesis import strategies as st

SECRET = "ghp_" + "aB3dE5fG7hJ9kL1mN2pQ4rS6tU8vW0xYz1A3"
_PIECES = (
    *("map", "Карта", "地图", "می‌خواهم", "👩‍💻", "e\u0301", "\u0600\u0661", "\U0003fffd", "\ue000", "<a href='x'>"),
    *(" ", "\n", "\t", ", ", '"', "\\n", "\r\n", "\x00", "\x1b[1m", "\u202e", "\U000e0041", "\u200b", "\ud83d"),
    f" {SECRET} ",
)


def rarely(unusual, usual):
    return st.integers(0, 7).flatmap(lambda number: unusual if number == 7 else usual)


def _lengthen(text, unit, count):
    return f"{text}.{unit * count}."


words = st.text("abcdefgh-", min_size=1, max_size=6).map("w{}".format)
short_texts = st.lists(st.sampled_from(_PIECES) | st.text(max_size=3), max_size=5).map(lambda each: "t" + "".join(each))
_lengths = st.sampled_from([127, 513, 4_097, 65_000, 70_000, 460_000])
long_texts = st.builds(_lengthen, short_texts, st.sampled_from("xя🗺"), _lengths)
_scalars = st.just(True) | st.integers(1) | st.floats(0.5, 9) | short_texts
objects = st.dictionaries(words, _scalars | st.lists(_scalars, max_size=2), min_size=1, max_size=3)
texts = rarely(long_texts | objects, short_texts)
"""Are the values of a field that should hold a text."""
results = rarely(st.lists(objects, min_size=1, max_size=2) | _scalars, short_texts | long_texts | objects)


def lists_of(items):
    many = st.sampled_from([64, 100, 101]).map(lambda count: [f"ucxl://many/{number}" for number in range(count)])
    return rarely(many, st.lists(items, min_size=1, max_size=3))


def bodies(required=None, **optional):
    return st.fixed_dictionaries(required or {}, optional=optional)


def protect(value):
    """Return a JSON value as the protections leave it."""
    if isinstance(value, list):
        return list(map(protect, value))
    if isinstance(value, dict):
        return {name: protect(each) for name, each in value.items()}
    if not isinstance(value, str):
        return value
    text = re.sub("[\ud800-\udfff]", "?", value.replace(SECRET, "[REDACTED]"))
    removed = {ord(each): None for each in set(text) if _is_removed(each)}
    return unicodedata.normalize("NFC", text.translate(removed))


def _is_removed(character):
    is_control = unicodedata.category(character) == "Cc" and character not in "\n\t"
    is_override = unicodedata.bidirectional(character) in (
        "LRE",
        "RLE",
        "LRO",
        "RLO",
        "PDF",
        "LRI",
        "RLI",
        "FSI",
        "PDI",
    )
    return is_control or is_override or 0xE0000 <= ord(character) <= 0xE007F


def assert_exact(shown, sent):
    """A result or a reason reads back as it was sent. One that was no text reads back as JSON."""
    assert (shown if isinstance(sent, str) else json.loads(shown)) == protect(sent)


def assert_same_text(shown, sent):
    """Any other text may also lose the white space around it, and invisible characters between ASCII ones."""
    assert isinstance(sent, str) and trim(shown) == trim(protect(sent)), f"{sent!r:.200} reads back as {shown!r:.200}"


def assert_same_texts(shown, sent):
    assert all(isinstance(each, str) for each in sent)
    assert list(dict.fromkeys(map(trim, shown))) == list(dict.fromkeys(map(trim, protect(sent))))


def trim(text):
    invisible = "".join(each for each in set(text) if unicodedata.category(each) == "Cf")
    return (re.sub(rf"(?<![^\x00-\x7f])[{invisible}]++(?![^\x00-\x7f])", "", text) if invisible else text).strip()
