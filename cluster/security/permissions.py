"""Decides who may do what: which caller may use a route and see a project, and what a key may sign.

Everything here is a pure function, and every way into a node asks it. Only the roles that each transition needs are
elsewhere, in the statechart. A denial depends on the caller and the request alone, so it never shows whether a project
exists.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from cluster.security.callers import (
    AnonymousCaller,
    Caller,
    InvalidCaller,
    KeyCaller,
    ReadTokenCaller,
    UnregisteredKeyCaller,
    WhooshCaller,
)
from swoosh.delegation import INVITATION, REGISTRAR
from swoosh.guards import holds
from swoosh.outcome import Code
from swoosh.principal import BACKUP_ROLE, READER_ROLE
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.state import Identity

ALL_PROJECTS_WILDCARD = "*"
_READING_ROLES = frozenset(
    {READER_ROLE, "admin", "operator", "policy", "agent", "elector", "node", REGISTRAR, "provider:policy", "provider:*"}
)
"""These roles and every `proposer:…` read their projects. All but `reader` may propose or vote there."""
_BACKUP_ORDERS = frozenset({"snapshot", "backup"})

_TOKEN_ADVICE = (
    "Send Authorization: Bearer and a token from `swoosh identity token`, a read token of this node, or a valid "
    "service token or JWT with a role."
)
_RIGHTS_ADVICE = "Name one of the key's projects with `project`, or ask an admin for more rights."
_WHOOSH_TOKEN_ADVICE = "send Authorization: Bearer and a service token or JWT that this node knows"
WHOOSH_ROLE_ADVICE = "use a token with one of the roles in the reasons, or for the agent it is about"


# --- which projects a caller sees -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ProjectScope:
    """Is a set of projects: all of them, or only ``names``. ``@cluster`` as a whole is only in the set of all."""

    names: frozenset[str] = frozenset()
    is_all: bool = False

    def __contains__(self, project: str) -> bool:
        return self.is_all or project in self.names

    def __or__(self, other: ProjectScope) -> ProjectScope:
        return ALL_PROJECTS if self.is_all or other.is_all else ProjectScope(self.names | other.names)

    def __bool__(self) -> bool:
        return self.is_all or bool(self.names)


ALL_PROJECTS = ProjectScope(is_all=True)
NO_PROJECTS = ProjectScope()


def is_limited(identity: Identity) -> bool:
    """Return whether a key is limited to some projects. An admin of ``@cluster`` is not: it can grant itself all."""
    return bool(identity.projects) and not ("admin" in identity.roles and CLUSTER in identity.projects)


@lru_cache(maxsize=8_192)
def compute_key_scope(identity: Identity) -> ProjectScope:
    """Return the projects that a key may read."""
    if identity.revoked or not any(role in _READING_ROLES or role.startswith("proposer:") for role in identity.roles):
        return NO_PROJECTS
    return ProjectScope(frozenset(identity.projects) - {CLUSTER}) if is_limited(identity) else ALL_PROJECTS


def compute_caller_scope(caller: Caller) -> ProjectScope:
    """Return the projects that a caller's credential opens."""
    if isinstance(caller, KeyCaller):
        return compute_key_scope(caller.identity)
    return ALL_PROJECTS if has_valid_token(caller) else NO_PROJECTS


def is_operator(caller: Caller | None) -> bool:
    """Return whether the caller has shown the key of an operator or admin of the whole cluster."""
    return isinstance(caller, KeyCaller) and any(
        holds(caller.identity, role, CLUSTER) for role in ("operator", "admin")
    )


def has_valid_token(caller: Caller) -> bool:
    """Return whether the caller has shown a token that gives it any right."""
    if isinstance(caller, KeyCaller):
        return INVITATION not in caller.identity.roles
    return isinstance(caller, ReadTokenCaller) or (isinstance(caller, WhooshCaller) and bool(caller.whoosh.roles))


# --- routes -----------------------------------------------------------------------------------------------------------


class Permission(Enum):
    """Lists what a route can require. On a node with open reads, everybody has the permissions `READ_…`."""

    NONE = auto()
    """Anybody may call the route. Its handler shows only projects in the caller's scope."""
    SIGNED_BODY = auto()
    """The credential is a signature on the body, which the handler has verified before it acts."""
    READ_STATUS = auto()
    """Any valid token will do. The handler shows only projects in the caller's scope."""
    READ_LIST = auto()
    """The caller may read some project, and the one in the query if it names one. The handler leaves out the others."""
    READ_PROJECT = auto()
    """The caller may read the project in the query."""
    READ_PROJECT_OR_SHARED = auto()
    """As `READ_PROJECT`, but any reader may name ``@cluster`` or `*`, of which the handler shows the caller's part."""
    READ_ALL = auto()
    """The caller may read every project."""
    WHOOSH_ROLE = auto()
    """The caller has one of the route's WHOOSH roles, which cover all projects."""
    TRUSTED_PROXY = auto()
    """The connection comes from one of `http.trusted_proxies`."""


@dataclass(frozen=True, slots=True)
class RouteRequirement:
    """Says what a route needs.

    With ``before_catch_up``, it is served before the node has caught up with the log. With ``any_host``, it is served
    under any host name, such as that of a tunnel.
    """

    permission: Permission
    whoosh_roles: tuple[str, ...] = ()
    before_catch_up: bool = False
    any_host: bool = False


class Denial(NamedTuple):
    """Says why a caller is refused, and what to do."""

    code: Code
    reason: str
    advice: str


