"""A request never undoes a later step, no wrong clock breaks a caller, and an unrecognisable copy does little harm."""

# ruff: noqa: F811

import asyncio
import json
from datetime import datetime, timedelta, timezone

import pytest

from chaos.simulation.http import encode_request, parse_response
from cluster.http.whoosh import arrival, stated_times
from cluster.http.whoosh.stated_times import SenderClocks, parse_hlc_header, parse_request_start_ms
from cluster.raft.skew import ClockRange
from cluster.runtime.clock import ManualClock
from swoosh.errors import Malformed
from swoosh.outcome import Refused
from swoosh.state import as_project
from tests.http import whoosh_callers
from tests.http.late_requests import (
    CLAIM,
    CORRECTED,
    INGEST,
    REJECTION,
    RELEASE,
    RESULT,
    TASK,
    api,
    nodes,  # noqa: F401
    on_task,
)
from tests.http.whoosh_callers import COUNCIL, OPPORTUNITY

HOUR_MS = 3_600_000
RIVAL = on_task("claim", "bob")


async def read_task(nodes, task=TASK):
    shown = await nodes.read(f"tasks/{task}")
    return shown["status"], shown["claimed_by"], shown["result"]


def claim_role(agent):
    return api(f"councils/{COUNCIL}/claims", agent_id=agent, role_name="tech-lead")


def release_role(nodes):
    nodes.node.does(COUNCIL, "COUNCIL_ROLE_RELEASED", {"role": "tech-lead"})


# --- requests that were never applied ---------------------------------------------------------------------------------


async def test_a_late_claim_is_refused_with_the_reason(nodes):
    await nodes.run(INGEST, CLAIM)
    status, body = await nodes.send_late(RIVAL, RELEASE)
    assert (status, body["reasons"]) == (409, ["since this request was sent, the task has become open again"])
    assert await read_task(nodes) == ("open", None, None)


async def test_a_result_that_is_pipelined_behind_its_claim_is_not_late(nodes):
    await nodes.run(INGEST)
    assert await nodes.send_pipelined((CLAIM, RESULT)) == [200, 200]
    assert await read_task(nodes) == ("completed", "ada", "wrong map")


async def test_a_result_that_is_pipelined_behind_a_late_claim_does_not_end_a_newer_attempt(nodes):
    await nodes.run(INGEST)
    statuses = await nodes.send_pipelined((CLAIM, RESULT), CLAIM, RELEASE, CLAIM)
    assert statuses[1] == 409 and await read_task(nodes) == ("claimed", "ada", None)


async def test_a_late_approval_accepts_no_result_that_nobody_has_read(nodes):
    await nodes.run(INGEST, CLAIM, RESULT)
    status, _ = await nodes.send_late(on_task("review", "cy", verdict="approve"), REJECTION, CLAIM, CORRECTED)
    assert status == 409
    assert as_project(nodes.node.machine.project("atlas").regions).tasks.entries["issue-1"].state == "DONE"


async def test_a_late_result_does_not_end_a_newer_attempt_in_a_councils_plan(nodes):
    await whoosh_callers.working(nodes.node, nodes.first)
    task = f"{COUNCIL}.survey"
    claim = on_task("claim", "chorus-7", task)
    release = on_task("complete", "chorus-7", task, status="released")
    await nodes.run(claim)
    status, _ = await nodes.send_late(on_task("complete", "chorus-7", task, result="old"), release, claim)
    assert (status, await read_task(nodes, task)) == (409, ("claimed", "chorus-7", None))


async def test_a_result_that_has_waited_still_counts_if_its_claim_has_only_ended(nodes):
    await nodes.run(INGEST, CLAIM)
    ends = lambda _: nodes.node.does("atlas", "TASK_RETURNED", {"task": "issue-1", "reason": "It is silent."})  # noqa: E731
    status, _ = await nodes.send_late(RESULT, ends)
    assert (status, await read_task(nodes)) == (200, ("completed", "ada", "wrong map"))


async def test_a_claim_of_a_role_may_wait_for_the_first_election_but_not_for_a_vacancy(nodes):
    await nodes.run(api("opportunities/council", **OPPORTUNITY))
    first, _ = await nodes.send_late(claim_role("ada"), lambda _: whoosh_callers.roles_loaded(nodes.node))
    second, _ = await nodes.send_late(claim_role("bob"), release_role)
    assert (first, second) == (201, 409)


