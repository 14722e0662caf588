"""Checks a parsed proposal before it enters the queue: admission, rate limits per signer and project, and secrets.

Admission uses this node's copy of the registered identities. That copy may lag behind log entries that another node has
already acknowledged, but 401 and 403 are final responses. So if the identities cause a refusal, the node first applies
everything that was committed when the request arrived, and then checks again. The node catches up only once per
request, however many proposals the request holds.

Refusals of an authenticated signer are recorded in the node's list of refusals (`GET /rejections`), where operators see
who tried what. Refusals of unauthenticated requests are not recorded, because anyone could fill the list with them and
push out the refusals that matter. They go to the history of events, which has a bound for them.

The scan for secrets comes last (cluster/proposals/secret_check.py). A proposal that contains a secret is refused, and
its project is quarantined. Only admitted proposals are scanned, so strangers cannot quarantine a project.
"""

from collections.abc import Callable, Mapping, Sequence
from types import GeneratorType
from typing import Any, cast

from aiohttp import web

from cluster.common.slices import Sliced, run_in_time_slices
from cluster.http import placement
from cluster.http.rate import RATE_LIMITS, get_client_address
from cluster.http.refused_credentials import record_refused_signer
from cluster.http.request import NODE_APP_KEY, RequestContext, get_request_context
from cluster.runtime.clock import Clock
from cluster.security.permissions import compute_key_scope
from cluster.shhh.report import select_quarantining_findings
from swoosh import principal
from swoosh.outcome import Code, Refused, Unavailable
from swoosh.proposal import DEFAULT_PROJECT

type AdmissionCheck[T] = Callable[[Any], T | Refused] | Callable[[Any], Sliced[T | Refused]]
"""Is a function that checks whether one signed document, such as a proposal or a fact, may be admitted.

It returns the admitted value or a refusal. The check of a batch does that in steps.
"""
type AdmissionResult[T] = T | Refused | Unavailable

DOCUMENTS_PER_SLICE = 8
"""Is the number of signed documents in a batch that are checked before the event loop serves other requests.

Checking that many takes about a millisecond.
"""

REGISTRY_REFUSAL_CODES = frozenset({Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
"""Lists the refusal codes that depend on the registered identities.

This node's copy of the identities may be out of date, so the node catches up before it sends such a refusal.
"""
AUTHENTICATED_REFUSAL_CODES = frozenset({Code.NOT_AUTHORISED, Code.IDEM_KEY_RESERVED})
"""Lists the refusal codes that admission gives only after it has verified the signature, so that the signer of the
refused document is known.
"""


async def check_documents_for_admission[T](
    request: web.Request, judge: AdmissionCheck[T], documents: Sequence[Any]
) -> list[AdmissionResult[T]]:
    """Check whether each of the signed ``documents`` may be admitted, and return the results in order.

    This also applies the rate limits and scans for secrets. An item that is already a refusal is returned unchanged.

    Raises:
        Malformed: ``judge``, the admission check, has found an invalid document.
    """
    app = request.app
    context = get_request_context(request)
    context.client_address = get_client_address(request)
    verdicts: list[AdmissionResult[T]] = []
    for position, document in enumerate(documents):
        if position and position % DOCUMENTS_PER_SLICE == 0:
            await app[NODE_APP_KEY].clock.sleep(0)
        verdicts.append(
            document
            if isinstance(document, Refused)
            else await check_document_for_admission(app, context, request.headers, judge, document)
        )
    return verdicts


async def check_document_for_admission[T](
    app: web.Application, context: RequestContext, headers: Mapping[str, str], judge: AdmissionCheck[T], document: Any
) -> AdmissionResult[T]:
    """Check one signed ``document``, such as a proposal, with the admission check ``judge``, the rate limits and the
    scan for secrets. Return the admitted value, or the reason why the document is not admitted.

    Raises:
        Malformed: ``judge`` has found the document invalid.
    """
    node = app[NODE_APP_KEY]
    verdict = await _run_check(judge, document, node.clock)
    if isinstance(verdict, Refused) and verdict.code in REGISTRY_REFUSAL_CODES and not context.is_current:
        missing = await node.reader.read("linearizable", context.due)
        if missing is not None:
            return missing
        context.is_current = True
        verdict = await _run_check(judge, document, node.clock)
    if isinstance(verdict, Refused):
        verdict = node.secret_check.redact_refusal(verdict)
        if not (context.dry_run and verdict.code in AUTHENTICATED_REFUSAL_CODES):
            record_refused_signer(node, document, verdict.code, context.client_address)
    signer = _get_verified_signer(document, verdict)
    if signer:
        if not context.scope.is_all and (identity := node.machine.registry.get_active_identity(signer)):
            context.scope |= compute_key_scope(identity)
        signed = document.get("proposals", [document])
        proposals = () if isinstance(verdict, Refused) else [each for each in signed if "transition" in each]
        projects = [each.get("project", DEFAULT_PROJECT) for each in proposals]
        excess = app[RATE_LIMITS].charge_signer_and_project_limits(signer, len(signed), projects)
        if excess is not None:
            return excess
    result: AdmissionResult[T] = verdict
    findings = () if isinstance(verdict, Refused) else node.secret_check.scan_request(document)
    if findings and (secrets := select_quarantining_findings(findings)):
        result = await node.secret_check.quarantine_projects_and_refuse(
            document, secrets, context.due, dry_run=context.dry_run
        )
    elif not isinstance(verdict, Refused):
        result = placement.find_wrong_cluster_refusal(node.machine, headers, document) or verdict
    if isinstance(result, Refused) and signer and not context.dry_run:
        node.refusals.record_refusal(result, signer)
    return result


async def _run_check[T](judge: AdmissionCheck[T], document: Any, clock: Clock) -> T | Refused:
    verdict: object = judge(document)
    if isinstance(verdict, GeneratorType):
        verdict = await run_in_time_slices(verdict, clock)
    return cast("T | Refused", verdict)


def _get_verified_signer(document: Any, verdict: object) -> str:
    """Return the signer of ``document`` if the admission result ``verdict`` shows that its signature was verified.

    Otherwise return an empty string, as for an unsigned document in an insecure cluster.
    """
    if not isinstance(document, dict) or document.get("signature") is None:
        return ""
    if isinstance(verdict, Refused) and verdict.code not in AUTHENTICATED_REFUSAL_CODES:
        return ""
    return principal.normalise(document["provider"] if "provider" in document else document["signer"])
