"""Defines the interfaces that drivers need from a repository and from an agent's program.

``cluster.agents.workspace`` implements the repository with git, and ``cluster.agents.workers.launcher`` runs real
programs. The simulation has a fake of each. One contract suite runs against both repositories.

An attempt goes through these calls, for `swoosh agent` and MCP alike:

    workspace = await repository.open(...)       a private repository, with the earlier work on the task
    saved = await workspace.save()               all that is in it, on a ref of the user's repository
    result = await repository.gate(...)          the submission, or why there is none
    await checker.run(...)                       the check and the acceptance command, before any review
    await repository.publish(...)                the branches that people and other machines see
    await workspace.remove()
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from cluster.agents.policy.applications.migrations import MigrationConflict
from cluster.agents.policy.merging.forgotten_merges import TaskMerge
from cluster.agents.policy.submissions.findings import SubmissionEvidence
from cluster.git.errors import RepositoryError
from swoosh.state import AgentInputRequest, AttemptRole, TaskRules, Usage

if TYPE_CHECKING:
    from cluster.agents.policy.applications.databases import SharedDatabase
    from cluster.agents.policy.runs import FinishedAgentRun
    from cluster.agents.policy.submissions.gate_rules import FileChange
    from cluster.agents.policy.submissions.pushes import PushScanOptions
    from cluster.agents.policy.tasks.unmerged_dependencies import PullRequestCommitRange


class RemoteUnavailable(RepositoryError):
    """The remote that machines share did not respond. The call may be retried."""


class SetupFailed(RepositoryError):
    """The setup command failed. The message contains the last lines of its output."""


class SetupInterrupted(SetupFailed):
    """Reports that a package manager was killed, timed out, had no network, or failed for an unknown reason.

    This does not mean that the agent's work is wrong.
    """


class SetupFailureUnexplained(SetupInterrupted):
    """Reports that a package manager has exited with an error that names no known cause.

    Only further runs, with and without the work, can show the cause. ``failure`` is the message without its advice.
    """

    def __init__(self, failure: str, advice: str) -> None:
        super().__init__(f"{failure}\n{advice}")
        self.failure = failure


class DependencyMergeMissing(RepositoryError):
    """Reports that the base branch lacks the merge commit of one of a task's dependencies.

    Only a person can repair that.
    """


class UnusableDependencies(RepositoryError):
    """Reports that the unmerged work of a task's dependencies cannot serve as the task's base commit.

    The task can start once that work is merged.
    """


class SandboxMode(StrEnum):
    """Says whether the sandbox confines a command in a workspace. See docs/agents.md#the-sandbox."""

    OFF = "off"
    STRICT = "strict"


@dataclass(frozen=True, slots=True)
class AgentStatePath:
    """Describes a folder or file in which a coding agent keeps its state. In a sandbox, the agent gets its own.

    Attributes:
        logins: the files in the folder that the agent gets, and that are written back when it renews them.
        settings: glob patterns for the other entries that the agent gets.
    """

    path: Path
    logins: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SandboxGrant:
    """Describes what an agent's program gets in the sandbox, and setup commands, checks and hooks do not.

    ``variables`` are names, which may have the wildcard ``*``.
    """

    state: tuple[AgentStatePath, ...] = ()
    variables: tuple[str, ...] = ()
    readable: tuple[Path, ...] = ()
    writable: tuple[Path, ...] = ()


NO_GRANT = SandboxGrant()


@dataclass(frozen=True, slots=True)
class AgentIdentity:
    """The names and the key of one agent.

    Attributes:
        name: its name on this machine, for folders and locks.
        public_name: its name on the board and in commits. It is longer if another machine had ``name`` first.
        key_file: the key with which `swoosh` signs inside its workspaces. Without one, `swoosh` cannot sign there.
        lock: the open lock file that reserves ``name``. The agent's programs inherit it, so that nobody recovers a
            workspace in which one of them is still running.
        kind: the name of its program, such as ``claude``, for the record of its attempts.
    """

    name: str
    public_name: str
    key_file: Path | None = None
    lock: int | None = None
    kind: str | None = None


