"""The replicated state: the regions of a project, the regions of ``@cluster``, and their two-level hash.

Every region is a frozen value with its own hash. A project's ``state_hash`` is the hash of the region hashes, so a
transition only hashes the regions it changed. The names served over HTTP are the names that are hashed (those of v1.0.0
if they existed there), so a reader can recompute a hash from an answer.

Collections that may grow large (tasks, assets, identities) are MerkleMaps: their region's hash covers their root, and
the store keeps one row per entry.

This module contains no rules: those are in regions/, and the order of the checks is in reducer.py.

Regions are frozen msgspec structs. They are as quick to copy, encode and hash as plain dicts, and a misspelt member or
a change in place is an error. Nothing enforces this for a dict inside a region, so effects must build a new dict.

A member that comes with a later chart is declared ``name: T | UnsetType = UNSET``. While it is unset it is in no hash,
so the states of older charts keep theirs.
"""

from __future__ import annotations

import typing
from collections.abc import Generator, Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import islice
from typing import Any, cast

import msgspec
from msgspec import field

from swoosh import canonical, limits
from swoosh.hashing import PREFIX, digest_hex
from swoosh.hlc import ZERO
from swoosh.merkle import MerkleMap
from swoosh.principal import WHOOSH_CALLER
from swoosh.proposal import CLUSTER

PIECE_ENTRIES = 64
PRIORITY_NORMAL, PRIORITY_LOWEST = 2, 4
"""Priorities go from 0, the most urgent, to 4."""
ORDER_STEP = 1 << 20
"""The distance between the places of two tasks that were added one after the other. Others fit in between."""


class Region(msgspec.Struct, frozen=True, rename="pascal"):
    """Base of all regions with phases."""

    phase: str


class Item(msgspec.Struct, frozen=True, rename="pascal"):
    """Base of the values inside regions."""


# --- a project -------------------------------------------------------------------------------------------------------


class RoleDescription(Item, frozen=True):
    """What agents are told about a role when it is offered to them. No rule reads it."""

    role: str
    display_name: str = ""
    description: str = ""
    skills: tuple[str, ...] = ()


class Formation(Item, frozen=True):
    """The cluster forms the council: it asks the agents it knows to claim open roles, and its nodes vote.

    ``optional_roles`` may be claimed and may stay open; ``until_ms`` (since 1970, 0 for no end) ends the asking.
    ``project_name`` and ``descriptions`` are passed on to the agents.
    """

    optional_roles: tuple[str, ...]
    until_ms: int
    project_name: str | msgspec.UnsetType = msgspec.UNSET
    descriptions: tuple[RoleDescription, ...] | msgspec.UnsetType = msgspec.UNSET


class Meta(Region, frozen=True):
    """What the project is for, and its statechart. ``formation`` is set if the cluster forms the council itself."""

    phase: str = "ABSENT"
    version: str = ""
    schema_hash: str = ""
    chart_hash: str = ""
    project_id: str = field(default="", name="ProjectID")
    created_hlc: str = field(default="", name="CreatedHLC")
    brief: str = ""
    repository: str = ""
    planned_roles: tuple[str, ...] = ()
    formation: Formation | None = None


class Lifecycle(Region, frozen=True):
    """The stage that the project as a whole is in."""

    phase: str = "BOOT"
    reason: str = ""
    closed_by: str = ""


class Boot(Region, frozen=True):
    """Brief §4 BOOT. The license check at the project's start. ``node_id`` is the cluster's id, the same on every node.
    ``license_expiry`` is an RFC 3339 time, or empty."""

    phase: str = "UNINITIALIZED"
    licensed: bool = False
    license_expiry: str = ""
    node_id: str = field(default="", name="NodeID")
    fact_digest: str = ""


class Version(Item, frozen=True):
    """One indexed version of the content."""

    version: int
    content_hash: str


class Ingestion(Region, frozen=True):
    """Brief §7 ingestion. The versions of the project's content. ``content_hash`` is the pinned version, which stays
    readable while the next one, ``candidate``, is built."""

    phase: str = "DISCOVER"
    source_set: tuple[str, ...] = ()
    content_hash: str = ""
    content_version: int = 0
    latest_version: int = 0
    candidate: str = ""
    previous: tuple[Version, ...] = ()
    validation: dict[str, str] = {}
    last_error: str = ""


class Claim(Item, frozen=True):
    """A claim to a role. ``principal`` signed it (or an adapter names it); ``agent`` is the agent's own name for
    itself."""

    agent: str
    principal: str


class Member(Item, frozen=True):
    """A member of the certified council."""

    role: str
    agent: str
    principal: str


class Vote(Item, frozen=True):
    """One elector's vote in a certificate."""

    elector: str
    signature: str


class Certificate(Item, frozen=True):
    """The quorum certificate of the council (Brief §6)."""

    election: int
    member_set_hash: str
    threshold: int
    votes: tuple[Vote, ...]


class Council(Region, frozen=True):
    """Brief §7 council. The roles, claims and members of the council. ``basis`` is the hash of the content that it is
    ready for. ``election`` counts elections. ``removed`` lists the agents that people took a role from, newest last."""

    phase: str = "PLAN_ROLES"
    planned_roles: tuple[str, ...] = ()
    electorate: tuple[str, ...] = ()
    threshold: int = 0
    election: int = 0
    claims: dict[str, Claim] = {}
    releases: dict[str, int] = {}
    members: tuple[Member, ...] = ()
    member_set_hash: str = ""
    certificate: Certificate | None = None
    tool_pins: dict[str, str] = {}
    basis: str = ""
    formation: Formation | None = None
    removed: tuple[Member, ...] | msgspec.UnsetType = msgspec.UNSET


class Asset(Item, frozen=True):
    """One provisioned asset and the progress of its effect.

    ``state``: ALLOCATED, REQUESTED, CONFIRMED, REVERTING or REVERTED. ``effect`` names the request to a receiver,
    ``index`` is its log index: a receiver refuses requests with a lower index (docs/reference/effect-hooks.md).
    """

    state: str
    kind: str
    units: int
    effect: str = ""
    receipt: str = ""
    index: int = 0


class Environment(Region, frozen=True):
    """Brief §7 environment. The project's resources in outside systems, called assets. ``basis`` is the hash of the
    content that it was found healthy for. ``withdrawn_by`` is the operator who took it out of service, if any."""

    phase: str = "ALLOCATE"
    assets: MerkleMap[Asset] = field(default_factory=MerkleMap)
    environment_hash: str = ""
    health: str = ""
    basis: str = ""
    allocation: int = 0
    withdrawn_by: str | msgspec.UnsetType = msgspec.UNSET


class Verdict(Item, frozen=True):
    """A member's latest verdict on a task: ``approve`` or ``reject``.

    An approval on the board may have a ``signature``; see statements.py. On a task of a council's plan, statechart 7
    marks a verdict that an operator has given.
    """

    verdict: str
    reason: str = ""
    signature: str | msgspec.UnsetType = msgspec.UNSET
    by_operator: bool | msgspec.UnsetType = msgspec.UNSET


class Task(Item, frozen=True):
    """One task of the plan. ``state``: OPEN, CLAIMED or DONE. A claim expires by beat, by stamp (ms), or never (0).

    Statechart 6 adds the text of its ``result``, and ``last_owner``, whose claim was released, until the next claim.
    """

    title: str
    state: str = "OPEN"
    owner: str = ""
    expires_beat: int = 0
    expires_ms: int = 0
    evidence: str = ""
    verdicts: dict[str, Verdict] = {}
    rejections: tuple[str, ...] = ()
    releases: int = 0
    result: str | msgspec.UnsetType = msgspec.UNSET
    last_owner: str | msgspec.UnsetType = msgspec.UNSET


