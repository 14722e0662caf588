"""Tells a node's response from that of a load balancer, a login page or any other server.

A response that comes from no node says nothing about the cluster, whatever its status. Traefik, for example, responds
with 404 while a service has no task. So such a response is never parsed as the result of a read or a write.
"""

from enum import Enum, auto
from http import HTTPStatus

from swoosh.client.additions import Place, get_place_for_added_fields
from swoosh.client.answers import Unavailable
from swoosh.client.retry import parse_error_body
from swoosh.client.transport import HttpReply, format_server_address, names_node
from swoosh.outcome import Code

_REQUEST_REFUSAL_STATUSES = frozenset({400, 411, 413, 414, 415, 417, 422, 431})
_BUSY_STATUSES = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_CODES = frozenset(Code)
_QUOTED_CHARS_MAX = 80


class NoNodeReached(Unavailable):
    """Reports that other servers respond at the endpoints of a client that has never reached a node."""


class Responder(Enum):
    """Says who has sent a response."""

    NODE = auto()
    """A node has responded, or a load balancer that uses SWOOSH's format for errors, as the shipped ones do."""
    REFUSING_PROXY = auto()
    """A proxy refuses this one request, for example for its size, and would refuse it again."""
    OTHER = auto()
    """The response says nothing about the cluster."""


class ResponderTracker:
    """Identifies who has sent each response, and remembers whether a node has ever responded.

    Nodes name themselves in a header. At an endpoint that has never sent this header, a proxy may be removing it. So
    the body decides there.
    """

    def __init__(self) -> None:
        self.has_reached_node = False
        self._endpoints_with_header = set[str]()

    def identify(self, endpoint: str, path: str, reply: HttpReply) -> Responder:
        """Return who has sent ``reply`` to a request for ``path``."""
        if names_node(reply.headers):
            self._endpoints_with_header.add(endpoint)
            self.has_reached_node = True
            return Responder.NODE
        if get_place_for_added_fields(path) is Place.HEADERS:  # during a migration, nodes pass on WHOOSH's responses
            return Responder.NODE
        if reply.status < HTTPStatus.MULTIPLE_CHOICES:
            if endpoint in self._endpoints_with_header or not reply.body.lstrip().startswith((b"{", b"[")):
                return Responder.OTHER
            self.has_reached_node = True
            return Responder.NODE
        if _is_swoosh_error(reply, is_strict=endpoint in self._endpoints_with_header):
            return Responder.NODE
        return Responder.REFUSING_PROXY if reply.status in _REQUEST_REFUSAL_STATUSES else Responder.OTHER

    def suggests_wrong_address(self, reply: HttpReply) -> bool:
        """Return whether another server's ``reply`` is more likely due to a wrong address than to an outage."""
        is_busy = reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR or reply.status in _BUSY_STATUSES
        return not self.has_reached_node and not is_busy


def _is_swoosh_error(reply: HttpReply, *, is_strict: bool) -> bool:
    """Return whether the body has a refusal code. A gateway may use such codes too, but lacks the field `success`."""
    body = parse_error_body(reply)
    code = body.get("code")
    return isinstance(code, str) and code in _CODES and ("success" in body or not is_strict)


def describe_other_responder(endpoint: str, reply: HttpReply) -> str:
    """Say that ``reply`` comes from no node, and what it shows of the server that has sent it."""
    details = [f"HTTP {reply.status}"]
    if server := reply.headers.get("server"):
        details.append(f"from {server[:_QUOTED_CHARS_MAX]!r}")
    text = " ".join(reply.body[: 4 * _QUOTED_CHARS_MAX].decode("utf-8", "replace").split())
    if location := reply.headers.get("location"):
        details.append(f"with a redirect to {location.partition('?')[0][:200]!r}")
    elif text.startswith("<"):
        details.append("with a web page")
    elif text:
        details.append(f"with {text[:_QUOTED_CHARS_MAX]!r}")
    return (
        f"{format_server_address(endpoint)}: not a response from a SWOOSH node ({' '.join(details)}); "
        "check the address, and any load balancer or proxy in front of the nodes"
    )
