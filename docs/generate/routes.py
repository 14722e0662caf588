"""Generates the reference of HTTP routes from docs/openapi.yaml, which tests compare with what nodes serve."""

import json
from collections.abc import Iterator, Mapping
from functools import reduce
from operator import getitem
from typing import Any

from docs.generate.markdown import link_manual_paths, render_page

_Object = Mapping[str, Any]

_UNLISTED_METHODS = ("head", "options")
"""Only the probes for load balancers have these methods, and their GET describes them."""

_INTRODUCTION = """\
# HTTP routes

This page lists the routes of a node. The schemas of all bodies and responses are in the
[OpenAPI description](../openapi.yaml), which each node serves as `/openapi.json`.
"""


def render_routes_page(api: _Object) -> str:
    """List every route under its tag, and then the parameters that several routes share."""
    parts = [_INTRODUCTION, api["info"]["description"]]
    for tag in api["tags"]:
        parts += [f"## `{tag['name']}`\n", f"{tag['description']}.\n"]
        for path, operations in api["paths"].items():
            for method, operation in operations.items():
                if method not in _UNLISTED_METHODS and tag["name"] in operation["tags"]:
                    parts += [f"### `{method.upper()} {path}`\n", *_render_operation(api, operation)]
    parts += ["## Common parameters\n", *map(_render_parameter, api["components"]["parameters"].values())]
    return render_page(*map(link_manual_paths, parts))


def _render_operation(api: _Object, operation: _Object) -> Iterator[str]:
    yield f"{operation['summary'].rstrip('.')}.\n"
    if "description" in operation:
        yield f"{operation['description'].strip()}\n"
    parameters = operation.get("parameters", [])
    yield from (_render_parameter(each) for each in parameters if "$ref" not in each)
    if common := [f"`{_resolve(api, each)['name']}`" for each in parameters if "$ref" in each]:
        yield f"- [Common parameters](#common-parameters): {', '.join(common)}"
    if fields := _list_body_fields(api, operation):
        yield f"- Body: {', '.join(fields)}"
    yield f"- Statuses: {', '.join(sorted(map(str, operation['responses'])))}\n"


def _render_parameter(parameter: _Object) -> str:
    schema = parameter.get("schema", {})
    notes = [parameter["in"]]
    if parameter.get("required"):
        notes.append("required")
    if "enum" in schema:
        notes.append(" or ".join(map(_format_value, schema["enum"])))
    if "default" in schema:
        notes.append(f"default {_format_value(schema['default'])}")
    description = " ".join(parameter.get("description", "").split())
    return f"- `{parameter['name']}` ({', '.join(notes)}): {description}".removesuffix(": ")


def _format_value(value: object) -> str:
    return f"`{value if isinstance(value, str) and value else json.dumps(value)}`"


def _list_body_fields(api: _Object, operation: _Object) -> list[str]:
    """List the top-level fields of the request's body, if that is one kind of JSON object."""
    content = _resolve(api, operation.get("requestBody", {})).get("content", {})
    schema = _resolve(api, content.get("application/json", {}).get("schema", {}))
    required = schema.get("required", [])
    return [f"`{name}` (required)" if name in required else f"`{name}`" for name in schema.get("properties", {})]


def _resolve(api: _Object, node: _Object) -> _Object:
    while "$ref" in node:
        node = reduce(getitem, node["$ref"].split("/")[1:], api)
    return node