class Plan(Item, frozen=True):
    """The plan lock: the plan, and the hashes it is based on. Deadlines are a beat index or a time stamp; 0 means
    none."""

    plan_hash: str
    content_hash: str
    member_set_hash: str
    environment_hash: str
    window_id: str = field(name="WindowID")
    deadline_beat: int = 0
    deadline_ms: int = 0
    claim_beats: int = 0
    claim_ms: int = 0


class Submission(Item, frozen=True):
    """A submission to SLURP in a window."""

    plan_hash: str
    window_id: str = field(name="WindowID")
    artifacts: tuple[str, ...]
    submitter: str


class Execution(Region, frozen=True):
    """Brief §7 execution. The council's plan, tasks and verdicts. ``active_window_id`` is the time window of the last
    accepted transition of this region."""

    phase: str = "IDLE"
    plan: Plan | None = None
    tasks: MerkleMap[Task] = field(default_factory=MerkleMap)
    active_window_id: str = field(default="", name="ActiveWindowID")
    beat_index: int = 0
    submissions: tuple[Submission, ...] = ()
    history: tuple[str, ...] = ()


class FinishedTask(Item, frozen=True):
    """A task that was done when its plan ended, at the time ``since_ms``.

    The plan was that of the project's cycle number ``cycle``. It was ``delivered``, or else an operator dropped it.
    """

    task: Task
    cycle: int
    plan_hash: str
    delivered: bool
    since_ms: int


class Results(Region, frozen=True):
    """The finished tasks of a council's earlier plans, from statechart 7 on.

    A task keeps its id until a later plan uses that id again, and is then called ``ID@CYCLE``. ``cycles`` is the number
    of the last cycle that has ended. ``removed`` counts the tasks that have left after the retention period.
    """

    phase: str = "OPEN"
    entries: MerkleMap[FinishedTask] = field(default_factory=MerkleMap)
    cycles: int = 0
    removed: int = 0


class TaskState(StrEnum):
    """Where a task stands. The values are those of ``BoardTask.state``."""

    OPEN = "OPEN"
    CLAIMED = "CLAIMED"
    DONE = "DONE"
    """Submitted, and awaits verdicts."""
    ACCEPTED = "ACCEPTED"
    """Approved, and awaits its merge."""
    MERGED = "MERGED"
    STUCK = "STUCK"
    """Waits for a person: it has used up its tries or its budget, was stopped, or an agent has asked a question."""
    DROPPED = "DROPPED"


class AttemptRole(StrEnum):
    """What an agent was run for."""

    WORK = "work"
    REVIEW = "review"


class AttemptOutcome(StrEnum):
    """How an attempt ended. Only ``failed`` costs the task a try."""

    SUBMITTED = "submitted"
    """It handed in a submission or, as a reviewer, a verdict."""
    FAILED = "failed"
    BLOCKED = "blocked"
    """It gave up while other tasks could still bring what it needs."""
    QUESTION = "question"
    UNAVAILABLE = "unavailable"
    """The agent could not work, whatever the task."""
    INTERRUPTED = "interrupted"
    CONFLICT = "conflict"
    """Its submission no longer merges into the target."""


class AttemptCause(StrEnum):
    """Why an agent was unavailable, or why its attempt was interrupted."""

    LOGIN = "login"
    LIMIT = "limit"
    """A rate limit or a usage limit."""
    OUTAGE = "outage"
    """The agent's service is overloaded or cannot be reached."""
    MACHINE = "machine"
    """The workspace could not be prepared: a full disk, for example, or a setup command that fails."""
    UNKNOWN = "unknown"
    """The command failed at once, with no known message."""
    STOPPED = "stopped"
    """Somebody stopped the agent, or took the task from it."""
    SLEEP = "sleep"
    LEASE = "lease"
    """The agent crashed or sent no heartbeat in time."""
    BUDGET = "budget"
    """The budget of the task or of the day ran out."""
    PAUSE = "pause"
    """A person paused all agents."""


class WaitCause(StrEnum):
    """Why a stuck task waits for a person, besides its tries and the outcomes of attempts."""

    BUDGET = "budget"
    STOPPED = "stopped"
    DECLINED = "declined"
    """A person has closed its pull request without merging it."""
    NO_PROGRESS = "no_progress"
    """Too many of its attempts have ended in a way that costs no try."""


class ConflictCause(StrEnum):
    """Why a submission no longer fits, and which commit a ``ConflictSource`` names for that."""

    FILES = "files"
    """Git cannot merge it. The commit is the target's oldest change to those files that the submission lacks."""
    DISCARDED_WORK = "discarded_work"
    """It builds on a tip of the target that a person has discarded."""
    DROPPED_BASE = "dropped_base"
    """It builds on a commit that the target, or the forge's base branch, lacks."""
    PUSHED_COMMITS = "pushed_commits"
    """It lacks a commit that a person has pushed to its pull request."""


class ConflictSource(Item, frozen=True):
    """Tells one conflict from another. ``cause`` is a value of ``ConflictCause``, which explains ``commit``."""

    cause: str
    commit: str


class Usage(Item, frozen=True):
    """What an attempt used, as its agent reports it. None is unknown, not zero.

    ``input_tokens`` includes ``cached_tokens``. ``cost_micros`` is in millionths of a US dollar.
    """

    input_tokens: int | None = None
    output_tokens: int | None = None
    cached_tokens: int | None = None
    cost_micros: int | None = None

    @property
    def tokens(self) -> int | None:
        """Input and output together. Budgets count these."""
        if self.input_tokens is None and self.output_tokens is None:
            return None
        return (self.input_tokens or 0) + (self.output_tokens or 0)


class UsageTotal(Item, frozen=True):
    """What several attempts and reviews have used, including what running ones have reported so far.

    ``attempts`` and ``duration_ms`` count those that have ended. ``without_tokens`` and ``without_cost`` say how many
    of them did not report that figure; the sum is then too low. A figure that none has reported is None.
    """

    usage: Usage = Usage()
    attempts: int = 0
    duration_ms: int = 0
    without_tokens: int = 0
    without_cost: int = 0


class ProjectUsage(Item, frozen=True):
    """What the agents of a project have used: in all, and on each of the latest days in UTC on which they worked."""

    total: UsageTotal = UsageTotal()
    days: dict[str, UsageTotal] = {}


class Budget(Item, frozen=True):
    """How much may be used. It is spent when one of its limits is reached. None is no limit."""

    tokens: int | None = None
    cost_micros: int | None = None


class AgentPause(Item, frozen=True):
    """A person has paused all agents. With ``now``, running attempts stop too; otherwise they finish."""

    since_ms: int
    now: bool = False


class Attempt(Item, frozen=True):
    """One finished run of one agent on one task.

    ``number`` is the claim it belongs to; a review has the number of the attempt it judged. ``role``, ``outcome`` and
    ``cause`` hold values of ``AttemptRole``, ``AttemptOutcome`` and ``AttemptCause``. They are declared as text, so
    that an older SDK still reads a board with values that came later. ``base`` is the commit on which it began, and
    ``merges`` how many tasks were finished then. ``transcript`` is the hash of its output, which stays out of the log.
    ``kind`` names the agent's program, such as ``claude``. ``conflict`` says why its submission did not fit.
    """

    number: int
    role: str
    agent: str
    owner: str
    outcome: str
    started_ms: int
    ended_ms: int
    cause: str = ""
    reason: str = ""
    base: str = ""
    merges: int = 0
    usage: Usage = Usage()
    transcript: str = ""
    kind: str = ""
    conflict: ConflictSource | msgspec.UnsetType = msgspec.UNSET


class Wait(Item, frozen=True):
    """Why an open or stuck task waits, other than for its dependencies or because it failed.

    ``outcome`` is blocked, question, unavailable, conflict, or a value of ``WaitCause``. A blocked task is tried again
    once ``until_merges`` tasks are finished. ``until_ms`` is when an unavailable agent expects to work again; 0 if it
    did not say.
    """

    outcome: str
    reason: str
    until_merges: int = 0
    until_ms: int = 0


