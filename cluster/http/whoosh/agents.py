"""Serves WHOOSH's routes for agents: registration, status, and lists of the agents and their addresses.

An agent is stored as a fact that this node signs. The fact says when an authorised caller last reported the agent. It
expires unless the agent sends something, or passes the leader's health check (providers/agents.py).
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import msgspec
from aiohttp import web
from msgspec.structs import asdict, replace

from cluster.common import lenient
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY, get_request_deadline
from cluster.http.responses import EarlyResponse
from cluster.http.whoosh import adapter, arrival, reading
from cluster.http.whoosh.adapter import WhooshRequest
from cluster.http.whoosh.lateness import AgentReport
from cluster.node.node import Node
from cluster.providers.role_profiles import resolve_role_profile
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX, format_council_address, parse_base_url
from cluster.security.permissions import Permission
from swoosh import facts, limits, state
from swoosh.errors import Malformed
from swoosh.facts import AgentPresenceFact, AgentReports, StoredFact
from swoosh.hashing import compute_hex_digest
from swoosh.hlc import format_timestamp
from swoosh.outcome import Answer, Code, FactAccepted, Refused, Unavailable

AGENT_FACT_KIND = "agent"
_NAME_FIELDS = ("agent_name", "name", "display_name")
_CAPABILITY_FIELDS = ("capabilities", "skills", "expertise")
_ENDPOINT_FIELDS = ("endpoint", "url", "http_endpoint", "address")
_MULTIADDR_FIELDS = ("multiaddrs", "addresses")
_TRANSPORT_FIELDS = ("transport", "transport_preference")
_CERTIFICATE_FIELDS = ("certificate_hash", "cert_hash")
_STATUS_FIELDS = ("status", "state")

AgentFactBuilder = Callable[[StoredFact | None], dict[str, Any]]
"""Builds the new content of an agent's fact from the fact that is currently stored."""


class _OrderedReport(NamedTuple):
    """Holds the content of an agent's fact after a registration or a status, and the refusal if that was late."""

    body: dict[str, Any]
    refusal: web.Response | None = None
    is_copy: bool = False


@requires(Permission.WHOOSH_ROLE, "agent")
async def post_agent_registration(request: web.Request) -> web.Response:
    """Register an agent with its capabilities and address.

    Respond with 201 if the agent is new, and with 200 if it was already registered.
    """
    call = await adapter.read_agent_request(request)
    node = request.app[NODE_APP_KEY]

    def parse() -> dict[str, Any]:
        if node.chart.keeps_reports:  # 0.14.0 leaves such values out
            check_registration_types(call.document)
        return build_registration_fact(call)

    content = await adapter.compute_from_body(node, call.body, parse)
    return await _store_report_and_respond(request, call, lambda _: content, is_registration=True)


@requires(Permission.WHOOSH_ROLE, "agent")
async def post_agent_status(request: web.Request) -> web.Response:
    """Record that the agent is alive, and store its status as one word."""
    call = await adapter.read_agent_request(request, request.match_info["id"])
    if request.app[NODE_APP_KEY].chart.keeps_reports:  # 0.14.0 leaves such a value out
        lenient.check_text_field(call.document, *_STATUS_FIELDS)
    status = lenient.get_first_text_field(call.document, *_STATUS_FIELDS, max_chars=limits.NAME_CHARS_MAX)

    def content(held: StoredFact | None) -> dict[str, Any]:
        if held is None:
            reason = f"agent {call.agent_id} is not registered"
            raise EarlyResponse(
                responses.build_refusal_response(
                    Code.NOT_FOUND, reason, help="register it: POST /api/v1/agents/register"
                )
            )
        return {**held.body, "status": status}

    return await _store_report_and_respond(request, call, content, is_registration=False)


async def _store_report_and_respond(
    request: web.Request, call: WhooshRequest, content_of: AgentFactBuilder, *, is_registration: bool
) -> web.Response:
    """Store a registration or a status unless it is late, record that the agent is alive, and build the response."""
    report = _OrderedReport({})

    def build_content(held: StoredFact | None) -> dict[str, Any]:
        nonlocal report
        report = _order_report(request, call, held, content_of(held), is_registration=is_registration)
        return report.body

    previous_fact, answer = await _submit_agent_fact(request, call, build_content)
    if not isinstance(answer, FactAccepted | None):
        return responses.build_whoosh_response(answer, {}, created=False)
    if report.refusal is not None:
        return report.refusal
    node = request.app[NODE_APP_KEY]
    is_unchanged = previous_fact is not None and _drop_reports(previous_fact.body) == _drop_reports(report.body)
    is_duplicate = answer is None or bool(previous_fact and is_unchanged and _is_fact_fresh(node, previous_fact))
    seconds = node.config.whoosh.agent_seconds
    fields = {"success": True, "agent_id": call.agent_id, "expires_in_s": seconds, "duplicate": is_duplicate}
    build_response = responses.build_created_response if previous_fact is None else responses.build_ok_response
    response = build_response(fields)
    if report.is_copy:
        response[adapter.IS_LATE_KEY] = True
    return response


