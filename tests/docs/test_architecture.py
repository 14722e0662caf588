"""The functions that the architecture page names exist."""

import re
from functools import reduce
from importlib import import_module
from types import ModuleType
from typing import Any

import pytest

from tests.helpers.source_tree import ROOT

PAGE = (ROOT / "docs/architecture.md").read_text(encoding="utf-8")
NAMED = re.findall(r"`((?:swoosh|cluster)(?:\.\w+)+)`", PAGE)


@pytest.mark.parametrize("name", NAMED)
def test_a_named_function_exists(name: str) -> None:
    assert callable(found(name))


def found(name: str) -> Any:
    """The object with this dotted name: first modules, then attributes."""

    def step(held: Any, part: str) -> Any:
        if isinstance(held, ModuleType) and not hasattr(held, part):
            return import_module(f"{held.__name__}.{part}")
        return getattr(held, part)

    first, *parts = name.split(".")
    return reduce(step, parts, import_module(first))
