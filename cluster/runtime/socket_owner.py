"""Finds out which user of this machine has the other end of a TCP connection, from Linux's table of sockets."""

import os
import sys
from functools import lru_cache
from ipaddress import IPv6Address, ip_address
from pathlib import Path

from cluster.runtime.paths import exists

_TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
_UID_COLUMN = 7
_INODE_COLUMN = 9

_Address = tuple[str, int]


def is_connected_to_own_user(descriptor: int, own: _Address, peer: _Address) -> bool:
    """Return whether this process's user has the ``peer`` end of the connection with this file descriptor.

    A system without the table, such as macOS, does not tell. There every program on this machine counts.
    """
    return _is_peer_of_own_user(os.fstat(descriptor).st_ino, own, peer)


@lru_cache(maxsize=1024)
def _is_peer_of_own_user(_inode: int, own: _Address, peer: _Address) -> bool:
    """Look the connection up. Its inode keeps a later connection between the same ports from getting this answer."""
    if not exists(_TABLES[0]):
        return ip_address(peer[0]).is_loopback
    own_forms = _format_address(own)
    peer_forms = _format_address(peer)
    for table in filter(exists, _TABLES):
        for row in map(str.split, table.read_text().splitlines()[1:]):
            is_open = row[_INODE_COLUMN] != "0"  # the table shows root as the owner of a closed socket
            if row[1] in peer_forms and row[2] in own_forms and is_open:
                return int(row[_UID_COLUMN]) == os.geteuid()
    return False


def _format_address(address: _Address) -> set[str]:
    """Return the forms in which the tables may show an address. An IPv6 socket can have an IPv4 address too."""
    host = ip_address(address[0])
    mapped = host.ipv4_mapped if isinstance(host, IPv6Address) else IPv6Address(f"::ffff:{host}")
    return {f"{_format_words(each.packed)}:{address[1]:04X}" for each in (host, mapped) if each}


def _format_words(packed: bytes) -> str:
    return "".join(f"{int.from_bytes(packed[at : at + 4], sys.byteorder):08X}" for at in range(0, len(packed), 4))
