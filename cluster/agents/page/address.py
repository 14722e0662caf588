"""The port and the token of the page server. Both are stored, so that an open tab goes on after a restart.

Whoever has the token can act as the user. Its file is in ``.git/swoosh``, which only the user can read and which
sandboxes hide. It must never reach a log, a command line or the environment of an agent.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from cluster.agents.home import Home
from cluster.runtime.randomness import SystemEntropy
from cluster.security.secret_files import write_private
from swoosh.hashing import digest_hex

HOST = "127.0.0.1"
PORTS = range(17_000, 19_000)
"""Apart from the ports of nodes and workspaces, and from those that the system gives to outgoing connections."""
TOKEN_BYTES = 24


def token_file(home: Home) -> Path:
    """Deleting this file makes the token invalid at once."""
    return home.folder / "page-token"


def token_of(home: Home) -> str:
    """The stored token. If there is none, a new one is made.

    Raises:
        OSError: it cannot be read or stored.
    """
    path = token_file(home)
    with suppress(FileNotFoundError):
        if len(token := path.read_text("ascii", "ignore").strip()) >= 2 * TOKEN_BYTES:
            return token
        path.unlink()  # a power failure has cut it short
    write_private(path, (token := SystemEntropy().token(TOKEN_BYTES).hex()).encode())
    return token


def stored_port(home: Home) -> int | None:
    """The port on which the page server listens, or did last. None before its first start."""
    with suppress(OSError, ValueError):
        if 0 < (port := int(_port_file(home).read_text())) < 1 << 16:
            return port
    return None


def store_port(home: Home, port: int) -> None:
    """Record the port for the next start and for `swoosh open`."""
    _port_file(home).write_text(f"{port}\n")


def usual_ports(home: Home) -> list[int]:
    """All of ``PORTS``, beginning at one that depends on the repository, so that two rarely want the same."""
    first = int(digest_hex("folder", bytes(home.folder))[:8], 16) % len(PORTS)
    return [*PORTS[first:], *PORTS[:first]]


def page_url(port: int, token: str | None = None, route: str | None = None) -> str:
    """The address of the page. Browsers do not send the fragment, so the token appears in no request line.

    ``route`` is a place on the page, such as ``/atlas/tasks/parser``.
    """
    url = f"http://{HOST}:{port}/"
    if token is None:
        return url
    return f"{url}#token={token}" + (f"&to={quote(route)}" if route else "")


def _port_file(home: Home) -> Path:
    return home.folder / "page-port"