def _order_report(
    request: web.Request, call: WhooshRequest, held: StoredFact | None, wanted: dict[str, Any], *, is_registration: bool
) -> _OrderedReport:
    """Decide what a registration or a status stores, given the content ``wanted`` that it asks for.

    A repeat of a key and a late request keep the stored content. A registration that only a status has overtaken keeps
    that status.
    """
    stored = {} if held is None else held.body
    reports = msgspec.convert(stored.get("reports") or {}, AgentReports)
    key = adapter.get_proposal_header(request, "idem_key")
    hashes = (
        () if key is None else (compute_hex_digest("report", f"{key}\n".encode(errors="replace") + call.body)[:16],)
    )
    is_same = _drop_reports(wanted) == _drop_reports(stored)
    if (hashes and hashes[0] in reports.requests) or (is_same and not hashes):
        return _OrderedReport(stored, is_copy=bool(hashes))
    sent = arrival.estimate_send_time(request)
    refusal = adapter.find_late_refusal(AgentReport(reports.status_ms), sent)
    if refusal is not None:
        if is_same:
            return _OrderedReport(stored, is_copy=True)
        if not is_registration or adapter.find_late_refusal(AgentReport(reports.registered_ms), sent) is not None:
            return _OrderedReport(stored, refusal)
        wanted = {**wanted, "status": stored.get("status", "")}
    reports = replace(
        reports,
        status_ms=max(reports.status_ms, sent.earliest_ms),
        registered_ms=max(reports.registered_ms, sent.earliest_ms if is_registration else 0),
        requests=(*reports.requests, *hashes)[-limits.REQUEST_HASHES_KEPT :],
    )
    return _OrderedReport({**wanted, "reports": _convert_to_body(reports)})


async def record_agent_activity(request: web.Request, call: WhooshRequest) -> web.Response | None:
    """Record that the agent that has sent this request is alive.

    Return None, or an error response if the cluster cannot record the fact now.

    The agent need not have registered, because WHOOSH discovered agents without a registration. Without a fact about
    the agent, the leader would release the agent's claims at once.
    """

    def content(held: StoredFact | None) -> dict[str, Any]:
        body = {"name": call.agent_id} if held is None else held.body
        return {**body, **_extract_endpoint_field(request.app[NODE_APP_KEY], call)}

    _, answer = await _submit_agent_fact(request, call, content)
    return responses.build_whoosh_response(answer, {}, created=False) if isinstance(answer, Unavailable) else None


def has_fresh_agent_fact(node: Node, call: WhooshRequest) -> bool:
    """Return whether this node's state already has a fresh fact about the calling agent, so that
    `record_agent_activity` would have nothing to record.
    """
    fact = _get_agent_fact(node, call.principal)
    return (
        fact is not None
        and _is_fact_fresh(node, fact)
        and _extract_endpoint_field(node, call).items() <= fact.body.items()
    )


def check_endpoint_field(node: Node, call: WhooshRequest) -> None:
    """Raise ``Malformed`` if nodes check agents' health, and cannot use the request's field `endpoint` for that."""
    if node.config.whoosh.discover and call.document.get("endpoint") and not _extract_endpoint_field(node, call):
        raise Malformed(
            f"endpoint: expected an address such as http://host:8080, of at most {limits.ADDRESS_CHARS_MAX} "
            "characters, and without a secret or a query; correct it, or leave it out"
        )


def _extract_endpoint_field(node: Node, call: WhooshRequest) -> dict[str, str]:
    """Return the request's field `endpoint` as a dict to merge into the agent's fact.

    The field tells the leader at which address it can check the agent's health.

    Return an empty dict if the discovery of agents is turned off, or if the endpoint is missing or would get the fact
    refused.
    """
    base = (
        parse_base_url(lenient.get_first_text_field(call.document, "endpoint")) if node.config.whoosh.discover else None
    )
    if base is None or len(base) > limits.ADDRESS_CHARS_MAX or node.secret_check.scanner.scan(base):
        return {}
    return {"endpoint": base}


def _is_fact_fresh(node: Node, held: StoredFact) -> bool:
    """Return whether an agent's fact needs no renewal yet."""
    return node.signer.now_ms < held.expires_at - node.config.whoosh.agent_seconds * 1000 * 2 // 3


