"""Defines the replicated state: the regions of a project, and those of ``@cluster``.

Import every name from here. Most files of this package define one region and are named after it. board/ defines the
region ``tasks``, and registry.py the regions of ``@cluster``. project.py combines the regions, hashes.py hashes them,
and rows.py prepares them for the store.

This package contains no rules: those are in regions/, and the order of the checks is in reducer.py.

Regions are frozen msgspec structs. They are as quick to copy, encode and hash as plain dicts, and a misspelt field or a
change in place is an error. Nothing enforces this for a dict inside a region, so effects must build a new dict.
Collections that may grow large (tasks, assets, identities) are MerkleMaps: their region's hash covers their root, and
the store keeps one row per entry.

A field that comes with a later chart is declared as ``name: T | UnsetType = UNSET``. While it is unset, it is in no
hash, so the states of older charts keep their hashes.
"""

from swoosh.state.base import StateRegion, StateValue
from swoosh.state.board.agents import AgentPause, AgentPool, PoolPause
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
from swoosh.state.board.briefs import (
    Brief,
    Criterion,
    CriterionResult,
    CriterionVerdict,
    ProposedCriteria,
    VerdictBasis,
    Verification,
)
from swoosh.state.board.evidence import EvidenceRun, Finding, FindingKind, RunKind, RunOutcome
from swoosh.state.board.following import Following, RebuildAnswer, RebuildChoice, TakenWork
from swoosh.state.board.merge_queue import Check, CheckOutcome, CheckPurpose, MergeQueue, MergeWarning, RunningCheck
from swoosh.state.board.messages import AgentInputRequest, AnsweredQuestion, Choice, RequestKind, TaskMessage
from swoosh.state.board.plans import (
    ISSUE_CLOSED_REASON,
    ISSUE_REOPENED_REASON,
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    TASK_ORDER_SPACING,
    Goal,
    IssueDetails,
    IssueVersion,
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
    RemarkReply,
    RepositoryIdentity,
    ReturnedSubmission,
    SteeringAction,
)
from swoosh.state.board.pushes import PushCause, Unpushed
from swoosh.state.board.region import TaskRules, Tasks
from swoosh.state.board.reviews import LineComment, PastVerdict
from swoosh.state.board.runners import Runner, RunnerProblem, Runners
from swoosh.state.board.task import BoardTask, TaskState
from swoosh.state.board.usage import Budget, ProjectUsage, Usage, UsageTotal
from swoosh.state.boot import BootRegion
from swoosh.state.council import (
    DEFAULT_PHASE_DURATION_MS,
    BoardRule,
    Certificate,
    CertifiedVote,
    Claim,
    Council,
    CouncilRoleDescription,
    Formation,
    Member,
    RolesRequest,
)
from swoosh.state.environment import Asset, EnvironmentRegion, Trial
from swoosh.state.execution import BoardPlan, DeliveredWork, Execution, MemberSubmission, Plan, SlurpSubmission, Task
from swoosh.state.hashes import (
    EMPTY_PROJECT_STATE_HASH,
    apply_region_changes,
    build_new_project,
    build_uncreated_project_state,
    combine_region_hashes,
    compute_region_hash,
    compute_state_hash,
)
from swoosh.state.hold import ProjectHold, derive_hold_from_phases, find_project_hold
from swoosh.state.ingestion import ContentVersion, IngestionRegion
from swoosh.state.license import LicenseRegion
from swoosh.state.lifecycle import LifecycleRegion, MetaRegion
from swoosh.state.members import ClusterMember, MemberChange, MembersRegion, NewMember
from swoosh.state.outline import (
    ProjectOutline,
    RowSource,
    TaskLocation,
    TaskSelection,
    read_outline,
    read_stored_council,
    select_stored_tasks,
)
from swoosh.state.pause import PauseRegion, RecoveryRegion
from swoosh.state.policy import Policy, PolicyFinding
from swoosh.state.project import (
    ADDED_REGIONS,
    ClusterRegions,
    HlcLast,
    Project,
    ProjectRegions,
    Regions,
    as_cluster_regions,
    as_project,
    derive_control_flags,
    get_regions_type,
)
from swoosh.state.registry import (
    ActiveChartRegion,
    FailedBackup,
    FeatureFlag,
    FinishedBackup,
    FlagsRegion,
    IdentitiesRegion,
    Identity,
    LedgerHorizonsRegion,
    RolloutRegion,
    SettingsRegion,
)
from swoosh.state.reports import ReportReference
from swoosh.state.results import CouncilResultsRegion, CycleOutcome, CycleResult, FinishedTask
from swoosh.state.retention import Erasure, RemovedRecords, RetentionPolicy, RetentionRegion
from swoosh.state.rows import (
    ProjectHeadRow,
    Row,
    convert_decode_errors,
    count_collection_rows,
    decode_head_row,
    iter_changed_rows,
    load_project_from_rows,
    load_project_in_steps,
)
from swoosh.state.serving import ENTRIES_PER_CHUNK, iter_region_json_chunks
from swoosh.state.structure import (
    COLLECTION_VALUE_TYPES,
    REGION_TYPES,
    SERVED_REGION_NAMES,
    get_http_field_names,
    get_regions_in_use,
    list_collection_paths,
)
from swoosh.state.verdict import Verdict

