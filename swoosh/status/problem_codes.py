"""Lists every kind of problem in one table, with its heading and its grace period.

A new kind takes one row of ``ProblemCode``, and the line that raises its ``Problem``. Codes are stored, and codes and
labels identify the notifications and comments that were sent. So never change either of them in a released row.
"""

from enum import StrEnum
from typing import NamedTuple, Self

GRACE_PERIOD_MS = 60_000
"""A shorter problem may be just a brief outage of a server, after which drivers go on by themselves."""


class Heading(NamedTuple):
    """Says how a problem appears under "Needs you"."""

    label: str
    title: str
    icon: str = "alert"


class Traits(NamedTuple):
    """Says where and when a kind of problem is shown.

    Attributes:
        heading: With one, the problem needs a person. It appears on the page, in `swoosh tasks`, in notifications and
            on the issues that wait. Without one, it is a warning in the run's report.
        grace_ms: The problem needs nobody until it has lasted this long.
        stops_all_work: The whole project waits, so `swoosh explain` and `swoosh projects` show the problem too.
        is_notice: The problem is not recorded on the board, so other machines and the issues do not show it.
        is_event: The problem is a single event rather than a lasting condition, and is never cleared.
        hides_merge_prompt: The user is not asked to merge a pull request that has this problem.
        task_reason: No agent runs for a task that has this problem. The task shows this cause and remedy.
    """

    heading: Heading | None = None
    grace_ms: int = 0
    stops_all_work: bool = False
    is_notice: bool = False
    is_event: bool = False
    hides_merge_prompt: bool = False
    task_reason: str | None = None


_ONLY_A_WARNING = Traits()


