"""Finds the next step of ingestion for a council that works on the task board, and does the repository work that the
step needs.

The first step records the source, which names one commit. So every later step has only one possible result, whichever
driver takes it.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from cluster.agents.councils.interfaces import CommitMissing, CouncilRepository
from cluster.agents.policy.submissions.secret_requirements import SecretApprovalRequirement
from cluster.common.text import get_secret_scanner
from cluster.shhh.report import breach, select_quarantining_findings
from cluster.shhh.scanner import SecretFinding
from swoosh import limits
from swoosh.client import State
from swoosh.commit_source import CommitSource
from swoosh.guards import is_finding_released_or_allowed
from swoosh.state import BoardTask, IngestionRegion, Policy, TaskState

INGESTION_REGIONS = ("Ingestion", "Policy")
"""Lists the statechart regions that ``prepare_ingestion_step`` reads."""


class IngestionStep(NamedTuple):
    """Holds a transition of the ingestion process, with its inputs, and the steps that follow if it is accepted."""

    transition: str
    inputs: dict[str, Any]
    following: Sequence[IngestionStep] = ()


async def prepare_ingestion_step(
    state: State, content: CouncilRepository, newest: str, tasks: Mapping[str, BoardTask]
) -> IngestionStep:
    """Return the next step to ingest and pin a commit. ``newest`` is the address of that commit.

    If the ingestion of another commit is under way, finish that one first. A secret causes no quarantine if a person
    has approved it with the work on one of the ``tasks``.
    """
    ingestion = msgspec.convert(state.projection["Ingestion"], IngestionRegion)
    if ingestion.phase == "DISCOVER":
        return IngestionStep("INGESTION_SOURCES_RESOLVED", {"sources": [newest]})
    if ingestion.phase == "READY":
        return IngestionStep("INGESTION_REINDEX_REQUESTED", {"reason": "the branch has moved", "sources": [newest]})
    try:
        return await _prepare_fetch_index_or_scan_step(
            ingestion, msgspec.convert(state.projection["Policy"], Policy), content, tasks
        )
    except CommitMissing as error:
        return IngestionStep("INGESTION_FAILED", {"reason": str(error)})


async def _prepare_fetch_index_or_scan_step(
    ingestion: IngestionRegion, policy: Policy, content: CouncilRepository, tasks: Mapping[str, BoardTask]
) -> IngestionStep:
    if len(ingestion.source_set) != 1:
        raise CommitMissing("a council on the board ingests one commit, and not several sources")
    (source,) = ingestion.source_set
    if ingestion.phase == "FETCH":
        return IngestionStep("INGESTION_FETCHED", {"content_hash": await content.fetch_and_hash_commit_files(source)})
    if ingestion.phase == "INDEX":
        return IngestionStep("INGESTION_INDEXED", {"content_hash": ingestion.candidate})
    findings = [
        each
        for each in select_quarantining_findings(await content.scan_for_secrets(source))
        if not is_finding_released_or_allowed(policy, each.rule, each.location, each.value_hash)
    ]
    if not findings:
        return IngestionStep("INGESTION_VALIDATED", {"outcomes": {"scan": "ok"}})
    for name, task in tasks.items():
        values = await _find_approved_secrets(content, source, task)
        if approved := [each for each in findings if each.value_hash in values]:
            return IngestionStep("POLICY_FINDINGS_APPROVED", {"task": name, "findings": _report(approved)["findings"]})
    further = findings[limits.FINDINGS_MAX :][: limits.FURTHER_FINDINGS_MAX]
    following = [
        IngestionStep("POLICY_FINDINGS_ADDED", {"findings": _report(further[first:])["findings"]})
        for first in range(0, len(further), limits.FINDINGS_MAX)
    ]
    return IngestionStep("INGESTION_REJECTED", _report(findings), following)


def _report(findings: Sequence[SecretFinding]) -> dict[str, Any]:
    """Return the inputs of a breach with as many of the first ``findings`` as one proposal takes."""
    return breach(findings, get_secret_scanner().policy, "the repository")


async def _find_approved_secrets(content: CouncilRepository, source: str, task: BoardTask) -> set[str]:
    """Return the hashes of the secrets that ``task`` has added, if a person was told of them and has approved it."""
    adds_secret = any(map(SecretApprovalRequirement.parse, task.holds or ()))
    ingested = CommitSource.parse(source)
    if not (adds_secret and ingested and task.base and task.state in (TaskState.ACCEPTED, TaskState.MERGED)):
        return set()
    sources = (CommitSource(ingested.repository, each) for each in (task.base, task.commit))
    try:
        before, after = [await content.scan_for_secrets(str(each)) for each in sources]
    except CommitMissing:
        return set()
    return {each.value_hash for each in after} - {each.value_hash for each in before}
