"""Keeps the board's rules of statecharts up to 10. Never edit them.

In these statecharts, only a transition renews a lease, and every review at a forge counts as a failed attempt.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType, field
from msgspec.structs import asdict, replace

from swoosh import briefs, budgets, limits
from swoosh.catalog import Context, retired
from swoosh.council_description import list_certified_members
from swoosh.hashing import is_commit, is_hex
from swoosh.inputs import (
    Count,
    HasTask,
    HasTaskAndCommit,
    Inputs,
    OptionalText,
    Text,
    Word,
    check_distinct,
    check_hashes,
    check_member,
)
from swoosh.state import (
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    AgentPool,
    Attempt,
    AttemptRole,
    BoardTask,
    Brief,
    Criterion,
    EvidenceRun,
    Finding,
    Goal,
    HandledEvents,
    LineComment,
    MergeQueue,
    PastVerdict,
    ProposedCriteria,
    ProposedTask,
    PushCause,
    Runner,
    RunnerProblem,
    Runners,
    TaskRules,
    Tasks,
    Unpushed,
    Usage,
    UsageTotal,
    Wait,
    WaitCause,
)
from swoosh.task_ids import derive_task_id

LEASE_MS_MAX = 24 * 3600 * 1000
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]


@retired("inputs", until=10)
class Presence(Inputs, frozen=True):
    """Announces the signer's pool of agents, and replaces that signer's previous announcement."""

    kind: Word
    """Your name for the agents' program, such as ``claude``."""
    role: str
    """What the agents do: ``work`` or ``review``."""
    lease_ms: Annotated[int, Meta(ge=0, le=LEASE_MS_MAX)]
    """How long you want the pool to count as present, in milliseconds from now. 0 means that it has left."""
    size: Count = 1
    """The number of agents in your pool."""
    labels: Labels = ()
    """Labels of your choice. The pool takes only tasks whose labels are all among these."""
    available: bool = True
    """False while the agents wait for a login, or for a usage limit to end."""

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)


@retired("effect", until=10)
def record_presence(c: Context[Presence]) -> Mapping[str, Any]:
    """Record the signer's pool of agents, and remove the pools that have left or whose lease has expired.

    If there are still too many pools, also remove the other pools that expire first.
    """
    board, sent = c.regions.tasks, c.inputs
    own = AgentPool(sent.kind, sent.role, c.now_ms + sent.lease_ms, sent.size, sent.labels, sent.available)
    pools = {**(board.pools or {}), c.principal: own}
    present = [name for name, pool in pools.items() if pool.until_ms > c.now_ms]
    kept = sorted(present, key=lambda name: (name == c.principal, pools[name].until_ms, name))[-limits.POOLS_KEPT :]
    return {"tasks": replace(board, pools={name: pools[name] for name in sorted(kept)} or UNSET)}


class RunnerProblemInput(Inputs, frozen=True):
    """Describes something that keeps the runner from working."""

    code: Word
    """A reason code of your choice, such as ``forge``."""
    text: Text
    """What has happened and what a person should do, as free text."""
    command: OptionalText = ""
    """A command of your choice that helps on the runner. It is only shown. Empty means none."""


@retired("inputs", until=10)
class RunnerReport(Inputs, frozen=True):
    """Describes the signer as a runner, and replaces its previous report."""

    lease_ms: Annotated[int, Meta(ge=0, le=LEASE_MS_MAX)]
    """How long you want the runner to count as present, in milliseconds from now. 0 means that it has left."""
    active: bool = False
    """True if you want it to become or stay the active runner. ``Tasks.Queue.Runners.Active`` shows whether it is."""
    ready: bool = True
    """False if it can do no work. A runner that is ready may then take over."""
    problems: Annotated[tuple[RunnerProblemInput, ...], Meta(max_length=limits.RUNNER_PROBLEMS_MAX)] = ()
    """All that keeps your runner from working, with distinct codes."""
    start_command: OptionalText = ""
    """The command with which you start the runner on its machine. It is only shown. Empty means none."""
    forge_user: Word | None = None
    """The login of your token's account at the forge. With null, the recorded one stays."""

    def __post_init__(self) -> None:
        check_distinct("problems", tuple(each.code for each in self.problems))


