"""Outboxes: every record reaches its sink in the order of its project, despite changes of leader and faults of the
sink. The simulation (chaos/simulation) kills leaders at any step of a delivery.
"""

import asyncio
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from chaos.workload.solo import TERM
from cluster.network.outbound import OutboundBlocked, OutboundCall, Reply, UnreachableError
from cluster.node.leader_work import LeaderBackgroundWork
from cluster.providers.bubble import BubbleSettings
from cluster.providers.outbox import PROGRESS_COMMIT_SECONDS, ROUND_RECORDS_MAX, UNCOMMITTED_RECORDS_MAX
from cluster.providers.slurp import SlurpSettings
from cluster.providers.system import ProviderContext
from cluster.runtime.exits import Redactor
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.append_file import MemoryLineAppender
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.store import INITIAL_POSITION, Store
from swoosh import decision, genesis
from swoosh import entry as log_entry
from swoosh.entry import LogEntry, Note, OutboxDeliveredItem
from swoosh.machine import Applied, Position
from swoosh.proposal import CLUSTER
from tests.helpers.common.running import turns
from tests.helpers.common.secrets import nothing_redacted
from tests.helpers.node.leading import Leading

URL = "http://sink.test/records"


class Outside:
    """A simulated sink. It accepts every record unless a test changes that. ``taken`` is in the order of arrival.

    ``answer`` is asked before a record is stored, ``after`` once it is; both may raise.
    """

    def __init__(self) -> None:
        self.taken: list[OutboundCall] = []
        self.calls = 0
        self.answer: Callable[[OutboundCall], int] = lambda call: 200
        self.said: Callable[[OutboundCall], bytes] = lambda call: b"said the sink"
        self.after: Callable[[OutboundCall], None] = lambda call: None

    async def send_request(self, call: OutboundCall) -> Reply:
        self.calls += 1
        status = self.answer(call)
        if 200 <= status < 300:
            self.taken.append(call)
        self.after(call)
        return Reply(status, {}, self.said(call))

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        raise AssertionError("an outbox asks by sending")

    def documents(self) -> list[dict[str, Any]]:
        return [msgspec.json.decode(call.body or b"") for call in self.taken]

    def of(self, project: str) -> list[int]:
        """The numbers of a project's records as they arrived, each once."""
        found = [each["delivery"]["seq"] for each in self.documents() if each["project"] == project]
        return list(dict.fromkeys(found))


class Works(Leading):
    """One leader with a store, an outbox and a sink."""

    settling = 40

    def __init__(self, *, slurp: bool = False, redact: Redactor = nothing_redacted, **sink: Any) -> None:
        super().__init__()
        rows = genesis.build_initial_rows(self.solo.genesis, self.solo.chart)
        self.kv = MemoryKeyValue()
        self.store = Store.create(self.kv, rows, INITIAL_POSITION, {})
        self.store.commit_applied_entry(Applied(Position(1, TERM, 0)))
        self.notes: list[Note] = []
        self.leads = True
        self.outside, self.lines = Outside(), MemoryLineAppender()
        node = ProviderContext(
            "n1", "c", self.outside, SeededEntropy(1), self.store, redact, lines=lambda path, bytes_max: self.lines
        )
        (self.provider,) = (SlurpSettings if slurp else BubbleSettings)(**{"url": URL} | sink).create_providers(node)

    def commit(self, applied: Applied) -> None:
        self.store.commit_applied_entry(applied)
        super().commit(applied)

    def take_note(self, note: Note, done: Callable[[bool], None]) -> None:
        if self.leads:
            self.notes.append(note)
            at = self.solo.machine.position
            items = LogEntry(self.solo.chart.hash, "n1", TERM, at.stamp_us + 1, (note,))
            self.solo.feed(at.index + 1, TERM, log_entry.encode(items))
        done(self.leads)

    def create(self, *projects: str) -> None:
        for project in projects:
            self.must("PROJECT_CREATED", {"brief": "b"}, project=project, signer="pam")

    def toggle(self, project: str, times: int) -> None:
        for number in range(times):
            name = "CONTROL_RESUMED" if number % 2 else "CONTROL_PAUSED"
            self.must(name, {"reason": "r"}, project=project)


@pytest.fixture
def works() -> Works:
    return Works()


# --- what arrives -----------------------------------------------------------------------------------------------------


