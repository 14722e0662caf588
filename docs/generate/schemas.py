"""Generates the JSON Schemas of inputs, regions and facts, from the types that the nodes use.

A field's description is the docstring below it. A default is named there too, because generators of clients take a
field with the keyword `default` for one that is always present.
"""

import re
import typing
from functools import cache
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any

import msgspec
import yaml

import swoosh.all_rules  # noqa: F401  (registers what the chart names)
from cluster.config import packaged_chart
from docs.generate.docstrings import read_description, read_field_descriptions, read_summary
from swoosh import facts, limits
from swoosh.catalog import INPUTS
from swoosh.chart import Chart, Transition
from swoosh.inputs import Inputs
from swoosh.merkle import MerkleMap
from swoosh.reports import REPORT_INPUT, StepReport
from swoosh.state import ClusterRegions, Identity, ProjectRegions, derive_control_flags
from swoosh.subjects import SEEN_INPUT, Mark

Schema = dict[str, Any]
REFERENCE_PREFIX = "#/components/schemas/"
_REPORT_DESCRIPTION = (
    "The whole text, if the other inputs have only its beginning, and the artifacts. It may have "
    f"{limits.REPORT_BYTES_MAX} bytes as canonical JSON. It is stored beside the state, "
    "and `GET /reports/{seq}` returns it."
)
_SEEN_DESCRIPTION = (
    "The mark that `GET /board/excerpt` gave when you read the {subject}. The step is refused if that has changed "
    "since. Without a mark, the step acts on the present state."
)
_EXAMPLES = Path(__file__).with_name("example_inputs.yaml")
_SCALAR_TYPES = {str: "string", int: "integer", bool: "boolean", NoneType: "null"}
_LENGTH_KEYWORDS = {"string": "Length", "array": "Items", "object": "Properties"}


@cache
def build_schemas() -> dict[str, Schema]:
    """Return all schemas by name. `Step`, `Regions` and `Observation` lead to the others.

    Raises:
        ValueError: a field has no docstring, or a transition has no valid example.
    """
    builder = _SchemaBuilder()
    chart = packaged_chart()
    builder.add_steps(chart)
    builder.add_regions(chart)
    builder.add_facts()
    if builder.problems:
        raise ValueError("\n".join(dict.fromkeys(builder.problems)))
    return builder.schemas


def to_pascal_case(name: str) -> str:
    return name.title().replace("_", "")


