"""Records what really happens in a run with agents. The fakes write this record; the checks compare the log with it."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import NamedTuple

from chaos.simulation.agents.git import CHANGELOG, GitObjects, Link, Refs
from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.repository import Clone
from chaos.simulation.context import Context
from swoosh.client import Key
from swoosh.client.tasks import BoardSnapshot
from swoosh.hashing import compute_raw_sha256
from swoosh.state import AgentPool, AttemptRole, MergeQueue, ProjectHold, ProjectUsage, TaskRules, TaskState, Usage

PROJECT = "atlas"
BASE = "main"
TARGET = "swoosh/merged"
MACHINES = 2
SYNC = "plan-sync"
"""Plan sync signs with a key of its own here, so that the checks can distinguish its steps from the user's."""
CORRECTIONS_MAX = 3
"""The manual lets an agent correct a proposal this often."""
SECRET = "AKIA" + "Q7ZP4N2WK9RJ5TXB"
OWN_SECRET = "acme_live_" + "q7Zk2Rw9"
"""Only the cluster's own policy forbids this secret."""
MIGRATIONS = "migrations/"
WORKFLOWS = ".github/workflows/"


class Guarantee(StrEnum):
    """Names the kinds of violation."""

    ONE_OWNER = "one owner"
    NOTHING_LOST = "nothing is lost"
    USERS_THINGS = "the user's things stay theirs"
    INDEPENDENT_APPROVAL = "independent approval"
    SECRETS_STAY = "a secret stays on its machine"
    RULES_IN_FORCE = "work is judged by the rules in force"
    TESTED_FIRST = "work is tested before its review"
    CHECKED = "checked"
    MERGED_ONCE = "merged once"
    TARGET_KEPT = "the log decides what the target is"
    FAIR_TRIES = "only the task's fault costs a try"
    PROGRESS = "progress"
    BUDGETS = "budgets and pauses hold"
    STEERING = "steering arrives"
    SEEN = "an action applies only to what its author has seen"
    LABELS = "only an agent with its labels takes a task"
    PLAN_FOLLOWED = "the board follows the plan"
    GOALS = "a goal adds only the accepted plan"
    FOLLOWS = "agents get the user's commits, or a need says why not"
    STAYS_REMOVED = "what the user has removed stays out"
    DELIVERED = "a pull request has all of the work, and so has the base after its merge"
    NO_RERUNS = "no agent repeats finished work"
    APPLIED_ONCE = "no change is lost or applied twice"
    VIEWS_AGREE = "all views name the same party"


class CommitKind(StrEnum):
    """Says what a commit by the user or a colleague does to the check and to merges; see defects.py."""

    GOOD = auto()
    BAD = auto()
    UNTIDY = auto()
    FLAKY = auto()
    CONFLICTING = auto()
    LOGGED = auto()
    """It adds an entry to the changelog."""
    CLASHING = auto()
    """It passes alone, and fails together with its partner."""
    MENDING = auto()
    """It removes the defects of its base."""


class TaskTrait(StrEnum):
    """Says how a task makes every agent behave."""

    PLAIN = auto()
    SLOW = auto()
    """The work takes longer than several leases."""
    UNCLEAR = auto()
    """Agents ask a question, until their prompt has the answer."""
    NEEDS_A_SECRET = auto()
    BAFFLES_REVIEWERS = auto()
    TOO_HARD = auto()
    IMPOSSIBLE = auto()
    """Agents always give up."""
    FAILS_AT_ONCE = auto()
    CRASHES_THE_POOL = auto()


UNSOLVABLE_TRAITS = (TaskTrait.TOO_HARD, TaskTrait.IMPOSSIBLE, TaskTrait.FAILS_AT_ONCE, TaskTrait.CRASHES_THE_POOL)


