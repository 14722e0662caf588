"""Checks of a parsed proposal before it enters the queue: admission, rate limits per signer and project, and secrets.

Admission uses the identities that this node has applied. They may lag behind what another node has already
acknowledged, but 401 and 403 are final answers. So if the registry causes a refusal, the node first applies everything
committed when the request arrived, then judges again: once per request, however many proposals it holds.

Refusals of an authenticated signer are recorded in the node's list of refusals (`GET /rejections`), where operators see
who tried what. Refusals of unauthenticated requests are not: anyone could fill the list with them and push out the real
ones.

The scan for secrets comes last (cluster/proposals/secret_check.py). A proposal that contains a secret is refused, and
its project is quarantined. Only admitted proposals are scanned, so strangers cannot quarantine a project.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeAlias, TypeVar

from aiohttp import web

from cluster.http import placement
from cluster.http.rate import RATE_LIMITS
from cluster.http.request import NODE, context_of
from cluster.shhh.report import quarantining
from swoosh import principal
from swoosh.outcome import Code, Refused, Unavailable
from swoosh.proposal import DEFAULT_PROJECT

T = TypeVar("T")
Judge = Callable[[Any], T | Refused]
"""An admission check for one document."""
Verdict: TypeAlias = T | Refused | Unavailable

CHECKED_PER_SLICE = 8
"""How many documents are checked before other requests get a turn: about a millisecond of work."""

OF_REGISTRY = frozenset({Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
"""Refusals that depend on the registered identities, of which this node may have an old state."""
PROVEN = frozenset({Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
"""Refusals that are given only after the signature was verified."""


async def admit(request: web.Request, judge: Judge[T], documents: Sequence[Any]) -> list[Verdict[T]]:
    """Check each document and return the results in order. A document that is already a refusal is passed on.

    Raises:
        Malformed: as `judge` does.
    """
    verdicts: list[Verdict[T]] = []
    for position, document in enumerate(documents):
        if position and position % CHECKED_PER_SLICE == 0:
            await request.app[NODE].clock.sleep(0)
        verdicts.append(document if isinstance(document, Refused) else await check(request, judge, document))
    return verdicts


async def check(request: web.Request, judge: Judge[T], document: Any) -> Verdict[T]:
    """Check one document.

    Raises:
        Malformed: as `judge` does.
    """
    node, context, verdict = request.app[NODE], context_of(request), judge(document)
    if isinstance(verdict, Refused) and verdict.code in OF_REGISTRY and not context.is_current:
        missing = await node.reader.read("linearizable", context.due)
        if missing is not None:
            return missing
        context.is_current, verdict = True, judge(document)
    if isinstance(verdict, Refused):
        verdict = node.secret_check.redact_refusal(verdict)
    signer = _proven_signer(document, verdict)
    if signer:
        signed = document.get("proposals", [document])
        proposals = () if isinstance(verdict, Refused) else [each for each in signed if "transition" in each]
        projects = [each.get("project", DEFAULT_PROJECT) for each in proposals]
        excess = request.app[RATE_LIMITS].charge(signer, len(signed), projects)
        if excess is not None:
            return excess
    result: Verdict[T] = verdict
    if not isinstance(verdict, Refused) and (secrets := quarantining(node.secret_check.scan_request(document))):
        result = await node.secret_check.refuse(document, secrets, context.due, dry_run=context.dry_run)
    elif not isinstance(verdict, Refused):
        result = placement.refusal(request, document) or verdict
    if isinstance(result, Refused) and signer and not context.dry_run:
        node.refusals.add(result, signer)
    return result


def _proven_signer(document: Any, verdict: object) -> str:
    """Who has signed a document; empty if the signature was not verified. In an insecure cluster there may be none."""
    if not isinstance(document, dict) or document.get("signature") is None:
        return ""
    if isinstance(verdict, Refused) and verdict.code not in PROVEN:
        return ""
    return principal.normalise(document["provider"] if "provider" in document else document["signer"])
