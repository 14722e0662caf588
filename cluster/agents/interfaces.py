"""What the drivers need from a repository and from an agent's program.

``cluster.agents.workspace`` implements the repository with git, and ``cluster.agents.runner.launcher`` runs real
programs. The simulation has a fake of each. One contract suite runs against both repositories.

An attempt goes through these calls, for `swoosh agent` and MCP alike:

    workspace = await repository.open(...)       a private repository, with the earlier work on the task
    saved = await workspace.save()               all that is in it, on a ref of the user's repository
    result = await repository.gate(...)          the submission, or why there is none
    await checker.run(...)                       the check and the acceptance command, before any review
    await repository.publish(...)                the branches that people and other machines see
    await workspace.remove()
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import Protocol

from cluster.agents.policy.runs import Run
from cluster.agents.policy.submissions.findings import Evidence
from cluster.agents.policy.submissions.gate_rules import FileChange
from cluster.agents.policy.submissions.pushes import ALL_PATHS, Scan
from cluster.agents.policy.tasks.unmerged_dependencies import Delivered
from swoosh.state import AgentRequest, AttemptRole, TaskRules, Usage


class RepositoryError(Exception):
    """The repository or a workspace cannot do what was asked. The text says why, and what to do."""


class RemoteAway(RepositoryError):
    """The remote that machines share did not answer. The same call may be made again."""


class SetupFailed(RepositoryError):
    """The setup command failed. The text has its last lines."""


class SetupInterrupted(SetupFailed):
    """A package manager was killed, did not end, or had no network. That says nothing about the work."""


class MergeMissing(RepositoryError):
    """The base branch lacks the merge of a task that another one comes after. Only a person can change that."""


class DependenciesUnfit(RepositoryError):
    """A task cannot begin on the unmerged work that it depends on. It can after a merge."""


class SandboxMode(StrEnum):
    """What a command in a workspace can reach; docs/reference/sandbox.md has the table."""

    OFF = "off"
    PROTECT = "protect"
    STRICT = "strict"


@dataclass(frozen=True, slots=True)
class Identity:
    """An agent.

    Attributes:
        name: its name on this machine, for folders and locks.
        public_name: its name on the board and in commits. It is longer if another machine had ``name`` first.
        key_file: the key with which `swoosh` signs inside its workspaces. Without one, `swoosh` cannot sign there.
        lock: the open file that reserves ``name``. Its programs inherit it, so that nobody recovers a workspace in
            which one of them still runs.
        kind: the name of its program, such as ``claude``, for the record of its attempts.
    """

    name: str
    public_name: str
    key_file: Path | None = None
    lock: int | None = None
    kind: str | None = None


@dataclass(frozen=True, slots=True)
class Resumed:
    """The earlier work on a task that a workspace began with. It lies there as uncommitted changes on top of the base.

    Attributes:
        commit: the snapshot or submission that it was taken from.
        conflicts: files in which it conflicts with the base. They have conflict markers; where git cannot write any,
            the other version lies beside the file as ``FILE.other-version``, which is listed too.
        others: branches with further work on the task, which the workspace does not contain.
        pushed: the newest commit of the task's pull request, if people have pushed there. The work includes it.
        ignored: source files that the work lacks, because git ignored them when it was saved.
    """

    commit: str
    conflicts: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    pushed: str | None = None
    ignored: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ForgeHistory:
    """What an attempt must respect if a forge merges the work on its task.

    Attributes:
        delivered: the commit that was last delivered to the task's pull request, unless that is merged.
        bases: the commits on which earlier attempts began. What the base branch lacks of them is left out.
        merges: the commit in which each task was merged that this one comes after.
        dependencies: the unmerged work on top of which it begins.
    """

    delivered: str | None = None
    bases: tuple[str, ...] = ()
    merges: Mapping[str, str] = field(default_factory=dict)
    dependencies: tuple[Delivered, ...] = ()


@dataclass(frozen=True, slots=True)
class Saved:
    """What was in a workspace. All these commits are on refs of the user's repository.

    Attributes:
        base: the commit on which the work began.
        head: the newest commit that the agent made itself and has checked out; ``base`` if it made none.
        snapshot: a commit with all files as they lay there, ignored ones aside. It contains ``head`` and the resumed
            work. If nothing has ``changed``, it is the resumed commit, or else ``base``.
        tree: those files as a tree. It differs from that of ``snapshot`` only if resumed work was left unchanged.
        changed: the files or commits differ from what the workspace began with.
        strays: commits of the agent that ``snapshot`` does not contain: on another branch, in its stash, or left by a
            checkout.
        problems: why this cannot be submitted as it is, such as an unfinished rebase. Each says how to mend it.
        rewritten: the agent has written files of the resumed work again, perhaps with the same content. A script that
            repeats an interrupted attempt does that.
        ignored: new source files that are not saved, because git ignores them. Generated ones are left out.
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
    """A commit that has passed the gate. It is on a ref of the user's repository, and has no snapshot as an ancestor.

    ``size`` says in words how much it changes. ``holds`` says why only a person may approve it, and ``remarks`` what
    its reviewer should look at: at most 16 cleaned sentences each. ``files`` are those that it changes. It gets its
    ``evidence`` after the gate. ``change`` is the id of its difference to the commit ``base``.
    """

    commit: str
    size: str
    holds: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    files: tuple[FileChange, ...] = field(default=(), compare=False, repr=False)
    base: str = ""
    change: str = ""
    evidence: Evidence = field(default_factory=Evidence, kw_only=True)


