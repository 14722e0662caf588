"""WHOOSH's routes for agents: registration, status, and lists of the agents and their addresses.

An agent is stored as a fact that this node signs: it says when an authorised caller last reported the agent. The fact
expires unless the agent sends something, or answers the leader on its own `/health` (providers/agents.py).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from aiohttp import web
from msgspec.structs import asdict

from cluster.http import checks, responses, transition
from cluster.http.request import NODE, deadline
from cluster.http.responses import Ended
from cluster.http.whoosh import adapter, reading
from cluster.http.whoosh.adapter import Call
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.role_profiles import resolve_profile
from cluster.providers.whoosh_settings import PREFIX, council_address, parse_base_url
from swoosh import facts, limits, state
from swoosh.facts import Agent, Known
from swoosh.hlc import time_text
from swoosh.outcome import Answer, Code, FactAccepted, Refused, Unavailable

KIND = "agent"

ContentOf = Callable[[Known | None], dict[str, Any]]
"""Makes the content of a fact about an agent from the stored one."""


async def post_register(request: web.Request) -> web.Response:
    """Register an agent with its capabilities and address. 201 if it is new, 200 if it was known."""
    call = await adapter.read_for_agent(request)
    return await _record_alive(request, call, lambda _: registration(call))


async def post_status(request: web.Request) -> web.Response:
    """Report that the agent is alive; its status is stored as one word."""
    call = await adapter.read_for_agent(request, request.match_info["id"])
    status = lenient.get_text(call.document, "status", "state", max_chars=limits.NAME_CHARS_MAX)

    def content(held: Known | None) -> dict[str, Any]:
        if held is None:
            reason = f"agent {call.agent} is not registered"
            raise Ended(responses.refuse(Code.NOT_FOUND, reason, help="register it: POST /api/v1/agents/register"))
        return {**held.body, "status": status}

    return await _record_alive(request, call, content)


async def _record_alive(request: web.Request, call: Call, content_of: ContentOf) -> web.Response:
    """Record that the agent is alive, and answer."""
    held, answer = await _report(request, call, content_of)
    seconds = request.app[NODE].config.whoosh.agent_seconds
    says = {"success": True, "agent_id": call.agent, "expires_in_s": seconds, "duplicate": answer is None}
    if not isinstance(answer, FactAccepted | None):
        return responses.for_whoosh(answer, {}, created=False)
    return responses.created(says) if held is None else responses.ok(says)


async def note_request(request: web.Request, call: Call) -> web.Response | None:
    """Record that an agent is alive, because it has sent this request. Returns the answer if that is not possible now.

    It need not have registered: WHOOSH found agents by itself. Without a fact, the leader would take back at once what
    it claims.
    """

    def content(held: Known | None) -> dict[str, Any]:
        body = {"name": call.agent} if held is None else held.body
        return {**body, **_named_endpoint(request.app[NODE], call)}

    _, answer = await _report(request, call, content)
    return responses.for_whoosh(answer, {}, created=False) if isinstance(answer, Unavailable) else None


def is_noted(node: Node, call: Call) -> bool:
    """Whether this node's state shows that `note_request` has nothing to record."""
    held = _fact(node, call.principal)
    return held is not None and _is_recent(node, held) and _named_endpoint(node, call).items() <= held.body.items()


def _named_endpoint(node: Node, call: Call) -> dict[str, str]:
    """The `endpoint` in a request, where agents are discovered. It tells the leader whose health it can check there.

    One that would get the fact refused is ignored.
    """
    base = parse_base_url(lenient.get_text(call.document, "endpoint")) if node.config.whoosh.discover else None
    if base is None or len(base) > limits.ADDRESS_CHARS_MAX or node.secret_check.scanner.scan(base):
        return {}
    return {"endpoint": base}


def _is_recent(node: Node, held: Known) -> bool:
    """Whether a fact about an agent needs no renewal yet."""
    return node.signer.now_ms < held.expires_at - node.config.whoosh.agent_seconds * 1000 * 2 // 3


async def _report(
    request: web.Request, call: Call, content_of: ContentOf, tries: int = 4
) -> tuple[Known | None, Answer | None]:
    """Record a fact about an agent. Returns the one that was stored before, and no answer if that says the same and is
    still recent.

    The fact is refused if another request of the agent came first. Then it is made anew, from what that one stored.
    """
    node = request.app[NODE]
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return None, missing
    held, life_ms = _fact(node, call.principal), node.config.whoosh.agent_seconds * 1000
    body = content_of(held)
    if held is not None and held.body == body and _is_recent(node, held):
        return held, None
    item = node.signer.sign_fact(KIND, call.principal, body, lives_ms=life_ms)
    [admitted] = await checks.admit(request, node.admission.check_fact, [msgspec.json.decode(item.sent)])
    [answer] = await transition.submit(request, [admitted])
    if tries > 1 and isinstance(answer, Refused) and answer.code is Code.FACT_REFUSED:
        return await _report(request, call, content_of, tries - 1)
    return held, answer