async def test_every_decision_record_arrives_once_in_order_with_its_id_as_key(works: Works) -> None:
    works.create("apollo", "gemini")
    works.toggle("apollo", 5)
    async with works.running():
        await works.pass_time(1)
        works.toggle("gemini", 3)
        await works.pass_time(PROGRESS_COMMIT_SECONDS)
    assert works.outside.of("apollo") == list(range(1, 7))
    assert works.outside.of("gemini") == list(range(1, 5))
    ids = [each["dr_id"] for each in works.outside.documents()]
    assert len(set(ids)) == len(ids) == 10
    assert [call.headers["Idempotency-Key"] for call in works.outside.taken] == ids
    assert {call.project for call in works.outside.taken} == {"apollo", "gemini"}
    assert works.store.read_delivered_seq("bubble", "apollo") == 6


async def test_a_sink_gets_the_hashed_record_and_its_place_in_the_chain(works: Works) -> None:
    works.create("apollo")
    works.toggle("apollo", 1)
    async with works.running():
        await works.pass_time(1)
    first, second = works.outside.documents()
    for seq, document in ((1, first), (2, second)):
        delivery = document.pop("delivery")
        stored = works.store.read_decision_by_id(document["dr_id"])
        assert stored is not None and msgspec.json.decode(stored) == document
        assert delivery["seq"] == seq and delivery["redacted"] == []
        assert delivery["links"]["self"] == [
            decision.format_bubble_address(document["dr_id"]),
            document["ucxl_address"],
        ]
        before = [decision.format_bubble_address(first["dr_id"]), first["ucxl_address"]]
        assert delivery["links"].get("previous") == (before if seq == 2 else None)


async def test_records_of_the_cluster_are_sent_without_a_project_license(works: Works) -> None:
    works.solo.propose("SETTING_SET", {"name": "approval_threshold", "value": 2})
    async with works.running():
        await works.pass_time(1)
    assert works.outside.of(CLUSTER) == [1]
    assert [call.project for call in works.outside.taken] == [None]


async def test_every_submission_arrives_and_links_to_its_decision() -> None:
    works = Works(slurp=True, url="http://slurp.test/teams/{project}/submissions/{id}", method="PUT", token="secret")
    works.drive(lambda regions: len(regions.execution.submissions) == 1, "apollo")
    async with works.running():
        await works.pass_time(1)
        works.drive(lambda regions: len(regions.execution.submissions) == 2)
        await works.pass_time(PROGRESS_COMMIT_SECONDS)
    found = works.outside.documents()
    assert [each["project"] for each in found] == ["apollo", "apollo"]
    for document, call in zip(found, works.outside.taken, strict=True):
        linked = works.store.read_decision_by_id(document["decision"])
        assert linked is not None and msgspec.json.decode(linked)["transition"] == "EXECUTION_SUBMITTED"
        assert document["delivery"]["links"]["decision"][0] == decision.format_bubble_address(document["decision"])
        assert call.url == f"http://slurp.test/teams/apollo/submissions/{document['submission_id']}"
        assert (call.method, call.system, call.headers["Authorization"]) == ("PUT", "slurp", "Bearer secret")
    assert works.store.read_delivered_seq("slurp", "apollo") == found[-1]["delivery"]["seq"]


async def test_a_decision_that_accepts_a_submission_links_to_it(works: Works) -> None:
    works.drive(lambda regions: len(regions.execution.submissions) == 1, "apollo")
    async with works.running():
        await works.pass_time(1)
    linked = [each for each in works.outside.documents() if "submission" in each["delivery"]["links"]]
    assert [each["transition"] for each in linked] == ["EXECUTION_SUBMITTED"]
    ((seq, data),) = works.store.iterate_submission_records("apollo", 0)
    assert linked[0]["delivery"]["links"]["submission"] == [msgspec.json.decode(data)["ucxl_address"]]
    assert linked[0]["delivery"]["seq"] == seq


async def test_a_template_sets_the_members_and_their_names() -> None:
    fields = {"id": "dr_id", "meta.who": "signer", "meta.when": "delivery.timestamp", "kind": "=decision"}
    works = Works(fields=fields)
    works.create("apollo")
    async with works.running():
        await works.pass_time(1)
    (document,) = works.outside.documents()
    assert set(document) == {"id", "meta", "kind"} and set(document["meta"]) == {"who", "when"}
    assert document["kind"] == "decision" and document["meta"]["who"] == works.solo.principals["pam"]


