"""docs/openapi.yaml describes exactly the served routes, and the packaged copy is up to date."""

import json
import re
from collections.abc import Iterator
from types import SimpleNamespace

import pytest
from openapi_spec_validator import validate

from cluster.cli import plugins
from cluster.http.app import build_public_app
from cluster.http.members import MemberReportCollector
from cluster.http.whoosh.tasks import STATUS
from cluster.telemetry.metrics import Metrics
from swoosh.outcome import Code
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode
from tests.http.conftest import SPEC, Caller

METHODS = {"get", "post", "head", "options"}


async def served(node: UnreplicatedNode) -> set[tuple[str, str]]:
    sockets = SimpleNamespace(send=None)
    node.plugins = [
        module.Plugin(node, MemberReportCollector(node), sockets) for module in plugins.import_plugin_modules()
    ]  # type: ignore[arg-type]
    app = build_public_app(node, Metrics(CHART))  # type: ignore[arg-type]
    found = set()
    for route in app.router.routes():
        assert route.resource is not None
        path = re.sub(r"\{(\w+):[^}]*\}", r"{\1}", route.resource.canonical)
        found.add((path, route.method.lower()))
    return found


async def test_the_description_lists_exactly_the_served_routes(node: UnreplicatedNode) -> None:
    described = {(path, method) for path, item in SPEC["paths"].items() for method in item if method in METHODS}
    # HEAD is GET without a body and needs no entry of its own (RFC 9110 §9.3.2), although the probes have one.
    routes = {(path, method) for path, method in await served(node) if method != "head" or (path, "head") in described}
    assert routes - described == set(), "served, but not in docs/openapi.yaml"
    assert described - routes == set(), "in docs/openapi.yaml, but not served"


@pytest.mark.system
def test_the_description_is_valid_openapi() -> None:
    validate(SPEC)


def members(value: object, path: str = "") -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for name, member in value.items():
            yield f"{path}/{name}", member
            yield from members(member, f"{path}/{name}")
    elif isinstance(value, list):
        for number, member in enumerate(value):
            yield from members(member, f"{path}/{number}")


def test_every_member_has_a_value() -> None:
    """An unquoted comma inside `{…}` ends a description and starts a new member without a value."""
    assert [path for path, member in members(SPEC) if member is None and "/example" not in path] == []


def test_every_refusal_code_is_listed() -> None:
    assert SPEC["components"]["schemas"]["Code"]["enum"] == [code.value for code in Code]


def test_every_order_and_every_status_of_a_task_is_listed() -> None:
    order = {"$ref": "#/components/schemas/Order"}
    takes = {path: json.dumps(item.get("post", {}).get("requestBody")) for path, item in SPEC["paths"].items()}
    orders = {path.removeprefix("/admin/") for path, body in takes.items() if json.dumps(order) in body}
    schemas = SPEC["components"]["schemas"]
    assert set(schemas["Order"]["properties"]["order"]["enum"]) == orders
    assert set(schemas["WhooshTask"]["properties"]["status"]["enum"]) == set(STATUS.values())


async def test_the_node_serves_its_description(ask: Caller) -> None:
    assert (await ask.get("/openapi.json")).body == SPEC


def test_the_description_avoids_what_makes_openapi_python_client_drop_fields() -> None:
    for name, schema in SPEC["components"]["schemas"].items():
        if "properties" in schema:
            assert [list(each) for each in schema.get("allOf", ())] != [["$ref"]], f"{name} is taken for an alias"
