"""Serves the web page at `GET /` with its files, and the manual as text for agents.

`/llms.txt` lists the manual's pages.

The web page shows the responses of the other routes and changes nothing. The files in static/ are served as they are.
"""

from importlib.resources import files
from pathlib import Path

from aiohttp import web

from cluster.agents.policy.views import page_files
from cluster.agents.policy.views.page_files import PAGE_FILE_HEADERS
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.runtime.paths import exists
from cluster.security.permissions import Permission
from swoosh.outcome import Code

routes = web.RouteTableDef()

STATIC_FOLDER = files("cluster.http").joinpath("static")
_MANUAL_MEDIA_TYPES = {"md": "text/markdown"} | dict.fromkeys(("txt", "json", "py", "ts", "yaml"), "text/plain")
"""The manual consists of its pages, and of the text files to which they link, such as test vectors."""
MEDIA_TYPES = page_files.MEDIA_TYPE_BY_EXTENSION | _MANUAL_MEDIA_TYPES
STATIC_FILES = {
    f"/page/{file.name}": file.read_bytes() for file in STATIC_FOLDER.iterdir() if file.name != "index.html"
}
INDEX_HTML = STATIC_FOLDER.joinpath("index.html").read_bytes()
_MANUAL_SEARCH_DIRS = (Path(__file__).parent / "manual", *Path(__file__).parents)
_MANUAL_DIRS = [place for place in _MANUAL_SEARCH_DIRS if exists(place / "llms.txt")][:1]
"""Holds the folder of the manual, which is in the package, or at the top of the repository if SWOOSH runs from its
source tree.

The list is empty if there is no manual, and a node still runs in that case.
"""
MANUAL_FILES = {
    f"/{path.relative_to(manual).as_posix()}": path.read_bytes()
    for manual in _MANUAL_DIRS
    for path in (manual / "llms.txt", *manual.glob("docs/*"), *manual.glob("docs/reference/*"))
    if path.suffix[1:] in _MANUAL_MEDIA_TYPES
}
PAGE_PATHS = frozenset({"/", *STATIC_FILES, *MANUAL_FILES})


@routes.get("/")
@requires(Permission.NONE, before_catch_up=True)
async def get_index_page(request: web.Request) -> web.Response:
    """Respond with the web page. A client that does not accept HTML gets a 404."""
    if MEDIA_TYPES["html"] not in request.headers.get("Accept", ""):
        return responses.build_refusal_response(Code.NOT_FOUND, "nothing is served at /")
    return responses.build_file_response(INDEX_HTML, MEDIA_TYPES["html"], PAGE_FILE_HEADERS | {"Vary": "Accept"})


@routes.get("/page/{name}")
@routes.get("/llms.txt")
@routes.get("/docs/{page}")
@routes.get("/docs/{folder}/{page}")
@requires(Permission.NONE, before_catch_up=True)
async def get_static_file(request: web.Request) -> web.Response:
    """Respond with a script, style sheet or image of the web page, or with a page of the manual."""
    data = STATIC_FILES.get(request.path) or MANUAL_FILES.get(request.path)
    if data is None:
        return responses.build_refusal_response(Code.NOT_FOUND, f"nothing is served at {request.path[:200]}")
    return responses.build_file_response(data, MEDIA_TYPES[request.path.rpartition(".")[2]], PAGE_FILE_HEADERS)