async def test_a_role_that_changes_hands_while_its_claim_is_forwarded_is_not_taken(nodes):
    node = nodes.node
    await whoosh_callers.forming(node, nodes.first)
    await nodes.run(api("agents/register", agent_id="bob"))

    def overtake(items):
        node.instead = None
        node.does(COUNCIL, "COUNCIL_ROLE_CLAIMED", {"role": "tech-lead", "agent": "al"}, by="agent")
        release_role(nodes)
        answers.extend(node._judge(items[0], False))
        return answers

    answers = []
    node.instead = overtake
    await nodes.send(claim_role("bob"))
    assert isinstance(answers[0], Refused) and answers[0].failing_guard == "role_not_vacated_again"


async def test_a_late_council_request_empties_no_seat(nodes):
    late = api("opportunities/council", **OPPORTUNITY | {"project_brief": "An older brief."})
    status, _ = await nodes.send_late(
        late, lambda _: whoosh_callers.forming(nodes.node, nodes.first), claim_role("ada")
    )
    assert status == 409
    assert (await nodes.read(f"councils/{COUNCIL}"))["core_roles"][0]["agent_id"] == "ada"


async def test_a_registration_that_only_a_status_has_overtaken_keeps_that_status(nodes):
    await nodes.run(api("agents/register", agent_id="ada"))
    late = api("agents/register", agent_id="ada", capabilities=["maps"], status="idle")
    status, _ = await nodes.send_late(late, api("agents/ada/status", status="busy"))
    [agent] = (await nodes.read("agents"))["agents"]
    assert (status, agent["capabilities"], agent["status"]) == (200, ["maps"], "busy")


@pytest.mark.parametrize(("set_back_us", "expected"), [(300_000, 409), (3_600_000_000, 200)])
async def test_only_a_large_step_of_the_clocks_hides_that_a_request_is_late(nodes, monkeypatch, set_back_us, expected):
    await nodes.run(INGEST, CLAIM, RELEASE)
    monkeypatch.setattr(nodes.node.raft, "estimate_leader_clocks", lambda: ClockRange(-set_back_us, -set_back_us))
    monkeypatch.setattr(arrival, "_read_socket_age_us", lambda _: 60_000_000)
    assert (await nodes.send(RIVAL, nodes.second)).status == expected


@pytest.mark.parametrize(("waited_us", "expected"), [(1_000_000, 503), (0, 200)])
async def test_a_request_that_has_waited_must_be_sent_again_while_the_leaders_clock_is_disputed(
    nodes, monkeypatch, waited_us, expected
):
    await nodes.run(INGEST, CLAIM, RELEASE)
    monkeypatch.setattr(nodes.node.raft, "estimate_leader_clocks", lambda: ClockRange(-60_000_000, 60_000_000))
    monkeypatch.setattr(arrival, "_read_socket_age_us", lambda _: waited_us)
    assert (await nodes.send(RIVAL, nodes.second)).status == expected


async def test_a_small_step_of_the_clocks_counts_after_they_have_caught_up_with_the_log(nodes):
    await nodes.run(INGEST)
    node = nodes.node
    stamp_ms = node.machine.position.stamp_us // 1000
    caught_up = ClockRange(0, (stamp_ms + 100) * 1000 - node.clock.wall_us())

    def were_set_back(read_ago_us):
        read_us = node.clock.uptime_us() - read_ago_us
        return arrival._were_clocks_set_back(node, arrival._Arrival(read_us, read_us, stamp_ms, read_us), caught_up)

    assert (were_set_back(50_000), were_set_back(200_000)) == (False, True)


async def test_an_import_is_never_late(nodes):
    await nodes.run(INGEST, CLAIM)
    status, _ = await nodes.send_late(RIVAL._replace(headers={arrival.IMPORT_HEADER: "1"}), RELEASE)
    assert status == 200


# --- freezes ----------------------------------------------------------------------------------------------------------


