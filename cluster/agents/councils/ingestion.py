"""Finds the next step of ingestion for a council that works on the task board, and does the repository work that the
step needs.

The first step records the source, which names one commit. So every later step has only one possible result, whichever
driver takes it.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import msgspec

from cluster.agents.councils.interfaces import CommitMissing, CouncilRepository
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.report import breach, select_quarantining_findings
from swoosh.client import State
from swoosh.guards import is_finding_released_or_allowed
from swoosh.state import IngestionRegion, Policy

INGESTION_REGIONS = ("Ingestion", "Policy")
"""Lists the statechart regions that ``prepare_ingestion_step`` reads."""


class IngestionStep(NamedTuple):
    """Holds a transition of the ingestion process, with its inputs."""

    transition: str
    inputs: dict[str, Any]


async def prepare_ingestion_step(state: State, content: CouncilRepository, newest: str) -> IngestionStep:
    """Return the next step to ingest and pin a commit. ``newest`` is the address of that commit.

    If the ingestion of another commit is under way, finish that one first.
    """
    ingestion = msgspec.convert(state.projection["Ingestion"], IngestionRegion)
    if ingestion.phase == "DISCOVER":
        return IngestionStep("INGESTION_SOURCES_RESOLVED", {"sources": [newest]})
    if ingestion.phase == "READY":
        return IngestionStep("INGESTION_REINDEX_REQUESTED", {"reason": "the branch has moved", "sources": [newest]})
    try:
        return await _prepare_fetch_index_or_scan_step(
            ingestion, msgspec.convert(state.projection["Policy"], Policy), content
        )
    except CommitMissing as error:
        return IngestionStep("INGESTION_FAILED", {"reason": str(error)})


async def _prepare_fetch_index_or_scan_step(
    ingestion: IngestionRegion, policy: Policy, content: CouncilRepository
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
    if findings:
        return IngestionStep("INGESTION_REJECTED", breach(findings, BUILT_IN, "the repository"))
    return IngestionStep("INGESTION_VALIDATED", {"outcomes": {"scan": "ok"}})