async def test_redacted_text_is_not_sent_and_its_place_is_listed() -> None:
    def redact(value: Any) -> tuple[Any, tuple[str, ...]]:
        assert "dr_id" not in value, "fields that prove the record are never changed"
        return {**value, "idem_key": "[REDACTED]"}, ("idem_key",)

    works = Works(redact=redact)
    works.create("apollo")
    async with works.running():
        await works.pass_time(1)
    (document,) = works.outside.documents()
    assert (document["idem_key"], document["delivery"]["redacted"]) == ("[REDACTED]", ["idem_key"])
    assert works.outside.taken[0].headers["Idempotency-Key"] == document["dr_id"]


# --- what goes wrong --------------------------------------------------------------------------------------------------


async def test_delivery_is_retried_until_the_sink_returns(works: Works) -> None:
    works.create("apollo")

    def away(call: OutboundCall) -> int:
        raise UnreachableError("nobody there")

    works.outside.answer = away
    async with works.running():
        await works.pass_time(30)
        assert works.provider.problem == "nobody there"
        assert 5 <= works.outside.calls <= 15, "ever more slowly, and not too slowly"
        assert works.provider.collect_gauges(works.clock.wall_us())["oldest_s"] > 29
        works.outside.answer = lambda call: 200
        await works.pass_time(6)
        assert works.outside.of("apollo") == [1]
        assert works.provider.problem is None


async def test_work_that_begins_anew_during_a_delivery_delivers_the_rest(works: Works) -> None:
    """As when a leader takes up another signing key."""
    works.create("apollo")
    works.toggle("apollo", 2 * ROUND_RECORDS_MAX)
    answer = works.outside.send_request
    works.outside.send_request = lambda call: asyncio.Future()  # type: ignore[assignment, method-assign, return-value]
    work = LeaderBackgroundWork(works.clock, asyncio.ensure_future, dict, boots_default=False)
    work.start(works.leadership, [works.provider])
    await works.pass_time(1)
    works.outside.send_request = answer  # type: ignore[method-assign]
    works.lead()
    work.start(works.leadership, [works.provider])
    await works.pass_time(1)
    work.stop()
    apollo = works.solo.machine.project("apollo")
    assert apollo is not None and works.outside.of("apollo") == list(range(1, apollo.seq + 1))


async def test_an_unreachable_sink_is_tried_with_a_single_record(works: Works) -> None:
    works.create(*(f"p{number}" for number in range(20)))
    works.toggle("p0", 20)
    works.outside.answer = lambda call: 503
    async with works.running():
        await works.pass_time(1)
        first = works.outside.calls
        await works.pass_time(20)
        assert works.outside.calls - first <= 10
        works.outside.answer = lambda call: 200
        await works.pass_time(6)
        assert len(works.outside.taken) == 40


async def test_a_blocked_project_is_tried_with_a_single_record(works: Works) -> None:
    works.create("apollo")
    works.toggle("apollo", 30)
    asked: list[int] = []
    read = works.provider._records.read

    def counted(project: str, after: int, limit: int) -> Any:
        asked.append(limit)
        return read(project, after, limit)

    works.provider._records.read = counted
    works.outside.answer = lambda call: 422
    async with works.running():
        await works.pass_time(10)
    assert asked[1] > 1 and set(asked[2:]) == {1}


@pytest.mark.parametrize("status", [301, 401, 404, 429, 500, 503])
async def test_a_refusal_of_the_request_itself_blocks_all_projects(works: Works, status: int) -> None:
    works.create("apollo")
    works.outside.answer = lambda call: status
    async with works.running():
        await works.pass_time(5)
        assert works.provider.build_status(0)["held"] == []
        assert str(status) in (works.provider.problem or "")


async def test_a_project_that_the_sink_has_deleted_does_not_block_others() -> None:
    works = Works(url=f"{URL}/{{project}}")
    works.create("apollo", "gemini")
    works.outside.answer = lambda call: 404 if call.url.endswith("apollo") else 200
    async with works.running():
        await works.pass_time(5)
        [held] = works.provider.build_status(0)["held"]
        assert (held["project"], held["why"]) == ("apollo", "refused")
        assert works.outside.of("gemini") == [1]
        assert await works.provider.skip_refused_record("apollo", 1, "root") is None