async def _submit_agent_fact(
    request: web.Request, call: WhooshRequest, content_of: AgentFactBuilder, tries: int = 4
) -> tuple[StoredFact | None, Answer | None]:
    """Submit a fact about the calling agent, with the content that ``content_of`` builds from the stored fact.

    Return the previous fact and the outcome. The outcome is None if nothing was submitted, because the previous fact
    has the same content and is still fresh.

    The new fact is refused if a concurrent request of the same agent has stored its fact first. The content is then
    built again from that stored fact, with at most ``tries`` attempts in all.
    """
    node = request.app[NODE_APP_KEY]
    missing = await node.reader.read("linearizable", get_request_deadline(request))
    if missing is not None:
        return None, missing
    previous_fact = _get_agent_fact(node, call.principal)
    life_ms = node.config.whoosh.agent_seconds * 1000
    body = content_of(previous_fact)
    if previous_fact is not None and previous_fact.body == body and _is_fact_fresh(node, previous_fact):
        return previous_fact, None
    answer = await adapter.submit_fact(request, AGENT_FACT_KIND, call.principal, body, life_ms)
    if tries > 1 and isinstance(answer, Refused) and answer.code is Code.FACT_REFUSED:
        return await _submit_agent_fact(request, call, content_of, tries - 1)
    return previous_fact, answer


def check_registration_types(said: Mapping[str, Any]) -> None:
    """Raise ``Malformed`` if a value of a registration would be left out because of its type."""
    for names in (_NAME_FIELDS, _ENDPOINT_FIELDS, _TRANSPORT_FIELDS, _CERTIFICATE_FIELDS, _STATUS_FIELDS):
        lenient.check_text_field(said, *names)
    for names in (_CAPABILITY_FIELDS, _MULTIADDR_FIELDS):
        lenient.check_text_list_field(said, *names)


def build_registration_fact(call: WhooshRequest) -> dict[str, Any]:
    """Build the content of the `agent` fact for a registration."""
    fields = call.document
    name_chars_max = limits.NAME_CHARS_MAX
    address = limits.ADDRESS_CHARS_MAX
    capabilities_max = limits.AGENT_CAPABILITIES_MAX
    addresses_max = limits.AGENT_ADDRESSES_MAX
    agent = AgentPresenceFact(
        name=lenient.get_first_text_field(fields, *_NAME_FIELDS, max_chars=name_chars_max) or call.agent_id,
        capabilities=lenient.get_text_list_field(
            fields, *_CAPABILITY_FIELDS, max_count=capabilities_max, max_chars=name_chars_max
        ),
        endpoint=lenient.get_first_text_field(fields, *_ENDPOINT_FIELDS, max_chars=address),
        multiaddrs=lenient.get_text_list_field(fields, *_MULTIADDR_FIELDS, max_count=addresses_max, max_chars=address),
        transport=lenient.get_first_text_field(fields, *_TRANSPORT_FIELDS, max_chars=name_chars_max),
        certificate_hash=lenient.get_first_text_field(fields, *_CERTIFICATE_FIELDS, max_chars=name_chars_max),
        status=lenient.get_first_text_field(fields, *_STATUS_FIELDS, max_chars=name_chars_max),
    )
    return _drop_reports(_convert_to_body(agent))


def _convert_to_body(value: facts.Body) -> dict[str, Any]:
    return {name: list(each) if isinstance(each, tuple) else each for name, each in asdict(value).items()}


def _drop_reports(body: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in body.items() if name != "reports"}


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.require_token_and_consistency
async def get_agents(request: web.Request) -> web.Response:
    """Respond with all agents, including those that recently went offline."""
    node = request.app[NODE_APP_KEY]
    shown, counts = reading.paginate_rows(request, list_agent_facts(node))
    return responses.build_ok_response({"agents": [_build_agent_row(node, known) for known in shown], **counts})


@reading.require_token_and_consistency
async def get_bootstrap_peers(request: web.Request) -> web.Response:
    """Respond with the configured peers, and the online agents that have registered an address.

    Other agents use them as entry points to the agents' peer-to-peer network.
    """
    return responses.build_ok_response(build_bootstrap_peers_view(request.app[NODE_APP_KEY]))


def build_bootstrap_peers_view(node: Node) -> dict[str, Any]:
    """Build the body of `GET /api/v1/bootstrap-peers`."""
    return {**node.config.whoosh.mesh, "bootstrap_peers": _list_bootstrap_peers(node)}


