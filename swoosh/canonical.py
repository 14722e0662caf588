"""Encodes and parses canonical JSON, in which a value has the same bytes on every node and in every version.

The form is RFC 8785 (JSON Canonicalization Scheme), restricted to a domain without floats: objects with printable ASCII
keys, arrays, NFC text without lone surrogates, integers within ±(2^53−1), booleans and null. On that domain, sorted
keys, no white space and minimal escapes are exactly RFC 8785, and msgspec's sorted JSON encoder writes just that. A
test compares it with an RFC 8785 encoder byte for byte.

This module must never normalise. ``parse`` refuses input outside the domain, because a signature covers the exact bytes
that the caller sent, and two readers that normalise differently would verify different bytes.
"""

import json
import unicodedata
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from swoosh import limits
from swoosh import text as text_file
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed

_JsonPath = tuple[Any, ...]
"""Locates a value in a document. It holds either the name of the root, or the parent's path and a key or index."""
_encoder = msgspec.json.Encoder(order="sorted")
_SHAPE_OF_BYTE = bytes.maketrans(b"123456789,[-", b"000000000:::")
_LONG_INTEGER_SHAPE = b":" + b"0" * len(str(limits.INTEGER_MAX))
"""Is how an integer that may be out of range begins, after its text is translated with `_SHAPE_OF_BYTE`."""


def encode(value: Any) -> bytes:
    """Encode builtins or frozen Structs as canonical JSON.

    ``value`` is not validated, so it must contain only data that ``check`` accepts.
    """
    return _encoder.encode(value)


def build_encoder(hook: Callable[[Any], Any]) -> Callable[[Any], bytes]:
    """Build an ``encode`` function that calls ``hook`` to convert values that JSON does not support, such as
    collections.
    """
    return msgspec.json.Encoder(order="sorted", enc_hook=hook).encode


def parse(data: bytes, what: str = "body") -> Any:
    """Parse JSON strictly into builtins, accepting only values that canonical JSON allows.

    Raises:
        Malformed: the data is not UTF-8 or not JSON. Or it has duplicate keys, floats, NaN, integers beyond ±(2^53−1),
            text that is not NFC, lone surrogates, or keys that are not printable ASCII. Or it is deeper than
            ``limits.DEPTH_MAX``, or has more members than ``limits.MEMBERS_MAX``. The reason names the place.
    """
    value = _try_parse_compact_json(data)
    return _parse_strictly(data, what) if value is None else value


def _parse_strictly(data: bytes, what: str) -> Any:
    try:
        value = json.loads(
            data.decode("utf-8"),
            object_pairs_hook=text_file.build_dict_rejecting_duplicates,
            parse_float=_reject_float,
            parse_constant=_reject_float,
            parse_int=_parse_bounded_integer,
        )
    except Malformed:
        raise
    except UnicodeDecodeError as error:
        raise Malformed(f"{what}: not valid UTF-8 at byte {error.start}") from None
    except RecursionError:
        raise Malformed(f"{what}: nested more than {limits.DEPTH_MAX} levels deep") from None
    except json.JSONDecodeError as error:
        raise Malformed(f"{what}: not valid JSON: {text_file.describe_json_error(error)}") from None
    except ValueError as error:
        raise Malformed(f"{what}: {error}") from None
    check(value, what)
    return value


def _try_parse_compact_json(data: bytes) -> Any:
    """Parse JSON text that has no optional white space and only values that canonical JSON allows.

    Return None for any other text.

    This is a fast path: most clients send such text, and it takes half the time of the strict parser. A duplicate field
    is detected by encoding the value again, which then gives shorter text than was sent.
    """
    try:
        value = _decode(data)
        if len(_encoder.encode(value)) != len(data):
            return None
        if not _is_plainly_allowed(data):
            check(value)
    except (*DECODE_OR_DEPTH_ERRORS, Malformed, ValueError):
        return None
    return value


def _is_plainly_allowed(data: bytes) -> bool:
    """Return whether compact JSON without floats shows by its bytes alone that ``check`` would accept its value."""
    containers = data.count(b"{") + data.count(b"[")
    return (
        data.startswith(b"{")
        and data.isascii()
        and containers <= limits.DEPTH_MAX
        and containers + data.count(b",") <= limits.MEMBERS_MAX
        and not (b"\\" in data or b"\x7f" in data or b'"":' in data)
        and _LONG_INTEGER_SHAPE not in data.translate(_SHAPE_OF_BYTE)
    )


def check(value: Any, what: str = "body") -> None:
    """Check that ``value`` contains only data that canonical JSON allows.

    For example, it must have no floats and no text that is not NFC.

    Raises:
        Malformed: the value is not allowed. The message has the path of the first invalid field, which begins with
            ``what``.
    """
    members = 0
    stack: list[tuple[Any, _JsonPath, int]] = [(value, (what,), 1)]
    while stack:
        node, path, depth = stack.pop()
        if isinstance(node, str):
            _check_text_is_valid_nfc(node, path)
        elif isinstance(node, bool) or node is None:
            continue
        elif isinstance(node, int):
            _check_integer_range(node, path)
        elif isinstance(node, Mapping | list | tuple):
            if depth > limits.DEPTH_MAX:
                raise Malformed(f"{what}: nested more than {limits.DEPTH_MAX} levels deep")
            members += len(node)
            if members > limits.MEMBERS_MAX:
                raise Malformed(f"{what}: more than {limits.MEMBERS_MAX} fields and list items")
            if isinstance(node, Mapping):
                _check_field_names(node, path)
            for name, child in node.items() if isinstance(node, Mapping) else enumerate(node):
                if type(child) is not str or not child.isascii():  # most values are ASCII text, which always fits
                    stack.append((child, (path, name), depth + 1))
        else:
            kind = type(node).__name__
            raise Malformed(
                f"{_format_json_path(path)}: {kind} is not allowed; use text, integers, true, false or null"
            )


def _format_json_path(path: _JsonPath) -> str:
    """Format the path of a value, such as ``body.inputs.tasks[2]``."""
    if len(path) == 1:
        return str(path[0])
    above, name = path
    return f"{_format_json_path(above)}[{name}]" if isinstance(name, int) else f"{_format_json_path(above)}.{name}"


def _check_field_names(node: Mapping[Any, Any], path: _JsonPath) -> None:
    for name in node:
        if not isinstance(name, str) or not name or not (name.isascii() and name.isprintable()):
            raise Malformed(f"{_format_json_path(path)}: field names must be printable ASCII")


def _check_text_is_valid_nfc(text: str, path: _JsonPath) -> None:
    if text.isascii():
        return
    try:
        text.encode("utf-8")
    except UnicodeEncodeError:
        raise Malformed(f"{_format_json_path(path)}: the text has half of a surrogate pair") from None
    if not unicodedata.is_normalized("NFC", text):
        raise Malformed(f"{_format_json_path(path)}: the text must be in Unicode normal form C (NFC)")


def _check_integer_range(number: int, path: _JsonPath) -> None:
    if not -limits.INTEGER_MAX <= number <= limits.INTEGER_MAX:
        raise Malformed(f"{_format_json_path(path)}: the integer is outside ±(2^53−1)")


def _reject_float(text: str) -> Any:
    raise Malformed(
        f"{text[:32]} is not an integer; only integers are allowed, because floats have no single byte form"
    )


_decode = msgspec.json.Decoder(float_hook=_reject_float).decode


def _parse_bounded_integer(text: str) -> int:
    if len(text) > limits.INTEGER_DIGITS_MAX:
        raise Malformed("an integer is outside ±(2^53−1)")
    return int(text)