@dataclass(frozen=True, slots=True)
class ResumedWork:
    """The earlier work on a task that a new workspace contains, as uncommitted changes on top of its base commit.

    Attributes:
        commit: the snapshot or submission that the work was taken from.
        conflicts: the files in which the work conflicts with the base. They have conflict markers. Where git cannot
            write markers, the other version is stored as ``FILE.other-version``, which is listed too.
        other_branches: branches with further work on the task, which the workspace does not contain.
        pushed: the newest commit of the task's pull request, if people have pushed to it. The work includes it.
        ignored: source files that the work lacks, because git ignored them when it was saved.
        migrations: its database migrations and those of the base, if they were written side by side.
    """

    commit: str
    conflicts: tuple[str, ...] = ()
    other_branches: tuple[str, ...] = ()
    pushed: str | None = None
    ignored: tuple[str, ...] = ()
    migrations: MigrationConflict | None = None

    @property
    def files_to_resolve(self) -> tuple[str, ...]:
        """Return the files with conflicts, and the migrations that must be put after those of the base."""
        return (*self.conflicts, *(self.migrations.own if self.migrations else ()))


@dataclass(frozen=True, slots=True)
class PullRequestHistory:
    """The commits that a new attempt must take into account in a project that uses pull requests.

    Attributes:
        delivered: the commit that was last pushed to the task's pull request, unless that is merged.
        bases: the commits on which earlier attempts began. Their changes are left out unless the base branch has them.
        merges: the merge commit of each task that this task depends on.
        dependencies: the unmerged work on top of which the attempt begins.
    """

    delivered: str | None = None
    bases: tuple[str, ...] = ()
    merges: Mapping[str, str] = field(default_factory=dict)
    dependencies: tuple[PullRequestCommitRange, ...] = ()


@dataclass(frozen=True, slots=True)
class SavedWork:
    """The saved content of a workspace. All of these commits are on refs of the user's repository.

    Attributes:
        base: the commit on which the work began.
        head: the newest commit that the agent made itself and has checked out, or ``base`` if it made none.
        snapshot: a commit with all files of the workspace except ignored ones. It contains ``head`` and the resumed
            work. If nothing has ``changed``, it is the resumed commit, or else ``base``.
        tree: the git tree of those files. It differs from that of ``snapshot`` only if resumed work was left unchanged.
        changed: whether the files or commits differ from what the workspace began with.
        strays: commits of the agent that ``snapshot`` does not contain, because they are on another branch, in the
            stash, or were left behind by a checkout.
        problems: why this work cannot be submitted as it is, such as an unfinished rebase. Each says how to fix it.
        rewritten: whether the agent has written files of the resumed work again, perhaps with the same content. A
            script that repeats an interrupted attempt does that.
        ignored: new source files that are not saved, because git ignores them. Generated files are not listed.
    """

    base: str
    head: str
    snapshot: str
    tree: str
    changed: bool
    strays: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    rewritten: bool = field(default=False, compare=False)
    ignored: tuple[str, ...] = field(default=(), compare=False)


@dataclass(frozen=True, slots=True)
class Submission:
    """A commit that has passed the submission gate.

    It is on a ref of the user's repository, and no snapshot of a workspace is among its ancestors.

    Attributes:
        size: a description of how much it changes.
        approval_requirements: why only a person may approve it, in at most 16 sentences without secrets.
        remarks: what its reviewer should look at, in the same form.
        files: the files that it changes.
        change: the id of its diff against the commit ``base``.
        evidence: the results of the test runs, which are added after the gate.
    """

    commit: str
    size: str
    approval_requirements: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    files: tuple[FileChange, ...] = field(default=(), compare=False, repr=False)
    base: str = ""
    change: str = ""
    evidence: SubmissionEvidence = field(default_factory=SubmissionEvidence, kw_only=True)


NO_CHANGE_SUBMISSION = Submission(commit="", size="no change was needed")


