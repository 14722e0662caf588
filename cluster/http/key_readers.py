"""Authorises reads with a token that a registered key has signed (cluster/security/key_tokens.py), on a node whose
reads need a token.

Only admins and invited keys may read in this way. Other registered keys still need one of the node's read tokens. The
registry is checked on every request, so the revocation of a key takes effect as soon as this node has applied it, and
also ends the key's open event streams. A key that is limited to some projects may read only those projects,
``@cluster``, and the routes that show no project's content.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass, field
from weakref import WeakValueDictionary

from aiohttp import web

from cluster.http.access import HttpAccessDenied
from cluster.http.request import NODE_APP_KEY
from cluster.node.node import Node
from cluster.security.bearer_tokens import extract_bearer_token
from cluster.security.key_tokens import extract_unverified_principal, is_token_signed_for_cluster
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import Identity

_PROJECT_INDEPENDENT_PATHS = frozenset({"/health", "/members", "/projects", "/openapi.json", "/view/session"})
_SINGLE_PROJECT_PATHS = frozenset(
    {
        *("/state", "/wal", "/watch", "/changes", "/decisions", "/rejections", "/transitions", "/next-steps"),
        *("/windows", "/council/votes", "/council/tasks", "/tasks", "/board", "/board/excerpt"),
        *("/view/board", "/view/task", "/view/usage", "/view/graph"),
    }
)
"""These routes return data only about the project that their query names.

A key that is limited to some projects may read only these routes and those in ``_PROJECT_INDEPENDENT_PATHS``.
"""


@dataclass(slots=True)
class _KeyReaderState:
    """Holds the last verified token of each registered key, and the streams that keys have opened."""

    verified: dict[str, str] = field(default_factory=dict)
    streams: WeakValueDictionary[tuple[str, int], web.Request] = field(default_factory=WeakValueDictionary)


_KEY_READER_STATE = web.AppKey("key_readers", _KeyReaderState)


def enable_key_token_reads(app: web.Application, node: Node) -> None:
    """Let ``app`` accept read tokens that registered keys have signed, and close a key's event streams once that
    key may no longer read.
    """
    readers = app[_KEY_READER_STATE] = _KeyReaderState()
    seen = node.machine.registry.cluster.identities

    def end_streams(_: object) -> None:
        nonlocal seen
        if seen is not node.machine.registry.cluster.identities:
            seen = node.machine.registry.cluster.identities
            for request in list(readers.streams.values()):
                if request.transport is not None and not authorise_by_key_token(request):
                    request.transport.close()

    node.on_applied.append(end_streams)


def authorise_by_key_token(request: web.Request) -> bool:
    """Return whether the request's token is signed by a registered key that may make this request.

    Remember an authorised request for an event stream, so that the stream can be closed if the key loses its access.
    """
    key = _find_token_signer(request)
    if key is None or _find_access_denial_for_key(request, key) is not None:
        return False
    if request.path == "/watch":
        request.app[_KEY_READER_STATE].streams[key, id(request)] = request
    return True


def raise_if_signing_key_denied(request: web.Request) -> None:
    """Raise ``HttpAccessDenied`` if a registered key has signed the request's token but may not make this request.

    The error gives the exact reason.
    """
    key = _find_token_signer(request)
    if key is not None and (refusal := _find_access_denial_for_key(request, key)):
        raise refusal


def _find_token_signer(request: web.Request) -> str | None:
    """Return the registered key that has signed the request's token for this cluster, or None."""
    node, token = request.app[NODE_APP_KEY], extract_bearer_token(request.headers.get("Authorization", ""))
    key = extract_unverified_principal(token)
    if key is None or key not in node.machine.registry.cluster.identities.entries:
        return None
    verified = request.app[_KEY_READER_STATE].verified
    if not hmac.compare_digest(verified.get(key, ""), token):
        if not is_token_signed_for_cluster(token, (node.machine.cluster_id, *node.admission.earlier)):
            return None
        verified[key] = token
    return key


def _find_access_denial_for_key(request: web.Request, key: str) -> HttpAccessDenied | None:
    identity = request.app[NODE_APP_KEY].machine.registry.cluster.identities.entries[key]
    if identity.revoked:
        reason = f"the key of {identity.name} was revoked; ask an admin for a new invitation"
        return HttpAccessDenied(Code.UNKNOWN_SIGNER, reason, do="Join again with a new invitation.")
    if REGISTRAR not in identity.roles and not holds(identity, "admin", CLUSTER):
        reason = f"only admins and invited keys read with a token of their own, and {identity.name} is neither"
        return HttpAccessDenied(Code.UNSIGNED, reason, do="Send one of the node's read tokens.")
    if request.method in ("GET", "HEAD") and not _reads_only_allowed_projects(identity, request):
        projects = ", ".join(each for each in identity.projects if each != CLUSTER) or CLUSTER
        return HttpAccessDenied(
            Code.NOT_AUTHORISED, f"{identity.name} may only read {projects}", do="Name it with `project`."
        )
    return None


def _reads_only_allowed_projects(identity: Identity, request: web.Request) -> bool:
    """Return whether the read ``request`` shows only data of the projects that ``identity`` may read."""
    if not identity.projects or request.path in _PROJECT_INDEPENDENT_PATHS:
        return True
    is_of_one = request.path in _SINGLE_PROJECT_PATHS or request.path.startswith("/transitions/")
    return is_of_one and request.query.get("project") in identity.projects
