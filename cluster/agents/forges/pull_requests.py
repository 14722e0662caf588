"""Pull requests at GitHub, GitLab and Gitea, through the REST interface of each. Forgejo has that of Gitea.

One request belongs to one branch. What is asked for is found by the names of its branches, so nothing has to be
remembered.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import count
from typing import Annotated, NamedTuple, Protocol, TypeVar
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from swoosh.client.transport import HttpTransport, Lost, NotSent, Transport
from swoosh.errors import UNREADABLE

SECONDS = 30.0
_API = {"github": "/api/v3", "gitlab": "/api/v4", "gitea": "/api/v1"}
KINDS = tuple(_API)
_AUTHORIZATION = {
    "github": ("Authorization", "Bearer "),
    "gitlab": ("PRIVATE-TOKEN", ""),
    "gitea": ("Authorization", "token "),
}
TITLE_CHARS_MAX = 255
_PAGE, _SAID_BYTES = 50, 300

Commit = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{40,64}$")]
T = TypeVar("T")


class ForgeError(OSError):
    """The forge cannot be reached, or refused."""


class Request(NamedTuple):
    """A pull request: the address of its page, whether it is ``open``, ``merged`` or ``closed``, the newest commit of
    its branch, and the commit of the base branch that has it."""

    page: str
    state: str
    head: str
    merged: str


class Forge(Protocol):
    """A repository at a forge."""

    async def find(self, branch: str, base: str) -> Request | None:
        """The newest request to merge ``branch`` into ``base``."""
        ...

    async def open(self, branch: str, base: str, title: str, text: str) -> Request:
        """Ask for a merge."""
        ...


def forge_of(kind: str, repository: str, token: str, *, api: str = "", transport: Transport | None = None) -> Forge:
    """The forge that has a repository, by the address from which git fetches it. ``api``: the address of the REST
    interface, if it is not the usual one.

    Raises:
        ValueError: the address does not lead to a forge.
    """
    parts = urlsplit(repository if "://" in repository else f"ssh://{repository.replace(':', '/', 1)}")
    path = parts.path.strip("/").removesuffix(".git")
    if parts.scheme == "file" or not parts.hostname or "/" not in path:
        raise ValueError(f"{repository} is at no forge, so there can be no pull requests")
    site = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    site = site if parts.scheme in ("http", "https") else f"https://{parts.hostname}"
    usual = "https://api.github.com" if parts.hostname == "github.com" else site + _API[kind]
    name, before = _AUTHORIZATION[kind]
    wire = _Wire((api or usual).rstrip("/"), {name: before + token}, transport or HttpTransport())
    kinds: dict[str, Callable[[_Wire, str], Forge]] = {"github": _GitHub, "gitlab": _GitLab, "gitea": _Gitea}
    return kinds[kind](wire, path)


class _Branch(msgspec.Struct):
    sha: Commit
    label: str = ""


class _Pull(msgspec.Struct):
    """A pull request of GitHub and Gitea."""

    html_url: str
    state: str
    head: _Branch
    base: _Branch
    merged_at: str | None = None
    merge_commit_sha: Commit | None = None

    def read(self) -> Request:
        return Request(
            self.html_url, "merged" if self.merged_at else self.state, self.head.sha, self.merge_commit_sha or ""
        )


class _MergeRequest(msgspec.Struct):
    """A merge request of GitLab. While it is being merged, its state is ``locked``."""

    web_url: str
    state: str
    sha: Commit
    merge_commit_sha: Commit | None = None
    squash_commit_sha: Commit | None = None

    def read(self) -> Request:
        state = self.state if self.state in ("merged", "closed") else "open"
        merged = self.merge_commit_sha or self.squash_commit_sha or self.sha  # a fast-forward makes no commit
        return Request(self.web_url, state, self.sha, merged)


class _Wire:
    """Requests and answers in JSON."""

    def __init__(self, api: str, authorization: Mapping[str, str], transport: Transport) -> None:
        self._api, self._transport = api, transport
        self._headers = {"Accept": "application/json", "Content-Type": "application/json", "User-Agent": "swoosh"}
        self._headers |= authorization

    async def ask(self, path: str, answer: type[T], body: object = None, **query: object) -> T:
        """Send ``body``, or else read. Returns what the forge answers, as ``answer``."""
        url = f"{self._api}{path}" + (f"?{urlencode(query)}" if query else "")
        method, data = ("GET", None) if body is None else ("POST", msgspec.json.encode(body))
        try:
            reply = await self._transport.request(method, url, headers=self._headers, body=data, timeout=SECONDS)
            if reply.status < 400:
                return msgspec.json.decode(reply.body, type=answer)
        except (NotSent, Lost, ValueError, *UNREADABLE) as error:
            raise ForgeError(f"{method} {url}: {error}") from None
        raise ForgeError(f"{method} {url}: HTTP {reply.status} {reply.body[:_SAID_BYTES].decode(errors='replace')}")


class _GitHub:
    def __init__(self, wire: _Wire, path: str) -> None:
        self._wire, self._path = wire, f"/repos/{quote(path)}/pulls"
        self._owner = path.partition("/")[0]

    async def find(self, branch: str, base: str) -> Request | None:
        query = {"state": "all", "head": f"{self._owner}:{branch}", "base": base, "per_page": 1}
        found = await self._wire.ask(self._path, list[_Pull], **query)
        return found[0].read() if found else None

    async def open(self, branch: str, base: str, title: str, text: str) -> Request:
        body = {"head": branch, "base": base, "title": title, "body": text}
        return (await self._wire.ask(self._path, _Pull, body)).read()


class _Gitea(_GitHub):
    async def find(self, branch: str, base: str) -> Request | None:
        """Gitea cannot search by branch: look through all open requests, and the closed ones that changed last."""
        for state in ("open", "closed"):
            for page in count(1):
                query = {"state": state, "sort": "recentupdate", "limit": _PAGE, "page": page}
                found = await self._wire.ask(self._path, list[_Pull], **query)
                for each in found:
                    if (each.head.label, each.base.label) == (branch, base):
                        return each.read()
                if not found or state == "closed":
                    break
        return None


class _GitLab:
    def __init__(self, wire: _Wire, path: str) -> None:
        self._wire, self._path = wire, f"/projects/{quote(path, safe='')}/merge_requests"

    async def find(self, branch: str, base: str) -> Request | None:
        query = {"state": "all", "source_branch": branch, "target_branch": base, "per_page": 1}
        found = await self._wire.ask(self._path, list[_MergeRequest], **query)
        return found[0].read() if found else None

    async def open(self, branch: str, base: str, title: str, text: str) -> Request:
        body = {"source_branch": branch, "target_branch": base, "title": title, "description": text}
        return (await self._wire.ask(self._path, _MergeRequest, body)).read()
