"""Parses and validates the addresses in the configuration, and defines the exception for an invalid configuration."""

import re
from ipaddress import IPv6Address


class Misconfigured(Exception):
    """Signals that the configuration is not valid. The message lists every error, one per line."""


Address = tuple[str, int]
"""Holds a host and a port. An empty host means every interface."""


def parse_address(text: str) -> Address:
    """Split ``text`` of the form ``host:port`` into the host and the port.

    The text must already have passed ``is_host_and_port`` or ``is_listen_address``.
    """
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)


def is_host_and_port(text: str) -> bool:
    """Return whether the text has the form ``host:port``."""
    host, _, port = text.rpartition(":")
    return (
        _is_valid_host(host.strip("[]"))
        and port.isascii()
        and port.isdecimal()
        and len(port) <= 5
        and int(port) < 65_536
    )


def require_host(key: str, text: str) -> None:
    """Raise ValueError unless ``text``, the value of ``key``, can be a host name or an IP address."""
    if not _is_valid_host(text):
        raise ValueError(f"{key}: expected a host name or an IP address, without http://, brackets or a port")


def _is_valid_host(text: str) -> bool:
    """Return whether ``text`` can be an IP address or a host name.

    Underscores are allowed, since container names may have them. So is `*`, which means every interface.
    """
    try:
        return bool(IPv6Address(text) if ":" in text else re.fullmatch(rb"[\w.*-]+", text.encode("idna")))
    except ValueError:  # a part of the name is empty or too long
        return False


def is_host_name(text: str) -> bool:
    """Return whether the text is a host name as in a `Host` header, without the port."""
    return re.fullmatch(r"[\w-]+(?:\.[\w-]+)*\.?", text, re.ASCII) is not None


def is_listen_address(text: str) -> bool:
    """Return whether the text is ``host:port``, or ``:port`` for every interface."""
    return is_host_and_port(text) or (text.startswith(":") and is_host_and_port(f"*{text}"))
