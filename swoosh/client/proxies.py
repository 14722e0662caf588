"""Chooses the HTTP proxy for a request.

Many machines have proxy variables that were never meant for the cluster, and released callers ignore them. So a cluster
is reached through a proxy only if a setting of its own says so. A proxy's URL may hold a password, and is never quoted.
Loading urllib.request would slow down every command, so it is imported only where it is used.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit

PROXY_VARIABLE = "SWOOSH_PROXY"
FROM_ENVIRONMENT = "env"
"""This setting stands for the proxy in HTTPS_PROXY or HTTP_PROXY."""
_LOOPBACK = ("localhost", "127.0.0.0/8", "::1")


def is_proxy_exception(url: str, exceptions: Iterable[str]) -> bool:
    """Return whether ``url`` matches an exception of the kind that NO_PROXY lists.

    That is a name, which covers its subdomains, an IP address, either with a port, a network, or `*`.
    """
    parts = urlsplit(url)
    host, port = parts.hostname or "", parts.port or (443 if parts.scheme in ("https", "wss") else 80)
    for exception in (each.strip().lower() for each in exceptions):
        name = exception.removesuffix(f":{port}").lstrip("*.").strip("[]")
        with suppress(ValueError):
            if ip_address(host) in ip_network(name, strict=False):
                return True
        if exception == "*" or (name and f".{host}".endswith(f".{name}")):
            return True
    return False


def find_environment_proxy(url: str) -> str | None:
    """Return the proxy for a URL according to HTTPS_PROXY, HTTP_PROXY and NO_PROXY. Loopback addresses get none."""
    if _is_reached_directly(url):
        return None
    import urllib.request

    parts = urlsplit(url)
    proxy = urllib.request.getproxies().get(parts.scheme)
    return _add_scheme(proxy) if proxy and not urllib.request.proxy_bypass(parts.netloc) else None


def find_cluster_proxy(url: str, setting: str | None = None) -> str | None:
    """Return the proxy for a request to a cluster. ``setting`` is a URL, `env` or empty; by default, SWOOSH_PROXY."""
    setting = os.environ.get(PROXY_VARIABLE) if setting is None else setting
    if not setting or _is_reached_directly(url):
        return None
    return find_environment_proxy(url) if setting == FROM_ENVIRONMENT else _add_scheme(setting)


def add_proxy_advice(message: str, url: str) -> str:
    """Return the ``message`` of a failed direct connection, and name the setting if other programs use a proxy."""
    if find_environment_proxy(url) is None:
        return message
    variable = f"{urlsplit(url).scheme.upper()}_PROXY"
    return f"{message}; to use the proxy in {variable}, set {PROXY_VARIABLE}={FROM_ENVIRONMENT}"


def _is_reached_directly(url: str) -> bool:
    listed = os.environ.get("no_proxy", os.environ.get("NO_PROXY", ""))
    try:
        return is_proxy_exception(url, (*_LOOPBACK, *listed.split(",")))
    except ValueError:  # the request reports an invalid URL
        return True


def _add_scheme(proxy: str) -> str:
    return proxy if "://" in proxy else f"http://{proxy}"
