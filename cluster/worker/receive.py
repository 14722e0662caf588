"""``swoosh worker receive``: an effect receiver that creates a directory for each provisioned asset.

ROOT/ledger.jsonl             every request, in order
ROOT/assets/PROJECT/ASSET/    the current assets
"""

from __future__ import annotations

import fcntl
import hmac
import os
import re
import shutil
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Literal

from aiohttp import web

from cluster.http.connections import listening
from cluster.runtime import exits
from cluster.runtime.durable import sync_names
from cluster.runtime.exits import ExitCode
from cluster.runtime.process import stop_signal
from cluster.storage import append_file
from cluster.worker.receiver import Answer, Receiver
from swoosh.hashing import digest

BODY_BYTES_MAX = 64 * 1024
FREE_BYTES_MIN = 64 << 20
"""With less free disk space than this, an asset's health is amber."""
_PLAIN = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]*")

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class FileLedger:
    """A file of lines, each on the disk before `append` returns. Only one program can have it open.

    Raises:
        OSError: the file cannot be opened or created, or another program has it open.
    """

    def __init__(self, path: Path) -> None:
        self._path, self._descriptor = path, os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        _sync(path.parent)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._path.read_bytes().split(b"\n")[:-1])  # a crash may leave half a line

    def append(self, line: bytes) -> None:
        """Add a line."""
        try:
            append_file.append_lines(self._path, line + b"\n")
        except OSError as error:
            exits.fatal(ExitCode.DISK, "write failed", path=str(self._path), error=str(error))

    def close(self) -> None:
        """Close the file and release its lock."""
        os.close(self._descriptor)


class Directories:
    """Assets as directories below a root. Changes are on the disk when a call returns."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def build(self, project: str, asset: str) -> None:
        path = self.path(project, asset)
        path.mkdir(parents=True, exist_ok=True)
        for parent in (path.parent, self._root):
            _sync(parent)

    def clear(self, project: str, asset: str) -> None:
        path = self.path(project, asset)
        if path.exists():
            shutil.rmtree(path)
            _sync(path.parent)

    def fault(self, project: str, asset: str) -> tuple[Literal["amber", "red"], str] | None:
        path = self.path(project, asset)
        if not path.is_dir():
            return "red", f"the directory of {asset} is gone"
        if shutil.disk_usage(path).free < FREE_BYTES_MIN:
            return "amber", f"the disk of {asset} is nearly full"
        return None

    def path(self, project: str, asset: str) -> Path:
        """The directory of an asset. A name with special characters, such as ``..`` or ``a/b``, is replaced by its
        hash.
        """
        return self._root / _plain(project) / _plain(asset)


def _sync(directory: Path) -> None:
    try:
        sync_names(directory)
    except OSError as error:
        exits.fatal(ExitCode.DISK, "sync failed", path=str(directory), error=str(error))


def _plain(name: str) -> str:
    return name if _PLAIN.fullmatch(name) else digest("name", name).replace("sha256-", "@")


def receiver_app(receiver: Receiver, token: str = "") -> web.Application:
    """The receiver's protocol over HTTP. If a token is given, every request needs it."""

    @web.middleware
    async def guarded(request: web.Request, handler: Handler) -> web.StreamResponse:
        given = request.headers.get("Authorization", "")
        if token and not hmac.compare_digest(given.encode(errors="replace"), f"Bearer {token}".encode()):
            return web.json_response({"error": "a bearer token is needed"}, status=401)
        return await handler(request)

    async def post_effect(request: web.Request) -> web.Response:
        return _reply(receiver.effect(await request.read()))

    async def get_capacity(_: web.Request) -> web.Response:
        return _reply(receiver.capacity())

    async def get_health(request: web.Request) -> web.Response:
        return _reply(receiver.health(request.match_info["project"]))

    app = web.Application(middlewares=[guarded], client_max_size=BODY_BYTES_MAX)
    app.router.add_post("/effects", post_effect)
    app.router.add_get("/capacity", get_capacity)
    app.router.add_get("/health/{project}", get_health)
    return app


async def serve(root: Path, host: str, port: int, *, units: int, token: str, say: Callable[[str], None]) -> None:
    """Serve until SIGTERM or SIGINT.

    Raises:
        OSError: the root or the port cannot be used.
        ValueError: the ledger is damaged.
    """
    assets = root / "assets"
    assets.mkdir(parents=True, exist_ok=True)
    ledger = FileLedger(root / "ledger.jsonl")
    app = receiver_app(Receiver(ledger, Directories(assets), units), token)
    stopped = stop_signal()
    try:
        async with listening(app, host, port):
            say(f"receiving on {host}:{port}, {units} units below {root}")
            await stopped
    finally:
        ledger.close()


def _reply(answer: Answer) -> web.Response:
    return web.json_response(answer.document, status=answer.status)
