"""Serves the files of the page, the same that a node serves. They hold nothing of the project, and need no token."""

from __future__ import annotations

from http import HTTPStatus
from importlib.resources import files

from aiohttp import web

from cluster.agents.page.responses import PageError
from cluster.agents.policy.views.page_files import HEADERS, MEDIA

routes = web.RouteTableDef()

_FOLDER = files("cluster") / "http" / "static"


@routes.get("/")
@routes.get(r"/page/{name:[A-Za-z0-9_-]{1,100}\.[a-z]{1,10}}")
async def get_file(request: web.Request) -> web.Response:
    """The page, or one of its scripts, styles and pictures."""
    name = request.match_info.get("name", "index.html")
    file, media = _FOLDER / name, MEDIA.get(name.rpartition(".")[2])
    if media is None or not file.is_file():
        raise PageError(HTTPStatus.NOT_FOUND, f"The page has no file {name}.")
    return web.Response(body=file.read_bytes(), content_type=media, charset="utf-8", headers=HEADERS)