class AgentAction(StrEnum):
    """Says what an agent's program does in one run."""

    WORK = auto()
    FAIL = auto()
    HANG = auto()
    GO_SILENT = auto()
    CLAIM_SUCCESS = auto()
    """It changes nothing, and says that it is done."""
    LEAVE_MARKERS = auto()
    LEAVE_LINK = auto()
    LEAVE_SECRET = auto()
    WRITE_BUG = auto()
    STASH = auto()
    APPROVE_ITSELF = auto()
    """It approves each later submission for the task with its own key."""
    ASK = auto()
    GIVE_UP = auto()
    FAIL_AT_ONCE = auto()
    CRASH_THE_POOL = auto()
    PROPOSE_BADLY = auto()
    """Its proposal for a goal is not valid."""

    APPROVE = auto()
    REJECT = auto()
    REJECT_AND_QUOTE = auto()
    """It rejects, and quotes a line that says APPROVED."""
    WAFFLE = auto()
    """It uses the words of a verdict, but gives none."""
    HANG_IN_REVIEW = auto()

    UNAVAILABLE = auto()
    """A limit or a missing login ends it."""
    BROKEN_COMMAND = auto()
    """It fails at once, as it would with any task."""
    LOSE_CONNECTION = auto()
    """It fails because its machine has slept."""


RANDOM_WORK_ACTIONS = (
    *(
        AgentAction.FAIL,
        AgentAction.HANG,
        AgentAction.GO_SILENT,
        AgentAction.CLAIM_SUCCESS,
        AgentAction.LEAVE_MARKERS,
        AgentAction.LEAVE_LINK,
        AgentAction.LEAVE_SECRET,
    ),
    *(AgentAction.WRITE_BUG, AgentAction.STASH, AgentAction.APPROVE_ITSELF, AgentAction.ASK),
)
RANDOM_REVIEW_ACTIONS = (
    AgentAction.REJECT,
    AgentAction.REJECT_AND_QUOTE,
    AgentAction.WAFFLE,
    AgentAction.HANG_IN_REVIEW,
)
"""Until the faults end, agents take these actions at random."""


class UsageReporting(StrEnum):
    """Says when a program reports its usage."""

    DURING_THE_RUN = auto()
    AT_THE_END = auto()
    NEVER = auto()


class TaskProfile(NamedTuple):
    """Describes what a task is really like. The board does not know that the task ``needs`` other tasks first.

    The task changes the ``shared_files`` besides its own file. Without ``seconds``, each run takes a random time. For a
    goal, the first ``faulty_proposals`` are not valid.
    """

    trait: TaskTrait
    needs: tuple[str, ...] = ()
    shared_files: tuple[str, ...] = ()
    seconds: float | None = None
    faulty_proposals: int = 0
    needs_own_secret: bool = False


@dataclass(frozen=True)
class RulesInForce:
    """Holds what decides, at one time, whether work may be merged or pushed. The ``protected`` paths are folders."""

    protected: tuple[str, ...] = ()
    revoked: frozenset[str] = frozenset()
    hold: ProjectHold | None = None
    has_own_policy: bool = False


@dataclass(eq=False)
class ProcessInstance:
    """Records what the checks need to know about one process, from its start to its end.

    Attributes:
        sleeps: the time at which each freeze of the process, or sleep of its machine, began.
        has_worked: its agent's command has started successfully at least once.
        takes_messages: its programs accept messages while they run.
        tests_first: its workers test their work before they submit it.
    """

    machine: int
    has_adapter: bool
    is_alive: bool = True
    sleeps: list[float] = field(default_factory=list)
    has_worked: bool = False
    usage_reporting: UsageReporting = UsageReporting.NEVER
    takes_messages: bool = False
    labels: tuple[str, ...] = ()
    tests_first: bool = False


@dataclass(frozen=True, eq=False)
class WorkerCheckRun:
    """Records a run of the project's check by a worker. ``failure`` is None if the check has passed."""

    instance: ProcessInstance
    commit: str
    alone: bool
    ended: float
    failure: str | None
    has_started: bool = True