async def test_without_the_sockets_age_a_request_that_may_be_late_can_be_retried(nodes, monkeypatch):
    await nodes.run(INGEST, CLAIM, RELEASE)
    monkeypatch.setattr(arrival, "_read_socket_age_us", lambda _: None)
    waits = iter([60_000_000, 0])
    monkeypatch.setattr(arrival.FreezeDetector, "estimate_longest_wait_us", lambda _: next(waits))
    doubted = await nodes.send(RIVAL, nodes.second)
    assert (doubted.status, doubted.body["admitted"]) == (503, False)
    assert (await nodes.send(RIVAL, nodes.second)).status == 200


def test_a_freeze_is_suspected_only_for_the_requests_right_after_it(monkeypatch):
    clock = ManualClock()
    detector = arrival.FreezeDetector(clock)
    detector.start()
    clock.advance(10)
    assert detector.estimate_longest_wait_us() == 0
    uptime_us = clock.uptime_us
    monkeypatch.setattr(clock, "uptime_us", lambda: uptime_us() + 5_000_000)
    assert detector.estimate_longest_wait_us() == 5_000_000
    clock.advance(2)
    assert detector.estimate_longest_wait_us() == 0


# --- times in headers -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("header", ["hlc", "X-Request-Start"])
async def test_a_header_shows_that_a_claim_was_delayed(nodes, header):
    sent_ms = nodes.node.clock.wall_us() // 1000 - 10_000
    value = nodes.node.now_hlc(-10_000) if header == "hlc" else f"t={sent_ms}"
    await nodes.run(INGEST, CLAIM, RELEASE)
    assert (await nodes.send(RIVAL._replace(headers={header: value}))).status == 409
    assert await read_task(nodes) == ("open", None, None)


async def test_every_claim_of_a_burst_is_refused(nodes):
    delayed = [nodes.add_headers(RIVAL, 10_000 - number) for number in range(6)]
    await nodes.run(INGEST, CLAIM, RELEASE)
    assert [(await nodes.send(each)).status for each in delayed] == [409] * 6


async def test_a_delayed_claim_stays_refused_however_often_it_is_repeated(nodes):
    delayed = nodes.add_headers(RIVAL, 10_000)
    await nodes.run(INGEST, CLAIM, RELEASE)
    assert [(await nodes.send(delayed)).status for _ in range(4)] == [409] * 4


@pytest.mark.parametrize(
    "headers", [{"hlc": "7-0-node"}, {"X-Request-Start": "t=1000000000"}], ids=["counter", "stranger"]
)
async def test_a_counter_and_an_untrusted_proxy_say_nothing_about_lateness(nodes, headers):
    nodes.node.config.trusted_proxies = ()
    await nodes.run(INGEST, CLAIM, RELEASE, RIVAL._replace(headers=headers))


@pytest.mark.parametrize("behind_ms", [HOUR_MS, -2_000, -HOUR_MS])
async def test_a_caller_whose_clock_is_wrong_does_all_its_work(nodes, behind_ms, monkeypatch):
    monkeypatch.setattr(stated_times, "BURST_MS", 0)  # this caller works faster than any agent
    monkeypatch.setattr(stated_times, "SAME_LAG_MS", 60_000)  # and the test's machine may stall
    for request in (INGEST, CLAIM, RESULT, REJECTION, RELEASE, on_task("complete", status="failed"), CLAIM, CORRECTED):
        await nodes.run(nodes.add_headers(request, behind_ms))
    assert await read_task(nodes) == ("completed", "ada", "right map")


async def test_a_window_id_that_is_not_text_is_malformed(nodes):
    await nodes.run(INGEST)
    reader, writer = await asyncio.open_connection("127.0.0.1", nodes.first.listener.port)
    raw = encode_request("POST", CLAIM.path, {"window_id": "BYTES"}, CLAIM.body)
    writer.write(raw.replace(b"Host: node", b"Host: 127.0.0.1").replace(b"BYTES", b"\xe9\xff"))
    reply = parse_response(await reader.read())
    writer.close()
    assert (reply.status, json.loads(reply.body)["code"]) == (400, "MALFORMED")
    assert await read_task(nodes) == ("open", None, None)


@pytest.mark.parametrize("apart_ms", [0, 10, 300])
@pytest.mark.parametrize("is_known", [True, False])
def test_requests_that_arrive_together_do_not_show_a_slow_clock(apart_ms, is_known):
    clocks = SenderClocks()
    if is_known:
        clocks.correct_stated_time("ada", 0, 0)
    stated = [1_000 + number * apart_ms for number in range(20)]
    assert [clocks.correct_stated_time("ada", ms, 30_000 + number) for number, ms in enumerate(stated)] == stated