class AnsweredQuestion(Item, frozen=True):
    """What an agent asked about a task, and what a person answered."""

    question: str
    answer: str


class TaskMessage(Item, frozen=True):
    """What the principal ``by`` has told the agents that work on a task. A task's messages are numbered from 1."""

    number: int
    text: str
    by: str
    sent_ms: int


class RequestKind(StrEnum):
    """What a running agent wants from a person."""

    PERMISSION = "permission"
    QUESTION = "question"


class Choice(Item, frozen=True):
    """An answer that an agent offers. ``allows`` says that it grants a permission."""

    id: str
    label: str
    allows: bool = False


class AgentRequest(Item, frozen=True):
    """Something for which a running agent waits. The requests of an attempt are numbered from 1.

    ``kind`` is a value of ``RequestKind``, and ``detail`` the command or change that it is about. ``answer`` is the id
    of a choice, or any text if there are no choices; None until a person has given it. A ``withdrawn`` one needs none.
    """

    number: int
    kind: str
    text: str
    detail: str = ""
    choices: tuple[Choice, ...] = ()
    asked_ms: int = 0
    answer: str | None = None
    withdrawn: bool = False


class LineComment(Item, frozen=True):
    """A reviewer's comment on a line of a submission; on the whole file if ``line`` is 0.

    ``quote`` is the code that it is about. With ``removed``, the line is one of the file before the change.
    """

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False


class PastVerdict(Item, frozen=True):
    """A verdict of the principal ``by`` on the submission ``commit``, which attempt number ``attempt`` had made.

    Statechart 6 adds the submission's ``base``, and the id of its ``change``.
    """

    attempt: int
    commit: str
    by: str
    verdict: str
    given_ms: int
    reason: str = ""
    comments: tuple[LineComment, ...] = ()
    base: str | msgspec.UnsetType = msgspec.UNSET
    change: str | msgspec.UnsetType = msgspec.UNSET


class FindingKind(StrEnum):
    """What was noticed about a submission. docs/reference/evidence.md explains each."""

    CHECK_WEAKENED = "check_weakened"
    REPORT_MISSING = "report_missing"
    FAILURES_IGNORED = "failures_ignored"
    OLD_TESTS_FAIL = "old_tests_fail"
    TESTS_LOST = "tests_lost"
    TESTS_REMOVED = "tests_removed"
    ACCEPTANCE_FILES_CHANGED = "acceptance_files_changed"
    IGNORED_SOURCES = "ignored_sources"
    FILES_REWRITTEN = "files_rewritten"
    ACCEPTANCE_UNKNOWN = "acceptance_unknown"
    OLD_TESTS_BROKEN = "old_tests_broken"
    REPORT_UNREADABLE = "report_unreadable"
    CHECK_CHANGED = "check_changed"
    CHECK_UNKNOWN = "check_unknown"
    TESTS_CHANGED = "tests_changed"
    CI_CHANGED = "ci_changed"
    UNVERIFIED = "unverified"
    ACCEPTANCE_PROVES_NOTHING = "acceptance_proves_nothing"
    NEW_DEPENDENCIES = "new_dependencies"
    FLAKY = "flaky"
    UNTESTED = "untested"
    DENIED_COMMANDS = "denied_commands"
    UNEXPECTED_FILES = "unexpected_files"


class Finding(Item, frozen=True):
    """Something that whoever reads a submission should know. ``kind`` holds a value of ``FindingKind``.

    ``subjects`` are the first of the tests, files or commands that it is about, and ``more`` counts the others.
    """

    kind: str
    subjects: tuple[str, ...] = ()
    more: int = 0


class RunKind(StrEnum):
    """Which command ran on which files. "Old" is the base of the attempt, and "new" its submission."""

    BASE = "base"
    SUBMISSION = "submission"
    OLD_TESTS = "old_tests"
    """The old tests on the new code."""
    NEW_TESTS = "new_tests"
    """The new tests on the old code."""
    OLD_SETTINGS = "old_settings"
    """The new code and tests under the old settings of the check."""
    ACCEPTANCE_BEFORE = "acceptance_before"
    ACCEPTANCE_AFTER = "acceptance_after"


class RunOutcome(StrEnum):
    """What a run has shown."""

    PASSED = "passed"
    FAILED = "failed"
    BUILD_FAILED = "build_failed"
    """The setup failed, or the tests could not be built or imported."""
    FLAKY = "flaky"
    """It failed, and passed when it was repeated."""
    TIMED_OUT = "timed_out"
    UNKNOWN = "unknown"
    """It could not be started, or was killed."""
    NOT_NEEDED = "not_needed"
    """The result follows from the diff."""
    TOO_SLOW = "too_slow"
    NOT_RUN = "not_run"


class EvidenceRun(Item, frozen=True):
    """One result of testing a submission. ``kind`` and ``outcome`` hold values of ``RunKind`` and ``RunOutcome``.

    ``tests_passed`` is None if the runner has reported no single tests. ``starts`` says how often the command ran for
    this submission, and ``duration_ms`` how long that took. Both are 0 if the result was already known.
    """

    kind: str
    outcome: str
    tests_passed: int | None = None
    starts: int = 0
    duration_ms: int = 0


class PushCause(StrEnum):
    """Why a submission was not pushed."""

    WITHHELD = "withheld"
    """It seems to contain a secret, or changes a protected CI file."""
    REFUSED = "refused"
    """The remote does not let its machine push there, whatever the work is."""


class Unpushed(Item, frozen=True):
    """A submission that only its ``machine`` has, in a project whose machines share a remote.

    ``cause`` is a value of ``PushCause``, and ``reason`` has the findings or the remote's words. An operator may have
    ``allowed`` the push. It has been like this since ``since_ms``.
    """

    machine: str
    cause: str
    reason: str
    since_ms: int = 0
    allowed: bool = False


class PlanOrigin(Item, frozen=True):
    """The plan file that a task comes from, and its phase there.

    ``digest`` identifies what the file said when the task last followed it. ``withdrawn`` says that the file
    no longer asks for the task. If the task is dropped, the file is the reason, and not a person.
    """

    file: str
    digest: str = ""
    phase: str = ""
    withdrawn: bool = False


class ProposedTask(Item, frozen=True):
    """A task that an agent proposes for a goal; see ``BoardTask``."""

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str | msgspec.UnsetType = msgspec.UNSET


class Goal(Item, frozen=True):
    """Marks a task whose result is a plan. Its latest ``proposal`` stays until it is approved, and is then ``added``.

    With ``auto_accept``, a proposal needs no approval.
    """

    auto_accept: bool = False
    proposal: tuple[ProposedTask, ...] = ()
    added: tuple[str, ...] = ()


class AgentPool(Item, frozen=True):
    """``size`` agents of one ``kind`` and role. They count as gone at ``until_ms``, unless they report again.

    They take tasks that need no other ``labels`` than theirs. They are not ``available`` while they wait for a login or
    for the end of a limit.
    """

    kind: str
    role: str
    until_ms: int
    size: int = 1
    labels: tuple[str, ...] = ()
    available: bool = True


class ForgeKind(StrEnum):
    """The API of a forge. Forgejo has that of Gitea."""

    GITHUB = "github"
    GITLAB = "gitlab"
    GITEA = "gitea"


class Delivery(Item, frozen=True):
    """Accepted work is delivered as pull requests, at a forge of the kind ``forge``, and only the forge merges it.

    A task whose request is closed waits for a person. With ``reopens``, it is opened again at the cost of a try.
    Statechart 6 adds ``stacks``: a task may begin as soon as those that it comes after are in open requests.
    """

    forge: str
    reopens: bool = False
    stacks: bool | msgspec.UnsetType = msgspec.UNSET


class PullState(StrEnum):
    """Where a pull request stands."""

    OPEN = "open"
    MERGED = "merged"
    CLOSED = "closed"