@retired("effect", until=10)
def record_runner(c: Context[RunnerReport]) -> Mapping[str, Any]:
    """Record the signer's report. Make it the active runner if it asks for that, unless another is active and at least
    as ready. If there are too many runners, remove the one whose lease ends first.
    """
    runners, sent = _get_runners(c) or Runners(), c.inputs
    previous, identity = runners.machines.get(c.principal), c.registry.cluster.identities.entries.get(c.principal)
    since = {each.code: each.since_ms for each in previous.problems} if previous else {}
    problems = tuple(
        RunnerProblem(each.code, each.text, each.command, since.get(each.code, c.now_ms)) for each in sent.problems
    )
    name = identity.name if identity else c.principal
    forge_user = sent.forge_user or (previous.forge_user if previous else None)
    own = Runner(name, c.now_ms + sent.lease_ms, sent.ready, problems, sent.start_command, forge_user)
    active = "" if runners.active == c.principal else runners.active
    if sent.active and sent.lease_ms and runners.may_become_active(c.principal, c.now_ms, ready=sent.ready):
        active = c.principal
    machines = {**runners.machines, c.principal: own}
    by_importance = sorted(machines, key=lambda key: (key in (active, c.principal), machines[key].until_ms, key))
    kept = {key: machines[key] for key in sorted(by_importance[-limits.RUNNERS_KEPT :])}
    return _store_runners(c, Runners(kept, active))


def _get_runners(c: Context[object]) -> Runners | None:
    return (c.regions.tasks.queue or MergeQueue()).runners or None


def _store_runners(c: Context[object], runners: Runners) -> Mapping[str, Any]:
    board = c.regions.tasks
    return {"tasks": replace(board, queue=replace(board.queue or MergeQueue(), runners=runners))}


# --- submissions without replies, and reviews at a forge that count as failed attempts --------------------------------


Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]


Dependencies = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]


Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]


Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]


Paths = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]


TASK_ID_CHARS_MAX = 64


TASK_ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")


