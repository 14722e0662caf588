"""Opens a repository's own cluster to other machines, for `swoosh up --listen`.

While the nodes listen for other machines, every read needs a token, whatever their configuration says. Commands in the
repository make theirs from the person's key.
"""

import errno
import socket
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

from cluster.common.addresses import format_address
from cluster.local_cluster.files import get_listen_address_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists

IpAddress = IPv4Address | IPv6Address
LISTEN_INSTRUCTIONS = (
    "Stop `swoosh up`, and start it with --listen ADDRESS: this machine's IP address in your network or VPN, 0.0.0.0 "
    "for all of them, or 127.0.0.1 behind a tunnel"
)


def read_listen_address(home: RepositoryHome) -> IpAddress | None:
    """Return the address at which the repository's nodes listen for other machines, or None if they do not.

    Raises:
        ValueError: the file is damaged.
    """
    return (
        ip_address(get_listen_address_path(home).read_text().strip()) if exists(get_listen_address_path(home)) else None
    )


def choose_listen_address(home: RepositoryHome, wanted: str | None) -> IpAddress | None:
    """Return the address at which the nodes listen for other machines in this run.

    ``wanted`` is an IP address, or is empty to stop listening. It is remembered for later runs.

    Raises:
        OSError: this machine does not have the address.
    """
    if wanted == "":
        get_listen_address_path(home).unlink(missing_ok=True)
    address = ip_address(wanted) if wanted else read_listen_address(home)
    if address is not None and not _is_address_of_this_machine(address):
        raise OSError(f"this machine has no address {address}; name another with --listen, or none: --listen ''")
    if wanted:
        with replace_file_atomically(get_listen_address_path(home)) as draft:
            draft.write_text(f"{address}\n")
    return address


def build_listen_variables(endpoint: str, listen: IpAddress | None) -> dict[str, str]:
    """Return the environment variables that make the node with this endpoint listen for other machines."""
    return {"SWOOSH_HTTP_LISTEN": _move_to_address(endpoint, listen), "SWOOSH_HTTP_READERS": "keys"} if listen else {}


def resolve_local_endpoint(endpoint: str, listen: IpAddress | None) -> str:
    """Return the URL at which this machine reaches one of its own nodes.

    ``endpoint`` is the node's configured endpoint. ``listen`` is the address at which it listens for other machines.
    """
    if listen is not None and listen.is_unspecified:
        listen = ip_address("127.0.0.1" if listen.version == 4 else "::1")
    return f"http://{_move_to_address(endpoint, listen)}" if listen else endpoint


def _move_to_address(endpoint: str, address: IpAddress) -> str:
    return format_address((str(address), urlsplit(endpoint).port or 0))


def list_external_endpoints(home: RepositoryHome, endpoints: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses at which other machines probably reach the cluster.

    ``endpoints`` are the addresses that this machine uses.

    Raises:
        ValueError: the repository's own nodes do not listen for other machines.
    """
    address = read_listen_address(home)
    if address is None and exists(home.nodes_folder):
        raise ValueError(f"no other machine can reach this cluster yet. {LISTEN_INSTRUCTIONS}. Then invite again")
    if address is not None and address.is_unspecified:
        return tuple(f"http://{socket.gethostname()}:{urlsplit(each).port}" for each in endpoints)
    return tuple(endpoints)


def _is_address_of_this_machine(address: IpAddress) -> bool:
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as probe:
            probe.bind((str(address), 0))
    except OSError as error:
        return error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
    return True
