"""Implements ``swoosh worker receive``, a provisioner that creates a directory for each provisioned asset.

* ``ROOT/ledger.jsonl`` records every request, in order.
* ``ROOT/assets/PROJECT/ASSET/`` is the directory of a current asset.
"""

import fcntl
import hmac
import os
import re
import shutil
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Literal

from aiohttp import web

from cluster.helper.receiver import EffectReceiver, ReceiverResponse
from cluster.http.connections import serve_app_on_port
from cluster.runtime import exits
from cluster.runtime.durable import sync_directory
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists, is_dir
from cluster.runtime.process import catch_stop_signals
from cluster.storage import append_file
from swoosh.hashing import digest

MAX_BODY_BYTES = 64 * 1024
MIN_FREE_DISK_BYTES = 64 << 20
"""Sets the free disk space below which the receiver reports an asset's health as amber."""
_SAFE_NAME_PATTERN = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]*")

RequestHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class FileRequestLedger:
    """Stores the provisioner's ledger as lines in a file.

    Each line is on disk before `append` returns. A lock ensures that only one program has the file open.

    Raises:
        OSError: The file cannot be opened or created, or another program has it open.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        _sync_directory_or_exit(path.parent)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._path.read_bytes().split(b"\n")[:-1])  # a crash may leave half a line

    def append(self, line: bytes) -> None:
        """Append ``line`` durably to the ledger file. A disk error ends the process."""
        try:
            append_file.append_lines(self._path, line + b"\n")
        except OSError as error:
            exits.exit_fatally(ExitCode.DISK, "write failed", path=str(self._path), error=str(error))

    def close(self) -> None:
        """Close the file and release its lock."""
        os.close(self._descriptor)


class DirectoryAssetStore:
    """Stores assets as directories below a root. Changes are on disk when a call returns."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def create_asset(self, project: str, asset: str) -> None:
        path = self.get_asset_path(project, asset)
        path.mkdir(parents=True, exist_ok=True)
        for parent in (path.parent, self._root):
            _sync_directory_or_exit(parent)

    def clear(self, project: str, asset: str) -> None:
        path = self.get_asset_path(project, asset)
        if exists(path):
            shutil.rmtree(path)
            _sync_directory_or_exit(path.parent)

    def find_asset_problem(self, project: str, asset: str) -> tuple[Literal["amber", "red"], str] | None:
        path = self.get_asset_path(project, asset)
        if not is_dir(path):
            return "red", f"the directory of {asset} is gone"
        if shutil.disk_usage(path).free < MIN_FREE_DISK_BYTES:
            return "amber", f"the disk of {asset} is nearly full"
        return None

    def get_asset_path(self, project: str, asset: str) -> Path:
        """Return the directory of an asset.

        A name with special characters, such as ``..`` or ``a/b``, is replaced by its hash.
        """
        return self._root / _to_safe_file_name(project) / _to_safe_file_name(asset)


def _sync_directory_or_exit(directory: Path) -> None:
    try:
        sync_directory(directory)
    except OSError as error:
        exits.exit_fatally(ExitCode.DISK, "sync failed", path=str(directory), error=str(error))


def _to_safe_file_name(name: str) -> str:
    return name if _SAFE_NAME_PATTERN.fullmatch(name) else digest("name", name).replace("sha256-", "@")


def build_receiver_app(receiver: EffectReceiver, token: str = "") -> web.Application:
    """Build the HTTP application with the provisioner's routes.

    If ``token`` is not empty, every request must send it as a bearer token.
    """

    @web.middleware
    async def guarded(request: web.Request, handler: RequestHandler) -> web.StreamResponse:
        given = request.headers.get("Authorization", "")
        if token and not hmac.compare_digest(given.encode(errors="replace"), f"Bearer {token}".encode()):
            return web.json_response({"error": "a bearer token is needed"}, status=401)
        return await handler(request)

    async def post_effect(request: web.Request) -> web.Response:
        return _to_json_response(receiver.handle_effect_request(await request.read()))

    async def get_capacity(_: web.Request) -> web.Response:
        return _to_json_response(receiver.report_capacity())

    async def get_health(request: web.Request) -> web.Response:
        return _to_json_response(receiver.report_health(request.match_info["project"]))

    app = web.Application(middlewares=[guarded], client_max_size=MAX_BODY_BYTES)
    app.router.add_post("/effects", post_effect)
    app.router.add_get("/capacity", get_capacity)
    app.router.add_get("/health/{project}", get_health)
    return app


async def serve_receiver(
    root: Path, host: str, port: int, *, units: int, token: str, say: Callable[[str], None]
) -> None:
    """Run a provisioner that stores its ledger and assets below ``root``, until SIGTERM or SIGINT arrives.

    Raises:
        OSError: The root directory or the port cannot be used.
        ValueError: The ledger is damaged.
    """
    assets = root / "assets"
    assets.mkdir(parents=True, exist_ok=True)
    ledger = FileRequestLedger(root / "ledger.jsonl")
    app = build_receiver_app(EffectReceiver(ledger, DirectoryAssetStore(assets), units), token)
    stopped = catch_stop_signals()
    try:
        async with serve_app_on_port(app, host, port):
            say(f"receiving on {host}:{port}, {units} units below {root}")
            await stopped
    finally:
        ledger.close()


def _to_json_response(answer: ReceiverResponse) -> web.Response:
    return web.json_response(answer.document, status=answer.status)