class Dependency(Item, frozen=True):
    """An unmerged task on which a pull request builds, and the submission of it that the request includes, if any."""

    task: str
    commit: str | None = None


class PullContent(Item, frozen=True):
    """The commits of a pull request. The task's own change is the difference between ``base`` and ``head``."""

    base: str
    head: str
    dependencies: tuple[Dependency, ...] = ()


class PullRequest(Item, frozen=True):
    """A task's latest pull request, and the submission ``commit`` that was last delivered to it.

    ``state`` is a value of ``PullState``. Statechart 6 adds the rest. Without ``content``, the request has the
    submission itself. Tasks may begin on top of a ``stackable`` one. ``altered`` says that people have changed the
    work before they merged it.
    """

    number: int
    url: str
    commit: str
    state: str = "open"
    content: PullContent | msgspec.UnsetType = msgspec.UNSET
    stackable: bool | msgspec.UnsetType = msgspec.UNSET
    altered: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def pushed(self) -> str:
        """The newest commit that SWOOSH has put there for the submission."""
        return self.content.head if self.content else self.commit


class SteeringAction(StrEnum):
    """What a person at the forge wants for a task."""

    MESSAGE = "message"
    ANSWER = "answer"
    RETRY = "retry"
    DROP = "drop"
    NOTHING = "nothing"
    """The events are only recorded as handled."""


class HandledEvents(Item, frozen=True):
    """The comments, reviews and other events at the forge that have been acted on for a task.

    ``latest`` has their ids, each with its time by the forge's clock. When it is full, the oldest ones leave it, and
    everything before ``before_ms`` counts as handled.
    """

    latest: dict[str, int] = {}
    before_ms: int = 0

    def has(self, event: str, at_ms: int) -> bool:
        """Whether the event with this id and time has been acted on."""
        return event in self.latest or at_ms < self.before_ms


class CheckPurpose(StrEnum):
    """What a check was run on."""

    BATCH = "batch"
    """The target with one or more submissions merged into it."""
    TARGET = "target"
    """The target by itself, to learn whether a failure is a submission's fault."""
    COMMITS = "commits"
    """The target with commits that are no submissions: the user's newest ones, or merged work that is restored."""
    DIAGNOSIS = "diagnosis"
    """A failing submission on an older target, to find the task together with which it fails."""


class CheckOutcome(StrEnum):
    """How a check ended. A project without a check passes it."""

    PASSED = "passed"
    FAILED = "failed"
    SETUP_FAILED = "setup_failed"


class Check(Item, frozen=True):
    """One run of the setup command and the check on a git tree. A project's checks are numbered from 1.

    ``purpose`` and ``outcome`` hold values of ``CheckPurpose`` and ``CheckOutcome``. ``rules`` is the
    ``TaskRules.check_hash`` of the commands; the log entry has their text. ``tasks`` counts the submissions that were
    checked together. ``output`` is the hash of what was printed, which stays on the machine that ran the check.
    A check that passed without ``output`` has run no check command.
    ``machine`` tells apart the places where checks run, since a merger believes only the failures of its own.
    ``flaky`` says that it passed on a tree on which the same machine's check before had failed.
    """

    number: int
    purpose: str
    tree: str
    rules: str
    outcome: str
    tasks: int = 0
    ended_ms: int = 0
    duration_ms: int = 0
    output: str = ""
    machine: str = ""
    flaky: bool = False

    @property
    def passed(self) -> bool:
        """Whether setup and check succeeded."""
        return self.outcome == CheckOutcome.PASSED


class RunningCheck(Item, frozen=True):
    """The check that was started last, until one ends. If its merger has died, it is over at ``until_ms``."""

    purpose: str
    tasks: tuple[str, ...]
    since_ms: int
    until_ms: int


class MergeWarning(Item, frozen=True):
    """Something that a merger wants people to know, about the project or about one ``task``.

    ``code`` is its reason code. ``text`` says what has happened, ``advice`` what to do, and ``detail`` has the output
    of a check. ``commit`` tells one occurrence from the next, and ``since_ms`` is when this one was first recorded.
    """

    code: str
    text: str
    advice: str = ""
    detail: str = ""
    task: str = ""
    commit: str = ""
    since_ms: int = 0

    @property
    def key(self) -> tuple[str, str]:
        """Its code and task. A board has at most one warning with each key."""
        return self.code, self.task


class TakenWork(Item, frozen=True):
    """The ``commit`` of the user's ``branch`` that has a copy of the work of a ``merge``, as a squash does."""

    merge: str
    commit: str
    branch: str


class RebuildChoice(StrEnum):
    """What a person wants for merged work when the target is rebuilt."""

    KEEP = "keep"
    """Carry it over, and offer it again."""
    TAKEN = "taken"
    """Their branch has as much of it as they want."""
    REDO = "redo"
    DROP = "drop"


class RebuildAnswer(Item, frozen=True):
    """A value of ``RebuildChoice`` for a ``commit`` of the target: the merge of a ``task``, or a foreign commit."""

    commit: str
    choice: str
    task: str = ""


class Following(Item, frozen=True):
    """How the target follows the user's ``branch``. ``version`` counts the steps that have changed this record.

    ``commit`` contains every commit that the target has got from that branch. A person may have ``requested`` that the
    target be rebuilt, with ``answers``. ``replaced`` are the latest tips that rebuilding has left behind, and
    ``removed`` the oldest commits below them that the user had taken out of their branch.
    """

    branch: str = ""
    commit: str = ""
    version: int = 0
    requested: bool = False
    answers: tuple[RebuildAnswer, ...] = ()
    replaced: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()


class MergeQueue(Item, frozen=True):
    """What the log knows of the target and its checks. The queue itself consists of the accepted tasks.

    ``commit`` is where the target ``branch`` belongs; both are empty until a merger has recorded them. ``checks`` are
    the latest ones, newest last, and ``flaky`` counts all flaky ones. ``target_failure`` is the end of the output if
    the target has failed its last check by itself. ``foreign`` are the latest commits that others have put on it.

    ``discarded`` are the latest tips that a person has given up by resetting the target. ``resets`` counts the resets,
    and ``resetting`` is true until a merger has confirmed that the branch has followed the last one.

    Statechart 6 adds the mergers' ``warnings``, newest last, and ``following``. A rebuild counts as a reset.
    """

    branch: str = ""
    commit: str = ""
    checks: tuple[Check, ...] = ()
    running: RunningCheck | None = None
    flaky: int = 0
    target_failure: str = ""
    foreign: tuple[str, ...] = ()
    discarded: tuple[str, ...] = ()
    resetting: bool = False
    resets: int = 0
    warnings: tuple[MergeWarning, ...] | msgspec.UnsetType = msgspec.UNSET
    following: Following | msgspec.UnsetType = msgspec.UNSET


class IssueDetails(Item, frozen=True):
    """When a task's issue arrived, and its labels and priority as they were sent.

    They only inform. The ``labels`` of the task itself decide which agents may take it.
    """

    added_ms: int
    labels: tuple[str, ...] = ()
    priority: str | None = None


