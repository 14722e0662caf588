"""Reads: state with its hashes, projects, records, and how old each may be."""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from cluster.config.node import UNMATCHABLE_READ_TOKENS
from cluster.http import earlier, records
from cluster.http.members import MemberReportCollector
from cluster.http.read_throttle import READS_PER_ITERATION
from cluster.http.state import SLICE_BYTES
from cluster.integrity.earlier_state import ReplayedStep
from cluster.node.look_back import LATEST_LOG_POSITION, PastState
from cluster.storage import store
from cluster.storage.history import LogMark
from swoosh import limits, state
from swoosh.hashing import HASH_PREFIX
from swoosh.merkle import MerkleMap
from swoosh.outcome import Code, FieldChange, Refused, build_not_admitted_response
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller, Serve
from tests.http.read_stand_ins import Patient, Remembers

V1_REGIONS = {"Meta", "Boot", "Ingestion", "Council", "Environment", "Execution", "Control", "Policy"}


async def test_the_state_has_all_fields_of_the_brief_and_of_v1(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.get("/state")
    assert reply.status == 200
    assert reply.body["state_hash"] == reply.body["hash"] == node.head()
    assert set(reply.body["projection"]) >= V1_REGIONS
    assert reply.body["projection"]["Boot"]["NodeID"] in ("", node.cluster_id)
    assert reply.body["projection"]["Control"] == {"Paused": False, "Degraded": False, "Recovering": False}
    assert reply.body["collections"] == ["Environment.Assets", "Execution.Tasks"]


@pytest.mark.slow
async def test_a_large_state_is_written_in_slices(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Patient()
    node = UnreplicatedNode(clock=clock)
    ask = await serve(node)
    tasks = MerkleMap({f"task-{number}": state.Task(f"café {number}") for number in range(limits.TASKS_MAX)})
    large = state.build_new_project("large", state.ProjectRegions(execution=state.Execution(tasks=tasks)))
    monkeypatch.setattr(node.machine, "project", lambda project_id: large)
    reply = await ask.get("/state?project=large&projection=Execution,Control")
    assert reply.headers["ETag"] == f'W/"{large.state_hash}"' and reply.body["state_hash"] == large.state_hash
    served = reply.body["projection"]["Execution"]["Tasks"]
    assert len(served) == limits.TASKS_MAX and served["task-7"]["Title"] == "café 7"
    slices = len(reply.text.encode()) // (2 * SLICE_BYTES)
    assert clock.pauses >= slices > 3, "between slices others are served"


async def test_projection_matches_names_without_case(ask: Caller) -> None:
    reply = await ask.get("/state?projection=council,%20INGESTION")
    assert set(reply.body["projection"]) == {"Ingestion", "Council"}


async def test_the_cluster_s_own_regions_are_served(ask: Caller) -> None:
    body = (await ask.get("/state?project=@cluster")).body
    assert {"Identities", "Flags", "Settings", "Members"} <= set(body["projection"])
    assert "Control" not in body["projection"]


async def test_an_unchanged_state_gives_304(node: UnreplicatedNode, ask: Caller) -> None:
    tag = (await ask.get("/state?project=@cluster")).headers["ETag"]
    again = await ask.get("/state?project=@cluster", headers={"If-None-Match": f'"other", {tag}'})
    assert (again.status, again.text) == (304, "") and again.headers["ETag"] == tag
    bare = await ask.get("/state", headers={"If-None-Match": f'"{node.head()}"'})
    assert bare.status == 304
    assert (await ask.get("/state", headers={"If-None-Match": '"other"'})).status == 200


async def test_an_earlier_state_has_the_fields_of_the_present_one(node: UnreplicatedNode, ask: Caller) -> None:
    await ask.post("/transition", node.created("atlas"))
    before = (await ask.get("/state?project=atlas")).body
    node.look_back = Remembers(node.machine.project("atlas"))
    await ask.post("/transition", node.created("apollo"))
    reply = await ask.get("/state?project=atlas&at=2")
    assert reply.body == before and before["index"] == 2 and reply.headers["X-Swoosh-State-Hash"] == before["hash"]
    node.look_back = Remembers(None)
    assert (await ask.get("/state?project=atlas&at=2")).status == 404


async def test_an_earlier_state_is_not_computed_for_a_caller_that_has_gone(node, ask, monkeypatch):
    monkeypatch.setattr(earlier, "CALLER_CHECK_SECONDS", 0.001)
    begun = asyncio.Event()
    ended = asyncio.Event()

    async def compute_for_ever(*arguments, **options):
        begun.set()
        try:
            await asyncio.Future()
        finally:
            ended.set()

    node.look_back = SimpleNamespace(read_past_state=compute_for_ever)
    asking = asyncio.ensure_future(ask.get("/state?at=1"))
    await begun.wait()
    asking.cancel()
    await asyncio.wait_for(ended.wait(), 30)
    assert asking.cancelled()


@pytest.mark.parametrize(
    ("time", "stamp_us"),
    [
        ("1970-01-02T00:00:01.500Z", 86_401_500_000),
        ("1970-01-02T01:00:01%2B01:00", 86_401_000_000),
        ("1970-01-02T00:00:01.000007+00:00", 86_401_000_007),  # as `swoosh log` prints it; `+` arrives as a space
        ("1970-01-02%2001:00:01+01:00", 86_401_000_000),
        ("1970-01-02%2000:01", 86_460_000_000),
        ("1970-01-02", 86_400_000_000),
    ],
)
async def test_a_time_stands_for_the_last_entry_up_to_it(
    node: UnreplicatedNode, ask: Caller, time: str, stamp_us: int
) -> None:
    node.look_back = Remembers(node.machine.project("default"))
    assert (await ask.get(f"/state?at={time}")).status == 200
    assert node.look_back.asked == [LogMark(1, stamp_us)]


async def test_a_state_that_is_not_kept_names_the_oldest_one(node: UnreplicatedNode, ask: Caller) -> None:
    reply = await ask.get("/state?at=1")
    assert (reply.status, reply.body["code"]) == (501, "NOT_IMPLEMENTED"), "this node keeps none"
    node.look_back = Remembers(None)
    reply = await ask.get("/state?at=0")
    assert (reply.status, reply.body["oldest"]) == (410, 1) and "the oldest that can be shown is 1" in reply.body[
        "error"
    ]


async def test_changes_name_the_signer_and_are_paged(node: UnreplicatedNode, ask: Caller) -> None:
    class Changed(Remembers):
        async def read_past_state(  # type: ignore[override]
            self, project: str, upto: LogMark, deadline: float, *, since: LogMark, steps_max: int
        ) -> PastState:
            self.asked += [since, upto]
            signer = KEYS["operator"].principal
            change = FieldChange("Pause.Phase", "RUNNING", "PAUSED")
            step = ReplayedStep(2, 1, "CONTROL_PAUSED", signer, "", "2026-01-01T00:00:00.000+00:00#0", (change,))
            return PastState(2, None, [step][:steps_max])

    node.look_back = Changed(None)
    await ask.post("/transition", node.created("atlas"))
    await ask.post("/transition", node.created("apollo"))
    reply = await ask.get("/changes?from=1&limit=1")
    assert [(each["name"], each["changes"][0]["after"]) for each in reply.body["changes"]] == [("operator", "PAUSED")]
    assert (reply.body["next"], reply.body["index"]) == (2, 2)
    assert node.look_back.asked == [LogMark(1, LATEST_LOG_POSITION), LogMark(3, LATEST_LOG_POSITION)]
    assert (await ask.get("/changes?from=1&to=2&limit=1")).body["next"] is None


async def test_a_local_read_says_its_age_and_may_be_too_old(node: UnreplicatedNode, ask: Caller) -> None:
    node.stale_s = 2.0
    assert (await ask.get("/state?consistency=local")).body["age_ms"] == 2_000
    reply = await ask.get("/state?consistency=local&max_staleness=1")
    assert (reply.status, reply.body["code"]) == (503, "STALE_READ") and reply.body["admitted"] is False


@pytest.mark.parametrize(
    "path", ["/state", "/projects", "/wal", "/decisions", "/decisions/" + "0" * 64, "/transitions/k", "/watch"]
)
async def test_a_read_that_cannot_be_linearizable_is_503(node: UnreplicatedNode, ask: Caller, path: str) -> None:
    node.unreadable = build_not_admitted_response(Code.NO_LEADER, "election")
    reply = await ask.get(path)
    assert (reply.status, reply.body["code"]) == (503, "NO_LEADER") and reply.headers["Retry-After"]


async def test_projects_are_paged_by_id(node: UnreplicatedNode, ask: Caller) -> None:
    for name in ("zeus", "apollo", "hera"):
        await ask.post("/transition", node.created(name))
    first = (await ask.get("/projects?limit=2")).body
    assert [row["project"] for row in first["projects"]] == ["@cluster", "apollo"] and first["next"] == "apollo"
    rest = (await ask.get(f"/projects?limit=10&after={first['next']}")).body
    assert [row["project"] for row in rest["projects"]] == ["default", "hera", "zeus"] and rest["next"] is None
    assert rest["projects"][0]["phases"]["Lifecycle"] == "BOOT"
    found = (await ask.get("/projects?search=e&after=apollo&limit=2")).body
    assert [row["project"] for row in found["projects"]] == ["default", "hera"] and found["total"] == 3


async def test_only_a_few_waiting_reads_start_in_each_turn_of_the_loop(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop runs between them, so a leader can send its heartbeats under any number of reads."""
    loop, turns, began, wal = asyncio.get_running_loop(), 0, list[int](), node.store.wal
    all_wait = asyncio.Barrier(40)

    def turn() -> None:
        nonlocal turns
        turns += 1
        if len(began) < 40:
            loop.call_soon(turn)

    async def confirmed(*_: object, **__: object) -> None:
        await all_wait.wait()

    def noted(project: str, start: int, limit: int) -> Iterator[bytes]:
        began.append(turns)
        return iter(wal(project, start, limit))

    monkeypatch.setattr(node.store, "wal", noted)
    monkeypatch.setattr(node, "read", confirmed)
    turn()
    await asyncio.gather(*(ask.get("/wal?project=@cluster") for _ in range(40)))
    assert len(began) == 40
    assert max(Counter(began).values()) <= READS_PER_ITERATION


async def test_a_page_of_large_records_is_shorter(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    await a_history(node, ask)
    monkeypatch.setattr("cluster.http.bodies.records.PAGE_BYTES_MAX", 1)
    seen = []
    following = 1
    while following is not None:
        page = (await ask.get(f"/wal?project=@cluster&from={following}")).body
        seen += [record["seq"] for record in page["records"]]
        following = page["next"]
    assert seen == [1, 2, 3]


async def test_a_page_of_projects_is_no_newer_than_its_rows(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A caller that watches from the index of a page must get every change that is newer than the page's rows."""
    await ask.post("/transition", node.created("apollo"))
    before = node.machine.position.index
    rest = node.clock.sleep
    pauses = 0

    async def moved(seconds: float) -> None:
        nonlocal pauses
        pauses += 1
        if pauses == 3:  # behind the first row
            await ask.post("/transition", node.created("zeus"))
        await rest(seconds)

    monkeypatch.setattr(node.clock, "sleep", moved)
    page = (await ask.get("/projects")).body
    assert node.machine.position.index > before == page["index"]


# --- records ----------------------------------------------------------------------------------------------------------


async def a_history(node: UnreplicatedNode, ask: Caller) -> list[dict[str, object]]:
    """A project and three settings: three records of @cluster."""
    replies = []
    for number in range(3):
        inputs = {"name": "max_skew_ms", "value": 500 + number}
        draft = node.draft("SETTING_SET", f"s{number}", by="admin", project="@cluster", inputs=inputs)
        replies.append((await ask.post("/admin/settings", node.signed(draft))).body)
    return replies


async def test_wal_records_come_in_pages_and_link(node: UnreplicatedNode, ask: Caller) -> None:
    accepted = await a_history(node, ask)
    page = (await ask.get("/wal?project=@cluster&limit=2")).body
    assert [record["seq"] for record in page["records"]] == [1, 2] and page["next"] == 3
    rest = (await ask.get("/wal?project=@cluster&limit=2&from=3")).body
    assert [record["state_post_hash"] for record in rest["records"]] == [accepted[2]["state_post_hash"]]
    assert rest["next"] is None
    assert rest["records"][0]["prev_record_hash"] == accepted[1]["record_hash"]


async def test_wal_lines_are_the_hashed_bytes(node: UnreplicatedNode, ask: Caller) -> None:
    await a_history(node, ask)
    reply = await ask.get("/wal?project=@cluster", headers={"Accept": "application/x-ndjson"})
    assert reply.text.encode().splitlines() == [*node.store.wal("@cluster", 1, 100)]


async def test_decisions_are_found_by_project_and_by_id(node: UnreplicatedNode, ask: Caller) -> None:
    accepted = await a_history(node, ask)
    listed = (await ask.get("/decisions?project=@cluster")).body["records"]
    assert [record["dr_id"] for record in listed] == [each["decision"] for each in accepted]
    for spelling in (str(accepted[0]["decision"]), str(accepted[0]["decision"]).removeprefix(HASH_PREFIX)):
        found = await ask.get(f"/decisions/{spelling}")
        assert found.status == 200 and found.body == listed[0]


async def test_rejections_of_all_members_are_merged(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def others(member_reports: MemberReportCollector, call: object, question: str) -> list[list[bytes]]:
        assert (call, question) == (records.REJECTIONS_CALL, "limit=3&everywhere=true")
        return [[b'{"at":9,"project":"b"}', b'{"at":7,"project":"d"}'], []]

    monkeypatch.setattr(MemberReportCollector, "broadcast_peer_call", others)
    monkeypatch.setattr(
        node.store, "search_refusals", lambda *_: [[b'{"at":8,"project":"c"}', b'{"at":6,"project":"e"}']]
    )
    found = (await ask.get("/rejections?limit=3&everywhere=true")).body["rejections"]
    assert [each["project"] for each in found] == ["b", "c", "d"]
    assert len((await ask.get("/rejections?limit=3")).body["rejections"]) == 2


async def test_a_long_search_in_the_rejections_does_not_block_other_requests(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    turns, seen = 0, list[int]()
    search = node.store.search_refusals

    async def others() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    def slices(project: str | None, signer: str | None) -> Iterator[list[bytes]]:
        for matching in search(project, signer):
            seen.append(turns)
            yield matching

    monkeypatch.setattr(store, "REFUSALS_PER_SEARCH_STEP", 1)
    monkeypatch.setattr(node.store, "search_refusals", slices)
    for number in range(8):
        node.store.record_refusal(Refused(Code.WRONG_PHASE, ("x",), f"p{number}"), number)
    beside = asyncio.ensure_future(others())
    try:
        assert (await ask.get("/rejections?project=nobody")).body["rejections"] == []
    finally:
        beside.cancel()
    assert len(set(seen)) == 8, "the loop turned after each slice"
    assert [each["project"] for each in (await ask.get("/rejections?limit=2")).body["rejections"]] == ["p7", "p6"]
    assert len(seen) == 10, "it stops when it has enough"


# --- tokens, routes ---------------------------------------------------------------------------------------------------


async def test_reads_may_need_a_token_but_not_probes_and_writes(serve: Serve) -> None:
    node = UnreplicatedNode(read_tokens=("first", "second"))
    ask = await serve(node)
    refused = await ask.get("/state")
    assert refused.status == 401 and refused.headers["WWW-Authenticate"] == "Bearer"
    assert "need Authorization: Bearer" in refused.body["reasons"][0] and "read token" in refused.body["help"]
    wrong = await ask.get("/state", headers={"Authorization": "Bearer wrong"})
    assert wrong.status == 401 and wrong.body["reasons"] == ["this node does not know the token that was sent"]
    assert (await ask.get("/state", headers={"Authorization": "Bearer second"})).status == 200
    for path in ("/health", "/health/live", "/health/ready", "/leader", "/metrics"):
        assert (await ask.get(path)).status == 200, path
    assert (await ask.post("/transition", node.created("apollo"))).status == 200


@pytest.mark.parametrize("sent", [{}, {"Authorization": "Bearer"}, {"Authorization": "Bearer \t"}])
async def test_a_node_whose_file_has_no_token_refuses_reads(serve: Serve, sent: dict[str, str]) -> None:
    ask = await serve(UnreplicatedNode(read_tokens=UNMATCHABLE_READ_TOKENS))
    assert (await ask.get("/state", headers=sent)).status == 401


async def test_unknown_paths_give_a_json_error(ask: Caller) -> None:
    reply = await ask.get("/nothing/here", checked=False)
    assert (reply.status, reply.body["code"]) == (404, "NOT_FOUND")
    wrong = await ask.post("/wal", {}, checked=False)
    assert wrong.status == 405 and wrong.headers["Allow"] == "GET,HEAD".replace(",", ", ")
    assert json.loads(wrong.text)["success"] is False


async def test_every_answer_names_its_node_and_log_position(node: UnreplicatedNode, ask: Caller) -> None:
    for path in ("/state", "/nothing", "/health", "/metrics", "/transitions/none", "/state?projection=x"):
        reply = await ask.get(path, checked=False)
        assert reply.headers["X-Swoosh-Node"] == "n1" and reply.headers["X-Swoosh-Leader"] == "n1", path
        assert reply.headers["X-Swoosh-Index"] == str(node.machine.position.index), path
        assert reply.headers["X-Swoosh-State-Hash"] == node.head(), path


async def test_an_unknown_query_parameter_is_named(ask: Caller) -> None:
    refused = await ask.get("/state?projct=x")
    assert refused.status == 400 and "no query parameter 'projct'" in refused.body["error"]
    assert "project" in refused.body["error"]
    for path, name in (
        ("/state?project=default&limit=1&_=123", "limit"),
        ("/health?monitor=1", "monitor"),
        ("/snapshots?project=default", "project"),
        ("/api/v1/agents?%0d%0aX=%C3%A9", "\\\\r\\\\nX"),
    ):
        reply = await ask.get(path, checked=False)
        assert reply.status in (200, 401) and f"no query parameter '{name}'" in reply.headers["Warning"]
    assert "Warning" not in (await ask.get("/state?project=default&_=123")).headers
