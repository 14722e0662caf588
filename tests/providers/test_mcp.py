"""Facts about a tool server: green after a dwell time, red at once, few while it is unstable, and equal for the next
leader."""

from typing import Any

import pytest

from chaos.workload.solo import TERM
from cluster.network.outbound import OutboundBlocked, UnreachableError
from cluster.providers import mcp
from cluster.providers.mcp import ToolServerMonitor
from cluster.providers.mcp_probe import McpProtocolError, McpServerInfo, ToolServerProbeSettings
from swoosh import facts
from swoosh.facts import StoredFact
from swoosh.outcome import Code, Refused, build_not_admitted_response
from tests.helpers.node.leading import Leading

DWELL_S = 15
LIFE_S = 600
LOOK_S = 5
STEP_S = 0.25
SERVER = ToolServerProbeSettings("search", "http://tools.example/mcp", interval=LOOK_S)
OLD = McpServerInfo("search", "1.4.2", "2026-07-28", "sha256-a")
NEW = McpServerInfo("search", "2.0.0", "2026-07-28", "sha256-b")

Answers = McpServerInfo | Exception


class Bench(Leading):
    """A tool server with prepared answers, and the provider that probes it."""

    signer = "probe"

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **settings: Any) -> None:
        super().__init__(**settings)
        self.answers: Answers = OLD
        self.soon: list[Answers] = []
        """What the next probes get. The last answer stays."""
        self.looks = 0
        monkeypatch.setattr(mcp, "probe_tool_server", self._probe)

    def lead(self, term: int = TERM) -> None:
        """Another node leads."""
        super().lead(term)
        self.provider = ToolServerMonitor(SERVER, None)  # type: ignore[arg-type]  # the probe is played

    async def _probe(self, *_: Any) -> McpServerInfo:
        self.looks += 1
        self.answers = self.soon.pop(0) if self.soon else self.answers
        if isinstance(self.answers, Exception):
            raise self.answers
        return self.answers

    @property
    def board(self) -> StoredFact | None:
        return self.solo.machine.registry.get_newest_fact("tool", "search")

    @property
    def green(self) -> bool:
        return self.board is not None and self.board.body["reachable"]


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Bench:
    return Bench(monkeypatch)


async def test_a_tool_is_green_after_the_whole_dwell_time(bench: Bench) -> None:
    await bench.run(DWELL_S - 1)
    assert not bench.green and bench.board is not None
    assert bench.provider.problem == bench.board.body["detail"] != ""
    await bench.run(DWELL_S - 1)
    assert not bench.green, "who leads anew begins the dwell anew"
    await bench.run(DWELL_S + 1)
    assert bench.green and bench.provider.problem is None
    body = bench.board.body
    assert facts.Tool(**body) == facts.Tool(True, "1.4.2", "sha256-a", "search", "2026-07-28")
    assert len(bench.facts) == 2


@pytest.mark.parametrize(
    "trouble", [UnreachableError("mcp at tools.example:80: timed out"), McpProtocolError("HTTP 401"), NEW]
)
async def test_a_tool_is_red_after_the_first_probe_that_finds_a_change(bench: Bench, trouble: Answers) -> None:
    await bench.run(DWELL_S + 1)
    assert bench.green
    bench.answers = trouble
    await bench.run(1)
    assert not bench.green and bench.board is not None
    assert bench.board.body["detail"] == bench.provider.problem
    if isinstance(trouble, Exception):
        assert bench.board.body["detail"] == str(trouble)
    bench.answers = OLD
    await bench.run(DWELL_S - 1)
    assert not bench.green
    await bench.run(DWELL_S + 1)
    assert bench.green


