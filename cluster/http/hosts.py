"""Checks the `Host` header of requests, on a node whose configuration sets `http.hosts`.

The check prevents DNS rebinding, in which a hostile web page makes its own host name point to this machine. The browser
then lets that page read the node's responses, and sends the page's host name as `Host`. An IP address cannot be
rebound, so it is always accepted.
"""

import re
from collections.abc import Collection
from functools import lru_cache
from ipaddress import ip_address

_HOST_HEADER_PATTERN = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<name>[^:\[\]]+))(?::\d*)?")
HOST_REFUSAL_ADVICE = (
    "Use the node's IP address or localhost, have the name allowed, or send a token that the node knows."
)


def is_disallowed_host(host: str | None, admitted: Collection[str]) -> bool:
    """Return whether a request with the `Host` header ``host`` must be refused.

    ``admitted`` lists the host names that the node allows.

    A request without the header is allowed, because browsers always send it.
    """
    if not admitted or host is None:
        return False
    found = _HOST_HEADER_PATTERN.fullmatch(host)
    if found is None:
        return True
    name = (found["ipv6"] or found["name"]).lower()
    return name.removesuffix(".") not in admitted and not _is_ip_address(name)


def format_host_refusal(host: str) -> str:
    """Format the reason for refusing a request with the `Host` header ``host``.

    The reason names the option `--allow-host`, because clients show a refusal's reason but not always its advice.
    """
    name = found["name"] if (found := _HOST_HEADER_PATTERN.fullmatch(host)) and found["name"] else "NAME"
    name = name if re.fullmatch(r"[\w.-]{1,253}", name, re.ASCII) else "NAME"
    return (
        f"this node does not answer to the name {name}; whoever runs it can allow the name with "
        f"`swoosh up --allow-host {name}`, or else in http.hosts"
    )


@lru_cache(maxsize=64)
def _is_ip_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True
