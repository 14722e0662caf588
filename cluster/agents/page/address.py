"""Stores the port and the token of the page server, so that an open tab keeps working after a restart.

Anyone with the token can act as the user. Its file is in ``.git/swoosh``, which only the user can read and which
sandboxes hide. The token must never reach a log, a command line or the environment of an agent.
"""

from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.randomness import SystemEntropy
from cluster.security.secret_files import write_private_file
from swoosh.hashing import compute_hex_digest

PAGE_HOST = "127.0.0.1"
PAGE_PORT_RANGE = range(17_000, 19_000)
"""Is the range of ports for the page server.

It avoids the ports of nodes and workspaces, and the ports that the system gives to outgoing connections.
"""
TOKEN_BYTES = 24


def get_page_token_path(home: RepositoryHome) -> Path:
    """Return the path of the token's file. Deleting that file invalidates the token at once."""
    return home.folder / "page-token"


def load_or_create_token(home: RepositoryHome) -> str:
    """Return the stored token, and create one if there is none.

    Raises:
        OSError: the token cannot be read or stored.
    """
    path = get_page_token_path(home)
    with suppress(FileNotFoundError):
        if len(token := path.read_text("ascii", "ignore").strip()) >= 2 * TOKEN_BYTES:
            return token
        path.unlink()  # a power failure has cut it short
    write_private_file(path, (token := SystemEntropy().generate_token_bytes(TOKEN_BYTES).hex()).encode())
    return token


def read_stored_port(home: RepositoryHome) -> int | None:
    """Return the port on which the page server listens or last listened, or None before its first start."""
    with suppress(OSError, ValueError):
        if 0 < (port := int(_get_port_file_path(home).read_text())) < 1 << 16:
            return port
    return None


def store_port(home: RepositoryHome, port: int) -> None:
    """Record the port for the next start and for `swoosh open`."""
    _get_port_file_path(home).write_text(f"{port}\n")


def list_candidate_ports(home: RepositoryHome) -> list[int]:
    """Return all ports of ``PAGE_PORT_RANGE``, in the order in which to try them.

    The first port depends on the repository's path, so that two repositories rarely want the same port.
    """
    first = int(compute_hex_digest("folder", bytes(home.folder))[:8], 16) % len(PAGE_PORT_RANGE)
    return [*PAGE_PORT_RANGE[first:], *PAGE_PORT_RANGE[:first]]


def build_page_url(port: int, token: str | None = None, route: str | None = None) -> str:
    """Build the page's URL.

    The token goes into the fragment, which browsers do not send, so it appears in no request line.

    ``route`` is a place on the page, such as ``/atlas/tasks/parser``.
    """
    url = f"http://{PAGE_HOST}:{port}/"
    if token is None:
        return url
    return f"{url}#token={token}" + (f"&to={quote(route)}" if route else "")


def _get_port_file_path(home: RepositoryHome) -> Path:
    return home.folder / "page-port"