class ProblemCode(StrEnum):
    """Names a kind of problem. Each row has the stored code, and its ``Traits`` unless it is only a warning."""

    traits: Traits

    def __new__(cls, code: str, traits: Traits = _ONLY_A_WARNING) -> Self:
        member = str.__new__(cls, code)
        member._value_ = code
        member.traits = traits
        return member

    @property
    def task_reason(self) -> str:
        """Return why no agent runs for a task that has this problem."""
        assert self.traits.task_reason is not None, "only the problems of an issue stop a task"
        return self.traits.task_reason

    # These are derived from the notes on a task (issue_stops.py), which store the first two codes. They have no
    # heading, since a person has wanted the stop, or a stranger has opened the issue.
    ISSUE_CLOSED = "closed", Traits(task_reason="its issue was closed; reopen it to continue")
    ISSUE_STOPPED = "stopped", Traits(task_reason="stopped at the forge; comment `/swoosh retry` there to continue")
    ISSUE_UNCHECKED = (
        "unchecked",
        Traits(task_reason="the forge has not confirmed that a collaborator has written or labelled its issue"),
    )

    # Mergers, councils and the helper record these on the board, as warnings or as the cause of a task's delay.
    COMMITS_LEFT_OUT = "commits", Traits(Heading("Your commits", "Your newest commits are left out", "commit"))
    """The user's newest commits are left out of the target branch, because they conflict with it or fail the check."""
    BASE_MISSING = (
        "base_missing",
        Traits(Heading("Your branch", "Your branch is missing", "commit"), stops_all_work=True),
    )
    BASE_REWRITTEN = "base_rewritten", Traits(Heading("Your branch", "The target still has your old history", "commit"))
    """The target branch has commits that the user has amended or dropped on their own branch, and the target cannot
    be rebuilt yet.
    """
    WORK_IN_DOUBT = "work_in_doubt", Traits(Heading("Your branch", "Decide about merged work", "commit"))
    """It is unclear whether the user wants to keep some work that was merged into the target branch."""
    OLD_HISTORY = "old_history", Traits(is_event=True)
    """SWOOSH's git refs still hold commits that the user has removed from their branch."""
    TARGET_CHECKED_OUT = "target_checked_out", Traits(Heading("Target", "The target is checked out", "merge"))
    TARGET_DIVERGED = "target_diverged", Traits(Heading("Target", "The target has lost merged work", "merge"))
    """The target branch no longer contains the commit that the log records for it, and cannot be restored."""
    TARGET_AHEAD = "target_ahead", Traits(Heading("Target", "The forge lacks work that is on the target", "merge"))
    """The project has switched to pull requests, and the forge's base branch lacks work that is on the target
    branch.
    """
    TARGET_BEHIND = "target_behind"
    """The git remote refuses to update the target branch to the forge's base branch."""
    TARGET_BROKEN = "target_broken"
    """The target branch fails the check on its own, without any submission merged into it."""
    FILES_REWRITTEN = "files_rewritten"
    """The setup command or the check changes tracked files.

    So the files that pass the check are not the files that are merged.
    """
    TESTS_UNUSED = "tests_unused"
    """The merged work has tests, but the project has no check."""
    WORK_LOST = "work_lost", Traits(is_event=True)
    """The target branch was deleted while it had work that the base branch lacks."""
    WORK_RESTORED = "work_restored", Traits(is_event=True)
    MERGED_UNAPPROVED = "merged_unapproved", Traits(is_event=True)
    """Git has merged work that lacks an approval. From statechart 10 on, the task records this instead."""
    KEYS_UNCERTIFIED = "keys_uncertified", Traits(is_event=True)
    REPOSITORY_ERROR = (
        "repository_error",
        Traits(Heading("Repository", "The merger cannot use the repository"), GRACE_PERIOD_MS, stops_all_work=True),
    )
    CLUSTER_ERROR = "cluster_error"
    PROJECT_HELD = "project_held"
    """The project accepts no transitions, for example because it is paused."""
    OTHER_MERGER = "other_merger"
    """Another merger has reserved the repository."""
    SUBMISSION_ERROR = "submission_error"
    """One submission cannot be fetched, merged, checked or delivered."""
    CANNOT_DELIVER = "cannot_deliver"
    """The project wants pull requests, and the merger is not set up to open them."""
    FORGE_UNAVAILABLE = (
        "forge_unavailable",
        Traits(Heading("Forge", "Pull requests are not followed"), GRACE_PERIOD_MS, stops_all_work=True),
    )
    FORGE_RIGHTS = "forge_rights", Traits(is_event=True)
    """The forge's access token lacks the rights to read or answer all feedback on pull requests."""
    PULL_REQUEST_ERROR = (
        "pull_request_error",
        Traits(Heading("Forge", "A pull request is not followed"), GRACE_PERIOD_MS),
    )
    """An error keeps SWOOSH from tracking one pull request."""
    PULL_REQUEST_BLOCKED = (
        "pull_request_blocked",
        Traits(Heading("Pull request", "More pull requests are blocked", "merge")),
    )
    """A check at the forge was stopped or waits for approval, or the forge's merge queue has removed the request."""
    BASE_CHECK_FAILS = "base_check_fails", Traits(Heading("Forge", "A check fails on the base branch", "merge"))
    """A check that fails for pull requests fails on the base branch too."""
    RULES_UNREAD = "rules_unread", Traits(is_event=True)
    """The forge's access token lacks the rights to read all protection rules of the base branch."""
    NOT_REBUILT = "not_rebuilt", Traits(Heading("Forge", "A pull request is not rebuilt"), GRACE_PERIOD_MS)
    """A pull request is outdated, and an error keeps it from being rebuilt."""
    REBUILD_REFUSED = (
        "rebuild_refused",
        Traits(Heading("Push pending", "A pull request is not rebuilt", "lock"), hides_merge_prompt=True),
    )
    """A pull request is outdated, and the remote refuses the push that would update it, for example because force
    pushes are banned.
    """
    DEPENDENCY_UNMERGED = "dependency_unmerged"
    """A task's work does not fit onto the base branch, because another task is not merged yet."""
    CHANGE_MISSING = "change_missing", Traits(is_event=True)
    """The forge has merged a pull request, but the base branch lacks its change.

    From statechart 6 on, a transition records this case instead.
    """
    REWORK_UNMERGED = "rework_unmerged", Traits(is_event=True)
    """A pull request was merged while its task was being reworked."""
    CONTENT_UNAVAILABLE = (
        "content_unavailable",
        Traits(Heading("Repository", "The council cannot use the repository"), GRACE_PERIOD_MS, stops_all_work=True),
    )
    """A council's driver cannot read the repository."""
    BRIEF_UNUSABLE = "brief_unusable", Traits(Heading("Brief", "The brief has no usable task"))
    """No task can be derived from the Design Brief with which a council was requested."""
    STEP_REFUSED = "step_refused", Traits(Heading("Council", "The council cannot go on"))
    """The cluster keeps refusing the next step of a council."""
    HELPER_FAILED = (
        "helper_failed",
        Traits(Heading("Helper", "The helper cannot serve the project"), stops_all_work=True),
    )
    """`swoosh helper` cannot serve the project, for example because the forge refuses its token."""

    # These are notices, which `swoosh up` keeps with the record of its run.
    PLAN_FILE = "plan_file", Traits(Heading("Plan file", "The board does not follow the plan"), is_notice=True)
    REMOTE = "remote", Traits(Heading("Remote", "The remote cannot be used"), GRACE_PERIOD_MS, is_notice=True)
    ISSUES = "issues", Traits(Heading("Issues", "Issues are not followed"), GRACE_PERIOD_MS, is_notice=True)
    MACHINE = "machine", Traits(Heading("This machine", "This machine lacks resources"), is_notice=True)
    SHARED_DATABASE = "shared_database", Traits(Heading("Database", "Agents would share a database"), is_notice=True)
    """A service runs nothing, since the user has not agreed to a database that all workspaces would use."""
    NOTIFICATIONS = "notifications", Traits(is_notice=True)
    """A notification was not sent."""
    UNCOMMITTED = "uncommitted", Traits(is_notice=True)
    """Tasks refer to uncommitted files, which agents do not see."""
    TEARDOWN = "teardown", Traits(is_notice=True)
    """The teardown command has failed for some workspaces."""
    INTERFERENCE = "interference", Traits(is_notice=True)
    """A check has passed only while no agent was running."""

    # A runner reports these, and a lasting ISSUES, with its lease. All of them get ``build_runner_heading``.
    RUNNER_FORGE = "forge"
    RUNNER_THROTTLED = "throttled"
    RUNNER_DISK = "disk"
    RUNNER_TOOLS = "tools"
    RUNNER_LOGIN = "login"
    RUNNER_AGENTS = "agents"
    RUNNER_ENDED = "ended"

    # These are derived from the runners' leases.
    NO_RUNNER = "no_runner", Traits(Heading("Runner", "No runner has started"))
    RUNNERS_GONE = "gone", Traits(Heading("Runner", "All runners are gone"))


def get_traits(code: str) -> Traits:
    """Return the traits of a code. An unknown code, such as one of a later release, is only a warning."""
    try:
        return ProblemCode(code).traits
    except ValueError:
        return _ONLY_A_WARNING


def build_runner_heading(runner: str) -> Heading:
    """Return the heading of whatever a runner reports, also under a code that this release does not know."""
    return Heading("Runner", f"The runner {runner} has a problem")
