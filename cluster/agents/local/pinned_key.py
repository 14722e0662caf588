"""The TLS key of a repository's own nodes, which invitations pin, and how other machines find it at an address.

The key is made at the first `swoosh up --listen`, and then kept. Its certificate is self-signed and made anew at each
start: members compare only the key (swoosh/client/pins.py). The same port serves plain HTTP to this machine, and to
those that joined before there was a key.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from urllib.parse import urlsplit

from cluster.agents.home import Home
from cluster.agents.local.sharing import Address, endpoints_for_others
from cluster.runtime.clock import Clock, within
from cluster.runtime.durable import new_file
from cluster.security import certificates
from cluster.security.secret_files import write_private
from swoosh.client import pins

CERTIFICATE, KEY = "tls.crt", "tls.key"
HANDSHAKE_SECONDS = 3.0


class PinnedKey:
    """The key and certificate in the folder of a repository's nodes."""

    def __init__(self, home: Home) -> None:
        self.certificate_file, self.key_file = home.nodes_folder / CERTIFICATE, home.nodes_folder / KEY

    def pem(self) -> bytes:
        """The private key. It is made if there is none."""
        if not self.key_file.exists():
            _write(self.key_file, certificates.new_key())
        return self.key_file.read_bytes()

    def pin(self) -> str:
        """What invitations pin. Raises ValueError if the key is damaged."""
        return pins.pin_of_key(certificates.public_key(self.pem(), str(self.key_file)))

    def certificate(self, names: Iterable[str], clock: Clock) -> bytes:
        """A new certificate of the key, for these host names and IP addresses. Raises ValueError as `pin`."""
        now = datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
        return certificates.self_signed(self.pem(), str(self.key_file), [*names, "localhost", "127.0.0.1"], now)


def tls_variables(home: Home, listen: Address | None, hosts: Sequence[str], clock: Clock) -> dict[str, str]:
    """Renew the certificate of nodes that listen for other machines, and return the settings that name it.

    Raises:
        ValueError: the key is damaged.
    """
    if listen is None:
        return {}
    key = PinnedKey(home)
    _write(key.certificate_file, key.certificate([str(listen), socket.gethostname(), *hosts], clock))
    return {"SWOOSH_HTTP_TLS_CERTIFICATE": str(key.certificate_file), "SWOOSH_HTTP_TLS_KEY": str(key.key_file)}


def endpoints_to_invite_to(home: Home, endpoints: Sequence[str]) -> tuple[str, ...]:
    """`endpoints_for_others`, with the pin if the nodes are the repository's own.

    Raises:
        ValueError: they do not listen for others, or not with TLS.
    """
    endpoints, key = endpoints_for_others(home, endpoints), PinnedKey(home)
    if not home.nodes_folder.exists():
        return endpoints
    if home.is_up and not key.key_file.exists():
        raise ValueError("the running nodes have no key for TLS; stop `swoosh up`, start it again, and then invite")
    return tuple(pins.with_pin(each, key.pin()) for each in endpoints)


def _write(path: Path, data: bytes) -> None:
    with new_file(path) as draft:
        draft.unlink(missing_ok=True)
        write_private(draft, data)


class Shown(Enum):
    """What a server shows in a TLS handshake."""

    THE_KEY = auto()
    ANOTHER_KEY = auto()
    NOTHING = auto()


async def shown_at(endpoint: str, pin: str, clock: Clock) -> Shown:
    """Shake hands with the server at an endpoint. No request is sent."""
    place = urlsplit(endpoint)
    try:
        connecting = asyncio.open_connection(place.hostname, place.port or 443, ssl=pins.context_for(pin))
        _, writer = await within(clock, HANDSHAKE_SECONDS, connecting)
    except pins.AnotherKey:
        return Shown.ANOTHER_KEY
    except (OSError, UnicodeError):
        return Shown.NOTHING
    writer.transport.abort()
    return Shown.THE_KEY


async def keeping_pin(typed: Sequence[str], known: Sequence[str], clock: Clock) -> tuple[str, ...]:
    """The endpoints for addresses that a user has typed in place of the ``known`` endpoints of a cluster.

    If those have a pin, HOST:PORT keeps it. A URL may be that of a proxy, so it gets the pin only if its server shows
    the key.
    """
    pin = next(filter(None, map(pins.pin_in, known)), None)

    async def endpoint(text: str) -> str:
        url = text if "://" in text else f"http://{text}"
        if pin is None or pins.pin_in(url):
            return url
        pinned = pins.with_pin(url, pin)
        return pinned if url != text or await shown_at(pinned, pin, clock) is Shown.THE_KEY else url

    return tuple(await asyncio.gather(*map(endpoint, typed)))
