"""What halts a rollout, and that only a new plan ends a halt."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from chaos.workload.solo import TERM, Solo, the_chart
from cluster.from_whoosh.calls import WhooshCallStats
from cluster.from_whoosh.legacy import WhooshReadError
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.from_whoosh.stop_signs import RolloutLimitMonitor
from cluster.providers.provider import LeaderTermContext
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.runtime.clock import ManualClock
from cluster.security.node_key import NodeKey
from swoosh.entry import Item
from swoosh.outcome import Accepted, Answer, Refused
from swoosh.state import RolloutRegion
from tests.from_whoosh.conftest import ATLAS, Pair
from tests.helpers.common.running import running, turns
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Serve

PERIOD = 10
STOP = {
    "difference": {"source": "differing_parts", "limit": 0},
    "error rate": {"source": "failed_percent", "limit": 1},
    "latency": {"source": "p99_ms", "limit": 1000},
    "quarantine": {"source": "quarantined_projects", "limit": 0},
}


class Bench:
    """A leader that watches a plan. Callers and the comparison are well, unless a test changes that."""

    def __init__(self) -> None:
        self.solo = Solo(the_chart())
        self.clock = ManualClock(self.solo.now_ms * 1000)
        self.calls = WhooshCallStats(start="n1")
        self.record = WhooshComparisonResults()
        self.compares = True
        self.others: dict[str, WhooshCallStats] = {}
        self.each: Callable[[WhooshCallStats], WhooshCallStats] = lambda calls: calls.with_call_added(3, failed=False)
        self.signs = RolloutLimitMonitor(lambda: self.record.summary, self._calls)
        self.plan(1)

    def plan(self, number: int, **changes: Any) -> Accepted | Refused:
        plan = {"number": number, "clean_seconds": 0, "events": 0, "period_seconds": PERIOD, "stop": STOP, **changes}
        return self.solo.propose("ROLLOUT_PLANNED", plan)

    def lead(self) -> Any:
        """Lead anew, as another node would: it knows only what is in the log."""
        key = NodeKey.from_private_key(self.solo.keys["n1"])
        self.leadership = LeaderTermContext(TERM, self.solo.machine, self.clock, key, self._submit)
        return running(self.signs.run(self.leadership))

    async def seconds(self, count: int) -> RolloutRegion:
        for _ in range(count):
            self.calls = self.each(self.calls)
            if self.compares:
                self.record = self.record.with_completed_round_recorded(self.now_ms)
            self.clock.advance(1.0)
            self.solo.now_ms = self.now_ms
            await turns(8)
        return self.held

    def differ(self, **changes: Any) -> None:
        summary = self.record.summary
        self.record = replace(self.record, summary=summary | {"council": replace(summary["council"], **changes)})

    @property
    def held(self) -> RolloutRegion:
        return self.solo.machine.registry.cluster.rollout

    @property
    def now_ms(self) -> int:
        return self.clock.wall_us() // 1000

    async def _calls(self) -> dict[str, WhooshCallStats]:
        return {calls.start: calls for calls in (self.calls, *self.others.values())}

    async def _submit(self, items: Sequence[Item], deadline: float) -> list[Answer]:
        return list(self.solo.apply(*items).outcomes)


async def test_a_difference_halts_within_two_seconds_and_only_a_new_plan_goes_on() -> None:
    bench = Bench()
    async with bench.lead():
        await bench.seconds(9)
        bench.differ(differences=1, differed_ms=bench.now_ms)
        assert (await bench.seconds(3)).sign == "", "what differs may have happened before the signature"
        bench.differ(differences=2, differed_ms=bench.now_ms)
        held = await bench.seconds(2)
        assert (held.sign, held.value, held.source) == ("difference", "1", "differing_parts")
    async with bench.lead():
        assert (await bench.seconds(3 * PERIOD)).sign == "difference", "another leader leaves it halted"
        assert isinstance(bench.plan(1), Refused)
        assert bench.held.sign == "difference"
        assert isinstance(bench.plan(2), Accepted)
        assert (await bench.seconds(3 * PERIOD)).sign == "", "the difference was there before the new plan"


async def test_failing_and_slow_calls_halt_at_the_end_of_the_period() -> None:
    for each, sign in (
        (lambda calls: calls.with_call_added(3, failed=True), "error rate"),
        (lambda calls: calls.with_call_added(1_500, failed=False), "latency"),
    ):
        bench = Bench()
        bench.each = each
        async with bench.lead():
            assert (await bench.seconds(PERIOD - 1)).sign == ""
            assert (await bench.seconds(3)).sign == sign


def with_errors(start: str) -> WhooshCallStats:
    """The calls of a node that had 19 errors before the plan was signed."""
    return WhooshCallStats(19, (19, *WhooshCallStats().took[1:]), start)


async def test_old_errors_do_not_count_when_a_node_restarts_or_comes_back() -> None:
    bench = Bench()
    bench.others = {"n2": with_errors("n2"), "n3": with_errors("n3")}
    async with bench.lead():
        await bench.seconds(2)
        bench.others["n2"] = WhooshCallStats(start="n2 again")
        assert (await bench.seconds(2 * PERIOD)).sign == "", "n2 restarted"
        away = bench.others.pop("n3")
        await bench.seconds(2 * PERIOD)
        bench.others["n3"] = away
        assert (await bench.seconds(2 * PERIOD)).sign == "", "n3 was cut off"


async def test_new_errors_count_although_another_node_restarts_or_does_not_always_answer() -> None:
    bench = Bench()
    bench.others = {"n2": with_errors("n2"), "n3": WhooshCallStats(start="n3")}
    async with bench.lead():
        await bench.seconds(2)
        bench.others["n2"] = WhooshCallStats(start="n2 again")
        slow = bench.others.pop("n3")
        await bench.seconds(2)
        bench.others["n3"] = slow.with_call_added(3, failed=True)
        held = await bench.seconds(PERIOD)
        assert (held.sign, held.source) == ("error rate", "failed_percent")


async def test_a_quarantined_project_halts() -> None:
    bench = Bench()
    async with bench.lead():
        await bench.seconds(2)
        bench.solo.propose("PROJECT_CREATED", {"brief": "b"}, project="atlas")
        findings = [{"rule": "secret", "severity": "quarantine", "location": "inputs.brief"}]
        breach = bench.solo.document("POLICY_BREACHED", {"rationale": "r", "findings": findings}, project="atlas")
        applied = bench.solo.apply(bench.solo.item(breach))
        assert isinstance(applied.outcomes[0], Accepted), applied.outcomes
        for listener in bench.leadership.on_applied:
            listener(applied)
        assert (await bench.seconds(2)).sign == "quarantine"


@pytest.mark.parametrize("source", ["differing_parts", "failed_percent"])
async def test_no_data_in_two_periods_halts(source: str) -> None:
    bench = Bench()
    if source == "differing_parts":
        bench.compares = False
    else:
        bench.each = lambda calls: calls
    async with bench.lead():
        assert (await bench.seconds(2 * PERIOD - 1)).sign == ""
        held = await bench.seconds(4)
        assert (held.sign, held.source) == ("missing data", source)


async def test_quiet_projects_do_not_halt_but_a_whoosh_that_does_not_answer_does() -> None:
    bench = Bench()
    pair = Pair(bench.clock)
    bench.compares = False
    answers = True

    async def read(path: str) -> Any:
        if not answers:
            raise WhooshReadError("WHOOSH is away")
        return await pair.read(path)

    async def sign_after(seconds: int) -> str:
        for _ in range(seconds):
            await pair.comparison.run_comparison_round(read, pair.now_ms)
            bench.record = pair.record
            await bench.seconds(1)
        return bench.held.sign

    async with bench.lead():
        pair.post("/api/v1/projects", {**ATLAS, "core_roles": ["lead"]})
        assert await sign_after(6 * PERIOD) == "", "no project changed, but WHOOSH was compared"
        answers = False
        assert await sign_after(2 * PERIOD) == "", "WHOOSH may be away for less than two periods"
        assert await sign_after(3 * PERIOD) == "missing data"
        assert bench.held.source == "differing_parts"


async def test_only_a_node_with_a_whoosh_watches_for_stop_signs_and_counts_each_start_apart(serve: Serve) -> None:
    """The calls of a period are counted by the name of the start, so that a restart brings no old calls back."""
    clock = ManualClock()
    starts = set()
    for url, watches in (("", []), ("http://whoosh.example", ["rollout"]), ("http://whoosh.example", ["rollout"])):
        node = UnreplicatedNode(clock=clock, whoosh=WhooshSettings(legacy_url=url))
        await serve(node)
        assert [provider.name for provider in node.plugins[0].providers] == watches
        starts.add(node.plugins[0].to_whoosh.calls.start)
        clock.advance(1)
    assert len(starts) == 3


async def test_a_source_that_this_version_lacks_halts() -> None:
    bench = Bench()
    bench.plan(2, stop={"mood": {"source": "moon", "limit": 1}})
    async with bench.lead():
        held = await bench.seconds(2)
        assert (held.sign, held.value, held.source) == ("mood", "unknown", "moon")