@dataclass(frozen=True, slots=True)
class GateRefusal:
    """Holds the reasons why the submission gate has refused an agent's work.

    Each reason names the files, and says how the next attempt can fix the problem.
    """

    reasons: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SubmissionDiff:
    """Holds the changes of a submission, for its reviewer.

    ``since`` is the commit at which the submission branched off the target branch. ``diff`` is cut off after a few
    megabytes. ``authors`` are the public names of the agents that made the submission's commits.
    """

    since: str
    files: tuple[str, ...]
    diff: str
    authors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PreparedCommand:
    """Describes a command that is ready to start. It includes the sandbox's wrapper and the complete environment.

    ``secrets`` are redacted wherever SWOOSH quotes the command's output. ``logins`` maps an agent's login files to the
    places where the command expects copies of them.
    """

    arguments: tuple[str, ...]
    folder: Path
    environment: Mapping[str, str]
    secrets: tuple[str, ...] = field(default=(), repr=False)
    logins: Mapping[Path, Path] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, repr=False)
class ApplicationEnvironment:
    """Describes what a workspace provides for running the project's application.

    Attributes:
        ports: those that are reserved for it.
        variables: those of ``--env``, with the workspace's name and ports filled in.
        secrets: the passwords and keys in these variables and in its copies of files such as ``.env``.
        shared_databases: those outside it that its variables and files name. Only an agent's workspace lists them.
    """

    ports: range = range(0)
    variables: Mapping[str, str] = field(default_factory=dict)
    secrets: tuple[str, ...] = ()
    shared_databases: tuple[SharedDatabase, ...] = ()


class Workspace(Protocol):
    """Represents the folder and private git repository in which an agent makes one attempt at a task."""

    @property
    def folder(self) -> Path:
        """Return the path of the workspace's working tree."""
        ...

    @property
    def base(self) -> str:
        """Return the commit that was checked out when the workspace was created."""
        ...

    @property
    def resumed(self) -> ResumedWork | None:
        """Return the earlier work on the task that the workspace began with, or None if there was no earlier work."""
        ...

    @property
    def scratch_folder(self) -> Path:
        """Return the scratch folder for files such as the prompt.

        Commands in the workspace can read and write that folder, and its content is never saved.
        """
        ...

    @property
    def caches(self) -> Sequence[Path]:
        """Return the cache folders outside the workspace that the project's tools write to."""
        ...

    @property
    def offline_variables(self) -> Mapping[str, str]:
        """Return the environment variables that make the project's tools work without a network."""
        ...

    @property
    def application(self) -> ApplicationEnvironment:
        """Return the ports and variables with which the project's application can run here."""
        ...

    @property
    def replaced_settings(self) -> Sequence[str]:
        """Return the settings files of coding agents for which this workspace has the user's version.

        That version has replaced the one in the task's work.
        """
        ...

    def command(self, words: Sequence[str], *, grant: SandboxGrant = NO_GRANT) -> PreparedCommand:
        """Prepare a command that runs in this workspace's sandbox."""
        ...

    def read(self, name: str, bytes_max: int) -> bytes | None:
        """Read the start of a file in the workspace.

        Return None unless it is a regular file, since a symbolic link could lead anywhere.
        """
        ...

    def unlink(self, name: str) -> None:
        """Delete a file or a symbolic link in the workspace's top folder, if it exists."""
        ...

    async def save_work(self) -> SavedWork:
        """Save all files and commits of the workspace on refs of the user's repository.

        This needs no remote. It only reads the workspace, so a program may still be running there. The same content
        gives the same result.

        Raises:
            RepositoryError: the work could not be saved. Do not remove the workspace then.
        """
        ...

    def record_published_submission(self, saved: SavedWork, commit: str) -> None:
        """Record that the ``saved`` work was published as the submission ``commit``.

        If the workspace's files change afterwards, their next snapshot commit has the submission in its history. The
        next attempt then recognizes that snapshot as newer than the submission, whichever branch it is on.
        """
        ...

    async def update_dependencies(self, saved: SavedWork, rules: TaskRules) -> bool:
        """Update the lock files and installed packages if the saved work changes the project's dependencies.

        Return whether that was the case. The workspace must then be saved again.

        Raises:
            SetupFailed: a lock file cannot be updated.
        """
        ...

    async def remove(self) -> None:
        """Run the teardown command, and delete the workspace.

        Raises:
            RepositoryError: part of it is left. ``Repository.recover_abandoned_workspaces`` tries again.
        """
        ...