@pytest.mark.slow
async def test_a_refused_record_blocks_only_its_own_project_and_is_reported(works: Works) -> None:
    works.create("apollo", "gemini")
    works.toggle("apollo", 3)
    works.outside.answer = lambda call: 422 if b'"transition":"CONTROL_PAUSED"' in (call.body or b"") else 200
    async with works.running():
        await works.pass_time(200)
        assert works.outside.of("apollo") == [1], "what comes after it waits: the sink has a prefix of the chain"
        assert works.outside.of("gemini") == [1]
        shown = works.provider.build_status(works.clock.wall_us())
        assert [(each["project"], each["seq"], each["why"]) for each in shown["held"]] == [("apollo", 2, "refused")]
        assert "said the sink" in shown["held"][0]["reason"]
        assert shown["refused"] == 1 and shown["backlog"] == 3
        assert works.provider.problem is not None
        works.outside.answer, works.outside.calls = lambda call: 200, 0
        works.provider.retry_deliveries_now()
        await works.pass_time(1)
        assert works.outside.of("apollo") == [1, 2, 3, 4]
        assert works.provider.build_status(0)["held"] == [] and works.provider.problem is None


async def test_only_an_admin_can_skip_a_refused_record(works: Works) -> None:
    works.create("apollo")
    works.toggle("apollo", 3)
    works.outside.answer = lambda call: 422 if b'"index":3' in (call.body or b"") else 200
    async with works.running():
        await works.pass_time(1)
        assert "any record of gemini" in str(await works.provider.skip_refused_record("gemini", 1, "root"))
        assert "refuses record 2, not 3" in str(await works.provider.skip_refused_record("apollo", 3, "root"))
        works.leads = False
        assert "leadership was lost" in str(await works.provider.skip_refused_record("apollo", 2, "root"))
        works.leads = True
        assert await works.provider.skip_refused_record("apollo", 2, "root") is None
        await works.pass_time(3)
    assert works.outside.of("apollo") == [1, 3, 4]
    (left_out,) = Store(works.kv).iterate_skipped_records("bubble")
    assert (left_out.project, left_out.seq, left_out.by) == ("apollo", 2, "root")
    assert "422" in left_out.reason
    assert next(works.store.iterate_decision_records("apollo", 2, 1)), "and the cluster still has it"


async def test_a_project_without_a_license_does_not_delay_others(works: Works) -> None:
    works.create("apollo", "gemini")
    lapsed = {"apollo"}

    def gate(call: OutboundCall) -> int:
        if call.project in lapsed:
            raise OutboundBlocked(f"bubble: the license of {call.project} is in phase EXPIRED")
        return 200

    works.outside.answer = gate
    async with works.running():
        await works.pass_time(30)
        assert (works.outside.of("apollo"), works.outside.of("gemini")) == ([], [1])
        seen = works.provider.collect_gauges(works.clock.wall_us())
        assert (seen["blocked"], seen["backlog"], seen["oldest_s"]) == (1, 1, 0.0), "what may not leave is not late"
        assert works.provider.problem is None, "a license is no trouble of the sink's"
        lapsed.clear()
        await works.pass_time(6)
        assert works.outside.of("apollo") == [1]


async def test_records_that_waited_for_a_license_are_late_once_they_wait_for_a_dead_sink(works: Works) -> None:
    def fail(call: OutboundCall) -> int:
        raise error if call.project == "apollo" else OutboundBlocked("bubble: gemini has no license")

    works.create("apollo", "gemini")
    works.outside.answer = fail
    error: Exception = OutboundBlocked("bubble: apollo has no license yet")
    async with works.running():
        await works.pass_time(1)
        assert works.provider.collect_gauges(works.clock.wall_us())["blocked"] == 2
        error = UnreachableError("nobody there")
        works.drive(lambda regions: regions.boot.licensed, "apollo")
        await works.pass_time(10)
        seen = works.provider.collect_gauges(works.clock.wall_us())
        assert seen["blocked"] == 1 and seen["oldest_s"] > 9
        await works.pass_time(12, until=lambda: works.provider.problem is None)
        assert works.provider.problem == "nobody there", "also after the turn of the project without a license"


async def test_a_delivery_blocked_by_the_circuit_breaker_is_reported_as_a_problem(works: Works) -> None:
    works.drive(lambda regions: regions.boot.licensed, "apollo")

    def breaker(call: OutboundCall) -> int:
        raise OutboundBlocked("bubble: it failed 5 times in a row")

    works.outside.answer = breaker
    async with works.running():
        await works.pass_time(5)
        assert "5 times" in (works.provider.problem or "")
        assert works.provider.build_status(0)["held"] == []


