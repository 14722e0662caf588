"""Serves the page's static files, the same ones that a node serves. They contain no project data, and need no token."""

from http import HTTPStatus
from importlib.resources import files

from aiohttp import web

from cluster.agents.page.responses import PageError
from cluster.agents.policy.views.page_files import MEDIA_TYPE_BY_EXTENSION, PAGE_FILE_HEADERS

routes = web.RouteTableDef()

_STATIC_FOLDER = files("cluster") / "http" / "static"


@routes.get("/")
@routes.get(r"/page/{name:[A-Za-z0-9_-]{1,100}\.[a-z]{1,10}}")
async def get_static_file(request: web.Request) -> web.Response:
    """Respond with the page, or with one of its scripts, styles and images."""
    name = request.match_info.get("name", "index.html")
    file = _STATIC_FOLDER / name
    media = MEDIA_TYPE_BY_EXTENSION.get(name.rpartition(".")[2])
    if media is None or not file.is_file():
        raise PageError(HTTPStatus.NOT_FOUND, f"The page has no file {name}.")
    return web.Response(body=file.read_bytes(), content_type=media, charset="utf-8", headers=PAGE_FILE_HEADERS)