class Repository(Protocol):
    """Represents the user's repository, together with the remote that machines share, if there is such a remote.

    Every method may raise ``RepositoryError``. Methods that read or move branches may raise ``RemoteUnavailable``. A
    call that fails or is cancelled leaves no incomplete workspace behind.
    """

    async def open(
        self,
        agent: AgentIdentity,
        task: str,
        number: int,
        rules: TaskRules,
        discarded: Sequence[str] = (),
        history: PullRequestHistory | None = None,
        bases: Sequence[str] = (),
        start: str | None = None,
    ) -> Workspace:
        """Create a workspace for attempt ``number`` at a task, and run the setup command in it.

        The workspace starts at the newest commit of the target, or of the base branch if the project uses pull
        requests. If that branch contains the commit ``start``, it starts there instead. It contains the earlier work on
        the task. That includes unsaved work in other workspaces of this machine, since their agents may be frozen and
        not know that they have lost the task.

        It does not restore changes that only the ``discarded`` former tips of the target contain, or work from before a
        merge of the task. From work that began on one of the ``bases``, it restores only the work's own changes.

        Raises:
            DependencyMergeMissing: the base branch lacks one of the merges in ``history``.
            SetupFailed: the setup command failed.
        """
        ...

    async def open_review(self, agent: AgentIdentity, task: str, commit: str | None, rules: TaskRules) -> Workspace:
        """Create a workspace for a review, and run the setup command in it.

        It has the files of ``commit``, or of the target if that is None. It is never saved.

        Raises:
            SetupFailed: the setup command failed.
        """
        ...

    async def find_task_merge(self, task: str, rules: TaskRules) -> TaskMerge | None:
        """Return the newest merge of ``task`` among the target branch's recent commits, if there is one."""
        ...

    async def adopt_commit_as_work(self, revision: str, rules: TaskRules) -> SavedWork:
        """Return the commit ``revision`` as ``SavedWork``.

        This serves an agent that has committed in the user's repository, and not in a workspace.
        """
        ...

    async def run_submission_gate(
        self,
        agent: AgentIdentity,
        task: str,
        saved: SavedWork,
        title: str,
        rules: TaskRules,
        pushed: str | None = None,
        body: str = "",
    ) -> Submission | GateRefusal:
        """Run the submission gate on the ``saved`` work, and return the submission or the reasons for refusing the
        work.

        If the gate makes a commit, the commit's message consists of ``title`` and ``body``. If the workspace began with
        a commit that people have ``pushed`` to the pull request, the submission goes on top of that commit.
        """
        ...

    async def publish_work_on_branch(
        self,
        task: str,
        saved: SavedWork,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
    ) -> str | None:
        """Put the submission, or else the snapshot, on a branch. Put each stray commit on a branch of its own.

        If the caller is the ``owner`` of the task, the branch is ``swoosh/tasks/ID``, and otherwise
        ``swoosh/kept/ID/COMMIT``. Work that was on the task's branch and that ``saved`` does not contain is first moved
        to such a kept branch too. Kept branches that a submission has superseded are deleted, but their commits stay on
        refs. With ``rework``, the task's branch belongs to a pull request, so the owner gets ``swoosh/kept/ID/rework``.

        Return the branch, or None if there was nothing new to publish. Calling this twice does no harm.

        Raises:
            PushNotCompleted: the work has a likely secret or changes a CI file, or the remote refuses it. The work
                stays on this machine for ``open`` and ``push``, unless it is a submission whose content is refused.
        """
        ...

    async def push_delayed_submission(
        self, task: str, commit: str, scan: PushScanOptions, *, rework: bool
    ) -> str | None:
        """Push a submission that could not be pushed earlier.

        Return its branch, or None if the commit is on another machine.

        Raises:
            PushNotCompleted: for the same reasons as in ``publish_work_on_branch``.
        """
        ...

    @property
    def machine(self) -> str:
        """Return a description of the machine and place where this repository is, for messages to people."""
        ...

    async def read_submission_diff(self, commit: str, branch: str, rules: TaskRules) -> SubmissionDiff:
        """Return the changes of a submission. If it was made on another machine, fetch it from ``branch`` first."""
        ...

    async def recover_abandoned_workspaces(self, agents: Sequence[AgentIdentity]) -> list[str]:
        """Save, publish and delete the workspaces left behind by these agents, and by agents that no longer run.

        Return a message for each workspace that could not be deleted.
        """
        ...

    def shortage(self) -> str | None:
        """If disk space is too low to start an attempt, return a message that says so and what to do.

        Otherwise return None.
        """
        ...