class BoardTask(Item, frozen=True):
    """One task on the board of a project. Tasks are numbered in the order in which they were added.

    ``state`` is a value of ``TaskState``. ``outside`` marks a text that a stranger may have written. ``owner`` signs
    for the task and calls itself ``agent``; the claim ends at ``expires_ms``. ``claims`` counts the claims,
    ``failures`` those that failed since a person last opened the task. ``reasons`` says why it was opened again, newest
    last. ``delay`` says why accepted work is not merged yet.

    Statechart 5 adds the rest. ``attempts`` are the latest ones, newest last. ``authors`` maps each principal that may
    have written part of the work to its first claim. ``holds`` says why only a person may approve the submission, and
    ``remarks`` what its reviewer should look at. statements.py explains the submission's ``signature``.

    ``checks`` are the latest ones that included the submission, and ``check_failure`` is the end of the output when it
    last failed alone. Like ``commit`` and ``verdicts``, they stay until the next submission, also if the task is opened
    again. A merged task keeps only the check that passed, and has none if another program reported the merge.

    ``conflicts`` are the files in which its work conflicted last, until it is merged. ``fails_with`` are the tasks
    together with which it has failed the check, although each passed alone.

    ``used`` is the usage of all its attempts and reviews, and ``so_far`` what the running attempt has reported. Its
    budget counts from ``budget_start``. ``past_verdicts`` are the latest ones on all its submissions, newest last.
    ``messages`` are the latest ones from people, and ``messages_read`` is the number of the last that an agent has had.
    ``request`` is the latest one of the running attempt.

    ``priority`` and ``order`` say how soon it should begin, ``labels`` which agents may take it, and ``files`` which
    paths it will probably touch. It may come from a plan file (``origin``), from the plan for a goal (``part_of``) or
    from an agent (``added_by``, a principal). If it has ``goal``, its result is a plan.

    Where work is delivered to a forge, it has a ``pull_request``. ``handled`` says which events of that request, and of
    the task's issue, have been acted on.

    Statechart 6 adds the details of its ``issue``. ``free_retries`` counts how often it was opened again without the
    cost of a try. ``delay_cause`` is the reason code of ``delay``, and means nothing while there is no delay.
    ``findings`` and ``runs`` are what its worker has learned about the submission. They stay until the next one.

    ``acceptance`` is an operator's shell command that must fail before the work and pass after it. One that only a
    planner has named is its ``proposed_acceptance``, and is not run. ``earlier_summary`` is the ``note`` of a
    submission that was sent back, until the next one.

    The submission's change is the difference between ``base`` and ``commit``, and ``change`` is its id. If the target
    is rebuilt, ``merged`` becomes the new merge, and ``carried_from`` is the first one. ``taken`` says which commits of
    the user have copies of its merged work. An ``unpushed`` submission has not reached the shared remote.

    A task that was ``removed`` after the retention period is finished, and has only what removed_tasks.py keeps.
    """

    title: str
    number: int = 0
    text: str = ""
    after: tuple[str, ...] = ()
    source: str = ""
    outside: bool = False
    state: str = "OPEN"
    since_ms: int = 0
    owner: str = ""
    agent: str = ""
    expires_ms: int = 0
    note: str = ""
    branch: str = ""
    commit: str = ""
    evidence: str = ""
    verdicts: dict[str, Verdict] = {}
    merged: str = ""
    delay: str = ""
    claims: int = 0
    failures: int = 0
    reasons: tuple[str, ...] = ()
    attempts: tuple[Attempt, ...] | msgspec.UnsetType = msgspec.UNSET
    authors: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    wait: Wait | msgspec.UnsetType = msgspec.UNSET
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    holds: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    remarks: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    signature: str | msgspec.UnsetType = msgspec.UNSET
    checks: tuple[Check, ...] | msgspec.UnsetType = msgspec.UNSET
    check_failure: str | msgspec.UnsetType = msgspec.UNSET
    conflicts: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    fails_with: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    used: UsageTotal | msgspec.UnsetType = msgspec.UNSET
    so_far: Usage | msgspec.UnsetType = msgspec.UNSET
    budget_start: Usage | msgspec.UnsetType = msgspec.UNSET
    past_verdicts: tuple[PastVerdict, ...] | msgspec.UnsetType = msgspec.UNSET
    messages: tuple[TaskMessage, ...] | msgspec.UnsetType = msgspec.UNSET
    messages_read: int | msgspec.UnsetType = msgspec.UNSET
    request: AgentRequest | msgspec.UnsetType = msgspec.UNSET
    priority: int | msgspec.UnsetType = msgspec.UNSET
    order: int | msgspec.UnsetType = msgspec.UNSET
    labels: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    files: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    origin: PlanOrigin | msgspec.UnsetType = msgspec.UNSET
    part_of: str | msgspec.UnsetType = msgspec.UNSET
    added_by: str | msgspec.UnsetType = msgspec.UNSET
    goal: Goal | msgspec.UnsetType = msgspec.UNSET
    pull_request: PullRequest | msgspec.UnsetType = msgspec.UNSET
    handled: HandledEvents | msgspec.UnsetType = msgspec.UNSET
    issue: IssueDetails | msgspec.UnsetType = msgspec.UNSET
    free_retries: int | msgspec.UnsetType = msgspec.UNSET
    delay_cause: str | msgspec.UnsetType = msgspec.UNSET
    findings: tuple[Finding, ...] | msgspec.UnsetType = msgspec.UNSET
    runs: tuple[EvidenceRun, ...] | msgspec.UnsetType = msgspec.UNSET
    acceptance: str | msgspec.UnsetType = msgspec.UNSET
    proposed_acceptance: str | msgspec.UnsetType = msgspec.UNSET
    earlier_summary: str | msgspec.UnsetType = msgspec.UNSET
    base: str | msgspec.UnsetType = msgspec.UNSET
    change: str | msgspec.UnsetType = msgspec.UNSET
    carried_from: str | msgspec.UnsetType = msgspec.UNSET
    taken: tuple[TakenWork, ...] | msgspec.UnsetType = msgspec.UNSET
    unpushed: Unpushed | msgspec.UnsetType = msgspec.UNSET
    removed: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def first_merge(self) -> str:
        """The commit that first merged its submission. Unlike ``merged``, it stays when the target is rebuilt."""
        return self.merged and (self.carried_from or self.merged)

    @property
    def effective_priority(self) -> int:
        """Its priority, or the normal one."""
        return PRIORITY_NORMAL if self.priority is msgspec.UNSET else self.priority

    @property
    def effective_order(self) -> int:
        """Its place among the tasks. Without an ``order``, that follows from its number."""
        return self.order or self.number * ORDER_STEP

    @property
    def messages_sent(self) -> int:
        """How many messages people have sent about it."""
        return self.messages[-1].number if self.messages else 0

    @property
    def open_request(self) -> AgentRequest | None:
        """The request for whose answer its agent waits now."""
        return self.request if self.request and self.request.answer is None and not self.request.withdrawn else None

    @property
    def awaited_push(self) -> Unpushed | None:
        """Why its submission cannot be reviewed by agents or merged yet, if that is still to be pushed."""
        return self.unpushed if self.unpushed and self.state in ("DONE", "ACCEPTED") else None

    @property
    def is_push_allowed(self) -> bool:
        """Whether an operator has allowed the awaited push, or has approved the held work."""
        push = self.awaited_push
        return push is not None and (push.allowed or (self.state == "ACCEPTED" and bool(self.holds)))

    @property
    def is_withheld(self) -> bool:
        """Whether its submission stays on its machine until an operator decides."""
        push = self.awaited_push
        return push is not None and push.cause == PushCause.WITHHELD and not self.is_push_allowed

    @property
    def open_pull_request(self) -> PullRequest | None:
        """Its pull request, if that is open as far as the log knows."""
        return self.pull_request if self.pull_request and self.pull_request.state == PullState.OPEN else None

    @property
    def is_delivered(self) -> bool:
        """Whether its accepted submission is in an open pull request, so that it waits for people at the forge."""
        pull = self.open_pull_request
        return self.state == "ACCEPTED" and pull is not None and pull.commit == self.commit

    def has_handled(self, event: str, at_ms: int) -> bool:
        """Whether the event at the forge with this id and time has been acted on."""
        return (self.handled or HandledEvents()).has(event, at_ms)

    def is_written_by(self, principal: str) -> bool:
        """Whether this principal may have written part of the work."""
        return principal == self.owner or principal in (self.authors or ())

    @property
    def is_finished(self) -> bool:
        """Whether nothing more happens to it: merged, dropped, or accepted without a commit that could be merged."""
        return self.state in ("MERGED", "DROPPED") or (self.state == "ACCEPTED" and not self.commit)

    @property
    def counts_against_limit(self) -> bool:
        """Whether it is one of the at most ``TASKS_MAX`` tasks. A finished task is not. Nor is one that a caller of
        WHOOSH's routes has completed, because those callers know no further step."""
        return not (self.is_finished or self.is_completed_by_caller)

    @property
    def is_completed_by_caller(self) -> bool:
        """Whether a caller of WHOOSH's routes has handed in its result, and it is not merged."""
        return self.state in ("DONE", "ACCEPTED") and self.owner.startswith(WHOOSH_CALLER)

    @property
    def ended_claim(self) -> Attempt | None:
        """The record of its latest claim, if that has ended."""
        return next((each for each in self.attempts or () if (each.role, each.number) == ("work", self.claims)), None)

    def waits_for(self, board: Mapping[str, BoardTask]) -> list[str]:
        """The tasks that must be finished, or else in a stackable pull request, before this one can begin."""
        unfinished = [name for name in self.after if not board[name].is_finished]
        stacks = {name: stack for name in unfinished if (stack := board[name].stack) is not None}
        is_too_high = len({*stacks}.union(*stacks.values())) > limits.STACK_MAX
        return [name for name in unfinished if is_too_high or name not in stacks]

    @property
    def stack(self) -> tuple[str, ...] | None:
        """The unmerged tasks below its pull request. None unless other tasks may begin on top of that request."""
        if not (self.pull_request and self.pull_request.stackable and self.is_delivered):
            return None
        return tuple(each.task for each in self.pull_request.content.dependencies) if self.pull_request.content else ()


