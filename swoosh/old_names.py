"""Keeps the public names of releases up to 0.8.0 working beside today's names.

Each module in the table calls ``restore_old_names`` in its last line, so that no module is loaded before it is needed.
Type checkers do not see the old names, which keeps them out of today's code.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from operator import attrgetter

_NEW_NAMES: dict[str, dict[str, str]] = {
    "cluster.shhh.pattern": {"Probe": "CompiledPattern"},
    "cluster.shhh.policy": {
        "Document": "PolicyDocument",
        "Line": "VerdictLine",
        "Policy": "SecretPolicy",
        "Rule": "SecretRule",
        "Severity": "SecretSeverity",
        "Verdict": "FindingAction",
        "SecretPolicy.quarantines": "quarantining_rules",
        "SecretRule.probes": "compile_patterns",
        "VerdictLine.fits": "applies_to_rule",
    },
    "cluster.shhh.scanner": {"Finding": "SecretFinding"},
    "cluster.shhh.tree": {"Unread": "FileNotScannedError"},
    "swoosh.catalog": {
        "Registry": "SharedRegistry",
        "SharedRegistry.fact": "get_newest_fact",
        "SharedRegistry.identity": "get_active_identity",
    },
    "swoosh.chart": {
        "Gate": "TransitionGate",
        "RegionShape": "RegionPhases",
        "Chart.every": "list_all_charts",
        "Chart.find": "find_by_hash",
        "Chart.keeps_license": "keeps_license_facts",
        "Chart.knows_parts": "supports_part_hashes",
        "Chart.names": "collect_rule_names",
        "Chart.of": "get_statechart",
        "Chart.transitions": "iter_transitions",
        "Statechart.resolve": "find_transition",
    },
    "swoosh.client.additions": {"Amended": "AmendedRequest", "Call": "OriginalRequest"},
    "swoosh.client.board_view": {"BoardVersion": "VersionedBoard", "BoardView": "BoardCache"},
    "swoosh.client.task_index": {
        "Group": "TaskGroup",
        "Totals": "TaskCounts",
        "IndexedTasks.of": "from_tasks",
        "TaskCounts.finished_kept": "retained_finished_count",
        "TaskIndex.changed_since": "list_changed_since",
        "TaskIndex.dependents": "get_dependents",
        "TaskIndex.in_states": "list_tasks_in_states",
        "TaskIndex.names": "get_task_names",
        "TaskIndex.ranks": "get_ranks",
        "TaskIndex.ready_by_labels": "ready_tasks_by_labels",
    },
    "swoosh.client.task_order": {"Rank": "TaskRank"},
    "swoosh.client.tasks": {"Excerpt": "BoardExcerpt", "Snapshot": "FullBoardSnapshot"},
    "swoosh.client.transport": {
        "Clock": "ClientClock",
        "Declined": "StreamRefused",
        "Entropy": "ClientEntropy",
        "Lost": "ResponseLost",
        "NotSent": "RequestNotSent",
        "Reply": "HttpReply",
        "SystemClock": "SystemClientClock",
        "SystemEntropy": "SystemClientEntropy",
        "ClientEntropy.uuid": "generate_uuid",
        "SystemClientEntropy.uuid": "generate_uuid",
    },
    "swoosh.entry": {
        "BatchItem": "SignedBatchItem",
        "DeliveredItem": "OutboxDeliveredItem",
        "MarkItem": "HashRequestItem",
        "PassedOverItem": "OutboxSkippedItem",
    },
    "swoosh.facts": {
        "FactBoard": "NewestFacts",
        "Known": "StoredFact",
        "NewestFacts.beside": "iter_facts_in_same_leaf",
        "NewestFacts.without": "without_facts",
    },
    "swoosh.genesis": {"Origin": "RestoreOrigin", "Registered": "GenesisIdentity"},
    "swoosh.machine": {
        "HeadSummary": "ProjectHeadHashes",
        "Layer": "StateOverlay",
        "Pending": "PendingEntries",
        "Source": "StateSource",
        "Speculation": "UncommittedEntryResult",
        "PendingEntries.open": "create_top_overlay",
        "PendingEntries.push": "add_pending_entry",
        "PendingEntries.settle": "rebase_after_commit",
        "PendingEntries.steps": "iter_transitions",
        "PendingEntries.take": "pop_matching_result",
        "StateOverlay.absorb": "merge_overlay",
        "StateOverlay.applied": "build_changes_to_store",
        "StateOverlay.explained": "attach_field_changes",
        "StateOverlay.judge": "evaluate_item",
        "StateOverlay.rest_on": "rebase_onto",
    },
    "swoosh.merkle": {
        "MerkleMap.beside": "iter_leaf_entries",
        "MerkleMap.changes_since": "iter_changes_since",
        "MerkleMap.where": "iter_matching",
        "MerkleMap.without": "without_key",
    },
    "swoosh.outcome": {"Change": "FieldChange"},
    "swoosh.reducer": {"Step": "AppliedTransition"},
    "swoosh.retention": {"Removal": "RecordRemoval"},
    "swoosh.state": {
        "AgentRequest": "AgentInputRequest",
        "Boot": "BootRegion",
        "ChartInForce": "ActiveChartRegion",
        "Environment": "EnvironmentRegion",
        "Flag": "FeatureFlag",
        "Flags": "FlagsRegion",
        "Identities": "IdentitiesRegion",
        "Ingestion": "IngestionRegion",
        "Ledgers": "LedgerHorizonsRegion",
        "License": "LicenseRegion",
        "Lifecycle": "LifecycleRegion",
        "Members": "MembersRegion",
        "Meta": "MetaRegion",
        "Pause": "PauseRegion",
        "Recovery": "RecoveryRegion",
        "Retention": "RetentionRegion",
        "RoleDescription": "CouncilRoleDescription",
        "Rollout": "RolloutRegion",
        "Settings": "SettingsRegion",
        "Submission": "SlurpSubmission",
        "Version": "ContentVersion",
        "Vote": "CertifiedVote",
        "HandledEvents.has": "contains_event",
        "Tasks.unfinished": "iter_unfinished_tasks",
    },
    "swoosh.submission": {"SubmissionRecord": "SlurpSubmissionRecord"},
}
"""Maps each module's old names to today's. A member is listed under today's name of its class."""


def restore_old_names(module_name: str) -> None:
    """Add the old names to a module that has just defined its classes, and to those classes."""
    module = sys.modules[module_name]
    for old, new in _NEW_NAMES[module_name].items():
        class_name, _, member = old.rpartition(".")
        if class_name:
            kind = getattr(module, class_name)
            is_method = callable(getattr(kind, new, None))
            setattr(kind, member, vars(kind)[new] if is_method else property(attrgetter(new)))
        else:
            setattr(module, old, getattr(module, new))


def get_uuid_method(entropy: object) -> Callable[[], str]:
    """Return the method ``generate_uuid`` of a caller's source of randomness, which may have its old name ``uuid``.

    A subclass of one of our classes has both, so the one that it defines itself wins.
    """
    scopes = (getattr(each, "__dict__", ()) for each in (entropy, *type(entropy).__mro__))
    names = [name for name in ("generate_uuid", "uuid") if hasattr(entropy, name)] or ["generate_uuid"]
    nearest = next((name for scope in scopes for name in names if name in scope), names[0])
    method: Callable[[], str] = getattr(entropy, nearest)
    return method