class _SchemaBuilder:
    def __init__(self) -> None:
        self.schemas: dict[str, Schema] = {}
        self.problems: list[str] = []
        self._types: dict[str, type] = {}

    def add_steps(self, chart: Chart) -> None:
        examples = yaml.safe_load(_EXAMPLES.read_text(encoding="utf-8"))
        steps = [self._add_step(each, examples.get(each.name), chart) for each in chart.iter_transitions()]
        self._add("Step", {"description": "A transition with its inputs", "oneOf": steps})

    def _add_step(self, transition: Transition, example: object, chart: Chart) -> Schema:
        kind = INPUTS[transition.inputs]
        name = to_pascal_case(transition.name)
        try:
            msgspec.convert(example, kind)
        except msgspec.ValidationError as error:
            self.problems.append(f"give {transition.name} a valid example in {_EXAMPLES}: {error}")
        inputs = self._describe_struct(kind) | {"examples": [example]}
        if transition.takes_report:
            inputs["properties"][REPORT_INPUT] = self._describe(StepReport) | {"description": _REPORT_DESCRIPTION}
        if transition.about:
            description = _SEEN_DESCRIPTION.format(subject=transition.about)
            inputs["properties"][SEEN_INPUT] = self._describe(Mark) | {"description": description}
        notes = [transition.why, f"It is signed by the role {' or '.join(transition.by)}."]
        if transition.window:
            notes.append(f"It needs an open `{transition.window}` window.")
        if transition.name in chart.cluster.transitions:
            notes.append("Its project is `@cluster`.")
        reference = self._add(f"{name}Inputs", inputs)
        is_required = "required" in inputs
        properties = {
            "transition": {"type": "string", "enum": [transition.name, *transition.aliases]},
            "inputs": reference if is_required else {"anyOf": [reference, {"type": "null"}]},
        }
        required_inputs = ["inputs"] if is_required else []
        step = {"description": " ".join(notes), "type": "object", "required": ["transition", *required_inputs]}
        return self._add(f"{name}Step", step | {"properties": properties})

    def add_regions(self, chart: Chart) -> None:
        regions: dict[str, Schema] = {}
        for kind, statechart in ((ProjectRegions, chart.project), (ClusterRegions, chart.cluster)):
            for name, schema in self._describe_struct(kind)["properties"].items():
                regions.setdefault(name, schema)
                if region := statechart.regions.get(name.lower()):
                    fields = self.schemas[schema["$ref"].removeprefix(REFERENCE_PREFIX)]["properties"]
                    fields["Phase"]["enum"] = list(region.phases)
        flags = {name: {"type": "boolean"} for name in derive_control_flags(ProjectRegions())}
        regions["Control"] = {"description": read_summary(derive_control_flags), "type": "object", "properties": flags}
        description = (
            "The regions of a project, or of `@cluster`. A response has those that were asked for and are in use"
        )
        self._add("Regions", {"description": description, "type": "object", "properties": regions})

    def add_facts(self) -> None:
        kinds = []
        for kind, body in facts.ALL_KINDS.items():
            name = to_pascal_case(kind)
            reference = self._add(f"{name}FactBody", self._describe_struct(body))
            properties = {"kind": {"type": "string", "enum": [kind]}, "body": reference}
            kinds.append(
                self._add(f"{name}Fact", {"type": "object", "required": [*properties], "properties": properties})
            )
        self._add(
            "Observation", {"description": "A kind of fact with its body, which explains the subject", "oneOf": kinds}
        )
        envelope = self._describe_struct(facts.SubmittedFact)
        envelope["properties"]["kind"] = {
            "description": envelope["properties"]["kind"]["description"],
            "enum": [*facts.ALL_KINDS],
        }
        envelope["properties"]["body"] = {"description": envelope["properties"]["body"]["description"]}
        # Nested for the same reason as in `Proposal` of docs/openapi.yaml.
        self._add("Fact", envelope | {"allOf": [{"allOf": [{"$ref": f"{REFERENCE_PREFIX}Observation"}]}]})

    def _add(self, name: str, schema: Schema) -> Schema:
        self.schemas[name] = schema
        return {"$ref": REFERENCE_PREFIX + name}

    def _describe_struct(self, kind: type[msgspec.Struct]) -> Schema:
        """Describe what callers send, or a part of the state. The latter has all its fields, and may get new ones."""
        is_sent = kind.__struct_config__.forbid_unknown_fields
        descriptions = read_field_descriptions(kind)
        hints = typing.get_type_hints(kind, include_extras=True)
        required = []
        properties = {}
        for field in msgspec.structs.fields(kind):
            if not (description := descriptions.get(field.name, "").replace("``", "`")):
                self.problems.append(
                    f"write a docstring below the field {field.name} of {kind.__module__}.{kind.__name__}"
                )
            if field.required or not (is_sent or msgspec.UnsetType in typing.get_args(hints[field.name])):
                required.append(field.encode_name)
            elif isinstance(field.default, int | str) and field.default:
                description += f" The default is `{msgspec.json.encode(field.default).decode()}`."
            properties[field.encode_name] = self._describe(hints[field.name]) | {"description": description}
        description = read_description(kind) if is_sent else read_summary(kind)
        schema: Schema = {
            "description": re.sub(r"Brief §\d+ \w+[.:] | \(Brief §[^)]+\)", "", description),
            "type": "object",
        }
        schema |= {"required": required} if required else {}
        return schema | {"properties": properties} | ({"additionalProperties": False} if is_sent else {})

    def _describe(self, kind: Any) -> Schema:
        origin = typing.get_origin(kind)
        arguments = typing.get_args(kind)
        if origin is Annotated:
            return _add_bounds(self._describe(arguments[0]), arguments[1])
        if origin is tuple:
            return {"type": "array", "items": self._describe(arguments[0])}
        if origin in (dict, MerkleMap):
            return {"type": "object", "additionalProperties": self._describe(arguments[-1]) or True}
        if origin in (UnionType, typing.Union):
            first, *others = (self._describe(each) for each in arguments if each is not msgspec.UnsetType)
            if "type" in first and others == [{"type": "null"}]:
                return first | {"type": [first["type"], "null"]}
            return {"anyOf": [first, *others]} if others else first
        if kind is Any:
            return {}
        return {"type": _SCALAR_TYPES[kind]} if kind in _SCALAR_TYPES else self._refer_to_struct(kind)

    def _refer_to_struct(self, kind: type[msgspec.Struct]) -> Schema:
        if issubclass(kind, Inputs):
            suffix = "Input"
        elif kind is Identity:
            suffix = ""  # `Identity` is released
        else:
            suffix = "State"
        name = re.sub(r"^_|(Input|Region)$", "", kind.__name__) + suffix
        if self._types.setdefault(name, kind) is not kind:
            self.problems.append(f"{kind} and {self._types[name]} would have the same name in the API; rename one")
        return self._add(name, self.schemas.get(name) or self._describe_struct(kind))


def _add_bounds(schema: Schema, bounds: msgspec.Meta) -> Schema:
    length = _LENGTH_KEYWORDS.get(schema["type"])
    found = {
        "minimum": bounds.ge,
        "maximum": bounds.le,
        f"min{length}": bounds.min_length,
        f"max{length}": bounds.max_length,
    }
    return schema | {keyword: value for keyword, value in found.items() if value is not None}
