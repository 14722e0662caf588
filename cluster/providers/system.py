"""Outside systems, each a table of `swoosh.toml`.

A system is one file in this folder and one row of ``File`` in cluster/config/file.py. Its file has the class of the
table, which checks what is written there and makes the providers, and everything else that knows the system.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple, Protocol, TypeVar
from urllib.parse import urlsplit

from cluster.network.outbound import Outside
from cluster.providers.provider import Provider
from cluster.runtime.exits import Redact
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import Section
from cluster.storage.append_file import FileLines, Lines
from cluster.storage.archive import DiskFolder, OpenFolder
from cluster.storage.store import Store
from swoosh.errors import Malformed

A = TypeVar("A")
B = TypeVar("B")


class Files(Protocol):
    """Opens the files that keys name (cluster/config/files.py). An error names the key."""

    @property
    def folder(self) -> Path:
        """The directory that names are relative to."""
        ...

    def secret(self, key: str, name: str) -> str:
        """The content of a sealed file."""
        ...

    def read(self, key: str, name: str) -> bytes:
        """The content of a file that is not sealed."""
        ...


class Host(NamedTuple):
    """What a node passes to its providers.

    ``redact`` is applied to texts that leave. ``license`` is the license file, ``authorities`` a file of certificates
    to trust in place of the machine's own.
    """

    node_id: str
    cluster_id: str
    outside: Outside
    entropy: Entropy
    store: Store
    redact: Redact
    license: Path = Path()
    authorities: str = ""
    lines: Callable[[Path, int], Lines] = FileLines
    folder: OpenFolder = DiskFolder


class System(Section, frozen=True):
    """The table of an outside system. If the table is left out, the system is not used."""

    @property
    def urls(self) -> tuple[str, ...]:
        """The addresses that nodes may reach because of it."""
        url: str = getattr(self, "url", "")
        return (url,) if url else ()

    def notices(self) -> Iterator[str]:
        """What the operator should read when the node starts."""
        yield from ()

    def providers(self, host: Host) -> Iterator[Provider]:
        """The providers for this system. The files that the table names are already opened at this point."""
        raise NotImplementedError


def parsed(place: str, parse: Callable[[A], B], content: A) -> B:
    """Parse the content of a file. If it is `Malformed`, the error begins with ``place``: the key and the file."""
    try:
        return parse(content)
    except Malformed as error:
        raise Malformed(f"{place}: {error.reason}") from None


def is_http_url(text: str) -> bool:
    """Whether this is ``http(s)://host[:port][/path]``, without a name, password or fragment."""
    try:
        parts = urlsplit(text)
        has_host = bool(parts.hostname) and (parts.port is None or parts.port > 0)
    except ValueError:
        return False
    return parts.scheme in ("http", "https") and has_host and "@" not in parts.netloc and not parts.fragment
