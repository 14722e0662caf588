"""Helpers that merge or deliver pull requests, on virtual time.

The board is a real one on one machine, and the real client talks to a forge in memory. Git is the simulation's fake.
"""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

from chaos.simulation.agents.git import GitObjects
from chaos.simulation.agents.merge_repository import PERSON, FakeMergeRepository
from chaos.simulation.agents.repository import Clone
from chaos.simulation.virtual_time import NodeClock, VirtualLoop
from chaos.workload import steer
from cluster.agents.checks.result import CheckResult, CheckStatus
from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.registry import create_forge_client
from cluster.agents.git.branches import format_rework_branch_name, format_task_branch_name
from cluster.agents.interfaces import ShellAccess
from cluster.agents.merger import Merger
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.workers import prompts
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Accepted, Board, Client, Key
from swoosh.client.tasks import Report
from swoosh.client.transport import SystemClientEntropy
from swoosh.state import Delivery, MergeQueue, TaskRules
from swoosh.status.problem_codes import ProblemCode
from tests.helpers.agents.merging import sure
from tests.helpers.agents.worker_world import PROJECT, World, _Wire
from tests.helpers.standins.forge_servers.github import GitHubServer


def on_virtual_time(story, **options):
    """Run ``story(team)``, and end its helpers."""

    async def run():
        team = VirtualTeam(**options)
        try:
            await story(team)
        finally:
            await cancel_and_wait([each.task for each in team.helpers])
        for each in team.helpers:
            assert each.task.cancelled(), each.task.exception()

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())


def story(function):
    """Makes a test of a story about a team."""

    def test():
        on_virtual_time(function)

    return test


