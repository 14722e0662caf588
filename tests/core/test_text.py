"""Text files as editors save them, and the faults that people make in them."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import pytest

from cluster.cli.common.options import read_json_object
from swoosh import text

BRIEF = "Überblick\r\nzwei\n"
DIGITS = "9" * 5_000


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_marked_text_is_read_without_its_mark(encoding: str) -> None:
    assert text.decode_text_file(BRIEF.encode(encoding)) == BRIEF
    assert text.decode_text_file(b"\xfe\xff" + BRIEF.encode("utf-16-be")) == BRIEF


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"one\ntwo \xdcberblick", "line 2 is not UTF-8; save the file as UTF-8"),
        ("key = 1".encode("utf-16-le"), "UTF-16 without a byte order mark"),
        (b"\xff\xfea", "UTF-16"),
    ],
)
def test_other_text_is_refused_with_the_cause(data: bytes, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        text.decode_text_file(data)


@pytest.mark.parametrize(
    ("parse", "written", "fault"),
    [
        (text.parse_json, "", "it is empty"),
        (text.parse_json, '{\n  "a": 1,\n}', "line 2: remove the comma before }"),
        (text.parse_json, '["cut', "line 1: Unterminated string starting at column 2"),
        (text.parse_json, "[1, 2,]", "line 1: remove the comma before ]"),
        (text.parse_json, '{"a": "x",\n b: 1}', "line 2: "),
        (text.parse_json, '{"a": {"b": 1, "b": 2}}', "the field 'b' is there twice"),
        (text.parse_json, "[" * 100_000, ("it is nested too deeply", "line 1: ")),  # that depends on the stack's size
        (text.parse_json, DIGITS, "a number has too many digits"),
        (text.parse_toml, "[a]\n[a]", "line 2: the table is there twice; move these keys into the first one"),
        (text.parse_toml, "a = 1\na = 2", "line 2: the key is there twice"),
        (text.parse_toml, "a = 1\na = 2\n", "line 2: the key is there twice"),
        (text.parse_toml, "\nnode = n1", "line 2: this is no value; text needs quotes"),
        (text.parse_toml, r'a = "C:\Users"', "line 1: double each backslash"),
        (text.parse_toml, r'a = "C:\keys"', "line 1: double each backslash"),
        (text.parse_toml, "a = " + "[" * 100_000, "it is nested too deeply"),
        (text.parse_toml, "a = " + DIGITS, "a number has too many digits"),
    ],
    ids=range(16),
)
def test_a_fault_names_its_line_and_cause(parse: Callable[[str], Any], written: str, fault) -> None:
    with pytest.raises(ValueError) as found:
        parse(written)
    assert str(found.value).startswith(fault)


def test_a_fault_in_an_option_names_the_file(tmp_path: Path) -> None:
    file = tmp_path / "inputs.json"
    file.write_text('{"a": 1,}')
    with pytest.raises(click.BadParameter, match=rf"--inputs: {file}: line 1: remove the comma"):
        read_json_object(f"@{file}", "--inputs")
    with pytest.raises(click.BadParameter, match=r"absent: No such file or directory$"):
        read_json_object("@absent", "--inputs")