@pytest.mark.parametrize("apart_ms", [5, 200, 600, HOUR_MS])
def test_requests_that_stay_equally_old_show_a_slow_clock_within_half_a_second(apart_ms):
    clocks = SenderClocks()
    for stated_ms in range(0, 200 * apart_ms, apart_ms):
        is_believed = clocks.correct_stated_time("ada", stated_ms, stated_ms + 5_000) is not None
        assert is_believed is (stated_ms < 500)


def test_a_slow_clock_is_noticed_although_each_request_takes_another_time():
    clocks = SenderClocks()
    believed = [clocks.correct_stated_time("ada", n * 1_000, 5_000 + n * 1_200) is not None for n in range(9)]
    assert believed == [True] * 7 + [False] * 2


def test_a_clock_that_is_set_back_is_believed_for_a_minute_and_again_once_it_is_right():
    clocks = SenderClocks()
    clocks.correct_stated_time("ada", HOUR_MS, HOUR_MS)
    believed = [clocks.correct_stated_time("ada", ms, HOUR_MS + ms) for ms in (1_000, 2_000, 60_000, 60_001)]
    assert believed == [1_000, 2_000, 60_000, None]
    assert clocks.correct_stated_time("ada", 2 * HOUR_MS, 2 * HOUR_MS) == 2 * HOUR_MS


def test_a_stated_time_is_corrected_by_the_senders_least_lag():
    clocks = SenderClocks()
    assert clocks.correct_stated_time("ada", 10_000, 10_300) == 10_300
    assert clocks.correct_stated_time("ada", 20_000, 29_000) == 20_300


def test_an_earlier_doubt_about_the_leaders_clock_does_not_stay_in_a_senders_lag():
    clocks = SenderClocks()
    assert clocks.correct_stated_time("ada", 10_000, 10_510, offset_ms=500) == 10_510
    assert clocks.correct_stated_time("ada", 20_000, 29_000, offset_ms=0) == 20_010


def test_copies_of_one_request_do_not_show_a_slow_clock():
    clocks = SenderClocks()
    assert [clocks.correct_stated_time("ada", 0, ms) for ms in range(5_000, 20_000, 1_000)] == [0] * 15


@pytest.mark.parametrize(
    ("time", "ms"),
    [("12:00:00.250999+00:00", 250), ("12:00:00Z", 0), ("22:30:00.25+10:30", 250), ("07:00:00.250999999-05:00", 250)],
)
def test_a_callers_hlc_may_have_any_precision_and_offset(time, ms):
    assert str(parse_hlc_header(f"2027-01-09T{time}#7")) == f"2027-01-09T12:00:00.{ms:03}+00:00#7"
    assert str(parse_hlc_header(f"2027-01-09T{time}")) == f"2027-01-09T12:00:00.{ms:03}+00:00#0"


@pytest.mark.parametrize(
    "text", ["2027-01-09T12:00:00#7", "2027-13-09T12:00:00Z#7", "0001-01-01T00:00:00+01:00#7", "a"]
)
def test_an_hlc_without_an_offset_or_a_real_time_is_malformed(text):
    with pytest.raises(Malformed, match="hlc"):
        parse_hlc_header(text)


@pytest.mark.parametrize("timespec", ["seconds", "microseconds"])
async def test_a_caller_with_such_an_hlc_claims_what_it_has_just_given_back(nodes, timespec):
    for request in (INGEST, *(CLAIM, RELEASE) * 3, CLAIM):
        now = datetime.fromtimestamp(nodes.node.clock.wall_us() / 1e6, timezone(timedelta(hours=10)))
        await nodes.run(request._replace(headers={"hlc": f"{now.isoformat(timespec=timespec)}#0"}))
    assert await read_task(nodes) == ("claimed", "ada", None)


@pytest.mark.parametrize(
    ("text", "ms"),
    [
        ("t=1800000000", 1_800_000_000_999),
        ("t=1800000000.123", 1_800_000_000_123),
        ("t=1800000000123", 1_800_000_000_123),
        ("1800000000123456", 1_800_000_000_123),
        ("t=soon", None),
        ("t=12", None),
    ],
)
def test_a_proxys_time_is_read_in_any_unit(text, ms):
    assert parse_request_start_ms(text) == ms


