"""The page for browsers, `GET /` and its files, and the manual as text for agents: `/llms.txt` lists its pages.

The page shows what the other routes answer and changes nothing. The files in static/ are served as they are.
"""

from __future__ import annotations

from importlib.resources import files
from pathlib import Path

from aiohttp import web

from cluster.agents.policy.views import page_files
from cluster.agents.policy.views.page_files import HEADERS
from cluster.http import responses
from swoosh.outcome import Code

routes = web.RouteTableDef()

FOLDER = files("cluster.http").joinpath("static")
MEDIA = page_files.MEDIA | {"md": "text/markdown", "txt": "text/plain"}
FILES = {f"/page/{file.name}": file.read_bytes() for file in FOLDER.iterdir() if file.name != "index.html"}
INDEX = FOLDER.joinpath("index.html").read_bytes()
_PLACES = (Path(__file__).parent / "manual", *Path(__file__).parents)
_MANUALS = [place for place in _PLACES if (place / "llms.txt").exists()][:1]
"""In the package, or at the top of the repository when the source tree itself runs. Nodes run without docs, too."""
DOCS = {
    f"/{path.relative_to(manual).as_posix()}": path.read_bytes()
    for manual in _MANUALS
    for path in (manual / "llms.txt", *(manual / "docs").rglob("*.md"))
}
PATHS = frozenset({"/", *FILES, *DOCS})


@routes.get("/")
async def get_index(request: web.Request) -> web.Response:
    """The page for browsers. A client that does not accept HTML gets a 404."""
    if MEDIA["html"] not in request.headers.get("Accept", ""):
        return responses.refuse(Code.NOT_FOUND, "nothing is served at /")
    return responses.file(INDEX, MEDIA["html"], HEADERS | {"Vary": "Accept"})


@routes.get("/page/{name}")
@routes.get("/llms.txt")
@routes.get("/docs/{page}")
@routes.get("/docs/{folder}/{page}")
async def get_file(request: web.Request) -> web.Response:
    """A script, style or picture of the page, or a page of the docs."""
    data = FILES.get(request.path) or DOCS.get(request.path)
    if data is None:
        return responses.refuse(Code.NOT_FOUND, f"nothing is served at {request.path[:200]}")
    return responses.file(data, MEDIA[request.path.rpartition(".")[2]], HEADERS)
