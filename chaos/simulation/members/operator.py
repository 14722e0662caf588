"""Simulates an operator who does what `swoosh member change` does, through the same routes."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

import msgspec

from chaos.simulation.clients import Clients
from chaos.simulation.context import Context
from chaos.simulation.members.plan import Stage
from chaos.simulation.node import NodeHost
from swoosh.client.answers import Outcome, Rejected, Unavailable
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, SEALED
from swoosh.state import MembersRegion

CLIENT = "c0"
POLL_SECONDS = 0.3


class Operator:
    """Makes one change of members after the other. It calls ``on_stage`` before it begins or seals a change."""

    def __init__(
        self, context: Context, hosts: Mapping[str, NodeHost], clients: Clients, on_stage: Callable[[Stage], None]
    ) -> None:
        self._context = context
        self._hosts = hosts
        self._clients = clients
        self._on_stage = on_stage
        self._client = clients.get_client(CLIENT, "admin")
        self._change_lock = asyncio.Lock()

    async def change_members(self, wanted: Sequence[str], *, cancels: bool = False, stops: bool = False) -> None:
        """Bring a change to its end, whatever happens meanwhile.

        Args:
            cancels: somebody cancels the change just when it is sealed. Either may win.
            stops: switch the removed nodes off for good afterwards. Otherwise they are forgotten, and run on.
        """
        async with self._change_lock:
            before = await self.read_members()
            if set(wanted) == set(before.nodes) or set(wanted) & set(before.retired or ()):
                return  # an earlier change was sealed although the plan expected it to be cancelled
            while 2 * sum(self._hosts[name].damaged for name in wanted) > len(wanted):
                await self._context.clock.sleep(POLL_SECONDS)
            self._context.next_members = tuple(wanted)
            # A change that was sealed earlier may finish between two reads.
            while not (members := await self.read_members()).change and set(members.nodes) != set(wanted):
                self._on_stage(Stage.BEGINNING)
                await self.begin_change(wanted, members)
            while (members := await self.read_members()).change:
                if (seal := await self.read_seal_inputs()) is not None:
                    self._on_stage(Stage.SEALING)
                    steps = [(SEALED, seal)]
                    if cancels:
                        steps.insert(0, (CANCELLED, {"begun_at": seal["begun_at"]}))
                    await asyncio.gather(*(self.try_to_propose(*step) for step in steps))
            self._context.next_members = ()
            for name in sorted(members.retired or ()) if stops else ():
                self._hosts[name].switch_off()

    async def begin_change(self, wanted: Sequence[str], members: MembersRegion) -> Outcome | None:
        """Start the new nodes, and propose the new set of members."""
        keys = self._context.node_keys
        new = [name for name in wanted if name not in members.nodes]
        for name in wanted:
            self._hosts[name].configured |= {*members.nodes, *wanted}
        for name in new:
            self._hosts[name].switch_on()
        adding = {name: {"host": name, "port": 1, "principal": keys[name].principal} for name in new}
        return await self.try_to_propose(BEGUN, {"members": list(wanted), "adding": adding})

    async def read_members(self) -> MembersRegion:
        """Wait a moment, and return the members from a linearizable read."""
        while True:
            await self._context.clock.sleep(POLL_SECONDS)
            with suppress(Unavailable, Rejected):
                state = await self._client.state(CLUSTER, projection=("Members",))
                assert state is not None
                return msgspec.convert(state.projection["Members"], MembersRegion)

    async def read_seal_inputs(self) -> dict[str, Any] | None:
        """Return the inputs of the seal if a node reports that the change can be sealed, or else None."""
        with suppress(Unavailable, Rejected):
            change = (await self._client.health())["member_change"]
            if change and change["stage"] == "catching_up" and not change["waiting_for"]:
                return {"begun_at": change["begun_at"], "ready": change["ready"]}
        return None

    async def try_to_propose(self, transition: str, inputs: dict[str, Any]) -> Outcome | None:
        """Propose a transition on ``@cluster``. Return its outcome, or None if it could not be proposed."""
        with suppress(Unavailable, Rejected):
            return await self._clients.propose_transition(CLIENT, transition, inputs)
        return None