@reading.require_token_and_consistency
async def get_topology(request: web.Request) -> web.Response:
    """Respond with the agents that are online, and the members of each council."""
    node = request.app[NODE_APP_KEY]
    index = await reading.refresh_project_index(request)
    rows = [
        {
            "council_id": name,
            "members": [reading.format_agent_name(each.principal) for each in index.get_entry(name).members],
        }
        for name in index.with_council
    ]
    return responses.build_ok_response(
        {"nodes": _add_configured_peers(node, _list_online_peers(node)), "councils": rows}
    )


@reading.require_token_and_consistency
async def get_agent_assignment(request: web.Request) -> web.Response:
    """Respond with one agent's council roles, and the entry points to the agents' peer-to-peer network.

    Respond with 404 if the agent never registered.
    """
    node = request.app[NODE_APP_KEY]
    agent = request.match_info["agent"]
    known = _get_agent_fact(node, WHOOSH_PRINCIPAL_PREFIX + agent)
    if known is None:
        return responses.build_refusal_response(Code.NOT_FOUND, f"there is no agent {agent[:120]}")
    index = await reading.refresh_project_index(request)
    seats = []
    for name in list(index.find_by_council_member(known.subject)):
        roles = [member.role for member in index.get_entry(name).members if member.principal == known.subject]
        seats += [_build_assignment_row(node, agent, name, role) for role in roles]
        if node.machine.needs_loading(name):
            await node.clock.sleep(0)
    return responses.build_ok_response(
        {
            "agent_id": agent,
            "config_epoch": node.machine.registry.cluster.members.config_epoch,
            "assignments": seats,
            "bootstrap_peers": _list_bootstrap_peers(node),
        }
    )


def _build_assignment_row(node: Node, agent: str, project_id: str, role: str) -> dict[str, Any]:
    regions = state.as_project(
        (node.machine.read_outline(project_id) or state.build_uncreated_project_state(project_id)).regions
    )
    return {
        "project_id": project_id,
        "council_id": project_id,
        "role_name": role,
        "role_profile": resolve_role_profile(regions, role, node.config.whoosh.profiles).claim_response_fields,
        "ucxl_address": format_council_address(project_id, agent, role),
    }


def list_agent_facts(node: Node) -> list[StoredFact]:
    """Return the newest fact about each agent, sorted by principal."""
    return [known for _, known in sorted(node.machine.registry.facts.entries.iter_matching(_is_agent_fact))]


def _is_agent_fact(known: StoredFact) -> bool:
    return known.kind == AGENT_FACT_KIND


def _get_agent_fact(node: Node, principal: str) -> StoredFact | None:
    return node.machine.registry.get_newest_fact(AGENT_FACT_KIND, principal)


def _decode_agent_fact(known: StoredFact) -> AgentPresenceFact:
    return msgspec.convert(known.body, facts.AgentPresenceFact)


def _build_agent_row(node: Node, known: StoredFact) -> dict[str, Any]:
    agent = _decode_agent_fact(known)
    return {
        "agent_id": reading.format_agent_name(known.subject),
        "name": agent.name,
        "capabilities": list(agent.capabilities),
        "endpoint": agent.endpoint or None,
        "status": (agent.status or "online") if node.signer.now_ms < known.expires_at else "offline",
        "last_seen": format_timestamp(known.observed_at),
    }


def _list_online_peers(node: Node) -> list[dict[str, Any]]:
    """Return a peer row for each agent that is online."""
    now_ms = node.signer.now_ms
    return [_build_peer_row(known) for known in list_agent_facts(node) if now_ms < known.expires_at]


def _list_bootstrap_peers(node: Node) -> list[dict[str, Any]]:
    return _add_configured_peers(
        node, [peer for peer in _list_online_peers(node) if peer["multiaddrs"] or peer["endpoint"]]
    )


def _add_configured_peers(node: Node, online: list[dict[str, Any]]) -> list[Any]:
    """Return the peers of `whoosh.bootstrap_peers`, followed by the ``online`` agents that add a multiaddr to them."""
    if configured := node.config.whoosh.mesh.get("bootstrap_peers"):
        known = find_multiaddrs(configured)
        return [*configured, *(peer for peer in online if not known.issuperset(peer["multiaddrs"]))]
    return online


def find_multiaddrs(document: object) -> set[str]:
    """Return the libp2p addresses in a JSON document of any shape."""
    return set(re.findall(r'"(/(?:ip[46]|dns[46]?|dnsaddr|p2p)/[^"]+)"', msgspec.json.encode(document).decode()))


def _build_peer_row(known: StoredFact) -> dict[str, Any]:
    agent = _decode_agent_fact(known)
    return {
        "agent_id": reading.format_agent_name(known.subject),
        "transport": agent.transport or "tcp",
        "certificate_hash": agent.certificate_hash or None,
        "multiaddrs": list(agent.multiaddrs),
        "endpoint": agent.endpoint or None,
    }
