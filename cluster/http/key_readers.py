"""Reads with the token of a key (cluster/security/key_tokens.py), on a node whose reads need a token.

Only admins and invited keys may read so. Other registered keys still need one of the node's read tokens. The registry
is asked on every request, so a revocation counts as soon as this node has applied it, and it ends open streams too. A
key that is limited to some projects reads only those, ``@cluster``, and the routes that show no project's content.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass, field
from weakref import WeakValueDictionary

from aiohttp import web

from cluster.http.access import Denied
from cluster.http.request import NODE
from cluster.node.node import Node
from cluster.security.bearer_tokens import token_in
from cluster.security.key_tokens import claimed_key, is_signed_for
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import Identity

_OF_NO_PROJECT = frozenset({"/health", "/members", "/projects", "/openapi.json", "/view/session"})
_OF_ONE_PROJECT = frozenset(
    {
        *("/state", "/wal", "/watch", "/changes", "/decisions", "/rejections", "/transitions", "/next-steps"),
        *("/windows", "/council/votes", "/council/tasks", "/tasks", "/board", "/board/excerpt"),
        *("/view/board", "/view/task", "/view/usage", "/view/graph"),
    }
)
"""Routes that answer only about the project in their query. A route that is in neither set is closed to a key that is
limited to some projects."""


@dataclass(slots=True)
class _Readers:
    """The token that was last verified for each registered key, and the streams that keys have opened."""

    verified: dict[str, str] = field(default_factory=dict)
    streams: WeakValueDictionary[tuple[str, int], web.Request] = field(default_factory=WeakValueDictionary)


_READERS = web.AppKey("key_readers", _Readers)


def follow(app: web.Application, node: Node) -> None:
    """Let an application take the tokens of keys, and end their streams when they may no longer read."""
    readers = app[_READERS] = _Readers()
    seen = node.machine.registry.cluster.identities

    def end_streams(_: object) -> None:
        nonlocal seen
        if seen is not node.machine.registry.cluster.identities:
            seen = node.machine.registry.cluster.identities
            for request in list(readers.streams.values()):
                if request.transport is not None and not admits(request):
                    request.transport.close()

    node.on_applied.append(end_streams)


def admits(request: web.Request) -> bool:
    """Whether a request has the token of a key that may make it."""
    key = _proven_key(request)
    if key is None or _refusal(request, key) is not None:
        return False
    if request.path == "/watch":
        request.app[_READERS].streams[key, id(request)] = request
    return True


def explain(request: web.Request) -> None:
    """Raise Denied with the exact reason if a request has the token of a registered key that may not make it."""
    key = _proven_key(request)
    if key is not None and (refusal := _refusal(request, key)):
        raise refusal


def _proven_key(request: web.Request) -> str | None:
    """The registered key that has signed the request's token for this cluster, if there is one."""
    node, token = request.app[NODE], token_in(request.headers.get("Authorization", ""))
    key = claimed_key(token)
    if key is None or key not in node.machine.registry.cluster.identities.entries:
        return None
    verified = request.app[_READERS].verified
    if not hmac.compare_digest(verified.get(key, ""), token):
        if not is_signed_for(token, (node.machine.cluster_id, *node.admission.earlier)):
            return None
        verified[key] = token
    return key


def _refusal(request: web.Request, key: str) -> Denied | None:
    identity = request.app[NODE].machine.registry.cluster.identities.entries[key]
    if identity.revoked:
        reason = f"the key of {identity.name} was revoked; ask an admin for a new invitation"
        return Denied(Code.UNKNOWN_SIGNER, reason, do="Join again with a new invitation.")
    if REGISTRAR not in identity.roles and not holds(identity, "admin", CLUSTER):
        reason = f"only admins and invited keys read with a token of their own, and {identity.name} is neither"
        return Denied(Code.UNSIGNED, reason, do="Send one of the node's read tokens.")
    if request.method in ("GET", "HEAD") and not _is_within(identity, request):
        projects = ", ".join(each for each in identity.projects if each != CLUSTER) or CLUSTER
        return Denied(Code.NOT_AUTHORISED, f"{identity.name} may only read {projects}", do="Name it with `project`.")
    return None


def _is_within(identity: Identity, request: web.Request) -> bool:
    """Whether a read shows only what belongs to the projects of this key."""
    if not identity.projects or request.path in _OF_NO_PROJECT:
        return True
    is_of_one = request.path in _OF_ONE_PROJECT or request.path.startswith("/transitions/")
    return is_of_one and request.query.get("project") in identity.projects
