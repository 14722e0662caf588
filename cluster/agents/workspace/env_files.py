"""Reads files such as ``.env``, and changes variables in a workspace's copy of one."""

import codecs
import io
import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePath
from typing import NamedTuple

from dotenv.parser import parse_stream

from cluster.agents.workspace.folders import read_file_start
from cluster.security.secret_files import write_private_file

_FILE_NAME_PATTERN = re.compile(r"\.env(?:[._-].+)?|.+\.env|\.envrc|\.flaskenv|\.dev\.vars")
_ASSIGNMENT_PATTERN = re.compile(r"(\s*(?:export\s+)?)'?(\w+)'?[ \t]*[=:][ \t]*(.*?)(\r?\n|\r|)", re.DOTALL)
_BYTE_ORDER_MARK = "\ufeff"


class _Statement(NamedTuple):
    text: str
    assignment: re.Match[str] | None
    value: str | None


def is_env_file(path: str) -> bool:
    """Return whether a file's name shows that it consists of environment variables."""
    return _FILE_NAME_PATTERN.fullmatch(PurePath(path).name) is not None


def read_env_file(file: Path) -> dict[str, str]:
    """Return the variables in a file. A value that cannot be parsed is returned as it is written."""
    return {found[2]: found[3] if value is None else value for _, found, value in _read_statements(file) if found}


def override_variables(file: Path, variables: Mapping[str, str]) -> None:
    """Give those ``variables`` that the file sets their new values, since some programs prefer it to the environment.

    Add none, because other programs refuse names that they do not know. If the file is a link, replace the link, and
    leave its target alone. A changed file is written as UTF-8.
    """
    statements = list(_read_statements(file))
    texts = [
        f"{found[1]}{found[2]}={_quote(variables[found[2]])}{found[4]}" if found and found[2] in variables else text
        for text, found, _ in statements
    ]
    if texts != [each.text for each in statements]:
        file.unlink()
        write_private_file(file, os.fsencode("".join(texts)))


def _read_statements(file: Path) -> Iterator[_Statement]:
    content = read_file_start(file)
    is_utf_16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))  # as Windows PowerShell writes it
    text = content.decode("utf-16", "replace") if is_utf_16 else os.fsdecode(content).removeprefix(_BYTE_ORDER_MARK)
    for each in parse_stream(io.StringIO(text, newline="")):
        yield _Statement(each.original.string, _ASSIGNMENT_PATTERN.fullmatch(each.original.string), each.value)


def _quote(value: str) -> str:
    """Quote a value only if a shell needs that, since `docker run --env-file` keeps the quotes."""
    if re.fullmatch(r"[\w@%+=:,./?-]*", value):
        return value
    return json.dumps(value, ensure_ascii=False) if "'" in value else f"'{value}'"
