"""Addresses: what the lenient and the two strict grammars accept, and that SWOOSH writes the ``go`` grammar."""

import string
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swoosh import addresses, decision, limits, submission
from swoosh.addresses import Address, AddressGrammar
from swoosh.errors import Malformed

LENIENT = AddressGrammar.LENIENT
GO = AddressGrammar.GO
RUST = AddressGrammar.RUST

VECTORS: dict[str, set[AddressGrammar]] = {
    # seen in the wild
    "ucxl://chorus-agent:arbiter@backbeat:tempo-calibration/*^/decisions/tempo-1bpm": {LENIENT, GO},
    "ucxl://*:*@DistOS:*": {LENIENT},
    "ucxl://council-docs:*@DistOS:docs/*^/": {LENIENT},
    "ucxl://chorus:spec@council/x": {LENIENT},
    "ucxl://proof/123": {LENIENT},
    "ucxl://agent:role@project:task/#/path": {LENIENT, RUST},
    # our own
    decision.format_ucxl_address("a.project_with-signs", 1042): {LENIENT, GO},
    decision.format_ucxl_address("@cluster", 7): {LENIENT, GO},
    submission.format_submission_address("apollo", 3): {LENIENT, GO},
    # each temporal of either grammar, with an empty path
    "ucxl://any:any@any:any/*^/": {LENIENT, GO},
    "ucxl://any:any@any:any/*~/": {LENIENT, GO},
    "ucxl://any:any@any:any/*~0/": {LENIENT, GO},
    "ucxl://any:any@any:any/~~3/": {LENIENT, GO},
    "ucxl://any:any@any:any/^^12/": {LENIENT, GO},
    "ucxl://any:any@any:any/#/": {LENIENT, RUST},
    "ucxl://any:any@any:any/~~/": {LENIENT, RUST},
    "ucxl://any:any@any:any/^^/": {LENIENT, RUST},
    # what is close to them
    "ucxl://any@any:any/#/": {LENIENT, RUST},
    "ucxl://any@any:any/*^/": {LENIENT},
    "ucxl://any:@any:any/#/": {LENIENT},
    "ucxl://any:any@any:any/*^": {LENIENT},
    "ucxl://any:any@any:any/*^1/": {LENIENT},
    "ucxl://any:any@any:any/*~x/": {LENIENT},
    "ucxl://any:any@any:any/##/": {LENIENT},
    "ucxl://any:any@any:any//": {LENIENT},
    "ucxl://any:any@any:any/*^/a?b": {LENIENT},
    "ucxl://any:any@any:any/*^/a/b-c_d.e/": {LENIENT, GO},
    "ucxl://a:b:c@any:any/*^/": {LENIENT},
    "ucxl://a:b@any:any:any/*^/": {LENIENT},
    "ucxl://a:b@c@any:any/*^/": {LENIENT},
    "ucxl://a.b:c@any:any/*^/": {LENIENT},
    decision.format_bubble_address("sha256-" + "0" * 64): {LENIENT, GO, RUST},
    "bubble://dr/" + "A" * 64: {LENIENT},
    "bubble://dr/abc": {LENIENT},
    "bubble://" + "0" * 64: {LENIENT},
    # not an address
    "": set(),
    "http://example.org": set(),
    "ucxl:/a:b@c:d/*^/": set(),
    "UCXL://a:b@c:d/*^/": set(),
    "ucxl://a b": set(),
    "ucxl://\n": set(),
    "ucxl://\u00e9": set(),
    "ucxl://any:any@any:any/~~\u0663/": set(),
    "ucxl://" + "a" * limits.ADDRESS_CHARS_MAX: set(),
}


def readers(text: str) -> set[AddressGrammar]:
    found = set()
    for grammar in AddressGrammar:
        with suppress(Malformed):
            addresses.check(text, "evidence[0]", grammar)
            found.add(grammar)
    return found


@pytest.mark.parametrize("text", VECTORS)
def test_each_address_is_read_under_the_right_grammars(text: str) -> None:
    assert readers(text) == VECTORS[text]


@pytest.mark.parametrize("grammar", AddressGrammar)
def test_a_refusal_names_the_member(grammar: AddressGrammar) -> None:
    with pytest.raises(Malformed, match=r"evidence\[3\]"):
        addresses.check("http://example.org", "evidence[3]", grammar)


@pytest.mark.parametrize(
    ("text", "part"),
    [
        ("ucxl://a!:b@c:d/*^/", "agent"),
        ("ucxl://a:b!@c:d/*^/", "role"),
        ("ucxl://a@c:d/*^/", "role"),
        ("ucxl://a:b@/*^/", "project"),
        ("ucxl://a:b@c/*^/", "task"),
        ("ucxl://a:b@c:d/now/", "temporal"),
        ("ucxl://a:b@c:d/*^/e f".replace(" ", "?"), "path"),
    ],
)
def test_a_refusal_names_the_part_that_does_not_fit(text: str, part: str) -> None:
    with pytest.raises(Malformed, match=part):
        addresses.check(text, "evidence[0]", GO)


# --- laws -------------------------------------------------------------------------------------------------------------

names = st.text(string.ascii_letters + string.digits + "_-", min_size=1, max_size=12)
paths = st.text(string.ascii_letters + string.digits + "_-/.", max_size=30)
counted = st.tuples(st.sampled_from(["*~", "~~", "^^"]), st.integers(0, 10**9)).map(lambda t: f"{t[0]}{t[1]}")
temporals = {GO: st.sampled_from(["*^", "*~"]) | counted, RUST: st.sampled_from(["#", "~~", "^^"])}
roles = {GO: names, RUST: names | st.just("")}


def written(grammar: AddressGrammar) -> st.SearchStrategy[Address]:
    return st.builds(Address, names, roles[grammar], names, names, temporals[grammar], paths)


@pytest.mark.slow
@pytest.mark.parametrize("grammar", [GO, RUST])
@given(data=st.data())
def test_an_address_that_a_grammar_writes_can_be_read_back(grammar: AddressGrammar, data: st.DataObject) -> None:
    address = data.draw(written(grammar))
    addresses.check(str(address), "it", grammar)
    assert addresses.parse(str(address), "it", grammar) == address


@pytest.mark.slow
@pytest.mark.parametrize("grammar", [GO, RUST])
@given(text=st.text(string.printable, max_size=40).map(lambda rest: f"ucxl://{rest}") | st.text(max_size=60))
def test_an_address_is_written_back_as_it_was_read(grammar: AddressGrammar, text: str) -> None:
    try:
        address = addresses.parse(text, "it", grammar)
    except Malformed:
        return
    assert str(address) == text


@pytest.mark.slow
@given(
    text=written(GO).map(str) | written(RUST).map(str) | st.text(string.printable, max_size=40).map("ucxl://".__add__)
)
def test_the_lenient_grammar_accepts_every_strict_address(text: str) -> None:
    found = readers(text)
    assert LENIENT in found or not found
    assert not {GO, RUST} <= found, "no temporal is in both"