async def test_a_conflict_counts_as_delivered_only_if_it_is_about_the_same_record(works: Works) -> None:
    works.create("apollo", "gemini")

    def said(call: OutboundCall) -> bytes:
        return b"It exists." if call.project == "gemini" else b"the archive is closed"

    works.outside.answer, works.outside.said = lambda call: 409, said
    async with works.running():
        await works.pass_time(1 + PROGRESS_COMMIT_SECONDS)
        assert [works.store.read_delivered_seq("bubble", name) for name in ("apollo", "gemini")] == [0, 1]
        assert "the archive is closed" in str(works.provider.build_status(0)["held"])
        works.outside.said = lambda call: b"have " + call.headers["Idempotency-Key"].encode()
        await works.pass_time(90)
    assert works.store.read_delivered_seq("bubble", "apollo") == 1


@pytest.mark.slow
async def test_the_numbers_of_records_in_flight_and_without_a_note_are_limited(works: Works) -> None:
    names = [f"p{number:03}" for number in range(40)]
    works.create(*names)
    for name in names:
        works.toggle(name, 12)
    async with works.running():
        await works.pass_time(1)
    marked = [note for note in works.notes if isinstance(note, OutboxDeliveredItem)]
    assert len(marked) >= 2, "more than one note, long before the time for one has come"
    assert len(works.outside.taken) == 40 * 13
    done = dict.fromkeys(names, 0)
    for note in marked:
        step = sum(seq - done[project] for project, seq in note.upto)
        assert step <= UNCOMMITTED_RECORDS_MAX + ROUND_RECORDS_MAX
        done |= dict(note.upto)


async def test_a_quiet_cluster_writes_few_notes(works: Works) -> None:
    works.create("apollo")
    async with works.running():
        for _ in range(20):
            works.toggle("apollo", 2)
            await works.pass_time(0.5)
        await works.pass_time(PROGRESS_COMMIT_SECONDS)
        quiet = len(works.notes)
        await works.pass_time(60)
    assert quiet <= 20 * 0.5 / PROGRESS_COMMIT_SECONDS + 2
    assert len(works.notes) == quiet, "nothing new, nothing to note"


async def test_a_new_leader_continues_from_the_last_note(works: Works) -> None:
    works.create("apollo")
    async with works.running():
        await works.pass_time(PROGRESS_COMMIT_SECONDS + 1)
        works.toggle("apollo", 2)
        await turns(40)
    assert works.outside.of("apollo") == [1, 2, 3]
    assert works.store.read_delivered_seq("bubble", "apollo") == 1
    works.outside.taken.clear()
    async with works.running():
        await works.pass_time(PROGRESS_COMMIT_SECONDS + 1)
    assert works.outside.of("apollo") == [2, 3]
    async with works.running():
        await works.pass_time(PROGRESS_COMMIT_SECONDS + 1)
    assert works.outside.of("apollo") == [2, 3], "all of it is noted now"


async def test_a_leader_delivers_only_after_its_first_entry_is_applied(works: Works) -> None:
    works.create("apollo")
    works.leadership.term = TERM + 1
    async with works.running():
        await works.pass_time(2)
        assert works.outside.calls == 0
        works.create("gemini")
        works.take_note(OutboxDeliveredItem("bubble", (("gemini", 1),)), lambda _: None)  # by the earlier leader
        works.solo.machine.position = msgspec.structs.replace(works.solo.machine.position, term=TERM + 1)
        await works.pass_time(1)
        assert (works.outside.of("apollo"), works.outside.of("gemini")) == ([1], [])


async def test_a_file_gets_one_complete_line_for_each_record() -> None:
    works = Works(url="", path="decisions.jsonl")
    works.create("apollo")
    works.toggle("apollo", 3)
    async with works.running():
        await works.pass_time(1)
        works.lines.simulate_power_cut(len(works.lines.content) - 7)
    async with works.running():
        await works.pass_time(1)
    found = [msgspec.json.decode(line) for line in works.lines.content.splitlines()]
    assert list(dict.fromkeys(each["delivery"]["seq"] for each in found)) == [1, 2, 3, 4]


async def test_the_recipe_in_the_reference_detects_a_changed_record() -> None:
    works = Works(url="", path="decisions.jsonl")
    works.create("apollo")
    works.toggle("apollo", 3)
    async with works.running():
        await works.pass_time(1)
    page = (Path(__file__).parents[2] / "docs/reference/records.md").read_text(encoding="utf-8")
    (recipe,) = re.findall(r"```python\n(.*?)```", page, re.DOTALL)

    def checked(lines: bytes) -> bytes:
        return subprocess.run([sys.executable, "-c", recipe], input=lines, capture_output=True, check=True).stdout

    assert checked(works.lines.content) == b""
    assert b"apollo 2: sha256-" in checked(works.lines.content.replace(b"CONTROL_PAUSED", b"CONTROL_ABUSED", 1))
