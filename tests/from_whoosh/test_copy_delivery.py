"""The comparison's verdict does not depend on which node took a request, or on whether and when its copy arrives."""

import msgspec
import pytest
from msgspec.structs import replace

from cluster.from_whoosh import comparison, legacy
from cluster.from_whoosh.batches import LATE_EFFECT_MS, BatchSpan, MirroredRequestBatch
from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.from_whoosh.simulated import WhooshFaultSettings
from cluster.providers.whoosh_settings import DISABLED_WHOOSH_SETTINGS
from swoosh import limits
from tests.from_whoosh.conftest import ATLAS, Pair, issue

CLAIM = "/api/v1/tasks/atlas.1/claim"
COMPLETE = "/api/v1/tasks/atlas.1/complete"
INGEST = "/api/v1/tasks/ingest"
ADA = {"agent_id": "ada"}
RELEASE = {"agent_id": "ada", "status": "released"}


class Follower:
    """Sends requests to WHOOSH, and their copies to the comparison. Its clocks are an hour ahead of the leader's."""

    def __init__(self, pair, name):
        self.pair = pair
        self.name = name
        self.is_silent = False
        self.hears_acknowledgements = True
        self.restart()

    @property
    def now_ms(self):
        return self.pair.clock.uptime_us() // 1000 + 3_600_000

    def restart(self):
        self.started_ms = self.since_ms = self.now_ms
        self.events = []
        self.count = 0

    def post(self, path, body, seconds=0.3):
        sent_ms = self.now_ms
        status = self.pair.post(path, body, copied=False, seconds=0)
        request = MirroredRequest(self.pair.now_ms + 3_600_000, "POST", path, msgspec.json.encode(body))
        event = translate_request_to_event(request, DISABLED_WHOOSH_SETTINGS)
        self.count += 1
        self.events.append(replace(event, number=self.count, sent_ms=sent_ms, answered_ms=sent_ms, status=status))
        self.pair.clock.advance(seconds)

    def send_batch(self):
        span = BatchSpan(str(self.started_ms), self.started_ms, self.since_ms, self.now_ms, self.now_ms)
        batch = MirroredRequestBatch(tuple(self.events), span=span)
        self.pair.comparison.enqueue_events(self.pair.comparison.ledger.receive_batch(self.name, batch, is_own=False))
        if self.hears_acknowledgements:
            self.events = []
            self.since_ms = self.now_ms


class Cluster:
    def __init__(self, pair):
        self.pair = pair
        self.one = Follower(pair, "n1")
        self.other = Follower(pair, "n2")
        pair.comparison.ledger.members = ["n1", "n2"]

    async def run(self, seconds=10):
        """Return the differences so far, and how much was skipped."""
        for _ in range(seconds):
            await self.pair.rounds(1)
            for each in (self.one, self.other):
                if not each.is_silent:
                    each.send_batch()
        return len(self.pair.record.examples), self.pair.record.skipped


@pytest.fixture
async def cluster(pair):
    made = Cluster(pair)
    await made.run(4)
    pair.post("/api/v1/projects", ATLAS)
    pair.post(INGEST, {"project_id": "atlas", "issue": issue(1)})
    assert await made.run() == (0, 0)
    assert pair.comparison.has_nothing_left_to_compare
    return made


@pytest.mark.parametrize("late", ["one", "other"])
@pytest.mark.parametrize("seconds", [2, 30])
async def test_a_late_copy_is_no_difference(cluster, late, seconds):
    clean_since_ms = cluster.pair.record.summary["execution"].clean_since_ms
    getattr(cluster, late).is_silent = True
    cluster.one.post(CLAIM, ADA)
    cluster.other.post(COMPLETE, RELEASE)
    await cluster.run(seconds)
    getattr(cluster, late).is_silent = False
    assert await cluster.run() == (0, 0)
    execution = cluster.pair.record.summary["execution"]
    assert (execution.compared, execution.clean_since_ms, execution.incomplete) == (2, clean_since_ms, False)


async def test_a_batch_that_arrives_during_a_round_is_not_overlooked(cluster, monkeypatch):
    cluster.other.is_silent = True
    cluster.one.post(CLAIM, ADA)
    cluster.other.post(COMPLETE, RELEASE)
    await cluster.run(20)
    read = cluster.pair.read

    async def read_while_batch_arrives(path):
        if "/councils/" in path:
            cluster.other.send_batch()
        return await read(path)

    monkeypatch.setattr(cluster.pair, "read", read_while_batch_arrives)
    assert await cluster.run() == (0, 0)


async def test_a_request_during_a_slow_reading_is_not_taken_for_an_earlier_one(cluster):
    cluster.one.post(CLAIM, ADA, seconds=0)
    cluster.one.send_batch()

    async def read_and_release(path):
        if path.startswith("/api/v1/projects"):  # the tasks have been read
            cluster.other.post(COMPLETE, RELEASE)
        return await cluster.pair.read(path)

    await cluster.pair.comparison.run_comparison_round(read_and_release, cluster.pair.now_ms)
    assert await cluster.run() == (0, 0)


