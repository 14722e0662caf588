"""The functions and files that the architecture page names exist, and its command works."""

import re
from functools import reduce
from importlib import import_module
from types import ModuleType
from typing import Any

import pytest

from tests.docs.pages import blocks
from tests.helpers.common.source_tree import ROOT
from tests.helpers.node.terminal import swoosh

PAGE = (ROOT / "docs/architecture.md").read_text(encoding="utf-8")
NAMED = re.findall(r"`((?:swoosh|cluster)(?:\.\w+)+)`", PAGE)


@pytest.mark.parametrize("name", NAMED)
def test_a_named_function_exists(name: str) -> None:
    assert callable(found(name))


def test_the_named_files_and_folders_exist() -> None:
    paths = re.findall(r"`([\w/]+(?:/|/\w+\.py))`", PAGE)
    assert paths
    assert not [path for path in paths if not (ROOT / path).exists() and not (ROOT / "cluster/agents" / path).exists()]


def test_the_command_shows_the_guards_of_a_transition() -> None:
    [command] = blocks("architecture.md", "sh")
    result = swoosh(*command.split()[1:])
    assert result.exit_code == 0 and "judged_by_another" in result.output


def found(name: str) -> Any:
    """The object with this dotted name: first modules, then attributes."""

    def step(held: Any, part: str) -> Any:
        if isinstance(held, ModuleType) and not hasattr(held, part):
            return import_module(f"{held.__name__}.{part}")
        return getattr(held, part)

    first, *parts = name.split(".")
    return reduce(step, parts, import_module(first))