class TaskRules(Item, frozen=True):
    """How the tasks of a project become part of its repository.

    Agents begin on branch ``base``. Accepted work is merged into ``target`` after the command ``check`` has succeeded;
    an empty one checks nothing. ``approvals`` are needed for each task, and after ``tries`` failures a person decides.

    Statechart 5 adds ``setup``, a command that prepares each workspace; ``protected``, patterns of paths whose change
    needs a person's approval; and ``caches``, ignored folders that are kept from one check to the next. No
    attempt begins while the agents are ``paused``, or once the ``task_budget`` or the ``day_budget`` is spent.
    ``follow_ups`` is how many tasks agents may add in all, and ``answers`` are those that apply to every task. With
    ``delivery``, no merger merges a task: a forge does.
    """

    base: str = ""
    target: str = ""
    check: str = ""
    approvals: int = 1
    tries: int = 3
    setup: str | msgspec.UnsetType = msgspec.UNSET
    protected: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    caches: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    task_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    day_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    paused: AgentPause | msgspec.UnsetType = msgspec.UNSET
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    delivery: Delivery | msgspec.UnsetType = msgspec.UNSET

    @property
    def check_hash(self) -> str:
        """A short hash of the setup command and the check. The result of a check counts only while it is the same."""
        return digest_hex("check", canonical.encode([self.setup or "", self.check]))[:16]


class Tasks(Region, frozen=True):
    """The board: tasks that any agent of the project may take.

    ``follow_ups`` counts the tasks that agents have added. ``pools`` are the agents that have said that they are there,
    by the principal that speaks for them.
    """

    phase: str = "OPEN"
    rules: TaskRules = TaskRules()
    entries: MerkleMap[BoardTask] = field(default_factory=MerkleMap)
    queue: MergeQueue | msgspec.UnsetType = msgspec.UNSET
    usage: ProjectUsage | msgspec.UnsetType = msgspec.UNSET
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    pools: dict[str, AgentPool] | msgspec.UnsetType = msgspec.UNSET

    @property
    def unfinished_count(self) -> int:
        """How many tasks are not finished."""
        return self.entries.count(_is_unfinished)

    @property
    def count_against_limit(self) -> int:
        """How many tasks count against ``TASKS_MAX``."""
        return self.entries.count(_counts_against_limit)

    def unfinished(self) -> Iterator[tuple[str, BoardTask]]:
        """The tasks that are not finished, without a walk over all the others."""
        return self.entries.where(_is_unfinished)


def _is_unfinished(task: BoardTask) -> bool:
    return not task.is_finished


def _counts_against_limit(task: BoardTask) -> bool:
    return task.counts_against_limit


class License(Region, frozen=True):
    """Whether the project is licensed to work and send outbound traffic. ``grace_until`` is the end of the grace
    period, in milliseconds since 1970."""

    phase: str = "NONE"
    fact_digest: str = ""
    grace_until: int = 0


class Pause(Region, frozen=True):
    """Whether an operator has paused the project."""

    phase: str = "RUNNING"
    reason: str = ""
    by: str = ""
    since_hlc: str = field(default="", name="SinceHLC")


class Recovery(Region, frozen=True):
    """Whether execution is on hold because too few members of the council are present."""

    phase: str = "STEADY"
    reason: str = ""
    since_hlc: str = field(default="", name="SinceHLC")


class PolicyFinding(Item, frozen=True):
    """Why a project is quarantined. The value that was found never enters the state."""

    rule: str
    severity: str
    location: str = ""
    value_hash: str = ""
    principal: str = ""


class Policy(Region, frozen=True):
    """Brief §4 policy: Whether the project is quarantined, and for which findings. A person with the role policy ends a
    quarantine by releasing it, confirming the block, or updating the policy. ``released`` lists the findings whose
    quarantine has ended, newest last. ``allowed`` lists those that pass only because a policy allows them."""

    phase: str = "CLEAR"
    quarantined: bool = False
    rationale: str = ""
    findings: tuple[PolicyFinding, ...] = ()
    policy_version: str = ""
    released: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    allowed: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET


class RetentionPolicy(Item, frozen=True):
    """For how long records, idempotency keys and finished tasks stay on the nodes; a period of 0 is for ever. With
    ``archive``, nothing leaves before it is in the archive."""

    period_ms: int = 0
    archive: bool = False


class RemovedRecords(Item, frozen=True):
    """The records of a project up to number ``seq`` are removed. The hashes are the ends of its chains after that
    record, so checks start with them. No removed record is later than ``index``, ``stamp_ms`` and ``hlc``."""

    seq: int
    index: int
    stamp_ms: int
    hlc: str = field(name="HLC")
    record_hash: str
    decision: str
    state_hash: str
    ledger_digest: str


class Erasure(Item, frozen=True):
    """The principal ``by`` has erased the project, at this time and log index."""

    by: str
    at_ms: int
    index: int


class Retention(Region, frozen=True):
    """What has left the nodes. Without a ``policy`` of its own, a project has that of the cluster."""

    phase: str = "OPEN"
    policy: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    removed: RemovedRecords | msgspec.UnsetType = msgspec.UNSET
    erasure: Erasure | msgspec.UnsetType = msgspec.UNSET


class HlcLast(Item, frozen=True):
    """The HLC, signer and key of the last applied proposal, which later ones must follow."""

    hlc: str = field(default=str(ZERO), name="HLC")
    signer: str = ""
    idem_key: str = ""


class ProjectRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """All regions of a project that are hashed."""

    meta: Meta = Meta()
    lifecycle: Lifecycle = Lifecycle()
    boot: Boot = Boot()
    ingestion: Ingestion = Ingestion()
    council: Council = Council()
    environment: Environment = Environment()
    execution: Execution = Execution()
    license: License = License()
    pause: Pause = Pause()
    recovery: Recovery = Recovery()
    policy: Policy = Policy()
    tasks: Tasks = Tasks()
    retention: Retention = Retention()
    results: Results = Results()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")

    @property
    def cycle(self) -> int:
        """The number of the cycle that is running or comes next. Before statechart 7, only the history counted them."""
        return max(self.results.cycles, len(self.execution.history)) + 1


