"""Serves ``GET /local/receipt``, which returns a merged task's receipt, verified as `swoosh audit` verifies it."""

from enum import StrEnum
from http import HTTPStatus

import msgspec
from aiohttp import web

from cluster.agents.git.branches import SharedBranches
from cluster.agents.page.context import get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence, require_query_parameter
from cluster.agents.receipts.audit import AuditRequirements, AuditResult, audit_history
from cluster.agents.receipts.history import read_audited_history
from cluster.agents.receipts.text import describe_audited_merge
from cluster.agents.receipts.trust import parse_trusted_keys
from cluster.agents.receipts.verify import AuditedMerge
from cluster.common.text import SHORT_COMMIT_DIGITS, to_one_line
from cluster.identities import read_identities
from cluster.local_cluster.home import RepositoryHome, read_trusted_keys
from swoosh.guards import holds
from swoosh.proposal import CLUSTER

routes = web.RouteTableDef()


class ReceiptStatus(StrEnum):
    """Says whether a merge's receipt passed the audit, failed it, or is missing."""

    VERIFIED = "verified"
    FAILED = "failed"
    MISSING = "missing"


class ReceiptRow(msgspec.Struct, frozen=True):
    """Holds one row of a receipt, such as who approved the work."""

    label: str
    text: str


class ReceiptView(msgspec.Struct, frozen=True):
    """Holds the audit result for the merge ``commit``. ``command`` repeats the verification in a terminal."""

    status: ReceiptStatus
    summary: str
    commit: str
    facts: tuple[ReceiptRow, ...] = ()
    faults: tuple[str, ...] = ()
    command: str | None = None


@routes.get("/local/receipt")
async def get_receipt(request: web.Request) -> web.Response:
    """Respond with the verified receipt of the task that the query parameter ``task`` names."""
    page = get_requested_page(request)
    name = require_query_parameter(request, "task")
    rules, tasks = (await page.read_snapshot()).board
    if name not in tasks or not tasks[name].merged:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no merged task {to_one_line(name)}, and so no receipt.")
    commit = tasks[name].merged
    home = await page.find_clone()
    if home is None:
        return build_json_response(ReceiptView(ReceiptStatus.MISSING, await page.explain_missing_clone(), commit))
    branches = SharedBranches(home.git_folder, home.remote)
    if not await branches.fetch_commit_if_missing(commit):
        return build_json_response(
            ReceiptView(ReceiptStatus.MISSING, "This repository lacks the merge commit.", commit)
        )
    trusted = await read_trusted_keys(home)
    if not page.is_own_project:  # only a clone that has joined has stored the user's key and those of the admins
        identities = (await read_identities(page.board.client)).items()
        trusted.append(page.board.client.principal)
        trusted += [key for key, each in identities if holds(each, "admin", CLUSTER)]
    audit, revision = await _audit_merge_with_its_batch(home, branches, commit, rules.target, trusted)
    merge = _find_audited_merge(audit, commit)
    faults = tuple(format_as_sentence(to_one_line(each.reason)) for each in audit.faults if each.commit == commit)
    is_ours = merge and (merge.project, merge.task, merge.submission) == (page.board.project, name, tasks[name].commit)
    if not faults and not is_ours:
        summary = "The merge commit has no receipt for this work. A forge, a person or an older version merged it."
        return build_json_response(ReceiptView(ReceiptStatus.MISSING, summary, commit))
    status = ReceiptStatus.VERIFIED
    summary = "The receipt is signed by trusted keys, and fits the merge commit."
    if faults:
        status = ReceiptStatus.FAILED
        summary = "The receipt fails the audit."
    facts = (
        tuple(ReceiptRow(label.capitalize(), text) for label, text in describe_audited_merge(merge).items())
        if merge
        else ()
    )
    options = "" if page.is_own_project else "".join(f" --trust {each}" for each in dict.fromkeys(trusted))
    return build_json_response(ReceiptView(status, summary, commit, facts, faults, f"swoosh audit {revision}{options}"))


async def _audit_merge_with_its_batch(
    home: RepositoryHome, branches: SharedBranches, commit: str, target: str, trusted: list[str]
) -> tuple[AuditResult, str]:
    """Audit the merge ``commit`` together with the later merges of its batch, because only the batch's last commit has
    the tree that was checked.

    Return the audit result and the audited revision range.
    """
    trust = parse_trusted_keys(trusted)
    has_parent = await branches.has_commit(f"{commit}~1")

    async def until(end: str) -> tuple[AuditResult, str]:
        history = await read_audited_history(home.top, [f"{commit}~1..{end}" if has_parent else end])
        return audit_history(
            history, trust, AuditRequirements()
        ), f"{commit[:SHORT_COMMIT_DIGITS]}~1..{end[:SHORT_COMMIT_DIGITS]}" if has_parent else end[:SHORT_COMMIT_DIGITS]

    alone = await until(commit)
    merge = _find_audited_merge(alone[0], commit)
    if merge is None or merge.checked_at or not (tip := await branches.read_branch_tip(target)):
        return alone
    later = await branches.git("rev-list", "--first-parent", "--ancestry-path", "--reverse", f"{commit}..{tip}", "--")
    rest = later.split()[: merge.check.batch_size - merge.batch_position]
    return await until(rest[-1]) if rest else alone


def _find_audited_merge(found: AuditResult, commit: str) -> AuditedMerge | None:
    return next((each for each in found.merges if each.commit == commit), None)