async def test_a_real_difference_waits_for_a_silent_node_and_is_then_found(cluster):
    cluster.other.is_silent = True
    cluster.pair.whoosh.behaviour = WhooshFaultSettings(("changed",))
    cluster.one.post(CLAIM, ADA)
    assert await cluster.run(30) == (0, 0)
    assert "waits for the copies on n2" in cluster.pair.record.gap
    assert cluster.pair.record.summary["execution"].incomplete, "nothing is switched meanwhile"
    cluster.other.is_silent = False
    assert await cluster.run() == (1, 0)


async def test_a_new_leader_finds_a_lost_claim_of_a_role_while_the_old_one_stays_dead(cluster):
    cluster.other.is_silent = True
    cluster.pair.whoosh.behaviour = WhooshFaultSettings(("lost",))
    cluster.one.post("/api/v1/councils/atlas/claims", ADA | {"role_name": "lead"})
    cluster.pair.begin_anew()
    cluster.pair.comparison.ledger.members = ["n1", "n2"]
    assert await cluster.run(30) == (1, 0)
    assert cluster.pair.record.summary["council"].compared == 2


async def test_a_copy_that_a_dead_node_has_lost_is_skipped_and_later_differences_are_found(cluster):
    clean_since_ms = cluster.pair.record.summary["execution"].clean_since_ms
    cluster.one.post(CLAIM, ADA)
    cluster.other.post(COMPLETE, RELEASE)
    cluster.other.restart()
    assert await cluster.run(LATE_EFFECT_MS // 1000 + 10) == (0, 1)
    assert cluster.pair.record.summary["execution"].clean_since_ms == clean_since_ms
    cluster.pair.whoosh.behaviour = WhooshFaultSettings(("changed",))
    cluster.one.post(CLAIM, ADA)
    assert await cluster.run() == (1, 1)


async def test_a_batch_that_is_sent_again_counts_once(cluster):
    cluster.one.hears_acknowledgements = False
    cluster.one.post(CLAIM, ADA, seconds=1)
    cluster.other.post(COMPLETE, RELEASE)
    assert await cluster.run() == (0, 0)
    assert cluster.pair.record.summary["execution"].compared == 2


async def test_a_real_difference_is_found_among_many_racing_agents(cluster):
    cluster.pair.whoosh.behaviour = WhooshFaultSettings(("changed",))
    for number in range(30):
        (cluster.one, cluster.other)[number % 2].post(CLAIM, {"agent_id": f"a{number}"}, seconds=0)
    assert await cluster.run() == (1, 0)


async def test_a_request_that_whoosh_accepts_and_loses_is_not_explained_by_another_order(cluster):
    cluster.one.post(CLAIM, ADA, seconds=0)
    cluster.pair.whoosh.behaviour = WhooshFaultSettings(("lost",))
    cluster.other.post(COMPLETE, RELEASE | {"status": "completed"})
    await cluster.run()
    assert ("DONE", "CLAIMED") in [(each.here, each.there) for each in cluster.pair.record.examples]


async def test_a_task_that_never_rests_is_compared(cluster):
    for _ in range(12):
        for _ in range(5):
            cluster.one.post(CLAIM, ADA, seconds=0.1)
            cluster.other.post(COMPLETE, RELEASE, seconds=0.1)
        await cluster.run(1)
    assert await cluster.run() == (0, 0)
    assert cluster.pair.record.summary["execution"].compared == 120


async def test_an_issue_that_a_full_board_would_refuse_is_a_difference(cluster, monkeypatch):
    monkeypatch.setattr(limits, "TASKS_MAX", 1)
    cluster.one.post(INGEST, {"project_id": "atlas", "issue": issue(2)})
    assert await cluster.run() == (1, 0)
    assert "may have 1 unfinished tasks" in cluster.pair.record.examples[0].cause


async def test_a_round_parses_only_changed_rows_and_a_long_list_is_read_less_often(monkeypatch):
    pair = Pair()
    pair.post("/api/v1/projects", ATLAS, copied=False)
    for number in range(99):
        pair.post(INGEST, {"project_id": "atlas", "issue": issue(number)}, copied=False, seconds=0)
    await pair.rounds(1)
    parsed = []
    readings = []
    parse = legacy.parse_task_row
    read = pair.read
    monkeypatch.setattr(comparison, "ROWS_PER_SECOND", 20)
    monkeypatch.setattr(comparison, "IDLE_ROWS_PER_SECOND", 5)
    monkeypatch.setattr(legacy, "parse_task_row", lambda row: parsed.append(row["id"]) or parse(row))
    monkeypatch.setattr(pair, "read", lambda path: readings.append(path) or read(path))
    pair.post(CLAIM, ADA)
    assert await pair.rounds(20) == [] and pair.record.summary["execution"].compared == 1
    assert set(parsed) == {"atlas.1"}
    assert sum(path.startswith("/api/v1/projects") for path in readings) == 1