def find_route_denial(
    route: RouteRequirement, caller: Caller, scope: ProjectScope, project: str | None, *, is_trusted_proxy: bool
) -> Denial | None:
    """Return why a caller that sees ``scope`` may not use a route, or None. ``project`` is the one in the query."""
    match route.permission:
        case Permission.NONE | Permission.SIGNED_BODY:
            return None
        case Permission.WHOOSH_ROLE:
            return _find_whoosh_denial(caller, route.whoosh_roles)
        case Permission.TRUSTED_PROXY:
            reason = "this route is open to trusted proxies only"
            advice = "add the proxy's address to http.trusted_proxies"
            return None if is_trusted_proxy else Denial(Code.NOT_AUTHORISED, reason, advice)
        case _ if scope.is_all:
            return None
        case _ if isinstance(caller, KeyCaller) and has_valid_token(caller):
            return _find_read_denial(route.permission, caller.identity, scope, project)
        case _:
            return explain_missing_token(caller)


def explain_missing_token(caller: Caller) -> Denial:
    """Say why the credential of a caller without a valid token does not count."""
    match caller:
        case InvalidCaller(reason, code):
            return Denial(code, reason, _TOKEN_ADVICE)
        case UnregisteredKeyCaller(principal):
            reason = f"the key {principal} is not registered in this cluster"
            return Denial(Code.UNKNOWN_SIGNER, reason, "Check the address, or ask an admin for `swoosh identity add`.")
        case KeyCaller():
            return Denial(Code.UNSIGNED, "an invitation cannot read", "Accept it with `swoosh join`.")
        case WhooshCaller(whoosh):
            return Denial(Code.UNSIGNED, f"the token of {whoosh.name} has no role that is known here", _TOKEN_ADVICE)
        case _:
            reason = "reads on this address need Authorization: Bearer and a read token"
            return Denial(Code.UNSIGNED, reason, _TOKEN_ADVICE)


def _find_read_denial(
    permission: Permission, identity: Identity, scope: ProjectScope, project: str | None
) -> Denial | None:
    if permission is Permission.READ_STATUS:
        return None
    if not scope:
        reason = f"{identity.name} may read no project; its roles are {', '.join(identity.roles)}"
        return Denial(Code.NOT_AUTHORISED, reason, f"Use another key, or ask an admin for the role {READER_ROLE}.")
    if (
        (permission is not Permission.READ_ALL and (DEFAULT_PROJECT if project is None else project) in scope)
        or (permission is Permission.READ_LIST and project is None)
        or (permission is Permission.READ_PROJECT_OR_SHARED and project in (CLUSTER, ALL_PROJECTS_WILDCARD))
    ):
        return None
    reason = f"{identity.name} may only read {', '.join(sorted(scope.names))}"
    if permission is Permission.READ_ALL:
        return Denial(Code.NOT_AUTHORISED, f"{reason}, and this covers all projects", "Use a key for all projects.")
    return Denial(Code.NOT_AUTHORISED, reason, _RIGHTS_ADVICE)


def _find_whoosh_denial(caller: Caller, roles: tuple[str, ...]) -> Denial | None:
    match caller:
        case WhooshCaller(whoosh) | AnonymousCaller(whoosh) if whoosh.has_any_role(*roles):
            return None
        case WhooshCaller(whoosh):
            own_roles = ", ".join(sorted(whoosh.roles)) or "none that is known here"
            reason = f"{whoosh.name} needs one of the roles {', '.join(roles)}; it has: {own_roles}"
            return Denial(Code.NOT_AUTHORISED, reason, WHOOSH_ROLE_ADVICE)
        case AnonymousCaller():
            reason = f"this needs a token with one of the roles {', '.join(roles)}; none was sent"
        case InvalidCaller():
            reason = caller.reason
        case _:
            reason = "a read token does not open WHOOSH's routes, which cover all projects"
    return Denial(Code.UNSIGNED, reason, _WHOOSH_TOKEN_ADVICE)


# --- what a key signs -------------------------------------------------------------------------------------------------


def explain_foreign_project(identity: Identity, project: str) -> str | None:
    """Return why a key may neither propose nor vote in a project, or None.

    The project's own team can read this among its refusals, so it does not name the key's projects.
    """
    if identity.projects and project not in identity.projects:
        return f"this key is limited to other projects, and has no role in {project[:80]}"
    return None


def explain_fact_denial(identity: Identity, kind: str, subject: str, identities: Mapping[str, Identity]) -> str | None:
    """Return why a key may not report a fact, or None.

    All projects share the facts. So a limited key may only report the health of its projects, and the presence of
    agents that work nowhere else, which includes its own.
    """
    if not {f"provider:{kind}", "provider:*"} & set(identity.roles):
        return f"needs the role provider:{kind}; it has: {', '.join(identity.roles)}"
    if not identity.projects:
        return None
    limit = f"{identity.name} speaks only for {', '.join(identity.projects)}"
    if kind == "health":
        is_own = subject in identity.projects
    elif kind == "agent":
        agent = identities.get(subject)
        is_own = agent is not None and bool(agent.projects) and set(agent.projects) <= set(identity.projects)
    else:
        return f"{limit}, but a {kind} fact counts in all projects; report it with a key that is not limited"
    return None if is_own else f"{limit}, and not for {subject[:100]}"


def explain_order_denial(identity: Identity, order: str) -> str | None:
    """Return why a key may not give this order to a node, or None."""
    roles = ("admin", BACKUP_ROLE) if order in _BACKUP_ORDERS else ("admin",)
    if any(holds(identity, role, CLUSTER) for role in roles):
        return None
    limit = f", only in {', '.join(identity.projects)}" if identity.projects else ""
    return f"needs the role {' or '.join(roles)} in all projects; it has: {', '.join(identity.roles)}{limit}"
