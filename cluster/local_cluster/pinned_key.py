"""Manages the TLS key of a repository's own nodes, which invitations pin, and checks which key a server presents.

The key is created at the first `swoosh up --listen`, and is reused afterwards. Its certificate is self-signed and
recreated at each start, since clients compare only the key (swoosh/client/pins.py). The same port serves plain HTTP to
this machine, and to machines that joined before the key existed.
"""

import asyncio
import socket
import ssl
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from urllib.parse import urlsplit

from cluster.local_cluster.home import RepositoryHome
from cluster.local_cluster.listening import IpAddress, list_external_endpoints
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists
from cluster.security import certificates
from cluster.security.secret_files import write_private_file
from swoosh.client import pins, tls

CERTIFICATE = "tls.crt"
KEY = "tls.key"
HANDSHAKE_TIMEOUT_SECONDS = 3.0


class PinnedTlsKey:
    """Manages the TLS key and certificate in the folder of a repository's nodes."""

    def __init__(self, home: RepositoryHome) -> None:
        self.certificate_file = home.nodes_folder / CERTIFICATE
        self.key_file = home.nodes_folder / KEY

    def load_or_create_pem(self) -> bytes:
        """Return the private key in PEM format, and create it if there is none."""
        if not exists(self.key_file):
            _write_private_file(self.key_file, certificates.generate_private_key_pem())
        return self.key_file.read_bytes()

    def compute_pin(self) -> str:
        """Return the key's pin, which invitations contain. Raise ValueError if the key is damaged."""
        return pins.compute_key_pin(certificates.derive_public_key_der(self.load_or_create_pem(), str(self.key_file)))

    def create_certificate(self, names: Iterable[str], clock: Clock) -> bytes:
        """Create a self-signed certificate for these host names and IP addresses.

        Raise ValueError if the key is damaged.
        """
        now = datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
        return certificates.create_self_signed_certificate(
            self.load_or_create_pem(), str(self.key_file), [*names, "localhost", "127.0.0.1"], now
        )


def prepare_tls_variables(
    home: RepositoryHome, listen: IpAddress | None, hosts: Sequence[str], clock: Clock
) -> dict[str, str]:
    """Renew the certificate of nodes that listen for other machines, and return the settings that name it.

    Raises:
        ValueError: the key is damaged.
    """
    if listen is None:
        return {}
    key = PinnedTlsKey(home)
    _write_private_file(
        key.certificate_file, key.create_certificate([str(listen), socket.gethostname(), *hosts], clock)
    )
    return {"SWOOSH_HTTP_TLS_CERTIFICATE": str(key.certificate_file), "SWOOSH_HTTP_TLS_KEY": str(key.key_file)}


def list_invitation_endpoints(home: RepositoryHome, endpoints: Sequence[str]) -> tuple[str, ...]:
    """Return the endpoints to put into an invitation, with the key's pin if the nodes are the repository's own.

    Raises:
        ValueError: the nodes do not listen for other machines, or not with TLS.
    """
    endpoints = list_external_endpoints(home, endpoints)
    key = PinnedTlsKey(home)
    if not exists(home.nodes_folder):
        return endpoints
    if home.is_swoosh_up_running and not exists(key.key_file):
        raise ValueError("the running nodes have no key for TLS; stop `swoosh up`, start it again, and then invite")
    return tuple(pins.add_pin(each, key.compute_pin()) for each in endpoints)


def _write_private_file(path: Path, data: bytes) -> None:
    with replace_file_atomically(path) as draft:
        draft.unlink(missing_ok=True)
        write_private_file(draft, data)


class PresentedTlsKey(Enum):
    """Says whether a server presented the pinned key in a TLS handshake, a different key, or no key at all."""

    THE_KEY = auto()
    ANOTHER_KEY = auto()
    NOTHING = auto()


async def _shake_hands(endpoint: str, context: ssl.SSLContext, clock: Clock) -> None:
    place = urlsplit(endpoint)
    connecting = asyncio.open_connection(place.hostname, place.port or 443, ssl=context)
    _, writer = await run_with_timeout(clock, HANDSHAKE_TIMEOUT_SECONDS, connecting)
    writer.transport.abort()


async def probe_server_key(endpoint: str, pin: str, clock: Clock) -> PresentedTlsKey:
    """Perform a TLS handshake with the server, and return which key it presents. Send no request."""
    try:
        await _shake_hands(endpoint, tls.build_pinned_context(pin), clock)
    except pins.PinMismatchError:
        return PresentedTlsKey.ANOTHER_KEY
    except OSError, UnicodeError:
        return PresentedTlsKey.NOTHING
    return PresentedTlsKey.THE_KEY


async def strip_pin_if_certificate_is_trusted(endpoint: str, clock: Clock) -> str:
    """Return ``endpoint`` without its pin if the server has that key, in a certificate that this machine trusts.

    Unlike the pin, that trust outlasts a renewal with a new key.
    """
    if (pin := pins.extract_pin(endpoint)) and await probe_server_key(endpoint, pin, clock) is PresentedTlsKey.THE_KEY:
        with suppress(OSError):
            await _shake_hands(endpoint, tls.get_default_context(), clock)
            return pins.strip_pin(endpoint)
    return endpoint


async def add_known_tls_pin_to_addresses(typed: Sequence[str], known: Sequence[str], clock: Clock) -> tuple[str, ...]:
    """Convert the addresses that a user has ``typed`` into endpoints.

    Add the TLS key pin from the cluster's ``known`` endpoints.

    An address of the form HOST:PORT always gets the pin. A full URL may belong to a proxy, so it gets the pin only if
    its server presents the pinned key.
    """
    pin = next(filter(None, map(pins.extract_pin, known)), None)

    async def endpoint(text: str) -> str:
        url = text if "://" in text else f"http://{text}"
        if pin is None or pins.extract_pin(url):
            return url
        pinned = pins.add_pin(url, pin)
        return pinned if url != text or await probe_server_key(pinned, pin, clock) is PresentedTlsKey.THE_KEY else url

    return tuple(await asyncio.gather(*map(endpoint, typed)))
