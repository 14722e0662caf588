"""Lets each route declare what it requires, and applies that to requests.

cluster/security/permissions.py makes the decision. The middleware enforces it before any handler runs, also on the fast
path and for plugins. A handler that shows several projects filters them by `RequestContext.scope`, which is empty until
the request is authorised.
"""

from collections.abc import Callable
from typing import NamedTuple

from aiohttp import web

from cluster.config import NodeConfig
from cluster.http import hosts
from cluster.http.access import HttpAccessDenied, require_allowed_websocket_origin
from cluster.http.rate import charge_whoosh_rate_limit, get_client_address, is_from_trusted_proxy
from cluster.http.refused_credentials import record_refused_caller
from cluster.http.request import NODE_APP_KEY, get_request_context
from cluster.http.responses import EarlyResponse
from cluster.node.node import Node
from cluster.runtime.socket_owner import is_connected_to_own_user
from cluster.security import permissions
from cluster.security.bearer_tokens import BearerCaller
from cluster.security.callers import (
    AnonymousCaller,
    Caller,
    InvalidCaller,
    KeyCaller,
    KnownCredentials,
    UnregisteredKeyCaller,
    WhooshCaller,
    authenticate,
)
from cluster.security.permissions import ALL_PROJECTS, NO_PROJECTS, Denial, Permission, ProjectScope, RouteRequirement
from swoosh.outcome import Code

_REQUIREMENT_ATTRIBUTE = "route_requirement"
_UNROUTED = RouteRequirement(Permission.NONE)
"""A request that matches no route only gets a 404 or 405."""


class UndeclaredRouteError(Exception):
    """Reports a route whose handler does not say what it requires, which is a bug."""


def requires[HandlerT: Callable[..., object]](
    permission: Permission, *whoosh_roles: str, before_catch_up: bool = False, any_host: bool = False
) -> Callable[[HandlerT], HandlerT]:
    """Declare what the routes of the decorated handler require. `RouteRequirement` explains the arguments."""

    def declare(handler: HandlerT) -> HandlerT:
        setattr(handler, _REQUIREMENT_ATTRIBUTE, RouteRequirement(permission, whoosh_roles, before_catch_up, any_host))
        return handler

    return declare


def get_route_requirement(route: web.AbstractRoute) -> RouteRequirement:
    """Return what a route requires. Raise ``UndeclaredRouteError`` if its handler does not say."""
    requirement: RouteRequirement | None = getattr(route.handler, _REQUIREMENT_ATTRIBUTE, None)
    if requirement is None and route.resource is not None:
        raise UndeclaredRouteError(f"the handler of {route.method} {route.resource.canonical} needs @requires(…)")
    return requirement or _UNROUTED


class AccessDecision(NamedTuple):
    """Says who has sent a request, which projects they see, and why they are refused, if they are."""

    requirement: RouteRequirement
    caller: Caller
    scope: ProjectScope
    denial: Denial | None
    is_host_refused: bool = False
    may_be_relayed: bool = True
    """Is false if the next node would take the request for one of its owner, who runs this node too."""

    @property
    def wants_token(self) -> bool:
        """Return whether the caller is refused, or sees less than it would with a token, as at `/health`."""
        if self.denial is not None:
            return True
        is_public = self.requirement.permission is Permission.NONE
        return is_public and not self.scope and not permissions.has_valid_token(self.caller)


