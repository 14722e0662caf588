"""Simulates people who protect paths, change the policy, revoke keys and put the project on hold while agents work."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace

from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.people import Person
from chaos.simulation.agents.world import PROJECT, World, derive_key
from chaos.simulation.node import NodeHost
from chaos.simulation.plan import Step
from cluster.shhh.policy import decode_policy
from swoosh.client import Board
from swoosh.proposal import CLUSTER
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import BoardTask, TaskState

STEPS = ("protect", "forbid", "quarantine", "hold", "deputy", "revoke", "edit_outside")
WAIT_SECONDS = 120
"""A person waits this long for a task to act on."""
_OWN_RULE = {"name": "acme-key", "severity": "high", "tags": ["secret"], "patterns": ["acme_live_[A-Za-z0-9]{8,64}"]}


class Restrictions:
    """Performs each of the ``STEPS`` with a method ``_do_STEP``. ``register`` adds keys with given names and roles."""

    def __init__(
        self,
        world: World,
        nodes: Nodes,
        hosts: Iterable[NodeHost],
        person: Person,
        register: Callable[[list[str], tuple[str, ...]], Awaitable[None]],
    ) -> None:
        self._world = world
        self._nodes = nodes
        self._hosts = hosts
        self._person = person
        self._register_keys = register
        self._sleep = world.context.clock.sleep
        self._deputies: list[str] = []
        """Names the temporary keys that have approved or allowed something, and are not revoked yet."""

    async def perform_step(self, step: Step) -> None:
        """Perform one of the ``STEPS``."""
        self._world.log_event("user", f"{step.do} {step.to} {step.with_}")
        await getattr(self, f"_do_{step.do}")(step)

    async def _do_protect(self, step: Step) -> None:
        protected = sorted({*(self._world.board.rules.protected or ()), step.to})
        await self._person.take_step(self._person.board.change_rules, protected=protected)

    async def _do_forbid(self, step: Step) -> None:
        policy = decode_policy({"version": "own", "rules": [_OWN_RULE]})
        for host in self._hosts:
            assert host.process is not None, "nodes have no faults in these runs"
            host.process.node.secret_check.scanner.use(policy)
        self._world.put_in_force(replace(self._world.in_force, has_own_policy=True))

    async def _do_quarantine(self, step: Step) -> None:
        finding = {"rule": "cloud-key", "location": "deploy.env"}
        breach = {"rationale": "a key has leaked", "findings": [finding | {"severity": "high"}]}
        await self._propose_as("provider:policy", "POLICY_BREACHED", breach)
        await self._sleep(step.seconds)
        await self._propose_as("policy", "POLICY_QUARANTINE_RELEASED", {"reason": "replaced", "findings": [finding]})

    async def _propose_as(self, role: str, transition: str, inputs: object) -> None:
        name = f"only-{role.replace(':', '-')}"
        await self._register_keys([name], (role,))
        client = self._nodes.create_client(name, derive_key(name))
        assert await self._person.take_step(client.propose, transition, project=PROJECT, inputs=inputs)

    async def _do_hold(self, step: Step) -> None:
        await self._person.pause_project(step.seconds)

    async def _do_deputy(self, step: Step) -> None:
        """Approve a submission, or allow its push, with a new key. Revoke that key after the step's seconds."""
        name = step.to
        is_operator = step.with_["role"] == "operator"
        await self._register_keys([name], (step.with_["role"],))
        self._world.operators |= {derive_key(name).principal} if is_operator else set()
        board = Board(self._nodes.create_client(name, derive_key(name)), PROJECT)
        if found := await self._await_task(
            lambda task: task.state == TaskState.DONE and is_operator == bool(task.holds)
        ):
            task = self._world.board.tasks[found]
            if task.is_withheld:
                world = self._world  # the push must wait, or it would be over before the revocation
                world.refuses_pushes_until = max(world.refuses_pushes_until, world.now + step.seconds + 5)
                await self._person.take_step(board.allow_push, found, task.commit)
            else:
                await self._person.take_step(board.judge, found, task.commit, APPROVE)
            self._deputies.append(name)
            await self._sleep(step.seconds)
            await self._do_revoke(step)

    async def _do_revoke(self, step: Step) -> None:
        while self._deputies:
            name = self._deputies.pop()
            admin = self._nodes.create_client(f"revoker/{name}", self._world.context.client_keys["admin"])
            inputs = {"principal": derive_key(name).principal, "reason": "the key has leaked"}
            await self._person.take_step(admin.propose, "IDENTITY_REVOKED", project=CLUSTER, inputs=inputs)

    async def _do_edit_outside(self, step: Step) -> None:
        if name := await self._await_task(lambda task: task.outside and task.state == TaskState.OPEN):
            await self._person.take_step(self._person.board.edit, name, f"Do {name} well", "")

    async def _await_task(self, fits: Callable[[BoardTask], bool]) -> str | None:
        for _ in range(WAIT_SECONDS):
            if names := [name for name, task in self._world.board.tasks.items() if fits(task)]:
                return names[0]
            await self._sleep(1.0)
        return None
