"""From the address of a git remote to the addresses of its forge. Nothing here uses the network.

A remote may have a password in it, so no message quotes one.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from urllib.parse import unquote, urlsplit

from swoosh.state import ForgeKind

API_PATHS = {ForgeKind.GITHUB: "/api/v3", ForgeKind.GITLAB: "/api/v4", ForgeKind.GITEA: "/api/v1"}
_KINDS = {
    "github.com": ForgeKind.GITHUB,
    "gitlab.com": ForgeKind.GITLAB,
    "codeberg.org": ForgeKind.GITEA,
    "gitea.com": ForgeKind.GITEA,
}
_ALIASES = {"www.github.com": "github.com", "ssh.github.com": "github.com", "altssh.gitlab.com": "gitlab.com"}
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
        return ForgeKind.GITHUB if self.host.endswith(".ghe.com") else _KINDS.get(self.host)


@dataclass(frozen=True, slots=True)
class ForgeAddress:
    """The repository ``path``, such as ``team/atlas``, at a forge whose pages are below ``site``."""

    kind: ForgeKind
    api: str
    site: str
    path: str

    @property
    def host(self) -> str:
        """The forge's host, with its port if that is not the usual one."""
        return urlsplit(self.site).netloc

    @property
    def origin(self) -> str:
        """``site`` without its path."""
        return f"{urlsplit(self.site).scheme}://{self.host}"

    @property
    def url(self) -> str:
        """The repository's page."""
        return f"{self.site}/{self.path}"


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

    GitLab has subgroups, so only ``api`` can tell that it is served below a path.

    Raises:
        ValueError: the remote is at no forge, or ``api`` is not a URL.
    """
    found = parse_remote(remote)
    api = _checked(api) if api else None
    api_site = api.removesuffix(API_PATHS[kind]) if api and api.endswith(API_PATHS[kind]) else None
    if kind is not ForgeKind.GITLAB:
        path = "/".join(found.path.split("/")[-2:])
    elif found.is_web and api_site:
        path = f"/{found.path}".removeprefix(f"{urlsplit(api_site).path}/").lstrip("/")
    else:
        path = found.path
    prefix = f"/{found.path.removesuffix(path)}".rstrip("/")
    site = found.origin + prefix if found.is_web else api_site or found.origin
    is_cloud = kind is found.known_kind is ForgeKind.GITHUB
    usual = f"https://api.{found.host}" if is_cloud else site + API_PATHS[kind]
    return ForgeAddress(kind, api or usual, site, path)


def _checked(api: str) -> str:
    try:
        parts = urlsplit(api)
        is_valid = parts.scheme in _WEB_PORTS and parts.hostname and parts.port != 0 and not re.search("[@?#]", api)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("--forge-api needs a URL without a user or a query, such as https://git.example/api/v1")
    return api.rstrip("/")
