"""Loads the statecharts that are packaged with this build."""

from __future__ import annotations

from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

import yaml

from swoosh.chart import Chart, build_chart, load_chart
from swoosh.errors import ChartError


def packaged_chart() -> Chart:
    """Load the current statechart of this build, together with all released statecharts.

    The current statechart is in the package, or at the top of the repository when SWOOSH runs from its source tree.

    Raises:
        ChartError: a file is not a valid chart.
        OSError: a file is missing, so the installation is broken.
    """
    package = files("swoosh")
    own, source = package / "statechart.yaml", Path(__file__).parents[2] / "statechart.yaml"
    chart = load_chart((own if own.is_file() else source).read_text("utf-8"))
    released = (_load_released_chart(file.read_text("utf-8")) for file in (package / "charts").iterdir())
    others = sorted((each for each in released if each.hash != chart.hash), key=lambda each: int(each.version))
    return chart._replace(others=tuple(reversed(others)))


@cache
def _load_released_chart(text: str) -> Chart:
    """Load a released statechart straight from the parser's events, in a third of the time of ``load_chart``.

    Every start of a node loads all of them. They never change, and a test shows that both ways give the same.
    """
    open_collections: list[list[Any]] = [[]]
    try:
        for event in iter(yaml.CSafeLoader(text).get_event, None):
            if isinstance(event, yaml.ScalarEvent):
                open_collections[-1].append(event.value if event.style else _read_plain_scalar(event.value))
            elif isinstance(event, yaml.CollectionStartEvent):
                open_collections.append([])
            elif isinstance(event, yaml.CollectionEndEvent):
                items = open_collections.pop()
                is_mapping = isinstance(event, yaml.MappingEndEvent)
                open_collections[-1].append(dict(zip(items[::2], items[1::2], strict=True)) if is_mapping else items)
        [[document]] = open_collections
    except (yaml.YAMLError, ValueError) as error:
        raise ChartError(f"a released statechart is damaged; install SWOOSH again: {error}") from None
    return build_chart(document)


@cache
def _read_plain_scalar(text: str) -> object:
    """Return the number, boolean, null or string that YAML means by a value without quotes."""
    resolvers = yaml.CSafeLoader.yaml_implicit_resolvers.get(text[:1], ())
    return yaml.load(text, yaml.CSafeLoader) if any(pattern.match(text) for _, pattern in resolvers) else text