def registration(call: Call) -> dict[str, Any]:
    """The content of the `agent` fact for a registration."""
    said, word, address = call.document, limits.NAME_CHARS_MAX, limits.ADDRESS_CHARS_MAX
    can, dialled = limits.AGENT_CAPABILITIES_MAX, limits.AGENT_ADDRESSES_MAX
    agent = Agent(
        name=lenient.get_text(said, "agent_name", "name", "display_name", max_chars=word) or call.agent,
        capabilities=lenient.get_text_list(said, "capabilities", "skills", "expertise", max_count=can, max_chars=word),
        endpoint=lenient.get_text(said, "endpoint", "url", "http_endpoint", "address", max_chars=address),
        multiaddrs=lenient.get_text_list(said, "multiaddrs", "addresses", max_count=dialled, max_chars=address),
        transport=lenient.get_text(said, "transport", "transport_preference", max_chars=word),
        certificate_hash=lenient.get_text(said, "certificate_hash", "cert_hash", max_chars=word),
        status=lenient.get_text(said, "status", "state", max_chars=word),
    )
    return {name: list(value) if isinstance(value, tuple) else value for name, value in asdict(agent).items()}


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.reader
async def get_agents(request: web.Request) -> web.Response:
    """All agents, including those that went offline lately."""
    node = request.app[NODE]
    shown, counts = reading.page(request, registered(node))
    return responses.ok({"agents": [_view(node, known) for known in shown], **counts})


@reading.reader
async def get_bootstrap_peers(request: web.Request) -> web.Response:
    """The agents that gave an address, as entry points to the mesh."""
    return responses.ok({"bootstrap_peers": _bootstrap_peers(request.app[NODE])})


@reading.reader
async def get_topology(request: web.Request) -> web.Response:
    """The agents that are online, and the members of each council."""
    node = request.app[NODE]
    index = await reading.projects(request)
    rows = [
        {"council_id": name, "members": [reading.agent(each.principal) for each in index.regions(name).council.members]}
        for name in index.with_council
    ]
    return responses.ok({"nodes": _peers(node), "councils": rows})


@reading.reader
async def get_assignment(request: web.Request) -> web.Response:
    """The council roles of one agent, and the entry points to the mesh. 404 if the agent never registered."""
    node, agent = request.app[NODE], request.match_info["agent"]
    known = _fact(node, PREFIX + agent)
    if known is None:
        return responses.refuse(Code.NOT_FOUND, f"there is no agent {agent[:120]}")
    index = await reading.projects(request)
    seats = [
        _assigned(node, agent, name, member.role)
        for name in index.find_by_council_member(known.subject)
        for member in index.regions(name).council.members
        if member.principal == known.subject
    ]
    return responses.ok(
        {
            "agent_id": agent,
            "config_epoch": node.machine.registry.cluster.members.config_epoch,
            "assignments": seats,
            "bootstrap_peers": _bootstrap_peers(node),
        }
    )


def _assigned(node: Node, agent: str, project_id: str, role: str) -> dict[str, Any]:
    regions = state.as_project((node.machine.project(project_id) or state.absent(project_id)).regions)
    return {
        "project_id": project_id,
        "council_id": project_id,
        "role_name": role,
        "role_profile": resolve_profile(regions, role, node.config.whoosh.profiles).claim_fields,
        "ucxl_address": council_address(project_id, agent, role),
    }


def registered(node: Node) -> list[Known]:
    """The newest fact about each agent, by principal."""
    return [known for _, known in sorted(node.machine.registry.facts.entries.where(_is_about_agent))]


def _is_about_agent(known: Known) -> bool:
    return known.kind == KIND


def _fact(node: Node, principal: str) -> Known | None:
    return node.machine.registry.fact(KIND, principal)


def _said(known: Known) -> Agent:
    return msgspec.convert(known.body, facts.Agent)


def _view(node: Node, known: Known) -> dict[str, Any]:
    said = _said(known)
    return {
        "agent_id": reading.agent(known.subject),
        "name": said.name,
        "capabilities": list(said.capabilities),
        "endpoint": said.endpoint or None,
        "status": (said.status or "online") if node.signer.now_ms < known.expires_at else "offline",
        "last_seen": time_text(known.observed_at),
    }


def _peers(node: Node) -> list[dict[str, Any]]:
    """The agents that are online."""
    now_ms = node.signer.now_ms
    return [_peer(known) for known in registered(node) if now_ms < known.expires_at]


def _bootstrap_peers(node: Node) -> list[dict[str, Any]]:
    return [peer for peer in _peers(node) if peer["multiaddrs"] or peer["endpoint"]]


def _peer(known: Known) -> dict[str, Any]:
    said = _said(known)
    return {
        "agent_id": reading.agent(known.subject),
        "transport": said.transport or "tcp",
        "certificate_hash": said.certificate_hash or None,
        "multiaddrs": list(said.multiaddrs),
        "endpoint": said.endpoint or None,
    }
