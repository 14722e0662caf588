"""Lists the fields of a generated schema for the reference, and generates the page of types."""

from collections.abc import Iterator

from docs.generate.markdown import anchor, escape_plain_text, format_code_list, link_manual_paths, render_page
from docs.generate.schemas import REFERENCE_PREFIX, Schema, build_schemas

_INTRODUCTION = """\
# Types of the state and of inputs

This page describes the `projection` that `GET /state` returns, and the objects inside [the inputs of
transitions](statechart.md). The names are those of [the API description](../openapi.yaml). A range in brackets limits
the length of a text or a list, or the value of a number. Later releases may add fields to the state.
"""


def render_types_page() -> str:
    schemas = build_schemas()
    parts = [_INTRODUCTION]
    state = sorted(name for name in schemas if name.endswith("State") or name == "Identity")
    for name in ("Regions", *state, *sorted(name for name in schemas if name.endswith("Input"))):
        parts += [f"## {name}\n", format_description(schemas[name]) + "\n", *render_fields(schemas[name]), ""]
    return render_page(*parts)


def render_fields(schema: Schema) -> Iterator[str]:
    """List each field with its type and description."""
    for name, field in schema["properties"].items():
        optional = "" if name in schema.get("required", ()) else ", optional"
        yield f"- `{name}` {_describe_type(field)}{optional}: {format_description(field)}"


def format_description(schema: Schema) -> str:
    return link_manual_paths(escape_plain_text(schema["description"]))


def _describe_type(schema: Schema) -> str:
    match schema:
        case {"$ref": str(reference)}:
            name = reference.removeprefix(REFERENCE_PREFIX)
            return f"[{name}](types.md#{anchor(name)})"
        case {"enum": values}:
            return f"one of {format_code_list(values)}"
        case {"anyOf": alternatives}:
            return " or ".join(map(_describe_type, alternatives))
        case {"type": list(kinds)}:
            return " or ".join(_describe_type(schema | {"type": each}) for each in kinds)
        case {"type": "string"}:
            return "text" + _describe_range(schema, "minLength", "maxLength")
        case {"type": "integer"}:
            return "integer" + _describe_range(schema, "minimum", "maximum")
        case {"type": "array", "items": items}:
            return f"list{_describe_range(schema, 'minItems', 'maxItems')} of {_describe_type(items)}"
        case {"type": "object", "additionalProperties": dict(values)}:
            return f"map{_describe_range(schema, 'minProperties', 'maxProperties')} of {_describe_type(values)}"
        case _:
            return str(schema.get("type", "JSON"))


def _describe_range(schema: Schema, low: str, high: str) -> str:
    if high in schema:
        return f" ({schema.get(low, 0)}–{schema[high]})"
    return f" (at least {schema[low]})" if low in schema else ""