@pytest.mark.slow
async def test_an_unstable_server_stays_red_and_does_not_fill_the_log(bench: Bench) -> None:
    down: list[Answers] = [
        UnreachableError("refused"),
        McpProtocolError("HTTP 500"),
        UnreachableError("timed out"),
        NEW,
    ]
    bench.soon = [answer for fault in down * 15 for answer in (OLD, OLD, fault)]
    await bench.run(LIFE_S // 2)
    assert bench.looks > LIFE_S // 2 // LOOK_S and not bench.green
    assert len(bench.facts) == 1, "why it is red may change as it likes"


@pytest.mark.slow
async def test_slow_changes_cause_at_most_two_facts_per_dwell_time(bench: Bench) -> None:
    """The server is up exactly for the dwell time, and then down for one probe."""
    up: list[Answers] = [OLD] * (DWELL_S // LOOK_S + 1)
    bench.soon = [*up, UnreachableError("refused")] * 30
    await bench.run(LIFE_S // 2)
    assert len(bench.facts) <= 2 * (LIFE_S // 2) // DWELL_S
    assert [fact.body["reachable"] for fact in bench.facts[:4]] == [False, True, False, True]


async def test_without_a_dwell_time_a_tool_is_green_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(monkeypatch, tool_dwell_ms=0)
    await bench.run(1)
    assert bench.green and len(bench.facts) == 1


@pytest.mark.slow
async def test_a_fact_is_renewed_at_two_thirds_of_its_life(bench: Bench) -> None:
    await bench.run(DWELL_S + 1)
    first = bench.facts[-1]
    assert first.expires_at - first.observed_at == LIFE_S * 1000
    await bench.run(LIFE_S)
    assert bench.green and len(bench.facts) == 3
    assert bench.facts[-1].observed_at - first.observed_at in range(LIFE_S * 2000 // 3, LIFE_S * 2000 // 3 + 6_000)


@pytest.mark.slow
async def test_a_red_fact_is_renewed_with_the_newest_reason(bench: Bench) -> None:
    for reason in ("first", "second", "third"):
        bench.answers = UnreachableError(reason)
        await bench.run(LIFE_S // 4)
    assert [fact.body["detail"] for fact in bench.facts] == ["first", "third"]


async def test_a_new_leader_continues_from_the_stored_facts(bench: Bench) -> None:
    await bench.run(DWELL_S + 1)
    bench.lead()
    await bench.run(60)
    assert bench.green and len(bench.facts) == 2, "no word changes, and none is repeated"
    bench.answers = NEW
    bench.lead()
    await bench.run(1)
    assert not bench.green, "but only for what it is now"


async def test_a_tool_with_an_expired_fact_needs_the_dwell_time_again(bench: Bench) -> None:
    await bench.run(DWELL_S + 1)
    bench.clock.advance(LIFE_S)
    bench.solo.now_ms += LIFE_S * 1000
    bench.lead()
    await bench.run(1)
    assert not bench.green
    await bench.run(DWELL_S + 1)
    assert bench.green


@pytest.mark.slow
async def test_no_fact_is_reported_while_outbound_traffic_is_blocked(bench: Bench) -> None:
    await bench.run(DWELL_S + 1)
    bench.answers = OutboundBlocked("mcp: the license ran out")
    await bench.run(60)
    assert bench.green and len(bench.facts) == 2 and bench.provider.problem == "mcp: the license ran out"
    await bench.run(LIFE_S)
    assert len(bench.facts) == 2, "it runs out by itself"
    bench.answers = OLD
    await bench.run(1)
    assert not bench.green, "and has to dwell again"


async def test_a_fact_that_was_not_admitted_is_reported_again(bench: Bench) -> None:
    bench.instead = build_not_admitted_response(Code.NO_LEADER, "just lost it")
    await bench.run(DWELL_S + 1)
    assert bench.board is None
    bench.instead = None
    await bench.run(DWELL_S + 1)
    assert bench.green


async def test_a_refused_fact_is_reported_as_a_problem(bench: Bench) -> None:
    bench.instead = Refused(Code.FACT_REFUSED, ("n1 holds no role provider:tool",))
    await bench.run(1)
    assert bench.provider.problem is not None and "provider:tool" in bench.provider.problem


async def test_a_fact_is_valid_for_as_many_beats_as_guards_accept_it(bench: Bench) -> None:
    def beat(index: int) -> None:
        body = {"cluster_id": "c", "beat_index": index, "downbeat": False, "phase": "plan",
                "deadline_at": bench.solo.now_ms + 4_000, "tempo_mbpm": 12_000, "window_id": "w"}  # fmt: skip
        bench.solo.fact("beat", "backbeat", body)

    await bench.run(DWELL_S + 1)
    beat(1)
    for index in range(2, 22):
        await bench.run(5)
        beat(index)
    assert bench.green
    lives = {fact.expires_at - fact.observed_at for fact in bench.facts[2:]}
    assert lives == {50_000}, "ten beats of five seconds"
    assert len(bench.facts) == 4, "the old one is replaced before guards stop to believe it, and each in its time"


async def test_a_fast_tempo_does_not_cause_constant_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(monkeypatch, beat_stale_after_beats=100)
    body = {"cluster_id": "c", "beat_index": 1, "downbeat": False, "phase": "plan",
            "deadline_at": 0, "tempo_mbpm": 1_000_000, "window_id": "w"}  # fmt: skip
    bench.solo.fact("beat", "backbeat", body)
    await bench.run(4.5)
    assert bench.looks == 5, "beats of 60 ms, and yet a look a second"
