"""Removes the headers that a proxy must not pass on (RFC 9110 §7.6.1)."""

from collections.abc import Iterable, Iterator

_HOP_BY_HOP_HEADERS = frozenset(
    {
        *("connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"),
        *("proxy-authenticate", "proxy-authorization", "expect"),
    }
)


def remove_hop_by_hop_headers(headers: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Remove the headers that concern only one connection: those HTTP defines, and those listed in `Connection`."""
    pairs = list(headers)
    listed = ",".join(text for name, text in pairs if name.lower() == "connection")
    of_this_one = _HOP_BY_HOP_HEADERS | {name.strip().lower() for name in listed.split(",")}
    return ((name, text) for name, text in pairs if name.lower() not in of_this_one)
