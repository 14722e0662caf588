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

from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeAlias, TypeVar

from aiohttp import web

from cluster.http.rate import METERS
from cluster.http.request import NODE, Asked, asked
from cluster.node.node import Node
from cluster.shhh.report import quarantining
from cluster.shhh.scanner import Finding
from swoosh import principal
from swoosh.outcome import Code, Refused, Unavailable
from swoosh.proposal import DEFAULT_PROJECT

T = TypeVar("T")
Judge = Callable[[Any], T | Refused]
"""An admission check for one document."""
Verdict: TypeAlias = T | Refused | Unavailable
Soon: TypeAlias = Verdict[T] | Coroutine[Any, Any, Verdict[T]]
"""Most verdicts are there at once. A coroutine gives one for which this node must first ask the others."""

CHECKED_A_SLICE = 8
"""How many documents are checked before other requests get a turn: about a millisecond of work."""

OF_REGISTRY = frozenset({Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
PROVEN = frozenset({Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
"""Refusals that are given only after the signature was verified."""


async def admit(request: web.Request, judge: Judge[T], documents: Sequence[Any]) -> list[Verdict[T]]:
    """Check each document and return the results in order. A document that is already a refusal is passed on.

    Raises:
        Malformed: as `judge` does.
    """
    verdicts: list[Verdict[T]] = []
    for position, document in enumerate(documents):
        if position and position % CHECKED_A_SLICE == 0:
            await request.app[NODE].clock.sleep(0)
        verdict = document if isinstance(document, Refused) else check(request.app, asked(request), judge, document)
        verdicts.append(await verdict if isinstance(verdict, Coroutine) else verdict)
    return verdicts


def check(app: web.Application, asked: Asked, judge: Judge[T], document: Any) -> Soon[T]:
    """Check one document.

    Raises:
        Malformed: as `judge` does.
    """
    node, verdict = app[NODE], judge(document)
    if isinstance(verdict, Refused):
        if verdict.code in OF_REGISTRY and not asked.is_current:
            return _check_again(app, asked, judge, document)
        verdict = node.secret_check.unquoted(verdict)
    signer = _proven_signer(document, verdict)
    if signer:
        signed = document.get("proposals", [document])
        proposals = () if isinstance(verdict, Refused) else [each for each in signed if "transition" in each]
        excess = app[METERS].charge(signer, len(signed), [each.get("project", DEFAULT_PROJECT) for each in proposals])
        if excess is not None:
            return excess
    if isinstance(verdict, Refused):
        if signer and not asked.dry_run:
            node.refusals.add(verdict, signer)
        return verdict
    grave = quarantining(node.secret_check.look(document))
    return _quarantine(node, asked, document, grave, signer) if grave else verdict


async def _check_again(app: web.Application, asked: Asked, judge: Judge[T], document: Any) -> Verdict[T]:
    """Check a document once this node has applied what was committed."""
    missing = await app[NODE].reader.read("linearizable", asked.due)
    if missing is not None:
        return missing
    asked.is_current = True
    verdict = check(app, asked, judge, document)
    return await verdict if isinstance(verdict, Coroutine) else verdict


async def _quarantine(
    node: Node, asked: Asked, document: Any, grave: Sequence[Finding], signer: str
) -> Refused | Unavailable:
    """Refuse a document that contains something that may not enter the log."""
    refused = await node.secret_check.refuse(document, grave, asked.due, dry_run=asked.dry_run)
    if isinstance(refused, Refused) and signer and not asked.dry_run:
        node.refusals.add(refused, signer)
    return refused


def _proven_signer(document: Any, verdict: object) -> str:
    """Who has signed a document; empty if the signature was not verified. In an insecure cluster there may be none."""
    if not isinstance(document, dict) or document.get("signature") is None:
        return ""
    if isinstance(verdict, Refused) and verdict.code not in PROVEN:
        return ""
    return principal.normalise(document["provider"] if "provider" in document else document["signer"])
