"""Refuses or warns about unknown query parameters.

Without this check, a request that misspells `project` would get the data of the project `default`.

SWOOSH's own routes refuse a parameter that no route has. An unknown parameter is instead ignored, and named in the
header `Warning`, in these cases: another route has the parameter, the requested route has no parameters, or the route
is a probe or one of WHOOSH's, whose callers may add their own parameters. Names that begin with an underscore are
ignored silently, since clients add them to bypass caches. A POST with `dry_run` to a route without dry runs is always
refused, so that it is not carried out by mistake.
"""

import json
from functools import cache
from importlib.resources import files
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import access
from cluster.http.request import get_request_context
from swoosh.errors import Malformed

OPENAPI_FILE = files("cluster.http").joinpath("openapi.json")
"""This file describes all routes."""


def refuse_or_warn_of_unknown_parameter(request: web.Request, *, lenient: bool) -> None:
    """Find the first query parameter that the route does not have, and refuse the request or record a warning.

    Raises:
        Malformed: No route has the parameter and `lenient` is false, or the request asks for a dry run that the route
            does not support.
    """
    resource = request.match_info.route.resource
    known = _load_parameter_names_by_path().get(resource.canonical if resource else "")
    if known is None or known.issuperset(request.query):
        return
    if request.method == "POST" and "dry_run" not in known and request.query.get("dry_run", "false") != "false":
        raise Malformed("there is no dry run of this request, so nothing was done; leave out dry_run to do it")
    unknown = next((name for name in request.query if name not in known and not name.startswith("_")), None)
    if unknown is None:
        return
    reason = f"there is no query parameter {unknown[:40]!r} here; known: {', '.join(sorted(known)) or 'none'}"
    everywhere = {name for names in _load_parameter_names_by_path().values() for name in names}
    if known and unknown not in everywhere and not lenient and not access.is_whoosh_path(request.path):
        raise Malformed(reason)
    get_request_context(request).warning = reason


def format_warning_header(warning: str) -> str:
    """Return the value of the `Warning` header that names an ignored parameter (RFC 7234 §5.5)."""
    return f"299 - {json.dumps(warning)}"


@cache
def _load_parameter_names_by_path() -> dict[str, frozenset[str]]:
    """Load the query parameters of each path from the OpenAPI description."""
    described = msgspec.json.decode(OPENAPI_FILE.read_bytes())
    shared = described["components"]["parameters"]

    def names(item: dict[str, Any]) -> frozenset[str]:
        listed = [each for method in item.values() for each in method.get("parameters", ())]
        every = [shared[each["$ref"].rpartition("/")[2]] if "$ref" in each else each for each in listed]
        return frozenset(each["name"] for each in every if each["in"] == "query")

    return {path: names(item) for path, item in described["paths"].items()}