def decide_access(request: web.Request) -> AccessDecision:
    """Decide whether a request may reach its handler now. This charges and changes nothing."""
    node = request.app[NODE_APP_KEY]
    route = get_route_requirement(request.match_info.route)
    config = node.config
    machine = node.machine
    headers = request.headers
    known = KnownCredentials(
        config.read_tokens,
        config.whoosh.access,
        machine.registry.cluster.identities.entries,
        (machine.cluster_id, *node.admission.earlier),
    )
    caller = authenticate(known, headers.get("Authorization", ""), node.clock.wall_us() // 1_000_000)
    is_foreign_host = hosts.is_disallowed_host(headers.get("Host"), config.hosts)
    admits_owner = _admits_owner(config)
    is_proposal = route.permission is Permission.SIGNED_BODY
    is_open = not config.read_tokens or (admits_owner and not is_proposal and _is_from_owner(request))
    if is_open and not is_foreign_host:
        scope = ALL_PROJECTS
    elif is_proposal:
        scope = NO_PROJECTS  # only the signer counts (checks.py), so the fast path may cache this decision
    else:
        scope = permissions.compute_caller_scope(caller)
    if is_foreign_host and not route.any_host and not permissions.has_valid_token(caller):
        return AccessDecision(route, caller, scope, _explain_host_denial(caller, headers["Host"]), is_host_refused=True)
    is_proxy = route.permission is Permission.TRUSTED_PROXY and is_from_trusted_proxy(request)
    project = None if scope.is_all else request.query.get("project")
    denial = permissions.find_route_denial(route, caller, scope, project, is_trusted_proxy=is_proxy)
    if denial is None and route.permission is Permission.WHOOSH_ROLE:
        scope = ALL_PROJECTS  # also for the roles of `whoosh.anonymous`
    return AccessDecision(route, caller, scope, denial, may_be_relayed=scope.is_all or is_proposal or not admits_owner)


def _admits_owner(config: NodeConfig) -> bool:
    return config.file.http.readers == "owner" and not config.file.http.read_tokens


def _is_from_owner(request: web.Request) -> bool:
    """Return whether a program of the user who runs this node has sent the request."""
    transport = request.transport
    if transport is None or transport.is_closing():
        return False
    own, peer = (transport.get_extra_info(name)[:2] for name in ("sockname", "peername"))
    return is_connected_to_own_user(transport.get_extra_info("socket").fileno(), own, peer)


class ReadDecisionCache:
    """Repeats the permission of a read while everything that it depends on is the same.

    Deciding is a tenth of a read's work. WHOOSH's tokens are left out, since their provider's keys may change.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._decisions: dict[bytes, AccessDecision] = {}
        self._basis: tuple[object, ...] = ()

    def decide(self, head: bytes, request: web.Request) -> AccessDecision:
        """Decide on a request with the given ``head``, on a route that does not ask for its address."""
        config = self._node.config
        if _admits_owner(config):  # then the connection counts, and not only the head
            return decide_access(request)
        second = self._node.clock.wall_us() // 1_000_000
        identities = self._node.machine.registry.cluster.identities
        basis = (second, config.read_tokens, config.hosts, config.whoosh, identities)
        if basis != self._basis:
            self._decisions.clear()
        self._basis = basis
        if (decision := self._decisions.get(head)) is None:
            decision = decide_access(request)
            if decision.denial is None and not isinstance(decision.caller, WhooshCaller):
                self._decisions[head] = decision
        return decision


def _explain_host_denial(caller: Caller, host: str) -> Denial:
    token_denial = permissions.explain_missing_token(caller)
    reason = hosts.format_host_refusal(host)
    if token_denial.code is Code.UNKNOWN_SIGNER:
        return token_denial
    if isinstance(caller, InvalidCaller):
        reason = f"{caller.reason}, and without a valid token {reason}"
    return Denial(Code.NOT_AUTHORISED, reason, hosts.HOST_REFUSAL_ADVICE)


async def confirm_denial(request: web.Request, decision: AccessDecision) -> AccessDecision:
    """Decide again on the newest registry if a key is refused, since it may just have got its rights at another node.

    Raises:
        EarlyResponse: This node cannot find out whether its registry is up to date.
    """
    node = request.app[NODE_APP_KEY]
    context = get_request_context(request)
    is_key = isinstance(decision.caller, KeyCaller | UnregisteredKeyCaller)
    if not is_key or decision.requirement.permission in (Permission.WHOOSH_ROLE, Permission.TRUSTED_PROXY):
        return decision
    if (unavailable := await node.reader.read("linearizable", context.due)) is not None:
        raise EarlyResponse(unavailable)
    return decide_access(request)


def enforce_decision(request: web.Request, decision: AccessDecision) -> None:
    """End a request that is denied.

    On WHOOSH's routes, first count the request against the rate limit of its caller, or without a valid token against
    that of its address. That slows down both guessing tokens and flooding the log with failures.

    Raises:
        EarlyResponse: The caller is refused, or has sent too many requests.
    """
    caller = decision.caller
    denial = decision.denial
    if decision.requirement.permission is Permission.WHOOSH_ROLE:
        charge_whoosh_rate_limit(request, caller.whoosh.name if isinstance(caller, WhooshCaller) else "")
        require_allowed_websocket_origin(request)
    if denial is not None:
        record_refused_caller(request.app[NODE_APP_KEY], caller, get_client_address(request))
        raise HttpAccessDenied(denial.code, denial.reason, do=denial.advice)


def get_whoosh_caller(request: web.Request) -> BearerCaller:
    """Return the authorised caller of a route that requires one of WHOOSH's roles."""
    caller = get_request_context(request).caller
    assert isinstance(caller, WhooshCaller | AnonymousCaller), "the route requires a WHOOSH role"
    return caller.whoosh
