"""Unknown query parameters: a misspelled `project` would answer for `default`.

SWOOSH's own routes refuse a parameter that no route has. Probes and WHOOSH's routes are called by other systems, which
may add parameters of their own, so these are only named in the header `Warning`. The same goes for parameters that
another route has, and for routes without any. Names that begin with an underscore just keep caches from answering. But
nothing is done in earnest that was asked for as a dry run.
"""

from __future__ import annotations

import json
from functools import cache
from importlib.resources import files
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import access
from cluster.http.request import asked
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
    asked(request).warning = reason


def add_warning(request: web.Request, response: web.StreamResponse) -> None:
    """Name an ignored parameter in the answer (RFC 7234 §5.5)."""
    if warning := asked(request).warning:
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