__all__ = [
    "ADDED_REGIONS",
    "COLLECTION_VALUE_TYPES",
    "DEFAULT_PHASE_DURATION_MS",
    "EMPTY_PROJECT_STATE_HASH",
    "ENTRIES_PER_CHUNK",
    "ISSUE_CLOSED_REASON",
    "ISSUE_REOPENED_REASON",
    "PRIORITY_LOWEST",
    "PRIORITY_NORMAL",
    "REGION_TYPES",
    "SERVED_REGION_NAMES",
    "TASK_ORDER_SPACING",
    "ActiveChartRegion",
    "AgentInputRequest",
    "AgentPause",
    "AgentPool",
    "AnsweredQuestion",
    "Asset",
    "Attempt",
    "AttemptCause",
    "AttemptOutcome",
    "AttemptRole",
    "BoardPlan",
    "BoardRule",
    "BoardTask",
    "BootRegion",
    "Brief",
    "Budget",
    "Certificate",
    "CertifiedVote",
    "Check",
    "CheckOutcome",
    "CheckPurpose",
    "Choice",
    "Claim",
    "ClusterMember",
    "ClusterRegions",
    "ConflictCause",
    "ConflictSource",
    "ContentVersion",
    "Council",
    "CouncilResultsRegion",
    "CouncilRoleDescription",
    "Criterion",
    "CriterionResult",
    "CriterionVerdict",
    "CycleOutcome",
    "CycleResult",
    "DeliveredWork",
    "Delivery",
    "Dependency",
    "EnvironmentRegion",
    "Erasure",
    "EvidenceRun",
    "Execution",
    "FailedBackup",
    "FeatureFlag",
    "Finding",
    "FindingKind",
    "FinishedBackup",
    "FinishedTask",
    "FlagsRegion",
    "Following",
    "ForgeKind",
    "Formation",
    "Goal",
    "HandledEvents",
    "HlcLast",
    "IdentitiesRegion",
    "Identity",
    "IngestionRegion",
    "IssueDetails",
    "IssueVersion",
    "LedgerHorizonsRegion",
    "LicenseRegion",
    "LifecycleRegion",
    "LineComment",
    "Member",
    "MemberChange",
    "MemberSubmission",
    "MembersRegion",
    "MergeQueue",
    "MergeWarning",
    "MetaRegion",
    "NewMember",
    "PastVerdict",
    "PauseRegion",
    "Plan",
    "PlanOrigin",
    "Policy",
    "PolicyFinding",
    "PoolPause",
    "Project",
    "ProjectHeadRow",
    "ProjectHold",
    "ProjectOutline",
    "ProjectRegions",
    "ProjectUsage",
    "ProposedCriteria",
    "ProposedTask",
    "PullContent",
    "PullRequest",
    "PullState",
    "PushCause",
    "RebuildAnswer",
    "RebuildChoice",
    "RecoveryRegion",
    "Regions",
    "RemarkReply",
    "RemovedRecords",
    "ReportReference",
    "RepositoryIdentity",
    "RequestKind",
    "RetentionPolicy",
    "RetentionRegion",
    "ReturnedSubmission",
    "RolesRequest",
    "RolloutRegion",
    "Row",
    "RowSource",
    "RunKind",
    "RunOutcome",
    "Runner",
    "RunnerProblem",
    "Runners",
    "RunningCheck",
    "SettingsRegion",
    "SlurpSubmission",
    "StateRegion",
    "StateValue",
    "SteeringAction",
    "TakenWork",
    "Task",
    "TaskLocation",
    "TaskMessage",
    "TaskRules",
    "TaskSelection",
    "TaskState",
    "Tasks",
    "Trial",
    "Unpushed",
    "Usage",
    "UsageTotal",
    "Verdict",
    "VerdictBasis",
    "Verification",
    "Wait",
    "WaitCause",
    "apply_region_changes",
    "as_cluster_regions",
    "as_project",
    "build_new_project",
    "build_uncreated_project_state",
    "combine_region_hashes",
    "compute_region_hash",
    "compute_state_hash",
    "convert_decode_errors",
    "count_collection_rows",
    "decode_head_row",
    "derive_control_flags",
    "derive_hold_from_phases",
    "find_project_hold",
    "get_http_field_names",
    "get_regions_in_use",
    "get_regions_type",
    "iter_changed_rows",
    "iter_region_json_chunks",
    "list_collection_paths",
    "load_project_from_rows",
    "load_project_in_steps",
    "read_outline",
    "read_stored_council",
    "select_stored_tasks",
]
