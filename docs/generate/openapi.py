"""Completes docs/openapi.yaml with the generated schemas, and converts it to the JSON that nodes serve."""

import json
import re
from functools import partial
from typing import Any

import yaml

from docs.generate.paths import DOCS
from docs.generate.schemas import Schema, build_schemas

_MARKER = "    # --- `make docs` generates all that follows from the nodes' types. Do not edit it. ---\n"


def render_openapi_yaml() -> str:
    """Return the part of the description that is written by hand, followed by the generated schemas."""
    written = (DOCS / "openapi.yaml").read_text(encoding="utf-8").partition(_MARKER)[0]
    if twice := build_schemas().keys() & re.findall(
        r"^    (\w+):$", written.partition("\n  schemas:")[2], re.MULTILINE
    ):
        raise ValueError(f"docs/openapi.yaml has schemas whose names are generated too: {sorted(twice)}")
    return written + _MARKER + "\n".join(_render_schema(*each) for each in build_schemas().items())


def _render_schema(name: str, schema: Schema) -> str:
    """Write one line for each keyword, field or alternative."""
    lines = [f"    {name}:"]
    encode = partial(json.dumps, ensure_ascii=False)
    for keyword, value in schema.items():
        if keyword == "properties" and value:
            lines += [
                f"      {keyword}:",
                *(f"        {encode(field)}: {encode(each)}" for field, each in value.items()),
            ]
        elif keyword == "oneOf":
            lines += [f"      {keyword}:", *(f"        - {encode(each)}" for each in value)]
        else:
            lines.append(f"      {keyword}: {encode(value)}")
    return "\n".join(lines) + "\n"


def parse_openapi(text: str) -> dict[str, Any]:
    return dict(yaml.CSafeLoader(text).get_single_data())


def read_openapi() -> dict[str, Any]:
    return parse_openapi((DOCS / "openapi.yaml").read_text(encoding="utf-8"))


def render_openapi_json(api: dict[str, Any]) -> str:
    return json.dumps(api, indent=1, ensure_ascii=False) + "\n"