ADDED_REGIONS = ("tasks", "retention", "results")
"""Regions that came after the first release. Until a project first uses one, it is in no hash, row or answer, so older
states keep theirs."""


# --- @cluster --------------------------------------------------------------------------------------------------------


class Identity(Item, frozen=True):
    """A registered key. ``projects`` empty means all of them.

    An invitation has ``expires_ms`` (since 1970), and ``used_by`` once a key has joined with it. ``registered_by`` is
    the invitation of such a key, or for one of its agents that key. ``retired`` marks a key that was revoked because
    its node left the cluster: the facts that it has reported still count.
    """

    name: str
    roles: tuple[str, ...]
    projects: tuple[str, ...] = ()
    revoked: bool = False
    expires_ms: int | msgspec.UnsetType = msgspec.UNSET
    used_by: str | msgspec.UnsetType = msgspec.UNSET
    registered_by: str | msgspec.UnsetType = msgspec.UNSET
    retired: bool | msgspec.UnsetType = msgspec.UNSET


class Identities(Region, frozen=True):
    """The registered identities, by principal."""

    phase: str = "OPEN"
    entries: MerkleMap[Identity] = field(default_factory=MerkleMap)


class Flag(Item, frozen=True):
    """A feature flag; ``expires_ms`` 0 means never."""

    value: str
    expires_ms: int = 0


class Flags(Region, frozen=True):
    """Routing and bypass flags (Brief §13)."""

    phase: str = "OPEN"
    values: dict[str, Flag] = {}


class Settings(Region, frozen=True):
    """The settings that differ from their defaults, and the ``retention`` of projects that have none of their own."""

    phase: str = "OPEN"
    values: dict[str, Any] = {}
    retention: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET


class ClusterMember(Item, frozen=True):
    """A voting node and the incarnation of its store that its peers accept (for a node of the genesis, empty until its
    store is first replaced). A node that was added later has the address of its peer port."""

    incarnation: str = ""
    rejoined: int = 0
    host: str | msgspec.UnsetType = msgspec.UNSET
    port: int | msgspec.UnsetType = msgspec.UNSET


class NewMember(Item, frozen=True):
    """A node that a change of members adds: the address of its peer port, and its key."""

    host: str
    port: int
    principal: str


class MemberChange(Item, frozen=True):
    """A change of members in progress. ``members`` is the whole next set. ``begun_at`` and ``sealed_at`` are log
    indexes; the latter is 0 until the seal."""

    members: tuple[str, ...]
    adding: dict[str, NewMember]
    removing: tuple[str, ...]
    begun_at: int
    sealed_at: int = 0


class Members(Region, frozen=True):
    """The voting nodes, and the number of their configuration.

    ``seals`` has the log index at which each earlier configuration ended. ``retired`` has the names that may never be
    used again, each with the log index at which it was removed or its change was cancelled.
    """

    phase: str = "OPEN"
    config_epoch: int = 1
    nodes: dict[str, ClusterMember] = {}
    change: MemberChange | msgspec.UnsetType = msgspec.UNSET
    seals: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    retired: dict[str, int] | msgspec.UnsetType = msgspec.UNSET


class ChartInForce(Region, frozen=True):
    """The chart and reducer semantics that apply to the next entry."""

    phase: str = "OPEN"
    chart_hash: str = ""
    version: str = ""


class Ledgers(Region, frozen=True):
    """Pruning horizons: keys applied before the log index ``horizons[project]`` may be used anew."""

    phase: str = "OPEN"
    horizons: dict[str, int] = {}


class Rollout(Region, frozen=True):
    """The plan in force, when it was signed, and the stop sign that halted it (Brief §13)."""

    phase: str = "OPEN"
    sign: str = ""
    value: str = ""
    source: str = ""
    plan: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET
    planned_ms: int | msgspec.UnsetType = msgspec.UNSET


class ClusterRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """All regions of ``@cluster`` that are hashed."""

    identities: Identities = Identities()
    flags: Flags = Flags()
    settings: Settings = Settings()
    members: Members = Members()
    chart: ChartInForce = ChartInForce()
    ledgers: Ledgers = Ledgers()
    rollout: Rollout = Rollout()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")


Regions = ProjectRegions | ClusterRegions


class Project(msgspec.Struct, frozen=True):
    """A project's regions, their hashes, and the ends of its chains."""

    id: str
    regions: Regions
    region_hashes: dict[str, str]
    state_hash: str
    seq: int = 0
    wal_head: str = ""
    dr_head: str = ""
    ledger_digest: str = ""

    @property
    def quarantined(self) -> bool:
        """Whether the project is in quarantine."""
        return isinstance(self.regions, ProjectRegions) and self.regions.policy.phase == "QUARANTINED"


# --- names, hashes ---------------------------------------------------------------------------------------------------


_names: dict[type[Any], dict[str, str]] = {}


def served_names(regions: type[msgspec.Struct]) -> dict[str, str]:
    """{attribute: name over HTTP}. Cached for each type, because msgspec evaluates the annotations each time."""
    if regions not in _names:
        _names[regions] = {info.name: info.encode_name for info in msgspec.structs.fields(regions)}
    return _names[regions]


def _collections(regions: type[msgspec.Struct]) -> dict[str, dict[str, type[Any]]]:
    """{region attribute: {collection attribute: value type}}."""
    found: dict[str, dict[str, type[Any]]] = {}
    for region, kind in REGIONS[regions].items():
        if isinstance(kind, type) and issubclass(kind, Region):
            hints = typing.get_type_hints(kind)
            maps = {n: typing.get_args(h)[0] for n, h in hints.items() if typing.get_origin(h) is MerkleMap}
            if maps:
                found[region] = maps
    return found


REGIONS: dict[type[Any], dict[str, Any]] = {
    kind: typing.get_type_hints(kind) for kind in (ProjectRegions, ClusterRegions)
}
"""{region attribute: type}. Cached, because reading the type hints of a class takes longer than hashing a region."""
SERVED: dict[type[Any], dict[str, str]] = {kind: served_names(kind) for kind in REGIONS}
COLLECTIONS: dict[type[Any], dict[str, dict[str, type[Any]]]] = {kind: _collections(kind) for kind in REGIONS}


def _by_root(value: Any) -> Any:
    if isinstance(value, MerkleMap):
        return value.root
    raise TypeError(f"{type(value).__name__} has no place in a hashed document")


_encode_by_root = canonical.encoder(_by_root)


def region_hash(region: Any) -> str:
    """The hash of one region, 64 hex digits. It covers the roots of the region's collections."""
    return digest_hex("region", _encode_by_root(region))


def root_hash(region_hashes: Mapping[str, str]) -> str:
    """The ``state_hash`` made of {region name: hash}: ``sha256-<hex>``."""
    return PREFIX + digest_hex("state", canonical.encode(region_hashes))


def in_use(regions: Regions) -> dict[str, Any]:
    """{attribute: region} of all regions but the added ones that the project has never used."""
    names = SERVED[type(regions)]
    return {n: getattr(regions, n) for n in names if n not in ADDED_REGIONS or names[n] in regions.epoch}


def _hashes(regions: Regions) -> dict[str, str]:
    names = SERVED[type(regions)]
    return {names[name]: region_hash(region) for name, region in in_use(regions).items()}


def compute_state_hash(regions: Regions) -> str:
    """The state hash, computed from the regions alone."""
    return root_hash(_hashes(regions))


def new_project(project_id: str, regions: Regions) -> Project:
    """A project at the start of its chains."""
    hashes = _hashes(regions)
    return Project(project_id, regions, hashes, root_hash(hashes))


def absent(project_id: str) -> Project:
    """The state of a project that does not exist yet. ``genesis`` stands for its hash."""
    return msgspec.structs.replace(_NOBODYS, id=project_id)


_NOBODYS = new_project("", ProjectRegions())
GENESIS_HASH = _NOBODYS.state_hash