def check_task_ids(what: str, *ids: str) -> None:
    """Check that each of ``ids`` is a valid task id.

    Task ids are restricted because they also serve as names of branches and folders.

    Raises:
        ValueError: An id is invalid. The message names the first invalid id.
    """
    for text in ids:
        if not (0 < len(text) <= TASK_ID_CHARS_MAX and TASK_ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(
                f"{what}: expected 1 to {TASK_ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}"
            )


class TaskDraft(Inputs, frozen=True):
    """Describes a task in the plan for a goal."""

    id: str
    """An id of your choice, new on the board and unique in the plan: 1 to 64 of a-z, 0-9 and inner hyphens."""
    title: Text
    """The task's title, as free text."""
    text: Body = ""
    """The instructions for the agent, as free text. Empty if the title is enough."""
    after: Dependencies = ()
    """The distinct ids of the tasks that this one depends on, from ``Tasks.Entries`` or from the same plan. Cycles are
    refused."""
    priority: Priority = PRIORITY_NORMAL
    """The priority that you choose, from 0 (most urgent) to 4. 2 is normal."""
    labels: Labels = ()
    """Labels of your choice. A pool of agents takes the task only if it has them all, and ``role:ROLE`` reserves it for
    that role of a council."""
    files: Paths = ()
    """The paths in the repository that you expect the task to change. They are only a hint."""
    acceptance: Text | UnsetType = UNSET
    """A shell command of your choice that must fail before the work and pass after it; missing means none. It is run
    only if an operator sends it with ``TASK_JUDGED``, and is otherwise a suggestion."""

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("after", *self.after)
        check_distinct("after", self.after)


def convert_to_proposed_tasks(drafts: Sequence[TaskDraft]) -> tuple[ProposedTask, ...]:
    """Convert the task ``drafts`` in a proposal's inputs to the ``ProposedTask`` values that a goal stores."""
    return tuple(ProposedTask(**asdict(each)) for each in drafts)


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return a copy of ``board`` in which each of ``tasks`` is stored under its id, replacing any task with the
    same id.
    """
    return replace(board, entries=board.entries.update(tasks))


def store_proposal_task(c: Context[HasTask], task: BoardTask) -> Tasks:
    """Store ``task`` under the id in the proposal's input ``task``, and return the updated board."""
    return replace_tasks(c.regions.tasks, [(c.inputs.task, task)])


def mark_stuck_if_budget_spent(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return ``task`` unchanged, unless it is open and has spent its budget.

    In that case, return a copy that is stuck, with the spent budget as the reason.
    """
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def store_task_with_added_usage(c: Context[HasTask], task: BoardTask, more: UsageTotal, used_at_ms: int) -> Tasks:
    """Add the usage ``more`` to ``task``, store the task under the id named in the proposal, and return the updated
    board.

    The usage is also added to the project's total, and to the day of ``used_at_ms``. An open task that has thereby
    spent its budget becomes stuck.
    """
    board = c.regions.tasks
    charged = replace(task, used=budgets.summed([task.used or UsageTotal(), more]))
    changed = store_proposal_task(c, mark_stuck_if_budget_spent(charged, board.rules, c.now_ms))
    return replace(changed, usage=budgets.with_use(board.usage, more, used_at_ms))


Amount = Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]


class UsageReport(Inputs, frozen=True):
    """Reports what an attempt has used. A figure that is left out is unknown."""

    input_tokens: Amount | None = None
    """The input tokens that the agent reports, including ``cached_tokens``. Null means unknown."""
    output_tokens: Amount | None = None
    """The output tokens that the agent reports. Null means unknown."""
    cached_tokens: Amount | None = None
    """How many of the input tokens the agent reports as cached. Null means unknown."""
    cost_micros: Amount | None = None
    """The cost that the agent reports, in millionths of a US dollar. Null means unknown."""

    @property
    def usage(self) -> Usage:
        """Convert this report to the ``Usage`` that the state stores."""
        return Usage(**asdict(self))


OptionalWord = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]


def check_commit_hashes(what: str, *commits: str) -> None:
    """Check that each of ``commits`` is a full git commit hash.

    Raises:
        ValueError: A hash is invalid. The message names the first invalid hash.
    """
    for text in commits:
        if not is_commit(text):
            raise ValueError(f"{what}: expected the 40 or 64 lower-case hex digits of a commit, got {text[:80]!r}")


class AttemptReport(Inputs, frozen=True):
    """Holds an agent's report about its attempt at a task."""

    number: Count
    """The attempt's number, from 1: ``Tasks.Entries[task].Claims`` as it was right after your claim. A review has the
    number of the attempt that it reviewed."""
    base: str = ""
    """The full git hash of the commit on which the attempt began. Empty means unknown."""
    merges: Count = 0
    """How many tasks in ``Tasks.Entries`` were finished when the attempt began. Count those that were ``MERGED``,
    ``DROPPED``, or ``ACCEPTED`` without a commit."""
    wrote: bool = True
    """False if the agent has changed nothing. An agent that has is an author, and may not review the task."""
    usage: UsageReport = UsageReport()
    """The usage of the whole attempt, including what its heartbeats have reported."""
    transcript: str = ""
    """The plain SHA-256 of the agent's raw output, as ``sha256-`` and 64 lower-case hex digits. Empty means none."""
    messages: Count | None = None
    """The ``Number`` of the last of ``Tasks.Entries[task].Messages`` that the agent has received, or 0 for none. A
    submission is refused if there is a later message, unless this is null."""
    kind: OptionalWord = ""
    """Your name for the agent's program, such as ``claude``. Empty means unknown."""

    def __post_init__(self) -> None:
        if self.base:
            check_commit_hashes("base", self.base)
        if self.transcript:
            check_hashes("transcript", self.transcript)


def _apply_attempt_report(attempt: Attempt, report: AttemptReport) -> Attempt:
    used = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=used, transcript=report.transcript, kind=report.kind
    )


def mark_messages_read(task: BoardTask, reported: int) -> BoardTask:
    """Return a copy of ``task`` in which the first ``reported`` messages count as read.

    The number of read messages never decreases.
    """
    return replace(task, messages_read=max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET)


def append_attempt(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    """Return the task's attempt records with ``attempt`` appended.

    The oldest records are dropped if there are too many.
    """
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def record_ended_attempt(c: Context[HasTask], task: BoardTask, attempt: Attempt, report: AttemptReport | None) -> Tasks:
    """Add the record ``attempt`` to ``task``, and return the board with that task stored under the id named in the
    proposal.

    The agent's ``report``, if there is one, completes the record. Any usage that no heartbeat has reported yet is added
    to the totals.
    """
    if report is not None:
        attempt = _apply_attempt_report(attempt, report)
        task = mark_messages_read(task, report.messages or 0)
    unreported = replace(budgets.total_of(attempt), usage=budgets.growth(task.so_far or Usage(), attempt.usage))
    ended = replace(task, attempts=append_attempt(task, attempt), so_far=UNSET, request=UNSET)
    return store_task_with_added_usage(c, ended, unreported, c.now_ms)


BRANCH_CHARS_MAX = 200


Branch = Annotated[str, Meta(max_length=BRANCH_CHARS_MAX)]


Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]


class TaskWork(Inputs, frozen=True):
    """Names the commit with the work and its branch, or else the address of a result that is not in the repository."""

    task: str
    """The id of the task that you claimed: a key of ``Tasks.Entries``."""
    commit: str = ""
    """The full git hash of your commit: 40 or 64 lower-case hex digits. Empty if there is nothing to merge."""
    branch: Branch = ""
    """The name of the branch on which you have put the commit. Empty means none."""
    evidence: Source = ""
    """The address of a result outside the repository, in a form of your choice. Required if ``commit`` is empty."""
    note: OptionalText = ""
    """The agent's summary of the work, as free text."""

    def __post_init__(self) -> None:
        if self.commit:
            check_commit_hashes("commit", self.commit)
        elif not self.evidence:
            raise ValueError("commit: name the commit with the work, or give the address of the result as evidence")


SUBMISSION_NOTES_MAX = 16


SubmissionNotes = Annotated[tuple[Text, ...], Meta(max_length=SUBMISSION_NOTES_MAX)]


TaskDrafts = Annotated[tuple[TaskDraft, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


class UnpushedSubmissionInput(Inputs, frozen=True):
    """Names the machine that has a submitted commit, and says why the shared remote lacks that commit."""

    machine: Text
    """Your name for the machine that has the commit."""
    cause: str
    """``withheld`` (the work seems to contain a secret or changes a protected CI file, so an operator must allow the
    push) or ``refused`` (the remote refuses pushes from this machine)."""
    reason: Text
    """The scan's findings or the remote's error message, as free text."""

    def __post_init__(self) -> None:
        check_member("cause", self.cause, PushCause)


SIGNATURE_DIGITS = 128


def check_signature_format(text: str) -> None:
    """Check that ``text`` is empty or has the form of a signature in hex digits. The signature is not verified.

    Raises:
        ValueError: The text has another form.
    """
    if text and not is_hex(text, SIGNATURE_DIGITS):
        raise ValueError(f"signature: expected {SIGNATURE_DIGITS} lower-case hex digits, or leave it out")


FindingSubject = Annotated[str, Meta(min_length=1, max_length=limits.FINDING_SUBJECT_CHARS_MAX)]


class FindingInput(Inputs, frozen=True):
    """Reports something that was noticed about a submission."""

    kind: Word
    """A kind from docs/reference/findings.md, such as ``tests_changed``. Other words are accepted too."""
    subjects: Annotated[tuple[FindingSubject, ...], Meta(max_length=limits.FINDING_SUBJECTS_MAX)] = ()
    """The first few tests, files or commands that the finding concerns, as free text."""
    more: Count = 0
    """How many further subjects you have left out of ``subjects``."""


class EvidenceRunInput(Inputs, frozen=True):
    """Reports one result of testing a submission."""

    kind: Word
    """Which command ran on which files: a kind from docs/reference/findings.md#test-runs, such as ``base`` or
    ``submission``. Other words are accepted too."""
    outcome: Word
    """An outcome from docs/reference/findings.md#test-runs, such as ``passed`` or ``failed``. Other words are accepted
    too."""
    tests_passed: Count | None = None
    """How many tests the test runner reported as passed, or null if it reported no individual tests."""
    starts: Count = 0
    """How often you ran the command for this submission. 0 if the result was already known."""
    duration_ms: Amount = 0
    """How long those runs took, in milliseconds. 0 if the result was already known."""


@retired("inputs", until=10)
class SubmissionWithEvidence(TaskWork, frozen=True):
    """Submits a commit, or the address of a result outside the repository, and says how the work was tested."""

    holds: SubmissionNotes = ()
    """The reasons why only a person may approve the submission, as free text. Empty if you have none."""
    remarks: SubmissionNotes = ()
    """What a reviewer should look at, as free text."""
    attempt: AttemptReport | None = None
    """Your report about the attempt that ends here, or null for none."""
    signature: str = ""
    """Your Ed25519 signature of the ``task-submission`` statement, as 128 lower-case hex digits, or empty. Nodes do not
    verify it; it goes into the merge's receipt (docs/reference/receipt-format.md#the-receipt-of-a-merge)."""
    proposal: TaskDrafts = ()
    """The tasks that you propose as the plan for a goal; empty for any other task. With a plan, leave out ``commit``
    and send ``evidence``, such as ``plan:1``."""
    findings: Annotated[tuple[FindingInput, ...], Meta(max_length=limits.TASK_FINDINGS_MAX)] = ()
    """What your tests and the diff have shown, with at most one item of each ``kind``."""
    runs: Annotated[tuple[EvidenceRunInput, ...], Meta(max_length=limits.TASK_RUNS_MAX)] = ()
    """How you tested the submission, with at most one item of each ``kind``."""
    base: str = ""
    """The full git hash of the commit from which the submitted change is measured. Empty means unknown."""
    change: str = ""
    """The id of the difference between ``base`` and ``commit``, as 64 lower-case hex digits without a prefix, or empty.
    It requires ``base``; compute it as in docs/reference/receipt-format.md#the-receipt-of-a-change."""
    unpushed: UnpushedSubmissionInput | None = None
    """Why only your machine has the commit, or null if no push is pending. It requires ``commit``, and for the cause
    ``withheld`` also ``holds``."""

    def __post_init__(self) -> None:
        super().__post_init__()
        check_signature_format(self.signature)
        check_distinct("findings", tuple(each.kind for each in self.findings))
        check_distinct("runs", tuple(each.kind for each in self.runs))
        if self.base:
            check_commit_hashes("base", self.base)
        if self.change and not (self.base and is_hex(self.change, 64)):
            raise ValueError("change: expected 64 lower-case hex digits, together with a base")
        if self.unpushed and not (self.commit and (self.holds or self.unpushed.cause != PushCause.WITHHELD)):
            raise ValueError("unpushed: send it with a commit, and with holds if that is withheld")


def get_proposal_task(c: Context[HasTask]) -> BoardTask:
    """Return the task whose id is in the proposal's input ``task``, as it was before the transition.

    A guard must already have checked that the task exists.
    """
    return c.regions.tasks.entries[c.inputs.task]


PLAN_HOLD_REASON = "it proposes a plan, and none of its tasks begins before you accept it"


def _replace_submitted_work(task: BoardTask, work: TaskWork) -> BoardTask:
    """Return a copy of ``task`` with ``work`` as its submission.

    The claim's lease, and the verdicts and checks of the earlier submission, are cleared.
    """
    return replace(
        task,
        commit=work.commit,
        branch=work.branch,
        evidence=work.evidence,
        note=work.note,
        expires_ms=0,
        verdicts={},
        checks=UNSET,
        check_failure=UNSET,
        carried_from=UNSET,
    )


REASON_CHARS_KEPT = 300


def build_attempt_record(c: Context[HasTask], outcome: str, *, cause: str = "", reason: str = "") -> Attempt:
    """Build the record of an attempt that ends now with ``outcome``.

    The attempt is the one that is running on the task named in the proposal.
    """
    task = get_proposal_task(c)
    return Attempt(
        number=task.claims,
        role="work",
        agent=task.agent,
        owner=task.owner,
        outcome=outcome,
        started_ms=task.since_ms,
        ended_ms=c.now_ms,
        cause=cause,
        reason=reason[:REASON_CHARS_KEPT],
        usage=task.so_far or Usage(),
    )


def append_tasks(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    """Return a copy of ``board`` with the tasks ``new`` added, and numbered consecutively after the existing tasks."""
    numbered = enumerate(new, len(board.entries) + 1)
    return replace_tasks(board, ((name, replace(task, number=n, since_ms=now_ms)) for n, (name, task) in numbered))


def _accept_criteria(brief: Brief, proposed: Sequence[Criterion], dropped: Sequence[str]) -> Brief:
    """Return the brief with these criteria. It keeps only the results that are about the same words as before."""
    earlier = {each.id: [task for task in each.tasks if task not in dropped] for each in brief.criteria}
    criteria = (
        replace(each, tasks=tuple(dict.fromkeys((*earlier.get(each.id, ()), *each.tasks)))) for each in proposed
    )
    verification = brief.verification if brief.is_accepted else None
    if verification:
        kept = [each.wording for each in proposed]
        unchanged = [each.id for each in brief.criteria if each.wording in kept]
        results = tuple(each for each in verification.results if each.id in unchanged)
        verification = replace(verification, results=results, missed=())
    return replace(
        brief,
        accepted_revision=brief.revision,
        accepted_text=None,
        criteria=tuple(criteria),
        proposed=None,
        verification=verification,
        failed_verifications=brief.failed_verifications if brief.is_accepted else 0,
    )


def _choose_verification_id(board: Tasks, name: str, brief: Brief) -> str:
    if brief.verification_task and not board.entries[brief.verification_task].removed:
        return brief.verification_task
    candidates = (derive_task_id(f"verify-{name}-{number or ''}") for number in count())
    return next(each for each in candidates if each not in board.entries)


def clear_owner(task: BoardTask) -> BoardTask:
    """Return the task without its owner, and without the owner's lease and note."""
    return replace(task, owner="", agent="", expires_ms=0, note="")


def change_task_state(task: BoardTask, state: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that has been in ``state`` since ``now_ms``.

    Any recorded reason for a delayed merge is cleared.
    """
    return replace(task, state=state, since_ms=now_ms, delay="")


def open_for_next_round(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return a brief or its verification as an open task with all its tries, since a new round is no failure."""
    opened = clear_owner(change_task_state(task, "OPEN", now_ms))
    return mark_stuck_if_budget_spent(replace(opened, failures=0, wait=UNSET, holds=UNSET), rules, now_ms)


def is_or_depends_on_task(tasks: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Return whether the task ``name`` is the task ``other``, or depends on it directly or indirectly."""
    found, waiting = {name}, [name]
    while waiting:
        for each in tasks[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


def _open_verification(board: Tasks, name: str, goal_name: str, added: Sequence[str], now_ms: int) -> Tasks:
    """Add or reopen the task ``name``, which verifies the brief once its goal and the ``added`` tasks are finished."""
    if name not in board.entries:
        new = BoardTask("Verify the result against the brief", labels=(briefs.VERIFIER_LABEL,), part_of=goal_name)
        board = append_tasks(board, [(name, replace(new, goal=Goal(verifies=True)))], now_ms)
    task, awaited = board.entries[name], (*added, goal_name)[-limits.DEPENDENCIES_MAX :]
    after = tuple(each for each in awaited if not is_or_depends_on_task(board.entries, each, name))
    if task.is_finished:
        task = replace(open_for_next_round(task, board.rules, now_ms), reasons=())
    return replace_tasks(board, [(name, replace(task, after=after, outside=board.entries[goal_name].outside))])


def drop(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` in the state DROPPED, with ``reason`` as its note."""
    return replace(change_task_state(task, "DROPPED", now_ms), note=reason, expires_ms=0)


def apply_accepted_plan(board: Tasks, name: str, earlier_tasks: Sequence[str], now_ms: int) -> Tasks:
    """Accept the revision and the criteria of the brief ``name``, whose new tasks have just been added.

    The ``earlier_tasks`` of the brief no longer wait for it, or are dropped if the plan says so.
    """
    goal = board.entries[name]
    brief, new_tasks = briefs.get_brief(goal), briefs.list_added_tasks(goal)
    proposed = briefs.get_proposed_criteria(goal) or ProposedCriteria(goal.claims, brief.criteria)
    dropped = [each for each in proposed.drop if briefs.is_unbegun(board.entries[each])]
    for each in earlier_tasks:
        task = board.entries[each]
        task = replace(task, after=tuple(other for other in task.after if other != name))
        if each in dropped:
            task = drop(task, f"the plan for revision {brief.revision} of the brief drops it", now_ms)
        board = replace_tasks(board, [(each, task)])
    brief = _accept_criteria(brief, proposed.criteria, dropped)
    added = (*(each for each in earlier_tasks if each not in dropped), *new_tasks)
    if brief.criteria and (new_tasks or len(brief.results) < len(brief.criteria)):
        verifier = _choose_verification_id(board, name, brief)
        board = _open_verification(board, verifier, name, added, now_ms)
        brief = replace(brief, verification_task=verifier)
    planned = replace(goal, reasons=(), goal=replace(goal.goal or Goal(), added=added, brief=brief))
    return replace_tasks(board, [(name, planned)])


def convert_to_stored_priority(priority: int) -> int | UnsetType:
    """Return ``priority`` in the form that a task stores, which is UNSET for the normal priority."""
    return UNSET if priority == PRIORITY_NORMAL else priority


def add_planned_tasks(
    board: Tasks, name: str, plan: Sequence[ProposedTask], now_ms: int, *, by_operator: bool
) -> Tasks:
    """Return a copy of ``board`` with the tasks in ``plan`` added for the goal ``name``.

    The goal then lists the added tasks instead of its proposal.

    If the goal is marked as possibly written by a stranger, its tasks are marked too. The tasks' acceptance commands
    take effect only if ``by_operator`` is true, and are otherwise stored as suggestions.
    """
    goal_task = board.entries[name]
    assert goal_task.goal, "only a goal has a plan"
    new = {
        each.id: BoardTask(
            title=each.title,
            text=each.text,
            after=each.after,
            priority=convert_to_stored_priority(each.priority),
            labels=each.labels or UNSET,
            files=each.files or UNSET,
            outside=goal_task.outside,
            part_of=name,
            acceptance=each.acceptance if by_operator else UNSET,
            proposed_acceptance=UNSET if by_operator else each.acceptance,
        )
        for each in plan
    }
    planned = replace(goal_task, goal=replace(goal_task.goal, proposal=(), added=tuple(new)))
    board = append_tasks(replace_tasks(board, [(name, planned)]), new.items(), now_ms)
    return apply_accepted_plan(board, name, goal_task.goal.added, now_ms) if goal_task.brief else board


def find_signer_council_role(c: Context[object]) -> str | UnsetType:
    """Return the signer's role in the council that works on the task board.

    Return UNSET if there is no such council, or if the signer is not a member.
    """
    members = list_certified_members(c.regions.council) if c.regions.council.board else ()
    return next((member.role for member in members if member.principal == c.principal), UNSET)


@retired("effect", until=10)
def finish_task_with_evidence_v2(c: Context[SubmissionWithEvidence]) -> Mapping[str, Any]:
    """Record the submission and its attempt. The task is accepted at once if the board needs no approvals, and has
    no council.

    A submission with holds always waits for a person. A proposed plan is held too, unless its goal accepts plans
    unreviewed. In that case its tasks are added now.
    """
    task, sent = get_proposal_task(c), c.inputs
    plan = convert_to_proposed_tasks(sent.proposal)
    # Earlier statecharts could add an outsider's goal with auto_accept.
    needs_person = task.goal and (not task.goal.auto_accept or (task.outside and c.chart_version >= 10))
    holds = (PLAN_HOLD_REASON, *sent.holds) if plan and needs_person else sent.holds
    is_accepted = not holds and (plan or not (c.regions.tasks.rules.approvals or c.regions.council.board))
    submitted = replace(
        _replace_submitted_work(change_task_state(task, "ACCEPTED" if is_accepted else "DONE", c.now_ms), sent),
        holds=holds or UNSET,
        remarks=sent.remarks or UNSET,
        signature=sent.signature or UNSET,
        findings=tuple(Finding(**asdict(each)) for each in sent.findings) or UNSET,
        runs=tuple(EvidenceRun(**asdict(each)) for each in sent.runs) or UNSET,
        base=sent.base or UNSET,
        change=sent.change or UNSET,
        unpushed=Unpushed(**asdict(sent.unpushed), since_ms=c.now_ms) if sent.unpushed else UNSET,
        goal=replace(task.goal, proposal=plan) if task.goal else UNSET,
        earlier_summary=UNSET,
        submitted_as=find_signer_council_role(c),
    )
    board = record_ended_attempt(c, submitted, build_attempt_record(c, "submitted"), sent.attempt)
    if task.goal and is_accepted:
        board = add_planned_tasks(board, sent.task, plan, c.now_ms, by_operator=False)
    return {"tasks": board}


QUOTE_CHARS_MAX = 1_000


class LineCommentInput(Inputs, frozen=True):
    """Holds a comment on a line or a file of a submission."""

    file: Text
    """The file's path in the repository."""
    line: Count
    """The line's number in the file, from 1. 0 means the whole file."""
    text: Text
    """The comment, as free text."""
    quote: Annotated[str, Meta(max_length=QUOTE_CHARS_MAX)] = ""
    """The code that the comment refers to, copied from the file. Empty means none."""
    removed: bool = False
    """Whether ``line`` refers to the file before the change, and not to the submitted file."""


NewLineComments = Annotated[tuple[LineCommentInput, ...], Meta(max_length=limits.COMMENTS_MAX)]


EventTimeMs = Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]


ForgeEventTimes = Annotated[dict[Word, EventTimeMs], Meta(max_length=limits.FORGE_EVENTS_KEPT)]


@retired("inputs", until=10)
class ChangeRequest(Inputs, frozen=True):
    """Says which changes a person or a check at the forge requests for the task's accepted commit."""

    task: str
    """The id of an ``ACCEPTED`` task: a key of ``Tasks.Entries``."""
    commit: str
    """The accepted commit. Copy it from ``Tasks.Entries[task].Commit``, not from the forge."""
    by: Word
    """The name of the person or the check at the forge, such as ``gitea:grace``."""
    reason: Text
    """What must change, as free text for the next attempt."""
    comments: NewLineComments = ()
    """The review's comments on lines or files, copied from the forge."""
    events: ForgeEventTimes = field(default_factory=dict)
    """Maps your stable id for each review, comment and check behind the request to its time at the forge, in
    milliseconds since 1970. An event that ``Tasks.Entries[task].Handled`` covers is refused."""

    def __post_init__(self) -> None:
        check_commit_hashes("commit", self.commit)


def count_failed_attempt(task: BoardTask, rules: TaskRules) -> BoardTask:
    """Return a copy of ``task`` with one more failed attempt.

    The task becomes stuck if it has reached the retry limit in ``rules``.
    """
    failures = task.failures + 1
    return replace(task, failures=failures, state="STUCK" if failures >= rules.tries else task.state)


def append_reopen_reason(task: BoardTask, reason: str) -> tuple[str, ...]:
    """Return the task's stored reasons for being reopened, with ``reason`` appended.

    An earlier copy of the same reason is removed, and the oldest reasons are dropped if there are too many.
    """
    others = (each for each in task.reasons if each != reason)
    return (*others, reason)[-limits.REJECTIONS_KEPT :]


def reopen(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that is open and has no owner.

    ``reason`` is stored in the task for later attempts to read.
    """
    return replace(clear_owner(change_task_state(task, "OPEN", now_ms)), reasons=append_reopen_reason(task, reason))


def replace_attempt(task: BoardTask, old: Attempt, new: Attempt) -> tuple[Attempt, ...]:
    """Return the task's attempt records, with the record ``old`` replaced by ``new``."""
    return tuple(new if each is old else each for each in task.attempts or ())


def revise_submitting_attempt_outcome(task: BoardTask, outcome: str, reason: str) -> tuple[Attempt, ...] | UnsetType:
    """Change the outcome of the attempt that made the task's submission, after that submission was turned down.

    Return all attempt records of the task, in which that attempt has the given ``outcome`` and ``reason``.
    """
    last = task.ended_claim
    if last is None or last.outcome != "submitted":
        return task.attempts
    return replace_attempt(task, last, replace(last, outcome=outcome, reason=reason[:REASON_CHARS_KEPT]))


def collect_task_authors(task: BoardTask) -> dict[str, int] | UnsetType:
    """Return the task's authors, each with the number of its first claim, or UNSET if there are none.

    The current owner is always included, because a claim from before statechart version 5 did not record its owner as
    an author.
    """
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {}) or UNSET


def append_past_verdict(task: BoardTask, given: PastVerdict) -> tuple[PastVerdict, ...]:
    """Return the task's history of verdicts with ``given`` appended.

    The oldest verdicts are dropped if there are too many.
    """
    return (*(task.past_verdicts or ()), given)[-limits.VERDICTS_KEPT :]


def add_handled_events(task: BoardTask, events: Mapping[str, int]) -> HandledEvents | UnsetType:
    """Return the task's record of handled forge events, with ``events`` added.

    If there are too many events, the oldest are dropped. The record then keeps a cutoff time instead, and all events
    before it count as handled.
    """
    handled = task.handled or HandledEvents()
    oldest_first = sorted({**handled.latest, **events}.items(), key=lambda each: (each[1], each[0]))
    forgotten, kept = oldest_first[: -limits.FORGE_EVENTS_KEPT], oldest_first[-limits.FORGE_EVENTS_KEPT :]
    before_ms = max([handled.before_ms, *(at_ms + 1 for _, at_ms in forgotten)])
    return HandledEvents(dict(sorted(kept)), before_ms) if kept else UNSET


class _HasReview(HasTaskAndCommit, Protocol):
    """Stands for any inputs that comment on a submission."""

    @property
    def reason(self) -> str: ...

    @property
    def comments(self) -> Sequence[LineCommentInput]: ...


def build_verdict_history_entry(c: Context[_HasReview], verdict: str, by: str) -> PastVerdict:
    """Build an entry for a task's history of verdicts. ``by`` is the author of the ``verdict``.

    The commit, the reason and the comments come from the proposal's inputs.
    """
    sent = c.inputs
    comments = tuple(LineComment(**asdict(each)) for each in sent.comments)
    return PastVerdict(get_proposal_task(c).claims, sent.commit, by, verdict, c.now_ms, sent.reason, comments)


APPROVE, REJECT = "approve", "reject"


@retired("effect", until=10)
def request_changes(c: Context[ChangeRequest]) -> Mapping[str, Any]:
    """Record a rejection with its comments, count the attempt as failed, and open the task again."""
    task, sent, rules = get_proposal_task(c), c.inputs, c.regions.tasks.rules
    rejected = replace(
        count_failed_attempt(reopen(task, sent.reason, c.now_ms), rules),
        attempts=revise_submitting_attempt_outcome(task, "failed", sent.reason),
        authors=collect_task_authors(task),
        past_verdicts=append_past_verdict(task, build_verdict_history_entry(c, REJECT, sent.by)),
        handled=add_handled_events(task, sent.events),
    )
    return {"tasks": store_proposal_task(c, mark_stuck_if_budget_spent(rejected, rules, c.now_ms))}
