"""The page for browsers: who gets it, what it may load, and what it shows without a token."""

import base64
import hashlib
import re

import pytest

from cluster.http import page
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller, Serve

BROWSER = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}


async def test_browsers_get_the_page_and_programs_an_error(ask: Caller) -> None:
    shown = await ask.get("/", headers=BROWSER)
    assert shown.status == 200 and shown.headers["Content-Type"] == "text/html; charset=utf-8"
    for accept in ("*/*", "application/json"):
        told = await ask.get("/", headers={"Accept": accept})
        assert (told.status, told.body["code"]) == (404, "NOT_FOUND")


async def test_a_browser_runs_only_the_scripts_of_the_page(ask: Caller) -> None:
    [inline] = re.findall(rb"<script>(.*)</script>", page.INDEX_HTML)
    inline_hash = base64.b64encode(hashlib.sha256(inline).digest()).decode()
    for path in page.PAGE_PATHS:
        reply = await ask.get(path, headers=BROWSER)
        policy = dict(part.split(" ", 1) for part in reply.headers["Content-Security-Policy"].split("; "))
        assert policy["default-src"] == "'none'" and policy["connect-src"] == "'self'"
        assert policy["script-src"] == f"'self' 'sha256-{inline_hash}'"
        assert "unsafe" not in reply.headers["Content-Security-Policy"]
        assert reply.headers["X-Content-Type-Options"] == "nosniff"


def test_every_file_that_the_page_names_is_served() -> None:
    texts = [page.INDEX_HTML.decode(), *(data.decode() for data in page.STATIC_FILES.values())]
    named = {f"/{path}" for text in texts for path in re.findall(r'(?:href|src)="(page/[^"]+)"', text)}
    named |= {f"/page/{path}" for text in texts for path in re.findall(r'from "\./([^"]+)"', text)}
    assert named == set(page.STATIC_FILES)


def test_the_page_names_no_other_host_and_writes_no_markup() -> None:
    for name, data in page.STATIC_FILES.items():
        text = data.decode().replace("http://www.w3.org/2000/svg", "")
        assert not re.search(r"https?://|innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\b", text), name


async def test_programs_read_the_docs_as_they_are(ask: Caller) -> None:
    listed = await ask.get("/llms.txt")
    assert listed.status == 200 and "(docs/reference/facts.md)" in listed.text
    shown = await ask.get("/docs/reference/facts.md")
    assert shown.headers["Content-Type"] == "text/markdown; charset=utf-8" and "\n# Facts\n" in shown.text


async def test_the_files_that_the_author_of_a_client_needs_are_served_as_text(ask):
    for name in ("openapi.yaml", "reference/signing-vectors.json", "reference/state_hash.py"):
        reply = await ask.get(f"/docs/{name}")
        assert (reply.status, reply.headers["Content-Type"]) == (200, "text/plain; charset=utf-8"), name


async def test_an_unknown_file_gives_404(ask: Caller) -> None:
    paths = ("/docs/none.md", "/docs/generate/files.py", "/page/none.js", "/page/index.html", "/page/..%2f..%2fapp.py")
    for path in paths:
        assert (await ask.get(path)).status == 404


@pytest.mark.parametrize("path", ["/members", "/projects", "/watch?project=*"])
async def test_with_read_tokens_the_page_is_open_and_its_data_is_not(serve: Serve, path: str) -> None:
    ask = await serve(UnreplicatedNode(read_tokens=("first",)))
    assert (await ask.get("/", headers=BROWSER)).status == (await ask.get("/page/main.js")).status == 200
    assert (await ask.get(path)).status == 401


async def test_a_cold_node_serves_the_page_and_its_reason(serve: Serve) -> None:
    ask = await serve(UnreplicatedNode(has_caught_up=False, unready_reasons=["the log is being replayed"]))
    assert (await ask.get("/", headers=BROWSER)).status == 200
    told = await ask.get("/members")
    assert (told.status, told.body["status"]) == (200, "cold")
    assert told.body["summary"] == "This node is catching up: the log is being replayed"
