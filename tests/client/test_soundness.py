"""Outcomes are correct under any network fault: ``Refused`` was never applied, ``Accepted`` was applied once.

A model of the cluster judges requests as the reducer does (key, then head, then a guard that comes and goes with the
facts). The network loses requests, loses answers, and delivers requests late, after later attempts.
"""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swoosh.client import Accepted, Refused
from swoosh.client.transport import HttpReply
from tests.helpers.standins.scripted_transport import Asked, Network, Script, accepted, client, refused

pytestmark = pytest.mark.slow

STEPS = st.sampled_from(Network.STEPS)
EVENTS = st.sampled_from([*Network.EVENTS, "somebody proposes"])


class Model(Script):
    """One project of a cluster behind a bad network."""

    def __init__(self, steps: list[str], events: list[str]) -> None:
        self.network, self.applied = Network(self.judge, steps, events), list[str]()
        super().__init__([self.network.carry])

    async def request(self, method: str, url: str, **how: Any) -> HttpReply:
        if self.network.happens() == "somebody proposes":
            self.move()
        return await super().request(method, url, **how)

    def judge(self, asked: Asked) -> HttpReply:
        sent = asked.document
        if sent["idem_key"] in self.applied:
            return accepted(asked, duplicate=True)
        if sent["current_state_hash"] != self.head:
            return refused("STALE_STATE", state_hash=self.head)
        if not self.network.guard_open:
            return refused("GUARD_REJECTED", state_hash=self.head)
        self.applied.append(sent["idem_key"])
        self.move()
        return accepted(asked)

    def move(self) -> None:
        """The project reaches another state."""
        self.head = f"sha256-{int(self.head.removeprefix('sha256-'), 16) + 1:064x}"


@settings(max_examples=200, deadline=None)
@given(st.lists(STEPS, max_size=8), st.lists(EVENTS, max_size=12), st.sampled_from(["refuse", "resubmit"]))
async def test_every_outcome_of_the_client_is_correct(steps: list[str], events: list[str], on_stale: Any) -> None:
    model = Model(steps, events)
    outcome = await client(model, budget=8.0).propose("T", idem_key="k", on_stale=on_stale)
    model.network.settle()
    assert len(model.applied) <= 1
    if isinstance(outcome, Accepted):
        assert model.applied == ["k"]
    if isinstance(outcome, Refused):
        assert model.applied == []
