"""Implements the work of `swoosh helper`, which merges accepted work and serves councils for a cluster's projects.

`swoosh up` does the same for its own repository. Several helpers may run at once, on the same or different machines.
One stream of events serves all projects, so a helper needs only one connection, however many projects there are.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property, partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from cluster.agents.active_statechart import StatechartTooOld, require_supported_statechart
from cluster.agents.councils.interfaces import CouncilRepository
from cluster.agents.forges import discovery
from cluster.agents.forges.discovery import ForgeConnection, GitRemote
from cluster.agents.forges.tokens import HostChosenBy, TokenFinder
from cluster.agents.interfaces import SandboxMode
from cluster.agents.issues.driver import IssueSync
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL
from cluster.agents.local.check_adoption import CheckSuggester
from cluster.agents.local.databases import prepare_for_workspaces
from cluster.agents.local.drivers import ProjectDrivers
from cluster.agents.local.helper_remedies import PLAIN_REMEDY, build_base_branch_remedy
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.tasks.source_issue import map_issues_to_briefs
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.project_repository import read_project_repository
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.settings import WorkspaceOptions
from cluster.common.derived_ids import is_project_of_issue
from cluster.git.errors import RepositoryError
from cluster.helper.brief_issues import ClosedBriefSuspender
from cluster.helper.council import CouncilService
from cluster.helper.git_content import GitContent
from cluster.helper.helper_problems import HelperProblemReporter, warn_with_remedy
from cluster.local_cluster.home import RepositoryHome, find_repository_home, open_cached_clone
from cluster.network.node_list import HELPER_USER_AGENT
from cluster.network.repositories import parse_repository_address
from cluster.runtime.clock import Clock
from cluster.runtime.together import cancel_and_wait, run_until_first_ends
from swoosh.client import Accepted, Board, Client, ClientError, Outcome, Unavailable
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import ConflictSource, Delivery, ForgeKind, MergeWarning
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem, Remedy

SERVICE_RETRY_SECONDS = 60.0
"""Sets how long the helper waits before it restarts a project's merger or council service after a failure."""
LISTING_RETRY_SECONDS = 1.0
"""Sets how long the helper waits before it asks an unavailable cluster for the list of projects again."""
ACTIVATION_POLL_SECONDS = 10.0
"""Sets how often the helper asks whether a statechart that is too old has been replaced."""
FAILURE_REMINDER_SECONDS = 3_600.0
"""Sets the interval at which the helper reports the same failure of a project's service again."""


@dataclass(frozen=True, slots=True)
class ForgeAccess:
    """Says how the helper reaches the forges of its projects.

    ``api`` is the address of the forge's API, or None for the default address.
    """

    tokens: TokenFinder
    api: str | None = None


@dataclass(frozen=True, slots=True)
class HelperSettings:
    """Holds the settings of `swoosh helper`.

    An empty ``projects`` means that all projects are served. If ``forge`` is set, the helper opens pull requests
    instead of merging.
    """

    projects: Collection[str] = ()
    check_seconds: float = CHECK_SECONDS
    sandbox: SandboxMode = SandboxMode.OFF
    forge: ForgeAccess | None = None
    excluded: Collection[str] = ()
    """Lists the projects that the helper skips because another process serves them."""
    workspaces: WorkspaceOptions = field(default_factory=WorkspaceOptions)
    restart: Remedy = PLAIN_REMEDY

    def includes_project(self, project: str) -> bool:
        """Return whether the helper serves this project."""
        return project not in self.excluded and (not self.projects or project in self.projects)


class HelperService(Enum):
    """Lists the services that the helper can run for a project.

    Each value is a prefix of transition names. The helper starts a service for a project when it sees a transition with
    that prefix.
    """

    MERGING = "TASK"
    COUNCIL = "COUNCIL"


