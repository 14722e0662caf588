"""Relates the two ports of a node that was given one address, and converts addresses to and from cluster.json."""

from cluster.common.addresses import format_address
from cluster.config import Address, parse_address
from cluster.directory.platforms.platform import NodeLocation
from cluster.directory.summary import NodeRow

PEER_PORT_OFFSET = 100
MAX_PORT = 65_535
LOOPBACK_HOSTS = ("127.0.0.1", "::1", "localhost")


def derive_peer_address(http: Address) -> Address:
    """Return the address at which other nodes reach a node that serves callers at ``http``."""
    return http[0], http[1] + PEER_PORT_OFFSET


def derive_http_address(peer: Address) -> Address:
    """Return the address at which a node serves callers, given the address ``peer`` at which the other nodes reach
    that node.
    """
    return peer[0], peer[1] - PEER_PORT_OFFSET


def derive_listen_address(address: Address) -> Address:
    """Return where a node that is reached at ``address`` listens: on every interface, unless that is a loopback one."""
    return address if address[0] in LOOPBACK_HOSTS else ("", address[1])


def build_node_row(node: NodeLocation, config: str, *, joining: bool = False, leaving: bool = False) -> NodeRow:
    """Build the row of a node whose configuration is in the file ``config``."""
    http = format_address(node.http)
    peer = format_address(node.peer)
    return NodeRow(node.name, f"http://{http}", peer, config, node.machine, joining, leaving)


def parse_node_row(row: NodeRow) -> NodeLocation:
    """Return where the node of ``row`` runs."""
    return NodeLocation(row.id, parse_address(row.http.partition("://")[2]), parse_address(row.peer), row.machine)
