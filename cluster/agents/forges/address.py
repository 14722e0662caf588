"""From the address of a git remote to the addresses of its forge. Nothing here uses the network.

A remote may have a password in it, so no message quotes one.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from urllib.parse import unquote, urlsplit

from cluster.agents.forges.interface import ForgeAddress
from cluster.agents.forges.registry import FORGES
from swoosh.state import ForgeKind

_ALIASES = {alias: host for each in FORGES.values() for alias, host in each.host_aliases.items()}
_WEB_PORTS = {"http": 80, "https": 443}
_SCP_STYLE = re.compile(r"(?P<host>(?:[^/@]*@)?(?:\[[^/\]]+\]|[^/:]{2,})):(?!:)(?P<path>.*)")


@dataclass(frozen=True, slots=True)
class Remote:
    """The address of a git remote, without user and password. ``path`` has no outer slashes and no ``.git``."""

    scheme: str
    host: str
    port: int | None
    path: str

    @property
    def is_web(self) -> bool:
        """Whether git reaches it over HTTP or HTTPS."""
        return self.scheme in _WEB_PORTS

    @property
    def origin(self) -> str:
        """Where the host serves its pages. For SSH, that is taken to be HTTPS on the usual port."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        if not self.is_web:
            return f"https://{host}"
        return f"{self.scheme}://{host}" + ("" if self.port in (None, _WEB_PORTS[self.scheme]) else f":{self.port}")

    @property
    def known_kind(self) -> ForgeKind | None:
        """The kind of forge, if the host's name tells it."""
        return next(
            (each.kind for each in FORGES.values() for host in each.hosts if fnmatchcase(self.host, host)), None
        )


def parse_remote(url: str) -> Remote:
    """Read a URL, or an address such as ``git@host:team/atlas.git``.

    Raises:
        ValueError: it does not name a host and a repository with its owner.
    """
    if "://" not in url and (found := _SCP_STYLE.fullmatch(url)):
        url = f"ssh://{found['host']}/{found['path']}"
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        raise ValueError("the address of the remote is not a valid URL; correct it with `git remote set-url`") from None
    path = unquote(parts.path).strip("/").removesuffix(".git")
    if parts.scheme == "file" or not host or "/" not in path:
        shown = re.sub(r"(?<=://).*@", "", url)
        raise ValueError(f"{shown} is not hosted at a forge, so there can be no pull requests")
    return Remote(parts.scheme, _ALIASES.get(host, host), port, path)


def address_of(kind: ForgeKind, remote: str, api: str | None = None) -> ForgeAddress:
    """Where the repository of a remote is. ``api`` is the address of the REST API, if it is not the usual one.

    If the forge has subgroups, only ``api`` can tell that it is served below a path.

    Raises:
        ValueError: the remote is at no forge, or ``api`` is not a URL.
    """
    forge, found = FORGES[kind], parse_remote(remote)
    api = _checked(api) if api else None
    api_site = api.removesuffix(forge.api_path) if api and api.endswith(forge.api_path) else None
    if not forge.has_subgroups:
        path = "/".join(found.path.split("/")[-2:])
    elif found.is_web and api_site:
        path = f"/{found.path}".removeprefix(f"{urlsplit(api_site).path}/").lstrip("/")
    else:
        path = found.path
    prefix = f"/{found.path.removesuffix(path)}".rstrip("/")
    site = found.origin + prefix if found.is_web else api_site or found.origin
    hosted = forge.hosted_api(found.host) if kind is found.known_kind else None
    return ForgeAddress(kind, api or hosted or site + forge.api_path, site, path)


def _checked(api: str) -> str:
    try:
        parts = urlsplit(api)
        is_valid = parts.scheme in _WEB_PORTS and parts.hostname and parts.port != 0 and not re.search("[@?#]", api)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("--forge-api needs a URL without a user or a query, such as https://git.example/api/v1")
    return api.rstrip("/")
