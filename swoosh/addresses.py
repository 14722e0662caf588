"""Addresses are checked for form and stored; nothing here or anywhere in the core ever resolves one (Brief §7).

Two grammars of UCXL are in use, and looser spellings too. Evidence is therefore read leniently by default: it needs a
known scheme, printable ASCII without spaces, and a bounded length. The setting ``evidence_grammar`` asks for one of the
two

    go      ucxl://agent:role@project:task/temporal/path     temporal = *^ | *~ | *~N | ~~N | ^^N
    rust    ucxl://agent[:role]@project:task/temporal/path   temporal = # | ~~ | ^^

and, under either, for ``bubble://dr/<64 hex>``. ``#`` begins a fragment in general parsers of URLs, so addresses are
taken apart here. What SWOOSH writes itself is in the first form.
"""

from enum import StrEnum
from typing import NamedTuple

from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hashing import is_hex

UCXL_SCHEME = "ucxl://"
BUBBLE_SCHEME = "bubble://"
PRINTABLE_ASCII_CHARS = frozenset(map(chr, range(0x21, 0x7F)))
COMPONENT_CHARS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-")
"""Lists the characters that are allowed in the agent, role, project and task of a UCXL address.

The component ``any`` is the wildcard.
"""
_PATH_CHARS = COMPONENT_CHARS | frozenset("/.")


class AddressGrammar(StrEnum):
    """Names the grammar that an address must follow."""

    LENIENT = "lenient"
    GO = "go"
    RUST = "rust"


class Address(NamedTuple):
    """Holds the components of a UCXL address. ``role`` is empty if the grammar allows it to be missing."""

    agent: str
    role: str
    project: str
    task: str
    temporal: str
    path: str

    def __str__(self) -> str:
        who = f"{self.agent}:{self.role}" if self.role else self.agent
        return f"{UCXL_SCHEME}{who}@{self.project}:{self.task}/{self.temporal}/{self.path}"


def check(text: str, what: str, grammar: AddressGrammar = AddressGrammar.LENIENT) -> None:
    """Check that ``text`` is a valid UCXL or BUBBLE address in the given ``grammar``.

    Raises:
        Malformed: the address is invalid. The message names the field ``what`` and the invalid part.
    """
    if not 0 < len(text) <= limits.ADDRESS_CHARS_MAX or not PRINTABLE_ASCII_CHARS.issuperset(text):
        raise Malformed(f"{what}: expected 1 to {limits.ADDRESS_CHARS_MAX} printable ASCII characters without spaces")
    if not text.startswith((UCXL_SCHEME, BUBBLE_SCHEME)):
        raise Malformed(f"{what}: expected an address beginning {UCXL_SCHEME} or {BUBBLE_SCHEME}, got {text[:80]!r}")
    if grammar is AddressGrammar.LENIENT:
        return
    if text.startswith(UCXL_SCHEME):
        parse(text, what, grammar)
    elif not _is_decision_record_address(text):
        raise Malformed(f"{what}: expected {BUBBLE_SCHEME}dr/ and 64 hex digits, got {text[:80]!r}")


def parse(text: str, what: str, grammar: AddressGrammar) -> Address:
    """Parse a UCXL address of the ``go`` or ``rust`` grammar. Calling ``str`` on the result gives the text back.

    Raises:
        Malformed: the text is invalid. The message names ``what`` and the invalid part.
    """
    names, _, rest = text.removeprefix(UCXL_SCHEME).partition("/")
    temporal, slash, path = rest.partition("/")
    who, _, where = names.partition("@")
    agent, colon, role = who.partition(":")
    project, _, task = where.partition(":")
    parts = {"agent": agent, "role": role, "project": project, "task": task}
    if grammar is AddressGrammar.RUST and not colon:
        del parts["role"]
    for part, value in parts.items():
        if not value or not COMPONENT_CHARS.issuperset(value):
            raise Malformed(f"{what}: {part}: expected letters, digits, _ and -, got {value[:80]!r} in {text[:80]!r}")
    if not _is_valid_temporal_segment(temporal, grammar):
        raise Malformed(
            f"{what}: temporal: expected {_TEMPORAL_SYNTAX_HINTS[grammar]}, got {temporal[:80]!r} in {text[:80]!r}"
        )
    if not text.startswith(UCXL_SCHEME) or not slash or not _PATH_CHARS.issuperset(path):
        raise Malformed(f"{what}: expected {UCXL_SCHEME}…/temporal/path of letters, digits and _-./, got {text[:80]!r}")
    return Address(agent, role, project, task, temporal, path)


_TEMPORAL_SYNTAX_HINTS = {AddressGrammar.GO: "*^, *~, *~N, ~~N or ^^N", AddressGrammar.RUST: "#, ~~ or ^^"}


def _is_valid_temporal_segment(text: str, grammar: AddressGrammar) -> bool:
    if grammar is AddressGrammar.RUST:
        return text in ("#", "~~", "^^")
    kind, count = text[:2], text[2:]
    if kind == "*^":
        return not count
    numbered = count.isascii() and count.isdigit()
    return numbered if kind in ("~~", "^^") else kind == "*~" and (numbered or not count)


def _is_decision_record_address(text: str) -> bool:
    return text.startswith(f"{BUBBLE_SCHEME}dr/") and is_hex(text.removeprefix(f"{BUBBLE_SCHEME}dr/"), 64)
