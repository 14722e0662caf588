"""Finds out which kind of forge a remote is at. It asks only the remote's own host, and never with a token."""

from __future__ import annotations

from cluster.agents.forges import transport
from cluster.agents.forges.address import address_of, parse_remote
from cluster.agents.forges.backoff import BACKOFF_SECONDS
from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import HEADERS
from cluster.agents.forges.interface import ForgeAddress, ForgeUnusable
from cluster.agents.forges.registry import FORGES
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
    by_api = next((each.kind for each in FORGES.values() if (api or "").rstrip("/").endswith(each.api_path)), None)
    kind = kind or found.known_kind or by_api
    forges = [FORGES[kind]] if kind else list(FORGES.values())
    candidates = [address_of(each.kind, remote, api) for each in forges]
    if found.is_web and not (api or found.known_kind):
        folders = found.path.split("/")[:-2]  # each may be a group, or part of the path that the forge is below
        for site in ("/".join([found.origin, *folders[: count + 1]]) for count in range(len(folders))):
            candidates += (address_of(each.kind, remote, site + each.api_path) for each in forges if each.has_subgroups)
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
        names = ", ".join(each.dialect.name for each in forges)
        raise ValueError(
            f"{candidates[0].host} does not answer with an API that SWOOSH knows ({names}). "
            "If it has one of them, give its address with --forge-api."
        )
    return candidates[0]


async def _is_there(address: ForgeAddress, send: Send) -> bool:
    """Whether that kind of API answers at the address."""
    forge = FORGES[address.kind]
    reply = await send(Request("GET", address.api + forge.probe_path, HEADERS))
    if reply.status > 501 or reply.status == 429:
        raise NoAnswer(f"is down or busy (HTTP {reply.status}). Try again later.")
    return forge.recognizes(reply.headers, Document.parse(reply.body))