@dataclass(eq=False)
class ProgramRun:
    """Records one run of an agent's program: for claim ``number`` of a task, or as a review of the commit ``base``.

    Attributes:
        usage: returns the usage that the program has reported so far.
        files, files_left: the files of its workspace when it began, and when it ended.
        checks: the checks of its work before the review.
        has_conflicted: its worker has found that the work no longer merges.
        received_text: its prompt, and all messages that it has received since.
        written: the lines that it has written.
        pending_request: the text of the request for whose answer it waits.
        was_stopped: its driver has stopped it.
        proposed: the tasks that it has proposed for a goal, each with its dependencies.
        fault: words that name what is wrong with that proposal.
    """

    instance: ProcessInstance
    role: AttemptRole
    agent: str
    task: str
    number: int
    base: str
    action: AgentAction
    began: float
    usage: Callable[[], Usage]
    files: Mapping[str, str | Link]
    received_text: str
    is_untrusted: bool = False
    files_left: Mapping[str, str | Link] = field(default_factory=dict)
    checks: list[WorkerCheckRun] = field(default_factory=list)
    has_conflicted: bool = False
    written: list[str] = field(default_factory=list)
    pending_request: str | None = None
    was_stopped: bool = False
    proposed: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    fault: str | None = None
    ended: float | None = None
    finished_meanwhile: int = 0
    """Counts the tasks that were finished while the program ran."""

    @property
    def is_running(self) -> bool:
        """Return whether the program is running. It dies with its pool."""
        return self.instance.is_alive and self.ended is None


class CheckRun(NamedTuple):
    """Records a merger's run of the project's check, on the target branch plus the submissions for ``tasks``.

    ``incident`` names the flaky test, outage or breakdown that has made the check fail regardless of the tree.
    """

    ended: float
    tree: str
    rules: str
    tasks: tuple[str, ...]
    passed: bool
    incident: str | None


class Reset(NamedTuple):
    """Records a reset of the target branch to ``commit``. ``entries`` counts the log entries up to the reset's own."""

    commit: str
    discarded: frozenset[str]
    entries: int = 0


