"""Recognizes the addresses of a forge's attachments, and the hosts that store them.

An address in a text never gets the token as it is written. Only the parts that a pattern here has matched are used.
"""

import re
from dataclasses import dataclass
from enum import Enum, auto
from fnmatch import fnmatchcase
from urllib.parse import unquote, urlsplit

from swoosh.state import ForgeKind

_UUID = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_GITEA_PATH_PATTERN = re.compile(rf"(?:^|/)attachments/(?P<id>{_UUID})$")
_GITLAB_PATH_PATTERN = re.compile(r"(?:^|/)uploads/(?P<id>[0-9a-f]{32})/(?P<name>.+)$")
_GITHUB_PATH_PATTERN = re.compile(rf"/(?:assets/(?:[0-9]+/)?(?P<asset>{_UUID})|(?P<id>files/[0-9]+/)(?P<name>.+))")
_GITHUB_PICTURE_HOSTS = ("user-images.githubusercontent.com", "private-user-images.githubusercontent.com")
_STORAGE_HOSTS_BY_FORGE_HOST = {
    "github.com": ("*.githubusercontent.com", "github-production-*.s3.amazonaws.com"),
    "gitlab.com": ("*.gitlab-static.net", "storage.googleapis.com"),
}


@dataclass(frozen=True, slots=True)
class StoredFile:
    """Identifies a file in the forge's storage.

    Attributes:
        id: Every address of the file contains this text.
        name: Only some addresses name the file. The name may be unsafe.
        folder: At GitHub, this is the path up to the name.
        public_url: At GitHub, some pictures are on a host that takes no token.
    """

    id: str
    name: str | None = None
    folder: str | None = None
    public_url: str | None = None


@dataclass(frozen=True, slots=True)
class ListedFile:
    """Describes a file that Gitea shows below a text, which need not link it. ``comment`` is None for the issue."""

    file: StoredFile
    comment: str | None
    at_ms: int


@dataclass(frozen=True, slots=True)
class DownloadedFile:
    """Holds an attachment, and its name if the forge gives one."""

    name: str | None
    content: bytes


class DownloadFailure(Enum):
    """Says why an attachment was not downloaded."""

    UNSAFE_NAME = auto()
    NOT_FOUND = auto()
    TOO_LARGE = auto()
    REDIRECTED = auto()
    FORGE_FAILED = auto()


def locate_attachment(kind: ForgeKind, repository_url: str, address: str) -> StoredFile | None:
    """Return the file to which an ``address`` in a text leads, or None if it is no attachment at this forge."""
    repository = urlsplit(repository_url)
    try:
        url = urlsplit(address)
    except ValueError:
        return None
    if repository.netloc == "github.com" and url.scheme == "https" and url.netloc in _GITHUB_PICTURE_HOSTS:
        return StoredFile(url.path, unquote(url.path.rpartition("/")[2]), public_url=address)
    if url.netloc.lower() not in ("", repository.netloc.lower()):
        return None
    if kind is ForgeKind.GITHUB:
        return _locate_github_attachment(repository.path, url.path)
    if kind is ForgeKind.GITLAB:
        found = _GITLAB_PATH_PATTERN.search(url.path)
        return StoredFile(found["id"], unquote(found["name"])) if found else None
    found = _GITEA_PATH_PATTERN.search(url.path)
    return StoredFile(found["id"]) if found else None


def _locate_github_attachment(repository_path: str, path: str) -> StoredFile | None:
    for owner in ("/user-attachments", repository_path.lower()):
        found = _GITHUB_PATH_PATTERN.fullmatch(path, len(owner)) if path.lower().startswith(owner) else None
        if found and found["asset"]:
            return StoredFile(found["asset"], folder=path)
        if found:
            return StoredFile(found["id"], unquote(found["name"]), path[: found.start("name")])
    return None


def is_safe_file_name(name: str) -> bool:
    """Return whether ``name`` is the name of one file, and no path."""
    return name.strip(".") != "" and not re.search(r"[/\\\x00]", name)


def is_storage_url(url: str, forge_url: str) -> bool:
    """Return whether ``url`` is at the forge, at one of its subdomains, or where a public forge keeps its files."""
    forge = urlsplit(forge_url)
    try:
        target = urlsplit(url)
    except ValueError:
        return False
    if (target.scheme, target.netloc) == (forge.scheme, forge.netloc):
        return True
    hosts = (f"*.{forge.netloc}", *_STORAGE_HOSTS_BY_FORGE_HOST.get(forge.netloc, ()))
    is_plain_host = re.fullmatch(r"[\w.:-]+", target.netloc, re.ASCII) is not None
    return target.scheme == "https" and is_plain_host and any(fnmatchcase(target.netloc, each) for each in hosts)
