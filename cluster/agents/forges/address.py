"""Derives the addresses of a forge from the URL of a git remote, without using the network.

A remote's URL may contain a password, so no message quotes it in full.
"""

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from urllib.parse import unquote, urlsplit

from cluster.agents.forges.interface import ForgeAddress
from cluster.agents.forges.registry import FORGES
from swoosh.state import ForgeKind

_HOSTS_BY_ALIAS = {alias: host for each in FORGES.values() for alias, host in each.host_aliases.items()}
_WEB_PORTS = {"http": 80, "https": 443}
_SCP_STYLE_URL_PATTERN = re.compile(r"(?P<host>(?:[^/@]*@)?(?:\[[^/\]]+\]|[^/:]{2,})):(?!:)(?P<path>.*)")


@dataclass(frozen=True, slots=True)
class RemoteUrl:
    """Holds the parsed URL of a git remote, without user and password. ``path`` has no outer slashes and no
    ``.git``.
    """

    scheme: str
    host: str
    port: int | None
    path: str

    @property
    def is_http_url(self) -> bool:
        """Return whether git reaches the remote over HTTP or HTTPS."""
        return self.scheme in _WEB_PORTS

    @property
    def web_origin(self) -> str:
        """Return the origin (scheme, host and port) of the host's web pages.

        For an SSH remote, assume HTTPS on the default port.
        """
        host = f"[{self.host}]" if ":" in self.host else self.host
        if not self.is_http_url:
            return f"https://{host}"
        return f"{self.scheme}://{host}" + ("" if self.port in (None, _WEB_PORTS[self.scheme]) else f":{self.port}")

    @property
    def known_forge_kind(self) -> ForgeKind | None:
        """Return the kind of forge if the host is well known, such as github.com, and otherwise None."""
        return next(
            (each.kind for each in FORGES.values() for host in each.hosts if fnmatchcase(self.host, host)), None
        )


def parse_remote_url(url: str) -> RemoteUrl:
    """Parse a remote's URL, or an address such as ``git@host:team/atlas.git``.

    Raises:
        ValueError: it does not name a host and a repository with its owner.
    """
    if "://" not in url and (match := _SCP_STYLE_URL_PATTERN.fullmatch(url)):
        url = f"ssh://{match['host']}/{match['path']}"
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        raise ValueError("the address of the remote is not a valid URL; correct it with `git remote set-url`") from None
    path = unquote(parts.path).strip("/").removesuffix(".git")
    if parts.scheme == "file" or not host or "/" not in path:
        without_password = re.sub(r"(?<=://).*@", "", url)
        raise ValueError(f"{without_password} is not hosted at a forge, so there can be no pull requests")
    return RemoteUrl(parts.scheme, _HOSTS_BY_ALIAS.get(host, host), port, path)


def derive_forge_address(kind: ForgeKind, remote: str, api: str | None = None) -> ForgeAddress:
    """Return the addresses of a remote's repository at a forge of this kind.

    ``api`` is the address of the REST API, if it is not the default. If a forge with subgroups is served below a path,
    ``api`` must be given, because the remote's URL does not show that path.

    Raises:
        ValueError: the remote is not at a forge, or ``api`` is not a URL.
    """
    forge = FORGES[kind]
    url = parse_remote_url(remote)
    api = _validate_api_url(api) if api else None
    api_site = api.removesuffix(forge.api_path) if api and api.endswith(forge.api_path) else None
    if not forge.has_subgroups:
        path = "/".join(url.path.split("/")[-2:])
    elif url.is_http_url and api_site:
        path = f"/{url.path}".removeprefix(f"{urlsplit(api_site).path}/").lstrip("/")
    else:
        path = url.path
    prefix = f"/{url.path.removesuffix(path)}".rstrip("/")
    site = url.web_origin + prefix if url.is_http_url else api_site or url.web_origin
    hosted = forge.build_hosted_api_url(url.host) if kind is url.known_forge_kind else None
    return ForgeAddress(kind, api or hosted or site + forge.api_path, site, path)


def _validate_api_url(api: str) -> str:
    try:
        parts = urlsplit(api)
        is_valid = parts.scheme in _WEB_PORTS and parts.hostname and parts.port != 0 and not re.search("[@?#]", api)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("--forge-api needs a URL without a user or a query, such as https://git.example/api/v1")
    return api.rstrip("/")