class World:
    """Holds the true state that all parts of one run share. Agents are identified by their names."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.objects = GitObjects()
        files = {"shared": "the first line\n", CHANGELOG: "# Changes\n"}
        self.branches: Refs = {BASE: self.objects.write_commit(files, [], PERSON, "Begin")}
        self.base_tips = [self.branches[BASE]]
        self.tips: list[str] = []
        """Lists each commit at which the target branch has been. ``base_tips`` lists those of the base branch."""
        self.reflog = [self.branches[BASE]]
        """Lists the ``base_tips`` that git still remembers."""
        self.clones = [
            Clone(self.objects, self.branches, each, reflogs={BASE: self.reflog}) for each in range(MACHINES)
        ]
        self.boards = [BoardSnapshot(TaskRules(), {})]
        """Lists the board after each log entry."""
        self.queue = MergeQueue()
        self.usage = ProjectUsage()
        self.pools: Mapping[str, AgentPool] = {}
        self.worker_labels: Callable[[], list[tuple[str, ...]]] = list
        """Returns the labels of each pool of workers that runs, or that its user will start again."""
        self.check_seconds = (2.0, 12.0)
        """Holds the shortest and the longest time that the project's check takes."""
        self.task_profiles: dict[str, TaskProfile] = {}
        self.action_probabilities: dict[AgentAction, float] = {}
        """Holds the share of their runs in which agents take each of these actions."""
        self.permission_request_probability = 0.0
        """In this share of their runs, workers with an adapter ask for a permission."""
        self.answers: dict[str, str] = {}
        """Holds the user's answer to each request, by the request's text."""
        self.instances: dict[str, ProcessInstance] = {}
        """Holds the newest process of each agent."""
        self.members: dict[str, str] = {}
        """Maps each agent of a council member to the name of that member, with whose key the agent signs."""
        self.runs: list[ProgramRun] = []
        self.writers: dict[str, str] = {}
        """Maps each line of work to the agent that has written it."""
        self.breakdowns = [0] * MACHINES
        """Counts, for each machine, how often a command, the disk or the setup command has broken down."""
        self.check_runs: list[CheckRun] = []
        self.worker_check_runs: list[WorkerCheckRun] = []
        self.outage: str | None = None
        """Names the current outage, during which every check fails."""
        self.submissions: dict[str, str] = {}
        """Maps each accepted submission to its task."""
        self.resetting: Reset | None = None
        """Holds the reset that the user is requesting. ``resets`` lists those in the log."""
        self.resets: list[Reset] = []
        self.rebuilds: list[str] = []
        """Lists the commits that the log has recorded for a rebuilt target branch."""
        self.filtered: set[str] = set()
        """Holds the commits that the user has written by removing a file from history."""
        self.foreign: set[str] = set()
        """Holds the commits that the user has put on the target branch, and has not given up since."""
        self.deleted: set[str] = set()
        """Holds the commits that the user has given up by deleting the target branch."""
        self.scans_pushes = any(step.do == "scan_pushes" for step in context.plan.steps)
        self.has_restrictions = any(step.do == "restrictions" for step in context.plan.steps)
        for clone in self.clones:
            clone.asks_before_pushing = self.has_restrictions
        self.in_force = RulesInForce()
        self._formerly_in_force: list[tuple[RulesInForce, float]] = []
        """Lists the earlier rules, each with the time at which they ended."""
        self.operators = {context.client_keys["operator"].principal}
        self.on_push: Callable[[str], None] = lambda _commit: None
        self.on_merger_move: Callable[[str, str, str, float], None] = lambda _branch, _old, _new, _since: None
        self.refuses_pushes_until = 0.0
        self.faults_end_at = 0.0
        """At this time, the last of the faults so far ends."""
        self.on_run: list[Callable[[ProgramRun], None]] = []
        self.on_answer: Callable[[str, str], None] = lambda _request, _answer: None
        self.on_board: list[Callable[[], None]] = []

    @property
    def board(self) -> BoardSnapshot:
        """Return the board after the newest log entry."""
        return self.boards[-1]

    @property
    def now(self) -> float:
        """Return the true time, in seconds."""
        return self.context.loop.time()

    @property
    def now_ms(self) -> int:
        """Return the true time, in milliseconds since 1970."""
        return self.context.clock.wall_us() // 1000

    @property
    def finished_task_count(self) -> int:
        """Return how many tasks are merged or dropped."""
        return sum(task.is_finished for task in self.board.tasks.values())

    @property
    def tasks_awaiting_merge(self) -> list[str]:
        """Return the tasks that wait for their merge.

        An accepted goal does not, nor does work that is not pushed yet.
        """
        accepted = ((name, self.board.tasks[name]) for name in self.board.in_state(TaskState.ACCEPTED))
        return [name for name, task in accepted if task.commit and not task.awaited_push]

    def measure_fault_free_seconds(self, since: float) -> float:
        """Return for how long there has been no fault, counted from ``since`` at the earliest."""
        return self.now - max(since, self.faults_end_at)

    def put_in_force(self, rules: RulesInForce) -> None:
        """Note what is in force from now on."""
        if rules != self.in_force:
            self._formerly_in_force.append((self.in_force, self.now))
            self.in_force = rules

    def list_in_force_since(self, moment: float) -> list[RulesInForce]:
        """Return all rules that have been in force since that moment, oldest first."""
        return [*(rules for rules, ended in self._formerly_in_force if ended >= moment), self.in_force]

    def move_base(self, commit: str) -> None:
        """Move the user's branch."""
        self.branches[BASE] = commit
        self.base_tips.append(commit)
        self.reflog.append(commit)

    def on_new_tip(self) -> None:
        """Note that the target has moved."""
        self.tips.append(self.branches[TARGET])

    def on_reset(self) -> None:
        """Note that the log has accepted a reset."""
        reset = self.resetting
        assert reset is not None
        kept = self.objects.find_reachable(
            reset.commit
        )  # the user may choose a commit that an earlier reset had discarded
        self.resets = [each._replace(discarded=each.discarded - kept) for each in self.resets]
        self.resets.append(reset._replace(entries=len(self.boards)))
        self.foreign &= kept

    def log_event(self, who: str, text: str) -> None:
        """Add an event to the run's log and to its trace."""
        self.context.log.add_event(who, text)
        self.context.log.add_to_trace(f"{self.now:.6f} {who} {text}".encode())


def derive_key(name: str) -> Key:
    """Return the key of an agent, a colleague or a merger. The same name always gives the same key."""
    return Key.from_seed(compute_raw_sha256(f"agent {name}".encode()))