def rehash(project: Project, changed: Mapping[str, Any]) -> tuple[Regions, dict[str, str], str]:
    """Regions, region hashes and state hash after ``changed`` ({region attribute: new value}) replaced its regions."""
    names = SERVED[type(project.regions)]
    hashes = {**project.region_hashes, **{names[name]: region_hash(value) for name, value in changed.items()}}
    return msgspec.structs.replace(project.regions, **changed), hashes, root_hash(hashes)


def served(regions: Regions, name: str) -> Iterator[bytes]:
    """The JSON of the region served as ``name``, in pieces of at most ``PIECE_ENTRIES`` entries of a collection.

    Writing ten thousand tasks takes tens of milliseconds; between two pieces, the server can handle other requests.
    """
    kind = type(regions)
    attribute = next(attribute for attribute, known in SERVED[kind].items() if known == name)
    region, collections = getattr(regions, attribute), COLLECTIONS[kind].get(attribute, {})
    if not collections:
        yield canonical.encode(region)
        return
    opening = b"{"
    for member, served_as in served_names(type(region)).items():
        value = getattr(region, member)
        if value is msgspec.UNSET:
            continue
        yield opening + canonical.encode(served_as) + b":"
        yield from _entries(value) if member in collections else (canonical.encode(value),)
        opening = b","
    yield b"}"


def _entries(collection: MerkleMap[Any]) -> Iterator[bytes]:
    opening, entries = b"{", collection.entries()
    while piece := dict(islice(entries, PIECE_ENTRIES)):
        yield opening + canonical.encode(piece)[1:-1]
        opening = b","
    yield b"}" if len(collection) else b"{}"


def _paths(regions: type[Any]) -> list[str]:
    return [
        f"{SERVED[regions][region]}.{served}"
        for region, fields in COLLECTIONS[regions].items()
        for attribute, served in served_names(REGIONS[regions][region]).items()
        if attribute in fields
    ]


_COLLECTION_PATHS = {kind: _paths(kind) for kind in REGIONS}


def collection_paths(project: Project) -> list[str]:
    """``Region.Field`` of every member that is hashed by entry."""
    paths = _COLLECTION_PATHS[type(project.regions)]
    return [path for path in paths if path.partition(".")[0] in project.region_hashes]


def control(regions: ProjectRegions) -> dict[str, bool]:
    """The brief's CONTROL, derived from other regions and not hashed."""
    return {
        "Paused": regions.pause.phase == "PAUSED" or regions.license.phase == "EXPIRED",
        "Degraded": regions.license.phase == "GRACE" or regions.environment.phase == "DEGRADED",
        "Recovering": regions.recovery.phase == "RECOVERY",
    }


# --- rows: how a store keeps a project - -----------------------------------------------------------------------------
#
# One row per region, one per collection entry, one for the head. Keys are tuples of text without NUL:
# (project,), (project, region) and (project, region, collection, entry).

Row = tuple[tuple[str, ...], bytes | None]
STEP_ENTRIES = 32
_REGION_PATH = 2


class Head(msgspec.Struct, frozen=True):
    """The current hash of a project's state, and the ends of its chains."""

    state_hash: str
    seq: int
    wal_head: str
    dr_head: str
    ledger_digest: str


def rows_changed(before: Project | None, after: Project) -> Iterator[Row]:
    """The rows that differ between two versions of a project; None as value means the row is gone."""
    head = Head(after.state_hash, after.seq, after.wal_head, after.dr_head, after.ledger_digest)
    yield (after.id,), canonical.encode(head)
    olds = in_use(before.regions) if before else {}
    for name, new in in_use(after.regions).items():
        old = olds.get(name)
        if new is old:
            continue
        maps = COLLECTIONS[type(after.regions)].get(name, {})
        plain = msgspec.structs.replace(new, **{attribute: MerkleMap() for attribute in maps}) if maps else new
        yield (after.id, name), _encode_rows(plain)
        for attribute in maps:
            empty: MerkleMap[Any] = MerkleMap()
            earlier = getattr(old, attribute) if old is not None else empty
            for key, value in getattr(new, attribute).changes_since(earlier):
                yield (after.id, name, attribute, key), None if value is None else canonical.encode(value)


def project_from_rows(project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]]) -> Project:
    """The project that the rows describe.

    The hash is recomputed from the regions. The caller must compare it with the one in the head row.
    """
    rest = []
    entries: dict[tuple[str, str], dict[str, Any]] = {}
    for path, data in rows:
        if len(path) > _REGION_PATH:
            entries.setdefault((path[1], path[2]), {})[path[3]] = _entry_of(project_id, path, data)
        else:
            rest.append((path, data))
    return _put_together(project_id, rest, {place: MerkleMap(values) for place, values in entries.items()})


def project_in_steps(project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]]) -> Generator[None, None, Project]:
    """Like ``project_from_rows``, but in small steps with a ``yield`` after each, however large the project is."""
    rest = []
    entries: dict[tuple[str, str], MerkleMap[Any]] = {}
    for number, (path, data) in enumerate(rows):
        if len(path) > _REGION_PATH:
            place = (path[1], path[2])
            held = entries.get(place, MerkleMap())
            entries[place] = held.set(path[3], _entry_of(project_id, path, data))
            if number % STEP_ENTRIES == 0:
                _ = entries[place].root  # else all its hashes are computed in one step at the end
        else:
            rest.append((path, data))
        yield
    return _put_together(project_id, rest, entries)


def _entry_of(project_id: str, path: tuple[str, ...], data: bytes) -> Any:
    return msgspec.json.decode(data, type=COLLECTIONS[regions_type(project_id)][path[1]][path[2]])


def _put_together(
    project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]], maps: Mapping[tuple[str, str], MerkleMap[Any]]
) -> Project:
    kind = regions_type(project_id)
    head, regions = Head("", 0, "", "", ""), dict[str, Any]()
    for path, data in rows:
        if len(path) == 1:
            head = msgspec.json.decode(data, type=Head)
        else:
            regions[path[1]] = msgspec.json.decode(data, type=REGIONS[kind][path[1]], dec_hook=_empty_map)
    for (region, attribute), entries in maps.items():
        regions[region] = msgspec.structs.replace(regions[region], **{attribute: entries})
    fresh = new_project(project_id, kind(**regions))
    if fresh.state_hash != head.state_hash and kind is ProjectRegions:
        # Version 0.4 left the earlier row in the store when a board without tasks got the default rules again.
        again = new_project(project_id, msgspec.structs.replace(fresh.regions, tasks=Tasks()))
        fresh = again if again.state_hash == head.state_hash else fresh
    return msgspec.structs.replace(
        fresh, seq=head.seq, wal_head=head.wal_head, dr_head=head.dr_head, ledger_digest=head.ledger_digest
    )


def stored_head(head_row: bytes) -> Head:
    """The content of a head row."""
    return msgspec.json.decode(head_row, type=Head)


def regions_type(project_id: str) -> type[Any]:
    """ClusterRegions for ``@cluster``, else ProjectRegions."""
    return ClusterRegions if project_id == CLUSTER else ProjectRegions


def as_project(regions: Regions) -> ProjectRegions:
    """Narrows the type for rules that only apply to projects; the chart never uses them for ``@cluster``."""
    return cast(ProjectRegions, regions)


def as_cluster(regions: Regions) -> ClusterRegions:
    """Narrows the type for rules of ``@cluster``."""
    return cast(ClusterRegions, regions)


def _no_entries(value: Any) -> Any:
    if isinstance(value, MerkleMap):
        return {}
    raise TypeError(f"{type(value).__name__} cannot be stored")


def _empty_map(kind: type[Any], value: Any) -> Any:
    if typing.get_origin(kind) is MerkleMap or kind is MerkleMap:
        return MerkleMap(value)
    raise TypeError(f"{kind} cannot be read back")


_encode_rows = canonical.encoder(_no_entries)
