"""Decodes text files as editors and shells save them, and parses the JSON and TOML in them.

Notepad and PowerShell put a byte order mark in front of a text, or write it as UTF-16. Both forms are accepted. Text in
an older code page is refused, because its letters depend on the machine that wrote it. People write these files by
hand, so each error is a ValueError that names the line and says in plain words what to do.
"""

import codecs
import json
import tomllib
import unicodedata
from collections import Counter
from typing import Any

_ENCODING_BY_BOM = {codecs.BOM_UTF8: "utf-8", codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}
"""Maps each byte order mark to the encoding that it indicates."""
_ALLOWED_NONPRINTABLE_CHARS = "\n\t\N{ZERO WIDTH NON-JOINER}\N{ZERO WIDTH JOINER}"
"""Lists the characters that are safe to show although Python does not consider them printable, because people use
them in ordinary text.
"""
_TOO_DEEP, _TOO_LONG = "it is nested too deeply", "a number has too many digits"
_JSON_ERROR_REWORDINGS = {
    "Illegal trailing comma before end of object": "remove the comma before }",
    "Illegal trailing comma before end of array": "remove the comma before ]",
}
_TOML_ERROR_REWORDINGS = {
    "Cannot declare": "the table is there twice; move these keys into the first one",
    "Cannot overwrite a value": "the key is there twice; remove one",
    "Invalid value": "this is no value; text needs quotes",
    **dict.fromkeys(
        ("Invalid hex value", "Unescaped '\\' in a string"), "double each backslash, or put the text in single quotes"
    ),
}


def decode_text_file(data: bytes) -> str:
    """Decode a file's bytes to text, without its byte order mark. Line endings are left as they are.

    Raises:
        ValueError: the data is neither UTF-8 nor UTF-16 with a byte order mark. The message names the line, and says
            what to do.
    """
    mark, encoding = next(
        ((mark, name) for mark, name in _ENCODING_BY_BOM.items() if data.startswith(mark)), (b"", "utf-8")
    )
    try:
        text = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, len(mark) + error.start) + 1
        raise ValueError(f"line {line} is not {encoding.upper()}; save the file as UTF-8") from None
    if "\0" in text:
        raise ValueError("it has zero bytes, as UTF-16 without a byte order mark does; save the file as UTF-8")
    return text


def replace_unprintable(text: str) -> str:
    """Replace the characters that a terminal would interpret as commands, or that could hide text."""
    if text.isprintable():
        return text
    return "".join(each if _is_safe_to_print(each) else "\N{REPLACEMENT CHARACTER}" for each in text)


def _is_safe_to_print(character: str) -> bool:
    return (
        character.isprintable() or character in _ALLOWED_NONPRINTABLE_CHARS or unicodedata.category(character) == "Zs"
    )


def describe_read_error(error: OSError | ValueError) -> str:
    """Describe why a file cannot be read, without naming the file."""
    return (error.strerror or str(error)) if isinstance(error, OSError) else str(error)


def parse_json(text: str) -> Any:
    """Parse a JSON text.

    Raises:
        ValueError: it is not JSON, is nested too deeply, or has a duplicate field.
    """
    try:
        return json.loads(text, object_pairs_hook=build_dict_rejecting_duplicates, parse_int=_parse_json_integer)
    except json.JSONDecodeError as error:
        raise ValueError(describe_json_error(error)) from None
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None


def _parse_json_integer(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError(_TOO_LONG) from None


def build_dict_rejecting_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a dict from the fields of a JSON object. Raise ValueError if a field occurs twice."""
    found = dict(pairs)
    if len(found) != len(pairs):
        twice = next(name for name, times in Counter(name for name, _ in pairs).items() if times > 1)
        raise ValueError(f"the field {twice[:64]!r} is there twice")
    return found


def describe_json_error(error: json.JSONDecodeError) -> str:
    """Describe a JSON syntax error, and the line that it is in."""
    if not error.doc.strip():
        return "it is empty"
    cause = _JSON_ERROR_REWORDINGS.get(error.msg, error.msg[:80])
    column = f" column {error.colno}" if cause.endswith(" at") else ""
    return f"line {error.lineno}: {cause}{column}"


def parse_toml(text: str) -> dict[str, Any]:
    """Parse a TOML text.

    Raises:
        ValueError: it is not TOML, is nested too deeply, or has a duplicate key.
    """
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        cause = _TOML_ERROR_REWORDINGS.get(error.msg.partition(" (")[0], error.msg)
        line = min(error.lineno, len(text.splitlines()))  # the end of the text is on its last line
        raise ValueError(f"line {line}: {cause}") from None
    except ValueError:
        raise ValueError(_TOO_LONG) from None
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