# --- copies that look new ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("corrected", [CORRECTED, on_task("complete", result="right map")], ids=["text", "address"])
async def test_a_corrected_result_replaces_a_copy_of_a_rejected_one_and_never_the_reverse(nodes, corrected):
    await nodes.run(INGEST, CLAIM, RESULT, REJECTION, CLAIM, RESULT, corrected)
    await nodes.send(RESULT)
    await nodes.send(on_task("complete", result="a third map"))
    assert await read_task(nodes) == ("completed", "ada", "right map")


async def test_a_repeated_result_stays_once_it_is_reviewed(nodes):
    nodes.node.does("atlas", "TASKS_CONFIGURED", {"approvals": 2})
    await nodes.run(INGEST, CLAIM, RESULT, REJECTION, CLAIM, RESULT, on_task("review", "cy", verdict="approve"))
    assert (await nodes.send(on_task("complete", result="right map"))).status == 409


async def test_a_corrected_result_replaces_a_copy_in_a_councils_plan(nodes):
    await whoosh_callers.working(nodes.node, nodes.first)
    task = f"{COUNCIL}.survey"
    claim = on_task("claim", "chorus-7", task)
    wrong = on_task("complete", "chorus-7", task, result="wrong")
    other = f"{COUNCIL}.index.all"
    await nodes.run(
        claim, wrong, on_task("claim", "chorus-8", other), on_task("complete", "chorus-8", other, result="x")
    )
    nodes.node.does(COUNCIL, "EXECUTION_REVIEW_OPENED", {})
    await nodes.run(on_task("review", "chorus-8", task, verdict="reject", reason="It is wrong."))
    nodes.node.does(COUNCIL, "EXECUTION_REVIEW_REJECTED", {})
    await nodes.run(claim, wrong, on_task("complete", "chorus-7", task, result="right"))
    await nodes.send(wrong)
    assert await read_task(nodes, task) == ("completed", "chorus-7", "right")


async def test_a_council_request_is_repeated_as_long_as_the_roles_come_from_it(nodes):
    await whoosh_callers.working(nodes.node, nodes.first)
    nodes.node.does(COUNCIL, "COUNCIL_MEMBER_EJECTED", {"role": "tech-lead", "reason": "It is silent."})
    request = api("opportunities/council", **OPPORTUNITY)
    sent = request._replace(headers=whoosh_callers.bearer(whoosh_callers.DEV)["headers"])
    assert (await nodes.send(sent)).body["duplicate"]
    assert (await nodes.read(f"councils/{COUNCIL}"))["optional_roles"][0]["agent_id"] == "chorus-8"
    await nodes.run(api("opportunities/council", **OPPORTUNITY | {"project_brief": "Another brief."}))
    assert not (await nodes.send(sent)).body["duplicate"]


async def test_a_request_of_two_steps_is_no_copy_of_itself(nodes):
    await nodes.run(api("tasks/ingest", project_id="atlas", sources=["a"]))
    status, body = await nodes.send_late(api("tasks/ingest", project_id="atlas", sources=["b"]))
    assert (status, body["duplicate"]) == (200, False)
    assert as_project(nodes.node.machine.project("atlas").regions).ingestion.source_set == ("a", "b")


# --- paths ------------------------------------------------------------------------------------------------------------


async def test_a_base_url_may_end_with_a_slash(nodes):
    assert (await nodes.first.post(f"/{INGEST.path}", INGEST.body, checked=False)).status == 200
    listed = await nodes.first.get("//api/v1/tasks?status=claimed", checked=False)
    assert (listed.status, listed.body["total"]) == (200, 0) and await read_task(nodes) == ("open", None, None)
    assert (await nodes.first.get("//metrics", checked=False)).status == 404


async def test_an_agent_with_braces_in_its_name_reports_its_status(nodes):
    await nodes.run(api("agents/register", agent_id="{a}"))
    assert (await nodes.first.post("/api/v1/agents/%7Ba%7D/status", {"status": "busy"}, checked=False)).status == 200
    assert [(each["agent_id"], each["status"]) for each in (await nodes.read("agents"))["agents"]] == [("{a}", "busy")]
