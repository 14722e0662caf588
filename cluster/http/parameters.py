"""Unknown query parameters: a misspelled `project` would answer for `default`.

SWOOSH's own routes refuse a parameter that no route has. Other unknown parameters are ignored and named in the header
`Warning`: those that another route has, those of routes without parameters, and those of probes and WHOOSH's routes,
whose callers may add their own. Names that begin with an underscore are ignored silently, since clients add them to
bypass caches. A POST with `dry_run` to a route without dry runs is always refused, so it is not carried out by mistake.
"""

from __future__ import annotations

import json
from functools import cache
from importlib.resources import files
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import access
from cluster.http.request import context_of
from swoosh.errors import Malformed

OPENAPI = files("cluster.http").joinpath("openapi.json")
"""The description of all routes."""


def check(request: web.Request, *, lenient: bool) -> None:
    """Look for the first parameter that the route does not have.

    Raises:
        Malformed: no route has it, and this one is not `lenient`; or this request cannot be a dry run.
    """
    resource = request.match_info.route.resource
    known = _parameters().get(resource.canonical if resource else "")
    if known is None or known.issuperset(request.query):
        return
    if request.method == "POST" and "dry_run" not in known and request.query.get("dry_run", "false") != "false":
        raise Malformed("there is no dry run of this request, so nothing was done; leave out dry_run to do it")
    unknown = next((name for name in request.query if name not in known and not name.startswith("_")), None)
    if unknown is None:
        return
    reason = f"there is no query parameter {unknown[:40]!r} here; known: {', '.join(sorted(known)) or 'none'}"
    everywhere = {name for names in _parameters().values() for name in names}
    if known and unknown not in everywhere and not lenient and not access.is_of_whoosh(request.path):
        raise Malformed(reason)
    context_of(request).warning = reason


def add_warning(request: web.Request, response: web.StreamResponse) -> None:
    """Name an ignored parameter in the answer (RFC 7234 §5.5)."""
    if warning := context_of(request).warning:
        response.headers["Warning"] = f"299 - {json.dumps(warning)}"


@cache
def _parameters() -> dict[str, frozenset[str]]:
    """{path: its query parameters}, from the description."""
    described = msgspec.json.decode(OPENAPI.read_bytes())
    shared = described["components"]["parameters"]

    def names(item: dict[str, Any]) -> frozenset[str]:
        listed = [each for method in item.values() for each in method.get("parameters", ())]
        every = [shared[each["$ref"].rpartition("/")[2]] if "$ref" in each else each for each in listed]
        return frozenset(each["name"] for each in every if each["in"] == "query")

    return {path: names(item) for path, item in described["paths"].items()}
