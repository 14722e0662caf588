"""Hashes and principals: many spellings are read, one is written, and kinds never mix."""

from hashlib import sha256

import pytest

from swoosh import hashing
from swoosh.errors import Malformed

DIGEST = "0123456789abcdef" * 4


def test_a_typed_hash_is_the_sha_256_of_its_preimage() -> None:
    assert (
        hashing.digest("state", {"b": 1, "a": 2}) == "sha256-" + sha256(b'swoosh/state/v1\n{"a":2,"b":1}').hexdigest()
    )


def test_the_hash_of_a_value_depends_on_its_kind() -> None:
    assert hashing.digest("inputs", {}) != hashing.digest("region", {})


@pytest.mark.parametrize(
    "text", [DIGEST, DIGEST.upper(), "sha256-" + DIGEST, "sha256:" + DIGEST, "SHA256-" + DIGEST.upper()]
)
def test_every_spelling_of_a_hash_is_normalised(text: str) -> None:
    assert hashing.normalise(text) == "sha256-" + DIGEST


@pytest.mark.parametrize(
    "text",
    [
        "",
        DIGEST[:-1],
        DIGEST + "0",
        "sha512-" + DIGEST,
        " " + DIGEST,
        "g" + DIGEST[1:],
        "\u0660" + DIGEST[1:],
        "sha256-sha256-" + DIGEST,
    ],
)
def test_text_that_is_not_a_hash_is_refused(text: str) -> None:
    with pytest.raises(Malformed, match="64 hex digits"):
        hashing.normalise(text)


@pytest.mark.parametrize(
    ("named", "result", "is_meant"),
    [
        ("1" * 40, "1" * 40, True),
        ("1" * 7, "1" * 40, True),
        ("1" * 6, "1" * 40, False),
        ("2" * 7, "1" * 40, False),
        ("https://ci.example/run/1", "https://ci.example/run/12", False),
    ],
)
def test_the_first_digits_name_a_commit_and_no_other_result(named: str, result: str, is_meant: bool) -> None:
    assert hashing.refers_to_commit_or_evidence(named, result) is is_meant
