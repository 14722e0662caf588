"""Finds out which kind of forge hosts a remote. It contacts only the remote's own host, and never sends a token."""

from cluster.agents.forges import transport
from cluster.agents.forges.address import derive_forge_address, parse_remote_url
from cluster.agents.forges.backoff import BACKOFF_SECONDS
from cluster.agents.forges.http import DEFAULT_REQUEST_HEADERS
from cluster.agents.forges.interface import ForgeAddress, ForgeUnusable
from cluster.agents.forges.registry import FORGES
from cluster.agents.forges.transport import ForgeRequest, NoForgeResponse, SendRequest
from cluster.agents.policy.lenient_json import LenientJson
from swoosh.state import ForgeKind


async def detect_forge_address(
    remote: str, kind: ForgeKind | None = None, api: str | None = None, send: SendRequest = transport.send_forge_request
) -> ForgeAddress:
    """Return the addresses of a remote's repository at its forge. ``kind`` and ``api`` are the user's settings.

    Raises:
        ValueError: the remote is not at a forge that SWOOSH knows, or ``api`` is not a URL.
        ForgeUnusable: the host has to be probed, and is down.
    """
    url = parse_remote_url(remote)
    by_api = next((each.kind for each in FORGES.values() if (api or "").rstrip("/").endswith(each.api_path)), None)
    kind = kind or url.known_forge_kind or by_api
    forges = [FORGES[kind]] if kind else list(FORGES.values())
    candidates = [derive_forge_address(each.kind, remote, api) for each in forges]
    if url.is_http_url and not (api or url.known_forge_kind):
        folders = url.path.split("/")[:-2]  # each may be a group, or part of the path that the forge is below
        for site in ("/".join([url.web_origin, *folders[: count + 1]]) for count in range(len(folders))):
            candidates += (
                derive_forge_address(each.kind, remote, site + each.api_path) for each in forges if each.has_subgroups
            )
    if len(candidates) == 1:
        return candidates[0]
    try:
        for each in candidates:
            if await _responds_as_forge(each, send):
                return each
    except NoForgeResponse as error:
        if kind is None:
            raise ForgeUnusable(f"The forge at {candidates[0].host} {error}", BACKOFF_SECONDS[0]) from None
    if kind is None:
        names = ", ".join(each.dialect.name for each in forges)
        raise ValueError(
            f"{candidates[0].host} does not answer with an API that SWOOSH knows ({names}). "
            "If it has one of them, give its address with --forge-api."
        )
    return candidates[0]


async def _responds_as_forge(address: ForgeAddress, send: SendRequest) -> bool:
    """Return whether the address responds like the API of its kind of forge."""
    forge = FORGES[address.kind]
    reply = await send(ForgeRequest("GET", address.api + forge.probe_path, DEFAULT_REQUEST_HEADERS))
    if reply.status > 501 or reply.status == 429:
        raise NoForgeResponse(f"is down or busy (HTTP {reply.status}). Try again later.")
    return forge.matches_probe_response(reply.headers, LenientJson.from_json_bytes(reply.body))