class _SharedStreamBoard(PolicyAdoptingBoard):
    """Implements a project's board that learns of changes from the helper's single event stream for all projects.

    The board also prints a message for each task that is merged or reopened, and adds the helper's remedy to each
    warning that stops the work.
    """

    def __init__(
        self,
        client: Client,
        project: str,
        say: Callable[[str], None],
        restart: Remedy = PLAIN_REMEDY,
    ) -> None:
        super().__init__(client, project)
        self._say = say
        self._restart = restart
        self.repository: GitMergeRepository | None = None
        """Is set once the merger has opened it."""
        self._listeners: dict[asyncio.Event, tuple[str, ...]] = {}
        """What wakes each caller of ``changes``, and the steps that it ignores."""
        self.has_runners = asyncio.Event()

    def print_project_message(self, text: str) -> None:
        self._say(f"{self.project}: {text}")

    async def snapshot(self) -> FullBoardSnapshot:
        snapshot = await super().snapshot()
        if snapshot.queue.runners:  # the stream may have had a gap, and an idle runner takes no further step
            self.has_runners.set()
        return snapshot

    def wake_listeners(self, transition: str) -> None:
        if transition in ("RUNNERS_ENABLED", "RUNNER_REPORTED"):  # the second follows if the first was missed
            self.has_runners.set()
        for changed, ignored in self._listeners.items():
            if transition not in ignored:
                changed.set()

    async def changes(self, *but: str) -> AsyncIterator[None]:
        changed = asyncio.Event()
        self._listeners[changed] = but
        try:
            while True:
                yield
                await changed.wait()
                changed.clear()
        finally:
            del self._listeners[changed]

    async def warn(self, warning: MergeWarning) -> Outcome:
        problem = Problem.from_warning(warning)
        if not problem.traits.stops_all_work:
            return await super().warn(warning)
        text = warning.text
        remedy = self._restart
        if warning.code == ProblemCode.BASE_MISSING:
            text, remedy = await self.explain_missing_base()
        return await warn_with_remedy(super().warn, replace(problem, text=text), remedy)

    async def explain_missing_base(self) -> tuple[str, Remedy]:
        """Return the problem and its remedy. The drivers' own advice names an option that only `swoosh up` has."""
        with suppress(ClientError, RepositoryError, OSError):
            rules = (await self.excerpt()).board.rules
            default = self.repository and await self.repository.find_default_branch()
            if default and rules.base not in ("", default):
                return f"the repository has no branch {rules.base}", build_base_branch_remedy(self.project, default)
        return "the repository lacks the base branch", Remedy(
            "Push it from a clone that has checked it out.", "git push origin HEAD"
        )

    async def merged(
        self, task: str, commit: str, merged: str, *, check: int = 0, pull_request: int = 0, idem_key: str | None = None
    ) -> Outcome:
        outcome = await super().merged(task, commit, merged, check=check, pull_request=pull_request, idem_key=idem_key)
        return self._report_if_accepted(outcome, f"{task} is merged as {merged}")

    async def reopen(
        self,
        task: str,
        reason: str,
        *,
        failed: bool = False,
        commit: str = "",
        conflict: bool = False,
        files: Sequence[str] = (),
        fails_with: str = "",
        source: ConflictSource | None = None,
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        outcome = await super().reopen(
            task,
            reason,
            failed=failed,
            commit=commit,
            conflict=conflict,
            files=files,
            fails_with=fails_with,
            source=source,
            seen=seen,
            idem_key=idem_key,
        )
        return self._report_if_accepted(outcome, f"{task} is open again: {reason}")

    def _report_if_accepted(self, outcome: Outcome, text: str) -> Outcome:
        if isinstance(outcome, Accepted):
            self.print_project_message(text)
        return outcome


@dataclass(frozen=True)
class Helper:
    """Serves the projects of one cluster. ``list_projects`` yields the rows of ``GET /projects``."""

    client: Client
    list_projects: Callable[[Client], AsyncIterator[Mapping[str, Any]]]
    settings: HelperSettings
    clock: Clock
    say: Callable[[str], None]

    @cached_property
    def _suspender(self) -> ClosedBriefSuspender:
        return ClosedBriefSuspender(self.clock)

    async def run(self) -> None:
        """Watch the cluster's projects forever.

        Start a merger for each project once it has a task, and a council service once its council's election has begun.
        """
        boards: dict[str, dict[HelperService, _SharedStreamBoard]] = {}
        reporters: dict[str, HelperProblemReporter] = {}
        serving: list[asyncio.Future[None]] = []
        try:
            async for event in self.client.watch("*", after=RESYNC_EVENT_ID, user_agent=HELPER_USER_AGENT):
                if event.id:
                    needed = {
                        event.project: [each for each in HelperService if event.transition.startswith(each.value)]
                    }
                else:  # the stream has just begun, or has a gap
                    needed = await self._fetch_needed_services()
                for project, services in needed.items():
                    if not self.settings.includes_project(project):
                        continue
                    served = boards.setdefault(project, {})
                    for service in services:
                        if service not in served:
                            served[service] = _SharedStreamBoard(self.client, project, self.say, self.settings.restart)
                            if project not in reporters:
                                reporters[project] = HelperProblemReporter(
                                    Board(self.client, project), self.clock, self.settings.restart
                                )
                            serving.append(
                                asyncio.ensure_future(self._serve(served[service], service, reporters[project]))
                            )
                    for board in served.values():
                        board.wake_listeners(event.transition)
        finally:
            await cancel_and_wait(serving)
            await self._suspender.close()

    async def report_failed_start(self, error: str) -> None:
        """Record on the boards of the projects that it would serve why the helper cannot start."""
        async for row in self.list_projects(self.client):
            if self.settings.includes_project(row["project"]) and _list_needed_services(row["phases"]):
                board = Board(self.client, row["project"])
                if await _has_remote_repository(board) and not await self._is_left_to_runners(board):
                    await HelperProblemReporter(board, self.clock, self.settings.restart).report(None, error)

    async def _fetch_needed_services(self) -> dict[str, list[HelperService]]:
        """Fetch the services that each project needs. Retry until the cluster responds.

        Also wait for the activation of a supported statechart. Exiting would fail the deployment that precedes it.
        """
        has_asked_for_activation = False
        while True:
            try:
                await require_supported_statechart(self.client)
                return {
                    row["project"]: _list_needed_services(row["phases"])
                    async for row in self.list_projects(self.client)
                }
            except StatechartTooOld as error:
                if not has_asked_for_activation:
                    self.say(str(error))
                has_asked_for_activation = True
                await self.clock.sleep(ACTIVATION_POLL_SECONDS)
            except Unavailable as error:
                self.say(str(error))
                await self.clock.sleep(max(LISTING_RETRY_SECONDS, error.retry_after))

    async def _serve(self, board: _SharedStreamBoard, service: HelperService, reporter: HelperProblemReporter) -> None:
        """Run a service until the project is given to runners, unless the helper's options name that project."""
        handover = () if board.project in self.settings.projects else (board.has_runners.wait(),)
        run = partial(self._keep_service_running, board, service, reporter)
        await run_until_first_ends(self._suspender.run_service(board.project, run), *handover)

    async def _is_left_to_runners(self, board: Board) -> bool:
        return board.project not in self.settings.projects and bool((await board.excerpt()).queue.runners)

    async def _keep_service_running(
        self, board: _SharedStreamBoard, service: HelperService, reporter: HelperProblemReporter
    ) -> None:
        last_problem = ""
        remind_at = 0.0
        while True:
            try:
                if await self._is_left_to_runners(board):
                    return
                if service is HelperService.MERGING:
                    drivers = await self._prepare_drivers(board, await self._open_merger_repository(board))
                    await run_until_first_ends(
                        drivers.run(), reporter.watch_running_service(service, drivers.list_notices)
                    )
                else:
                    await self._serve_council(board, reporter)
            except Exception as error:  # whatever it is, the project is served again
                problem = str(error) or repr(error)
                if problem != last_problem or self.clock.monotonic() >= remind_at:
                    last_problem = problem
                    remind_at = self.clock.monotonic() + FAILURE_REMINDER_SECONDS
                    board.print_project_message(problem)
                if isinstance(error, discovery.BaseBranchMissing):
                    await reporter.report(service, *await board.explain_missing_base())
                elif not isinstance(error, Unavailable) and await _has_remote_repository(board):
                    await reporter.report(service, problem)
                await self.clock.sleep(SERVICE_RETRY_SECONDS)

    async def _serve_council(self, board: _SharedStreamBoard, reporter: HelperProblemReporter) -> None:
        home = await _open_project_repository(self.client, board.project)
        council = CouncilService(
            self.client,
            board,
            home.folder / "content",
            self.clock,
            board.print_project_message,
            partial(self._open_project_content, board, home),
            partial(self._open_brief_issue, board, home),
        )
        await run_until_first_ends(
            council.run(), reporter.watch_running_service(HelperService.COUNCIL, council.list_notices)
        )

    async def _open_merger_repository(self, board: _SharedStreamBoard) -> RepositoryHome:
        """Return the repository in which the project's merger works.

        Only one merger at a time works in a clone. So a project that opens pull requests for a design brief gets a
        clone of its own, and does not wait for the other projects of its repository.
        """
        has_own_clone = self.settings.forge is not None and await _is_project_made_for_brief(board)
        return await _open_project_repository(self.client, board.project, owner=board.project if has_own_clone else "")

    async def _open_project_content(self, board: _SharedStreamBoard, home: RepositoryHome) -> CouncilRepository:
        """Open the project's repository, so that a council that works on the task board can read its files.

        Connect to the forge first, if one is configured, because git may need the forge's token to read the repository.
        """
        if access := self.settings.forge:
            await self._connect_to_project_forge(board, home, access)
        await prepare_for_workspaces(home, self.settings.workspaces, self.clock, board.print_project_message, None)
        return GitContent(
            WorkspaceFactory(home, self.clock, self.settings.sandbox),
            self.settings.check_seconds,
            board.print_project_message,
        )

    async def _open_brief_issue(self, board: _SharedStreamBoard, home: RepositoryHome) -> IssueSync | None:
        """Return the driver for the issue from which the project was made, if this helper follows issues."""
        access = self.settings.forge
        if not access or not await _is_project_made_for_brief(board):
            return None
        connection = await self._connect_to_project_forge(board, home, access)
        if (number := await _find_brief_issue_number(board, connection)) is None:
            return None
        forge = connection.forge
        say = board.print_project_message
        sync = IssueSync(board, forge, self.clock, say, may_judge=False, only_brief=number)
        known = (await read_project_repository(board)).identity
        repository = f"{connection.address.api} {known.id}" if known else connection.address.url
        self._suspender.watch(board, sync, forge, repository, number)
        return sync

    async def _prepare_drivers(self, board: _SharedStreamBoard, home: RepositoryHome) -> ProjectDrivers:
        """Check the access to the project's forge, if the helper uses one, and return the project's drivers."""
        await prepare_for_workspaces(home, self.settings.workspaces, self.clock, board.print_project_message, None)
        access = self.settings.forge
        repository = GitMergeRepository(home, self.clock, self.settings.sandbox)
        board.repository = repository
        assemble = partial(
            ProjectDrivers,
            board,
            repository,
            self.clock,
            board.print_project_message,
            check_seconds=self.settings.check_seconds,
            check_finder=CheckSuggester(board.project, WorkspaceFactory(home, self.clock, self.settings.sandbox)),
        )
        if access is None:
            board.print_project_message(f"merges in {home.top}")
            return assemble()
        connection = await self._connect_to_project_forge(board, home, access)
        forge = connection.forge
        delivery = Delivery(forge.kind.value, stacks=True)
        follows_issues = not await _is_project_made_for_brief(board)
        found = await discovery.verify_token_permissions(connection)
        await discovery.check_push_access(connection, (await board.read()).rules.base, self.clock)
        if follows_issues:
            await discovery.ensure_task_label(connection, found)
        board.print_project_message(f"opens pull requests at {connection.address.url}, and checks them in {home.top}")
        return assemble(forge=forge, delivery=delivery, follows_issues=follows_issues, may_judge=False)

    async def _connect_to_project_forge(
        self, board: _SharedStreamBoard, home: RepositoryHome, access: ForgeAccess
    ) -> ForgeConnection:
        remote = GitRemote(home.git_folder, home.remote or "origin")
        named_by = HostChosenBy.USER if access.api or self.settings.projects else HostChosenBy.PROJECT
        connection = await discovery.connect_to_forge(remote, None, access.api, access.tokens, named_by, self.clock)
        connection.tracker.follow(board, board.print_project_message)
        return connection


def _list_needed_services(phases: Mapping[str, str]) -> list[HelperService]:
    has_council = phases.get("Council", "PLAN_ROLES") != "PLAN_ROLES"
    services = []
    if "Tasks" in phases:
        services.append(HelperService.MERGING)
    if has_council:
        services.append(HelperService.COUNCIL)
    return services


async def _has_remote_repository(board: Board) -> bool:
    """Return whether any helper could serve the project, which a repository on somebody's own disk rules out."""
    with suppress(ClientError):
        state = await board.client.state(board.project, projection=["Meta"])
        named = state.projection["Meta"]["Repository"] if state else ""
        return ":" in named and not named.startswith("file:")
    return False


async def _is_project_made_for_brief(board: _SharedStreamBoard) -> bool:
    """Return whether the project was created to carry out a single Design Brief.

    If so, the other issues in its repository must not become its tasks.
    """
    state = await board.client.state(board.project, projection=["Meta", "Council"])
    return bool(state and state.projection["Meta"].get("Formation") and state.projection["Council"].get("Board"))


async def _find_brief_issue_number(board: _SharedStreamBoard, connection: ForgeConnection) -> int | None:
    """Return the number of the issue whose webhook has created the project, or None if a request has created it."""
    tasks = (await board.read()).tasks
    for number, name in map_issues_to_briefs(tasks).items():
        if not tasks[name].removed:
            return number
    if tasks or connection.forge.kind is not ForgeKind.GITEA:
        return None
    labelled = await connection.forge.list_labelled_issues(BRIEF_ISSUE_LABEL)  # a long id has lost its number
    numbers = (*map(int, re.findall(r"\d+", board.project)), *(each.number for each in labelled))
    first, known = await read_project_repository(board)
    is_own = partial(is_project_of_issue, board.project, first, known.id if known else None)
    return next(filter(is_own, numbers), None)


async def _open_project_repository(client: Client, project: str, *, owner: str = "") -> RepositoryHome:
    """Return the project's repository if it is on this machine, and otherwise a cached clone of the repository.

    Each ``owner`` has a separate clone.

    Raises:
        GitError: The repository cannot be reached.
        ValueError: The project names no usable repository.
    """
    repository = await read_project_repository(Board(client, project))
    if not repository.first:
        raise ValueError("the project names no repository, so the helper neither merges its work nor ingests content")
    address, current = map(parse_repository_address, (repository.first, repository.current))
    owner += f" {repository.identity.id}" if repository.identity else ""  # another repository may take the address
    parts = urlsplit(address)
    return (
        await find_repository_home(Path(unquote(parts.path)))
        if parts.scheme == "file"
        else await open_cached_clone(address, owner=owner, moved_to=current)
    )