NO_CHANGE = Submission(commit="", size="no change was needed")


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why the gate lets nothing through. Each reason names the files, and says how the next attempt can mend it."""

    reasons: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Change:
    """A submission as its reviewer sees it, compared with the commit ``since`` at which it left the target.

    ``diff`` is cut off after a few megabytes. ``authors`` are the public names of the agents that made its commits.
    """

    since: str
    files: tuple[str, ...]
    diff: str
    authors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Command:
    """A command that is ready to start: sandbox included, and with its whole environment."""

    words: tuple[str, ...]
    folder: Path
    environment: Mapping[str, str]


class Workspace(Protocol):
    """The folder and private repository of one attempt."""

    @property
    def folder(self) -> Path:
        """Where the files are."""
        ...

    @property
    def base(self) -> str:
        """The commit that was checked out at the start."""
        ...

    @property
    def resumed(self) -> Resumed | None:
        """The earlier work that it began with, if there was any."""
        ...

    @property
    def scratch(self) -> Path:
        """A folder for files such as the prompt. Commands can read and write it, and it is never saved."""
        ...

    @property
    def caches(self) -> Sequence[Path]:
        """The folders outside of it that the project's tools write to."""
        ...

    @property
    def offline_variables(self) -> Mapping[str, str]:
        """The environment variables with which those tools work without a network."""
        ...

    @property
    def replaced_settings(self) -> Sequence[str]:
        """The settings of coding agents that are here as the user has them, and not as the work has."""
        ...

    def command(self, words: Sequence[str], *, writable: Sequence[Path] = (), hidden: Sequence[Path] = ()) -> Command:
        """How to run a program here. Its sandbox also lets it write the paths ``writable``, and hides ``hidden``."""
        ...

    def read(self, name: str, bytes_max: int) -> bytes | None:
        """The beginning of a file at its top. None unless that is an ordinary file: a link could lead anywhere."""
        ...

    def unlink(self, name: str) -> None:
        """Delete a file or a link at its top, if there is one."""
        ...

    async def save(self) -> Saved:
        """Put everything on refs of the user's repository. No remote is needed, and the workspace is only read, so a
        program may still be at work there. The same content gives the same result.

        Raises:
            RepositoryError: it could not be saved. Do not remove the workspace then.
        """
        ...

    def note_submission(self, saved: Saved, commit: str) -> None:
        """Note that the submission ``commit`` was made of what was saved here, and published.

        If the files change after that, their snapshot contains the submission. The next attempt so takes it for the
        newer work, on whatever branch it is.
        """
        ...

    async def update_dependencies(self, saved: Saved, rules: TaskRules) -> bool:
        """If the saved work changes dependencies, update its lock files and packages. It must then be saved again.

        Raises:
            SetupFailed: a lock file cannot be updated.
        """
        ...

    async def remove(self) -> None:
        """Delete the workspace.

        Raises:
            RepositoryError: part of it is left. ``Repository.recover`` tries again.
        """
        ...