class ShellAccess(Enum):
    """Says which programs an agent is allowed to run. The agent's prompt mentions no other programs."""

    ANY = auto()
    TOOLS = auto()
    """Allows the project's check, its ordinary tools, and local git commands.

    The launcher lists those commands in the agent's prompt.
    """
    CHECK = auto()
    """Allows only the project's check."""
    NONE = auto()
    UNKNOWN = auto()
    """The agent is a plain command, so SWOOSH does not know what it can run."""


DISCUSSION_FOLDER = "discussion"


@dataclass(frozen=True, slots=True)
class AgentJob:
    """The input for one run of an agent's program.

    Attributes:
        log_name: the name of the transcript. A follow-up run in the same workspace has the same name, and continues the
            transcript.
        attachments: the content of each file that the prompt refers to, by name. The files are put into the workspace's
            folder before the run.
        plan_file: the file into which the agent writes the tasks that it proposes for a goal.
        verification_file: the file into which the agent writes its verdicts on the criteria of a brief.
        is_untrusted: whether the task, the task that it follows up, or material in its prompt comes from an outsider.
        acceptance: the task's acceptance command.
        planned_files: the files that accepted plans expect, which show the ecosystem of a new project.
        discussion_files: the content of each file from the issue's discussion, by name. These are put into the
            ``DISCUSSION_FOLDER`` of the scratch folder, where no commit and no check finds them.
    """

    role: AttemptRole
    agent: AgentIdentity
    task: str
    title: str
    prompt: str
    check: str
    log_name: str
    attachments: Mapping[str, str] = field(default_factory=dict)
    is_follow_up: bool = False
    plan_file: Path | None = None
    is_untrusted: bool = False
    acceptance: str | None = None
    verification_file: Path | None = None
    planned_files: tuple[str, ...] = ()
    discussion_files: Mapping[str, bytes] = field(default_factory=dict)


class AgentExecution(Protocol):
    """Represents one run of an agent's program.

    The properties can be read at any time, even after ``run`` was cancelled.
    """

    async def run(self) -> FinishedAgentRun:
        """Run the program to its end. If this is cancelled, the program and all its processes are stopped.

        Raises:
            OSError: it could not be started.
        """
        ...

    @property
    def activity(self) -> str:
        """Return what the agent is doing now, as one line of at most 200 characters from which secrets are removed."""
        ...

    @property
    def usage(self) -> Usage:
        """Return the tokens and money that the run has used so far."""
        ...

    @property
    def transcript(self) -> Path:
        """Return the path of the transcript file, which holds the program's output."""
        ...

    @property
    def transcript_hash(self) -> str:
        """Return the hash of the transcript, ``sha256-…``, once the run is over."""
        ...

    def send_person_message(self, text: str) -> bool:
        """Send a person's message to the running program. Return False if the program cannot receive it."""
        ...

    @property
    def request(self) -> AgentInputRequest | None:
        """Return the request that the program is waiting for a person to answer, if any.

        The requests of a run have increasing numbers.
        """
        ...

    def answer(self, number: int, answer: str) -> None:
        """Send the program a person's answer to its request ``number``: the id of a choice, or text.

        An answer that comes too late is ignored.
        """
        ...


class Launcher(Protocol):
    """Starts one kind of agent."""

    @property
    def name(self) -> str:
        """Return the name of this kind of agent, such as ``claude``."""
        ...

    @property
    def can_verify(self) -> bool:
        """Return whether the agent is known to follow any prompt, so that it can verify a council's brief."""
        ...

    def resolve_shell_access(self, check: str, *, is_untrusted: bool) -> ShellAccess:
        """Return which programs the agent is allowed to run for a task."""
        ...

    def prepare_agent_run(self, job: AgentJob, workspace: Workspace) -> AgentExecution:
        """Prepare a run of the agent's program, without starting it."""
        ...
