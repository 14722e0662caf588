"""Damages valid input as disks, networks and people do: it flips bits, and cuts, repeats or replaces pieces."""

import random
import re
from collections.abc import Iterator, Sequence

SPECIAL_BYTES = (
    *(b"\x00", b"\xff", b"\xff\xff\xff\xff", b"\x80", b"\r\n", b"\n", b"\t", b'"', b"\\", b"{", b"}", b"[", b"]", b","),
    *(b"0", b"-1", b"9" * 30, b"1e999", b"null", b"true", b"\xed\xa0\x80", "é\u202e\u2028".encode(), b"#", b"[" * 2000),
)
DEEPLY_NESTED_MEMBER = b'{"deep":' + b"[" * 100_000 + b"]" * 100_000 + b","


def damage_randomly(examples: Sequence[bytes], rng: random.Random) -> bytes:
    """Return one of the examples, damaged in one to four places."""
    data = bytearray(rng.choice(examples))
    for _ in range(rng.randint(1, 4)):
        at = rng.randrange(len(data) + 1)
        end = min(len(data), at + rng.choice((1, 1, 2, 4, 16, 256)))
        match rng.randrange(5):
            case 0 if at < len(data):
                data[at] ^= 1 << rng.randrange(8)
            case 1:
                del data[at : rng.choice((end, len(data)))]
            case 2:
                data[at:at] = data[at:end] * rng.choice((1, 1, 100))
            case 3:
                other = rng.choice(examples)
                start = rng.randrange(len(other) + 1)
                data[at:end] = other[start : start + end - at + 8]
            case _:
                data[at:end] = rng.choice(SPECIAL_BYTES)
    return bytes(data)


def generate_rare_damage(example: bytes) -> Iterator[bytes]:
    """Yield the example with damage that random changes seldom cause, in one place after the other.

    That damage is a word that is not valid UTF-8, or an unknown JSON member that is nested too deeply.
    """
    for word in re.finditer(rb"[A-Za-z]{2,}", example):
        yield example[: word.start()] + b"\xfe" + example[word.start() + 1 :]
    for opening in re.finditer(rb'{"', example):
        yield example[: opening.start()] + DEEPLY_NESTED_MEMBER + example[opening.start() + 1 :]