class Repository(Protocol):
    """The user's repository, with the remote that machines share if there is one.

    Every method may raise ``RepositoryError``, and those that read or move branches ``RemoteAway``. A call that fails
    or is cancelled leaves no half-made workspace.
    """

    async def open(
        self,
        agent: Identity,
        task: str,
        number: int,
        rules: TaskRules,
        discarded: Sequence[str] = (),
        history: ForgeHistory | None = None,
        bases: Sequence[str] = (),
    ) -> Workspace:
        """A workspace for attempt ``number`` at a task, on the newest commit of the target, after the setup command.
        If a forge merges, the base branch takes the place of the target.

        It resumes the earlier work on the task. That includes what other workspaces of this machine still hold, since
        their agents may be frozen and not know that they have lost the task.

        Nothing comes back that only the target's ``discarded`` tips contain, and nothing that is left over from before
        a merge of the task. Of work that began on one of the ``bases``, only its own change does.

        Raises:
            MergeMissing: the base branch lacks one of the merges in ``history``.
            SetupFailed: the setup command failed.
        """
        ...

    async def open_review(self, agent: Identity, task: str, commit: str | None, rules: TaskRules) -> Workspace:
        """A workspace with the files of ``commit``, or else of the target, after the setup command. It is never saved.

        Raises:
            SetupFailed: the setup command failed.
        """
        ...

    async def adopt(self, revision: str, rules: TaskRules) -> Saved:
        """A commit that an agent made in the user's repository instead of its workspace, as if it had been saved."""
        ...

    async def gate(
        self,
        agent: Identity,
        task: str,
        saved: Saved,
        title: str,
        rules: TaskRules,
        pushed: str | None = None,
        body: str = "",
    ) -> Submission | Refusal:
        """Inspect saved work, and make the submission. A commit that this makes has ``title`` and ``body``.

        The submission goes on top of the commit that people have ``pushed``, if the workspace began with one.
        """
        ...

    async def publish(
        self,
        task: str,
        saved: Saved,
        submission: Submission | None,
        *,
        owner: bool,
        rework: bool = False,
        protected: Sequence[str] = ALL_PATHS,
    ) -> str | None:
        """Put the submission, or else the snapshot, on a branch, and the strays on branches of their own.

        The ``owner`` of the task gets ``swoosh/tasks/ID``; anybody else gets ``swoosh/kept/ID/COMMIT``. Work that was
        on the task's branch and that ``saved`` does not contain is first moved to such a branch, too. Kept branches
        that a submission has superseded are deleted; their commits stay on refs. Returns the branch, or None if there
        was nothing new to publish. Calling it twice does no harm.

        With ``rework``, the task's branch is that of a pull request, and the owner gets ``swoosh/kept/ID/rework``.

        Raises:
            NotPushed: the work has a likely secret or changes a ``protected`` CI file, or the remote refuses it. It is
                kept on this machine for ``open`` and ``push``, unless it is a submission whose content is refused.
        """
        ...

    async def push(self, task: str, commit: str, scan: Scan, *, rework: bool) -> str | None:
        """Publish a submission that has waited for its push. Returns its branch, or None if another machine has it.

        Raises:
            NotPushed: as for ``publish``.
        """
        ...

    @property
    def machine(self) -> str:
        """Tells a person where this repository is."""
        ...

    async def change(self, commit: str, branch: str, rules: TaskRules) -> Change:
        """What a submission changes. If it was made on another machine, it is fetched from its ``branch``."""
        ...

    async def recover(self, agents: Sequence[Identity]) -> list[str]:
        """Save, publish and delete the workspaces that these agents, and any that no longer run, have left behind.

        Returns a sentence for each workspace that has to stay.
        """
        ...

    def shortage(self) -> str | None:
        """Why no attempt should start now, if disk space is low, and what to do about it."""
        ...


class Shell(Enum):
    """Which programs an agent can run. Its prompt promises no more than that."""

    ANY = auto()
    TOOLS = auto()
    """The project's check and ordinary tools, and local git commands. The launcher adds the list to the prompt."""
    CHECK = auto()
    """Only the project's check."""
    NONE = auto()
    UNKNOWN = auto()
    """A plain command: SWOOSH cannot tell."""


@dataclass(frozen=True, slots=True)
class Job:
    """What an agent's program is started for.

    ``log_name`` names its transcript. ``attachments`` are files that the prompt refers to, by name and content. They
    are put into the workspace's folder first. A follow-up in the same workspace has the same ``log_name``, and
    continues the transcript. For a goal, the agent writes its proposal into ``plan_file``. A stranger's task, or a
    follow-up of one, ``is_untrusted``. ``acceptance`` is the task's acceptance command.
    """

    role: AttemptRole
    agent: Identity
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


class Execution(Protocol):
    """One run of an agent's program. The properties can be read at any time, also after ``run`` was cancelled."""

    async def run(self) -> Run:
        """Run the program to its end. If this is cancelled, the program and all its processes are stopped.

        Raises:
            OSError: it could not be started.
        """
        ...

    @property
    def activity(self) -> str:
        """What the agent is doing now, in one cleaned line of at most 200 characters."""
        ...

    @property
    def usage(self) -> Usage:
        """What it has used so far."""
        ...

    @property
    def transcript(self) -> Path:
        """The file with its output."""
        ...

    @property
    def transcript_hash(self) -> str:
        """The hash of that file, ``sha256-…``, once the run is over."""
        ...

    def tell(self, text: str) -> bool:
        """Pass a person's message to the running program. False if it takes none, or none any more."""
        ...

    @property
    def request(self) -> AgentRequest | None:
        """What the program waits for a person to answer, if anything. Each request of a run has a higher number."""
        ...

    def answer(self, number: int, answer: str) -> None:
        """Pass on the answer to a request: the id of a choice, or text. One that comes too late is ignored."""
        ...


class Launcher(Protocol):
    """Starts one kind of agent."""

    @property
    def name(self) -> str:
        """What its agents are called, such as ``claude``."""
        ...

    def shell(self, check: str, *, is_untrusted: bool) -> Shell:
        """Which programs the agent can run for a task."""
        ...

    def prepare(self, job: Job, workspace: Workspace) -> Execution:
        """A run that has not started yet."""
        ...
