"""Finds out which kind of forge a remote is at. It asks only the remote's own host, and never with a token."""

from __future__ import annotations

from cluster.agents.forges import transport
from cluster.agents.forges.address import API_PATHS, ForgeAddress, address_of, parse_remote
from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import HEADERS
from cluster.agents.forges.interface import ForgeUnusable
from cluster.agents.forges.pause import BACKOFF_SECONDS
from cluster.agents.forges.transport import NoAnswer, Request, Send
from swoosh.state import ForgeKind


async def find_forge(
    remote: str, kind: ForgeKind | None = None, api: str | None = None, send: Send = transport.send
) -> ForgeAddress:
    """Where the repository of a remote is. ``kind`` and ``api`` are what the user has said, if anything.

    Raises:
        ValueError: the remote is at no forge that SWOOSH knows, or ``api`` is not a URL.
        ForgeUnusable: the host must be asked for its kind, and is down.
    """
    found = parse_remote(remote)
    by_api = next((each for each, path in API_PATHS.items() if (api or "").rstrip("/").endswith(path)), None)
    kind = kind or found.known_kind or by_api
    candidates = [address_of(each, remote, api) for each in ([kind] if kind else ForgeKind)]
    if kind in (None, ForgeKind.GITLAB) and found.is_web and not (api or found.known_kind):
        folders = found.path.split("/")[:-2]  # each may be a group of GitLab, or part of the path that it is below
        sites = ("/".join([found.origin, *folders[: count + 1]]) for count in range(len(folders)))
        candidates += (address_of(ForgeKind.GITLAB, remote, site + API_PATHS[ForgeKind.GITLAB]) for site in sites)
    if len(candidates) == 1:
        return candidates[0]
    try:
        for each in candidates:
            if await _is_there(each, send):
                return each
    except NoAnswer as error:
        if kind is None:
            raise ForgeUnusable(f"The forge at {candidates[0].host} {error}", BACKOFF_SECONDS[0]) from None
    if kind is None:
        raise ValueError(
            f"{candidates[0].host} does not answer as GitHub, GitLab, Gitea or Forgejo does. "
            "If it is one of them, give the address of its API with --forge-api."
        )
    return candidates[0]


async def _is_there(address: ForgeAddress, send: Send) -> bool:
    """Whether that kind of API answers at the address. Even one that wants a token refuses in its own way."""
    path = "/meta" if address.kind is ForgeKind.GITHUB else "/version"
    reply = await send(Request("GET", address.api + path, HEADERS))
    if reply.status > 501 or reply.status == 429:
        raise NoAnswer(f"is down or busy (HTTP {reply.status}). Try again later.")
    found = Document.parse(reply.body)
    match address.kind:
        case ForgeKind.GITHUB:
            return "x-github-request-id" in reply.headers or "x-github-enterprise-version" in reply.headers
        case ForgeKind.GITLAB:
            return found["message"].text == "401 Unauthorized" or bool(found["revision"])
        case ForgeKind.GITEA:
            return bool(found["version"]) or "Only signed in user" in found["message"].text
