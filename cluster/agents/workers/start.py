"""Starts the agents of one process in a repository for which `swoosh up` runs, and stops them."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from cluster.agents import names
from cluster.agents.active_statechart import require_supported_statechart
from cluster.agents.agent_keys import register_agent
from cluster.agents.councils.seats import CouncilSeatKeeper, LocalCouncilMember
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.evidence.examiner import SubmissionExaminer
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.interfaces import AgentIdentity, SandboxMode
from cluster.agents.names import ReservedName
from cluster.agents.policy.rules import compute_reviewer_count
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.workers.discussion import ForgeLookup, find_no_forge
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.agents.workers.memory import MemoryTracker
from cluster.agents.workers.pool import LocalAgentPool, PoolAgent, PoolOptions, SharedPoolState
from cluster.agents.workers.presence import keep_agents_announced
from cluster.agents.workers.pusher import SubmissionPusher
from cluster.agents.workers.reviewer import Reviewer
from cluster.agents.workers.run_budget import RunBudget
from cluster.agents.workers.status import AgentStatus
from cluster.agents.workers.worker import Worker
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.teardown import Teardowns
from cluster.identities import read_identities
from cluster.local_cluster.connecting import open_repository_client
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import SystemClock
from cluster.runtime.file_locks import try_lock_file
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import cancel_and_wait, run_until_first_ends_then_cancel_in_order
from swoosh.client import Board, Client, ClientError, Policy, Unavailable
from swoosh.state import AttemptRole

CONNECT_TIMEOUT_SECONDS = 5.0
PRESENCE_VALIDITY_MS = 180_000


@dataclass(frozen=True, slots=True)
class AgentTeam:
    """Describes ``count`` agents with the same command and role.

    Without a ``name``, the agents are named after the command.

    If the project has a council, the workers of a team together form one council member, which also reviews. That
    member takes the council role ``seat``, or any role if ``seat`` is None. With ``uses_home_key``, the member signs
    with the repository's own key, and no new key is registered.
    """

    launcher: AgentProcessLauncher
    role: AttemptRole
    count: int
    name: str | None = None
    seat: str | None = None
    uses_home_key: bool = False
    waits_for_absent_member: bool = True


async def run_agents(
    home: RepositoryHome,
    teams: Sequence[AgentTeam],
    options: PoolOptions,
    sandbox: SandboxMode,
    say: Callable[[str], None],
    observe: Callable[[AgentStatus], None] | None = None,
    budget: RunBudget | None = None,
    find_forge: ForgeLookup = find_no_forge,
) -> bool:
    """Run the agents of ``teams`` until they end.

    Return True if all of them ended as the user asked, and False if any had to stop early.

    If this call is cancelled, the agents save their work and give their tasks back, for which they need the cluster.
    ``budget`` replaces ``options.run_budget``, so that a process can share one budget among several repositories.
    ``find_forge`` gives the client with which the discussions of issues are read.

    Raises:
        RepositoryError: The remote does not respond.
        OSError, ValueError: The repository belongs to no cluster, a name is taken, or this user may not add agents.
        ClientError: No node responded, or the project is gone.
    """
    if home.is_workspace:
        raise PermissionError(f"{home.top} is a workspace; start agents in the repository that it was made from")
    member = home.read_membership()
    clock = SystemClock()
    # Fail now, because later the agents would wait for a remote that does not exist.
    await SharedBranches(home.git_folder, home.remote).require_readable()
    workspaces = WorkspaceFactory(home, clock, sandbox)
    repository = GitRepository(workspaces)
    examiner = SubmissionExaminer(GitEvidenceChecker(workspaces, options.check_seconds), options.evidence)
    reserve = partial(_reserve_review_slot, home.folder / "reviews")
    coding_agents = {team.launcher.name for team in teams if team.launcher.adapter.detect_account(home.top)}
    memory = MemoryTracker(options.memory, coding_agents, home.folder / "memory.json")
    shared = SharedPoolState(memory, budget or (RunBudget(options.run_budget) if options.run_budget else None))
    teams = [replace(team, launcher=replace(team.launcher, checkout=home.top, budget=shared.budget)) for team in teams]
    create_pool = partial(LocalAgentPool, examiner=examiner, find_forge=find_forge)
    pools = {
        team.launcher: create_pool(
            team.launcher,
            repository,
            options,
            clock,
            SystemEntropy(),
            say,
            observe,
            reserve,
            shared,
            explain_ineffective_budget=team.launcher.explain_ineffective_budget,
        )
        for team in teams
    }
    async with AsyncExitStack() as stack:
        person = await stack.enter_async_context(
            open_repository_client(home, home.load_signing_key(), Policy(budget=CONNECT_TIMEOUT_SECONDS))
        )
        try:
            await require_supported_statechart(person)
            board = (await shared.view.read(person, member.project)).board
        except Unavailable:
            if not exists(home.nodes_folder):  # the cluster runs elsewhere
                raise
            where = f"the cluster of {home.top} does not answer at {', '.join(member.endpoints)}"
            raise Unavailable(f"{where}; start it with `swoosh up`") from None
        stack.enter_context(guard_pushes(PolicyAdoptingBoard(person, member.project)))
        watching = (shared.relay_board_changes(person, member.project, clock), memory.sample_memory_periodically(clock))
        stack.push_async_callback(cancel_and_wait, [asyncio.ensure_future(each) for each in watching])
        starter = _TeamStarter(home, person, stack)
        agents = list[list[PoolAgent]]()
        for team in teams:
            if board.council:
                reviewers = 0 if options.once else max(1, compute_reviewer_count(team.count, board.rules.approvals))
                shared.runs_max = {AttemptRole.WORK: team.count, AttemptRole.REVIEW: reviewers}
                agents += await starter.start_council_member(team, pools[team.launcher], reviewers)
            else:
                agents.append(await starter.start_team(team, pools[team.launcher]))
        everybody = [agent for team in agents for agent in team]
        stack.callback(_warn_of_failed_teardowns, Teardowns(home, clock), say)
        for sentence in await repository.recover_abandoned_workspaces([agent.identity for agent in everybody]):
            say(sentence)
        if home.remote and everybody:
            pusher = SubmissionPusher(everybody[0].connection.board, repository, clock, say)
            stack.push_async_callback(cancel_and_wait, [asyncio.ensure_future(pusher.run())])
        async with keep_agents_announced(everybody):
            working = asyncio.ensure_future(_run_teams(agents, options))
            await run_until_first_ends_then_cancel_in_order(working, *(keeper.run() for keeper in starter.seat_keepers))
            return working.result()


def _warn_of_failed_teardowns(teardowns: Teardowns, say: Callable[[str], None]) -> None:
    if warning := teardowns.describe_failures():
        say(f"Warning: {warning}")


@dataclass(frozen=True, slots=True)
class _TeamStarter:
    """Creates the agents of teams, and gives them their names and keys.

    ``stack`` releases the names and clients on exit. ``person`` is the user's client, which registers new keys.
    """

    home: RepositoryHome
    person: Client
    stack: AsyncExitStack
    seat_keepers: list[CouncilSeatKeeper] = field(default_factory=list)

    async def start_team(self, team: AgentTeam, pool: LocalAgentPool) -> list[PoolAgent]:
        """Create and return the agents of ``team`` for a project without a council. Each agent has its own key."""
        if team.seat or team.uses_home_key:
            raise ValueError("the project has no council, so there is no role to take; `swoosh up --council` makes one")
        kind = Reviewer if team.role is AttemptRole.REVIEW else Worker
        project = self.home.read_membership().project
        joining = (
            register_and_announce_agent(self.home, name, team.launcher.name, self.person)
            for name in self._hold_names_until_exit(_reserve_agent_names(self.home, team))
        )
        joined = [await self.stack.enter_async_context(each) for each in joining]
        return [kind(identity, client, project, pool) for identity, client in joined]

    async def start_council_member(
        self, team: AgentTeam, pool: LocalAgentPool, reviewers: int
    ) -> list[list[PoolAgent]]:
        """Create the workers and the reviewers that form one council member, and return the two lists of agents.

        Also append the ``CouncilSeatKeeper`` that maintains the member's seat to ``seat_keepers``.
        """
        if team.role is AttemptRole.REVIEW:
            raise ValueError("the project has a council, whose members both work and review; leave out --review")
        own, client = await self._join_as_council_member(team)
        member = LocalCouncilMember(own.public_name, team.seat, waits_for_absent_member=team.waits_for_absent_member)
        project = self.home.read_membership().project
        board = Board(client, project, pool.shared.view.board)
        self.seat_keepers.append(
            CouncilSeatKeeper(member, board, pool.clock, pool.say, pool.shared.handle_council_role_change)
        )

        def create(kind: type[Worker | Reviewer], prefix: str, count: int) -> Iterator[PoolAgent]:
            for name in self._hold_names_until_exit(
                names.reserve_numbered_agent_names(self.home.folder / "agents", prefix, count) if count else []
            ):
                public_name = own.public_name + name.text.removeprefix(own.name)
                identity = replace(own, name=name.text, public_name=public_name, lock=name.lock)
                yield kind(identity, client, project, pool, member)

        return [list(create(Worker, own.name, team.count)), list(create(Reviewer, f"{own.name}-review", reviewers))]

    async def _join_as_council_member(self, team: AgentTeam) -> tuple[AgentIdentity, Client]:
        """Reserve the name of a council member, and return the member's identity and client.

        The member is named after its council role if possible, so that it has the same key, and therefore its seat,
        after a restart.
        """
        named = replace(team, count=1, name=team.name or (team.seat and names.to_agent_name(team.seat)))
        if not team.uses_home_key:
            (name,) = self._hold_names_until_exit(_reserve_agent_names(self.home, named))
            return await self.stack.enter_async_context(
                register_and_announce_agent(self.home, name, team.launcher.name, self.person)
            )
        board = Board(self.person, self.home.read_membership().project)
        key_file = Path(self.home.read_membership().key)
        public_name = (await board.names())[self.person.principal]
        (name,) = self._hold_names_until_exit(
            _reserve_agent_names(self.home, replace(named, name=names.to_agent_name(public_name)))
        )
        self.stack.push_async_callback(
            cancel_and_wait, [asyncio.ensure_future(_announce_presence(self.person, public_name))]
        )
        return AgentIdentity(name.text, public_name, key_file, name.lock, team.launcher.name), self.person

    def _hold_names_until_exit(self, reserved: list[ReservedName]) -> list[ReservedName]:
        for name in reserved:
            self.stack.callback(os.close, name.lock)
        return reserved


def _reserve_agent_names(home: RepositoryHome, team: AgentTeam) -> list[ReservedName]:
    folder = home.folder / "agents"
    if team.name and team.count == 1:
        return [names.reserve_agent_name(folder, team.name)]
    word = team.name or team.launcher.name + ("-review" if team.role is AttemptRole.REVIEW else "")
    return names.reserve_numbered_agent_names(folder, word, team.count) if team.count else []


@asynccontextmanager
async def register_and_announce_agent(
    home: RepositoryHome, name: ReservedName, kind: str, person: Client, policy: Policy | None = None
) -> AsyncIterator[tuple[AgentIdentity, Client]]:
    """Register the agent ``name`` in the cluster if it is new, and announce it as present during the ``with`` block.

    Yield the agent's identity and a client that signs with the agent's key.
    """
    member = home.read_membership()
    key, public_name = await register_agent(home, name.text, person, member.project)
    async with open_repository_client(home, key, policy) as client:
        announcing = asyncio.ensure_future(_announce_presence(client, public_name))
        try:
            yield AgentIdentity(name.text, public_name, home.get_agent_key_path(name.text), name.lock, kind), client
        finally:
            await cancel_and_wait([announcing])


async def _run_teams(teams: Sequence[Sequence[PoolAgent]], options: PoolOptions) -> bool:
    """Run the agents of all ``teams``, and return whether all of them ended as the user asked.

    With ``options.until_done``, end all agents as soon as one whole team has stopped early.
    """
    running = [[asyncio.ensure_future(agent.run()) for agent in team] for team in teams if team]
    everybody = [each for team in running for each in team]
    try:
        while waiting := [each for each in everybody if not each.done()]:
            done, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for each in done:
                each.result()
            if options.until_done and any(all(each.done() and not each.result() for each in team) for team in running):
                return False
        return all(each.result() for each in everybody)
    finally:
        await cancel_and_wait(everybody)  # each is cancelled once, and may then take its time to save its work


async def _announce_presence(client: Client, name: str) -> None:
    with suppress(ClientError):  # an agent can work without being listed
        identity = (await read_identities(client)).get(client.principal)
        # An invited person's agents lack the role. Their attempt would show as a refused credential in `swoosh events`.
        if identity is None or not {"provider:agent", "provider:*"}.isdisjoint(identity.roles):
            await client.announce(name, valid_ms=PRESENCE_VALIDITY_MS)


@contextmanager
def _reserve_review_slot(folder: Path, task: str, places: int) -> Iterator[bool]:
    """Reserve one of this machine's ``places`` reviewer slots for ``task`` during the ``with`` block.

    Yield whether a slot was free.
    """
    for number in range(places):
        path = folder / f"{task}.{number}"
        lock = try_lock_file(path)
        if lock is not None:
            try:
                yield True
            finally:
                path.unlink(missing_ok=True)
                os.close(lock)
            return
    yield False