class _World(World):
    """Tells of each accepted step."""

    def __init__(self, clock):
        super().__init__()
        steer.drive(self.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
        self.busy = False
        self.clock = clock
        self.steps = []
        self.listeners = []
        clock.wall_offset_us = self.solo.now_ms * 1000 - clock.wall_us()

    def _judge(self, sent):
        self.solo.now_ms = max(self.solo.now_ms + 1, self.clock.wall_us() // 1000)
        status, document = super()._judge(sent)
        if status == 200:
            self.steps.append((sent["transition"], sent["inputs"]))
            for listener in self.listeners:
                listener.put_nowait(sent["transition"])
        return status, document


class _Board(Board):
    def __init__(self, world, signer, call):
        class Wire(_Wire):
            async def request(self, method, *more, **how):
                async with call("board"):
                    return await super().request(method, *more, **how)

        key = Key(world.solo.keys[signer])
        client = Client(["http://solo"], key=key, clock=world, entropy=SystemClientEntropy(), transport=Wire(world))
        super().__init__(client, PROJECT)
        self._world = world

    async def changes(self, *but):
        self._world.listeners.append(steps := asyncio.Queue())
        try:
            yield
            while True:
                if await steps.get() not in but:
                    yield
        finally:
            self._world.listeners.remove(steps)


@asynccontextmanager
async def _at_once(_):
    yield


class Helper:
    """A process with a merger. ``calls`` counts what it asks of git, the board and the forge."""

    def __init__(self, team, clone, has_token, delivery, interfere):
        self.said = []
        self.calls = Counter()
        self._interfere = interfere
        server = team.forge

        async def token():
            return server.tokens["ada"]

        async def send(request):
            async with self._call("forge"):
                server.follow_branches()
                return await server.send(request)

        async def check(commit, rules):
            await team.clock.sleep(team.check_seconds)
            fails = team.fails(team.objects.read_files(commit), rules)
            return CheckResult(CheckStatus.FAILED, "a test fails") if fails else CheckResult()

        forge = create_forge_client(
            derive_forge_address(server.kind, server.remote, server.api), token, team.clock, send
        )
        plain = _Board(team.world, "pam", self._call)
        board = PolicyAdoptingBoard(plain.client, PROJECT)
        board.changes, repository = plain.changes, FakeMergeRepository(clone, self._call, check)
        how = {"forge": forge, "delivery": delivery} if has_token else {}
        self.merger = Merger(board, repository, team.clock, self.said.append, **how)
        self.task = asyncio.ensure_future(self.merger.run())

    @asynccontextmanager
    async def _call(self, name):
        self.calls[name] += 1
        await self._interfere(self)
        yield
        await self._interfere(self)

    async def stop(self):
        await cancel_and_wait([self.task])


async def _nothing(_):
    pass


class VirtualTeam:
    """A project at a forge. Its checks take ``check_seconds``, and fail if ``fails(files, rules)``."""

    def __init__(self, server=GitHubServer):
        self.clock = NodeClock(asyncio.get_running_loop(), lambda callback: callback())
        self.world = _World(self.clock)
        self.objects = GitObjects()
        self.helpers = []
        self.check_seconds = 1.0
        self.branches = {"main": self.objects.write_commit({"readme": "one\n"}, [], PERSON, "Begin\n")}
        self.forge = server(self.clock)
        self.forge._tips = self.branches
        self.forge.step_ms = 0
        self.operator, self.worker, self._reviewer = (_Board(self.world, w, _at_once) for w in ("op", "alice", "bob"))
        self.prompts, self.fails = [], lambda files, rules: False

    async def begin(self, *names, tries=3, delivery=None):
        sure(await self.operator.configure(TaskRules("main", check="make test", tries=tries)))
        sure(await self.operator.add([{"id": name, "title": f"Write {name}"} for name in names]))
        if delivery:
            sure(await self.operator.set_delivery(delivery))

    def machine(self):
        return Clone(self.objects, self.branches, len(self.helpers))

    def helper(self, *, has_token=True, reopens=False, machine=None, interfere=_nothing):
        delivery = Delivery(self.forge.kind, reopens)
        self.helpers.append(Helper(self, machine or self.machine(), has_token, delivery, interfere))
        return self.helpers[-1]

    # --- looking ------------------------------------------------------------------------------------------------------

    def task(self, name):
        return self.world.regions.tasks.entries[name]

    @property
    def queue(self):
        return self.world.regions.tasks.queue or MergeQueue()

    def warnings(self):
        """The recorded codes, except that nobody has certified the keys of this cluster."""
        return [each.code for each in self.queue.warnings or () if each.code != ProblemCode.KEYS_UNCERTIFIED]

    def requests(self, name):
        return [
            each
            for each in self.forge.pulls()
            if each.branch == format_task_branch_name(name) and not each.is_from_fork
        ]

    def taken(self, transition):
        return [inputs for name, inputs in self.world.steps if name == transition]

    async def until(self, holds, seconds=120):
        deadline = self.clock.monotonic() + seconds
        while not holds():
            assert self.clock.monotonic() < deadline, [each.said for each in self.helpers]
            await self.clock.sleep(0.5)

    async def until_state(self, name, state):
        await self.until(lambda: self.task(name).state == state)

    # --- agents -------------------------------------------------------------------------------------------------------

    async def claim(self, name):
        return isinstance(await self.worker.claim(name, agent="claude", seconds=3_600), Accepted)

    async def submit(self, name, files=None, base=None):
        """As a worker does, for a claimed task. Returns whether the board has taken the submission."""
        board = await self.worker.read()
        objects = self.objects
        task = board.tasks[name]
        base = base or self.branches["main"]
        self.prompts.append(prompts.build_worker_prompt(name, board, None, ShellAccess.ANY).text)
        is_rework = task.pull_request and task.pull_request.state != "merged"
        head = self.branches.get(format_task_branch_name(name), base) if is_rework else base
        commits = [objects.commits[each] for each in objects.find_reachable(head) - objects.find_reachable(base)]
        pushed = any(each.author == PERSON and not parse_delivery_trailer(each.message) for each in commits)
        below = {**objects.read_files(head), **objects.read_files(base)} if pushed else objects.read_files(base)
        files = {**below, **(files or {name: f"attempt {task.claims}\n"})}
        commit = objects.write_commit(files, [head, base] if pushed else [base], "claude", name, dated=True)
        branch = format_rework_branch_name(name) if is_rework else format_task_branch_name(name)
        self.branches[branch] = commit
        report = Report(task.claims, base, messages=task.messages_sent)
        outcome = await self.worker.done(name, commit=commit, branch=branch, note="I wrote it.", report=report)
        return isinstance(outcome, Accepted)

    async def approve(self, name):
        await self._reviewer.judge(name, self.task(name).commit, "approve")

    async def work(self, name, files=None):
        assert await self.claim(name)
        assert await self.submit(name, files)
        await self.approve(name)

    async def deliver(self, name, files=None):
        """Have a task done and delivered. Returns its request."""
        await self.work(name, files)
        await self.until(lambda: self.task(name).is_delivered)
        self.forge.follow_branches()
        return self.requests(name)[-1]

    # --- people -------------------------------------------------------------------------------------------------------

    def push(self, branch, files, author=PERSON):
        tip = self.branches[branch]
        return self.forge.push(
            branch, self.objects.write_commit({**self.objects.read_files(tip), **files}, [tip], author, "Mend")
        )

    def squash(self, request):
        """Merge a request, unless it conflicts."""
        self.forge.follow_branches()
        files, conflicts = self.objects.merge_commits(self.branches["main"], request.head)
        if not conflicts:
            self.forge.close("grace", request.number)
            request.merged = self.objects.write_commit(
                files, [self.branches["main"]], PERSON, request.title, dated=True
            )
            self.forge.push("main", request.merged)
