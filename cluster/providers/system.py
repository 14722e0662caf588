"""Defines the base for the settings of outside systems. Each such system has a table in `swoosh.toml`.

A system has one module in this package and one field of ``ConfigFile`` in cluster/config/file.py. That module has the
class of the system's table, which validates the settings and creates the providers, and all other code that is specific
to the system.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple, Protocol
from urllib.parse import urlsplit

from cluster.network.outbound import OutboundGateway
from cluster.providers.provider import Provider
from cluster.runtime.exits import Redactor
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import ConfigSection
from cluster.storage.append_file import FileLineAppender, LineAppender
from cluster.storage.archive import ArchiveFolderOpener, DiskArchiveFolder
from cluster.storage.store import Store
from cluster.telemetry.trace_parents import TraceParents
from swoosh.errors import Malformed


class ConfigFileReader(Protocol):
    """Reads the files that configuration keys name (see cluster/config/files.py).

    Each error names the configuration key concerned.
    """

    @property
    def folder(self) -> Path:
        """Return the directory to which file names in the configuration are relative."""
        ...

    def decrypt_secret_file(self, key: str, name: str) -> str:
        """Return the decrypted content of the sealed file ``name``, which the configuration key ``key`` names."""
        ...

    def read(self, key: str, name: str) -> bytes:
        """Return the content of the plain file ``name``, which the configuration key ``key`` names."""
        ...


class ProviderContext(NamedTuple):
    """Holds the resources that a node passes to its providers.

    ``redact`` removes secrets from texts that are sent out. ``license`` is the license file, and ``authorities`` is a
    file of certificates to trust in place of the machine's own certificates.
    """

    node_id: str
    cluster_id: str
    outside: OutboundGateway
    entropy: Entropy
    store: Store
    redact: Redactor
    license: Path = Path()
    authorities: str = ""
    lines: Callable[[Path, int], LineAppender] = FileLineAppender
    folder: ArchiveFolderOpener = DiskArchiveFolder
    traces: TraceParents | None = None


class OutsideSystemSettings(ConfigSection, frozen=True):
    """Holds the configuration table of an outside system. If the table is left out, the system is not used."""

    @property
    def urls(self) -> tuple[str, ...]:
        """Return the URLs that nodes are allowed to contact for this outside system."""
        url: str = getattr(self, "url", "")
        return (url,) if url else ()

    def list_startup_warnings(self) -> Iterator[str]:
        """Yield the warnings about these settings that the operator should see when the node starts."""
        yield from ()

    def create_providers(self, host: ProviderContext) -> Iterator[Provider]:
        """Create the providers for this outside system.

        The files that its configuration table names must already have been opened.
        """
        raise NotImplementedError


def parse_and_prefix_errors[ContentT, ParsedT](
    location: str, parse: Callable[[ContentT], ParsedT], content: ContentT
) -> ParsedT:
    """Parse a configured file's ``content`` with ``parse``.

    Prefix the reason of a `Malformed` error with ``location``, which names the configuration key and the file.
    """
    try:
        return parse(content)
    except Malformed as error:
        raise Malformed(f"{location}: {error.reason}") from None


def is_http_url(text: str) -> bool:
    """Return whether a text has the form ``http(s)://host[:port][/path]``, without a user, password or fragment."""
    try:
        parts = urlsplit(text)
        has_host = bool(parts.hostname) and (parts.port is None or parts.port > 0)
    except ValueError:
        return False
    return parts.scheme in ("http", "https") and has_host and "@" not in parts.netloc and not parts.fragment
