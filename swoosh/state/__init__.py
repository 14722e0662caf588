"""The replicated state: the regions of a project, and those of ``@cluster``.

Import every name from here. Most files of this package define one region and have its name. board/ defines the region
``tasks``, and registry.py the regions of ``@cluster``. project.py puts the regions together, hashes.py hashes them, and
rows.py prepares them for the store.

This package contains no rules: those are in regions/, and the order of the checks is in reducer.py.

Regions are frozen msgspec structs. They are as quick to copy, encode and hash as plain dicts, and a misspelt member or
a change in place is an error. Nothing enforces this for a dict inside a region, so effects must build a new dict.

Collections that may grow large (tasks, assets, identities) are MerkleMaps: their region's hash covers their root, and
the store keeps one row per entry.

A member that comes with a later chart is declared ``name: T | UnsetType = UNSET``. While it is unset it is in no hash,
so the states of older charts keep theirs.
"""

from swoosh.state.base import Item, Region
from swoosh.state.board.agents import AgentPause, AgentPool
from swoosh.state.board.attempts import (
    Attempt,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    ConflictCause,
    ConflictSource,
    Wait,
    WaitCause,
)
from swoosh.state.board.evidence import EvidenceRun, Finding, FindingKind, RunKind, RunOutcome
from swoosh.state.board.following import Following, RebuildAnswer, RebuildChoice, TakenWork
from swoosh.state.board.merge_queue import Check, CheckOutcome, CheckPurpose, MergeQueue, MergeWarning, RunningCheck
from swoosh.state.board.messages import AgentRequest, AnsweredQuestion, Choice, RequestKind, TaskMessage
from swoosh.state.board.plans import (
    ORDER_STEP,
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    Goal,
    IssueDetails,
    PlanOrigin,
    ProposedTask,
)
from swoosh.state.board.pull_requests import (
    Delivery,
    Dependency,
    ForgeKind,
    HandledEvents,
    PullContent,
    PullRequest,
    PullState,
    SteeringAction,
)
from swoosh.state.board.pushes import PushCause, Unpushed
from swoosh.state.board.region import TaskRules, Tasks
from swoosh.state.board.reviews import LineComment, PastVerdict
from swoosh.state.board.task import BoardTask, TaskState
from swoosh.state.board.usage import Budget, ProjectUsage, Usage, UsageTotal
from swoosh.state.boot import Boot
from swoosh.state.council import (
    PHASE_MS,
    BoardRule,
    Certificate,
    Claim,
    Council,
    Formation,
    Member,
    RoleDescription,
    Vote,
)
from swoosh.state.environment import Asset, Environment, Trial
from swoosh.state.execution import BoardPlan, DeliveredWork, Execution, Plan, Submission, Task
from swoosh.state.hashes import GENESIS_HASH, absent, compute_state_hash, new_project, region_hash, rehash, root_hash
from swoosh.state.ingestion import Ingestion, Version
from swoosh.state.license import License
from swoosh.state.lifecycle import Lifecycle, Meta
from swoosh.state.members import ClusterMember, MemberChange, Members, NewMember
from swoosh.state.pause import Pause, Recovery
from swoosh.state.policy import Policy, PolicyFinding
from swoosh.state.project import (
    ADDED_REGIONS,
    ClusterRegions,
    HlcLast,
    Project,
    ProjectRegions,
    Regions,
    as_cluster,
    as_project,
    control,
    regions_type,
)
from swoosh.state.registry import ChartInForce, Flag, Flags, Identities, Identity, Ledgers, Rollout, Settings
from swoosh.state.results import CycleOutcome, CycleResult, FinishedTask, Results
from swoosh.state.retention import Erasure, RemovedRecords, Retention, RetentionPolicy
from swoosh.state.rows import STEP_ENTRIES, Head, Row, project_from_rows, project_in_steps, rows_changed, stored_head
from swoosh.state.serving import PIECE_ENTRIES, served
from swoosh.state.structure import COLLECTIONS, REGIONS, SERVED, collection_paths, in_use, served_names
from swoosh.state.verdict import Verdict

__all__ = [
    "ADDED_REGIONS",
    "COLLECTIONS",
    "GENESIS_HASH",
    "ORDER_STEP",
    "PHASE_MS",
    "PIECE_ENTRIES",
    "PRIORITY_LOWEST",
    "PRIORITY_NORMAL",
    "REGIONS",
    "SERVED",
    "STEP_ENTRIES",
    "AgentPause",
    "AgentPool",
    "AgentRequest",
    "AnsweredQuestion",
    "Asset",
    "Attempt",
    "AttemptCause",
    "AttemptOutcome",
    "AttemptRole",
    "BoardPlan",
    "BoardRule",
    "BoardTask",
    "Boot",
    "Budget",
    "Certificate",
    "ChartInForce",
    "Check",
    "CheckOutcome",
    "CheckPurpose",
    "Choice",
    "Claim",
    "ClusterMember",
    "ClusterRegions",
    "ConflictCause",
    "ConflictSource",
    "Council",
    "CycleOutcome",
    "CycleResult",
    "DeliveredWork",
    "Delivery",
    "Dependency",
    "Environment",
    "Erasure",
    "EvidenceRun",
    "Execution",
    "Finding",
    "FindingKind",
    "FinishedTask",
    "Flag",
    "Flags",
    "Following",
    "ForgeKind",
    "Formation",
    "Goal",
    "HandledEvents",
    "Head",
    "HlcLast",
    "Identities",
    "Identity",
    "Ingestion",
    "IssueDetails",
    "Item",
    "Ledgers",
    "License",
    "Lifecycle",
    "LineComment",
    "Member",
    "MemberChange",
    "Members",
    "MergeQueue",
    "MergeWarning",
    "Meta",
    "NewMember",
    "PastVerdict",
    "Pause",
    "Plan",
    "PlanOrigin",
    "Policy",
    "PolicyFinding",
    "Project",
    "ProjectRegions",
    "ProjectUsage",
    "ProposedTask",
    "PullContent",
    "PullRequest",
    "PullState",
    "PushCause",
    "RebuildAnswer",
    "RebuildChoice",
    "Recovery",
    "Region",
    "Regions",
    "RemovedRecords",
    "RequestKind",
    "Results",
    "Retention",
    "RetentionPolicy",
    "RoleDescription",
    "Rollout",
    "Row",
    "RunKind",
    "RunOutcome",
    "RunningCheck",
    "Settings",
    "SteeringAction",
    "Submission",
    "TakenWork",
    "Task",
    "TaskMessage",
    "TaskRules",
    "TaskState",
    "Tasks",
    "Trial",
    "Unpushed",
    "Usage",
    "UsageTotal",
    "Verdict",
    "Version",
    "Vote",
    "Wait",
    "WaitCause",
    "absent",
    "as_cluster",
    "as_project",
    "collection_paths",
    "compute_state_hash",
    "control",
    "in_use",
    "new_project",
    "project_from_rows",
    "project_in_steps",
    "region_hash",
    "regions_type",
    "rehash",
    "root_hash",
    "rows_changed",
    "served",
    "served_names",
    "stored_head",
]
