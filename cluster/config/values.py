"""Addresses in the configuration, and what is raised if it is wrong."""

from __future__ import annotations

import re
from ipaddress import IPv6Address


class Misconfigured(Exception):
    """The configuration is not valid. The text lists every fault found, one per line."""


Address = tuple[str, int]
"""Host and port; an empty host means every interface."""


def parse_address(text: str) -> Address:
    """Split ``host:port``. Call it only on text that passed ``is_address`` or ``is_listen_address``."""
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)


def is_address(text: str) -> bool:
    """Whether this is ``host:port``."""
    host, _, port = text.rpartition(":")
    return _is_host(host.strip("[]")) and port.isascii() and port.isdecimal() and len(port) <= 5 and int(port) < 65_536


def _is_host(text: str) -> bool:
    """Whether this can be an IP address or a name. Container names may have underscores, and `*` is every interface."""
    try:
        return bool(IPv6Address(text) if ":" in text else re.fullmatch(rb"[\w.*-]+", text.encode("idna")))
    except ValueError:  # a part of the name is empty or too long
        return False


def is_host_name(text: str) -> bool:
    """Whether this is a name as a `Host` header has it, without the port."""
    return re.fullmatch(r"[\w-]+(?:\.[\w-]+)*\.?", text, re.ASCII) is not None


def is_listen_address(text: str) -> bool:
    """Whether a server can listen here: ``host:port``, or ``:port`` for every interface."""
    return is_address(text) or (text.startswith(":") and is_address(f"*{text}"))


def format_address(address: Address) -> str:
    """``host:port``, with an IPv6 host in brackets."""
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
