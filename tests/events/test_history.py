"""A history of events outlives its process, stays within its bounds, and survives damage."""

from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from cluster.events import history as history_module
from cluster.events.clock_jumps import compute_corrections_ms
from cluster.events.credentials import NEW_EVENTS_PER_PERIOD, RefusedCredential, RefusedCredentialLog
from cluster.events.event import CredentialFailure, Event, EventKind, EventState, Operation
from cluster.events.file import FILE_BYTES_MAX, DiskEventFile, MemoryEventFile
from cluster.events.history import EVENTS_MAX, EventHistory
from cluster.events.lanes import build_lanes
from cluster.events.merging import merge_histories
from cluster.events.outages import derive_availability
from cluster.events.problems import NodeProblem, NodeProblemCode, ProblemTracker
from cluster.node.event_recorder import EventRecorder
from cluster.node.problems import _iter_slow_parts
from cluster.node.slow_parts import SlowPartFinder
from cluster.raft.delays import ObservedDelays
from cluster.raft.driver import Role
from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode

AWAY = NodeProblem(NodeProblemCode.UNREACHABLE, "n2", "cannot be reached")


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def file():
    return MemoryEventFile()


def start(file, clock, cluster="c", boot=None):
    history = EventHistory(file, clock, cluster=cluster, node="n1", boot=boot)
    history.record_start("1.0")
    return history


def read(history):
    return merge_histories({"n1": history.build_excerpt(0, 2**53).events})


def elect(history, term, node="n1"):
    history.add(Event(kind=EventKind.ELECTION, code="start", node=node, term=term, text="t", at_ms=history.now_ms))


def observe(history, tracker, problems, seconds):
    for _ in range(seconds // 2):
        tracker.observe(problems, is_leader=True)
        history.flush()
        history.clock.advance(2)


@pytest.mark.parametrize(
    ("end", "text"),
    [
        (EventHistory.record_shutdown, "shut down on a stop signal"),
        (lambda history: history.record_exit(ExitCode.DISK, "no space"), "exited with code 74 (DISK): no space"),
        (EventHistory.flush, "ended without a shutdown: it was killed, or its machine or disk failed"),
    ],
)
def test_the_next_run_says_when_and_how_the_previous_one_ended(file, clock, end, text):
    history = start(file, clock)
    observe(history, ProblemTracker(history), [AWAY], 100)
    end(history)
    clock.advance(41)
    assert sorted(event.text for event in read(start(file, clock))) == sorted(
        [
            "started 1.0",
            "became unreachable for n1, for at least 1 min 40 s",
            f"{text}; it was down for 41 s",
            f"started 1.0; its previous run had {text}",
        ]
    )


@pytest.mark.parametrize(
    ("damage", "terms"),
    [
        (lambda data: data.replace(b'"term":2', b'"term":7'), [1, 3]),
        (lambda data: data[:-20], [1, 2, 3]),
        (lambda data: bytes(100) + data[100:], [1, 2, 3]),
        (lambda data: bytes(range(256)) * 9, []),
    ],
)
def test_damage_costs_only_the_damaged_events_and_is_reported_once(tmp_path, clock, damage, terms):
    path = tmp_path / "events.log"
    history = start(DiskEventFile(path), clock)
    for term in (1, 2, 3):
        elect(history, term)
    history.record_shutdown()
    path.write_bytes(damage(path.read_bytes()))
    for _ in range(2):
        clock.advance(60)
        history = start(DiskEventFile(path), clock)
        history.record_shutdown()
    assert [event.term for event in history.list_events(EventKind.ELECTION)] == terms
    assert [event.code for event in history.list_events(EventKind.PROBLEM)] == ["history_damaged"]
    assert not any("killed" in event.text for event in read(history))


@pytest.mark.parametrize(("later", "duration"), [([[], []], "9.5 s"), ([[], [AWAY]], "at least 11 s")])
def test_a_problem_that_ends_just_before_its_observer_stops_is_not_prolonged(file, clock, later, duration):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    for problems in [[AWAY]] * 20 + later:
        tracker.observe(problems, is_leader=True)
        clock.advance(0.5)
    history.record_shutdown()
    texts = [event.text for event in read(start(file, clock)) if event.kind is EventKind.PROBLEM]
    assert texts == [f"became unreachable for n1, for {duration}"]


def test_a_crash_whose_time_is_damaged_gets_no_exact_downtime(file, clock):
    history = start(file, clock)
    observe(history, ProblemTracker(history), [AWAY], 600)
    file.content[100] ^= 1
    clock.advance(10)
    texts = [event.text for event in read(start(file, clock))]
    assert "ended in an unknown way, at this time or later; it was down for at most 10 min 10 s" in texts
    assert "became unreachable for n1, for an unknown time" in texts


def test_a_file_that_cannot_be_used_is_only_a_problem(tmp_path, clock):
    history = start(DiskEventFile(tmp_path / "missing" / "events.log"), clock)
    clock.advance(1)
    history.record_shutdown()
    assert history.is_unwritable
    assert [event.code for event in read(history)] == ["started", "signal"]


def test_a_lost_file_is_written_again_but_not_continued_by_another_cluster(file, clock):
    history = start(file, clock)
    history.record_operation(Operation.BACKUP, "sent a backup")
    history.flush()
    file.content.clear()
    file.has_failed = True
    clock.advance(60)
    history.flush()
    file.has_failed = False
    assert len(start(file, clock).list_events(EventKind.OPERATION)) == 1
    assert [event.text for event in read(start(file, clock, "restored"))] == ["started 1.0"]


@pytest.mark.slow
def test_a_day_of_flapping_stays_within_the_bounds(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    flaps = 86_400 // 12
    for term in range(flaps):
        observe(history, tracker, [AWAY], 4)
        elect(history, term)
        observe(history, tracker, [], 8)
        assert len(file.content) <= FILE_BYTES_MAX
    history = start(file, clock)
    assert [event.count for event in history.list_events(EventKind.PROBLEM)] == [*[1] * 11, flaps - 11]
    assert len(history.list_events(EventKind.ELECTION)) == EVENTS_MAX[EventKind.ELECTION]
    assert history.build_excerpt(0, 2**53).dropped_before_ms.keys() == {EventKind.ELECTION}


def test_a_flood_of_wrong_keys_pushes_out_neither_an_election_nor_a_revoked_key(file, clock, monkeypatch):
    monkeypatch.setattr(history_module, "FILE_BYTES_MAX", 60_000)
    history = start(file, clock)
    elect(history, 1)
    refusals = RefusedCredentialLog(history)
    refusals.record(RefusedCredential(CredentialFailure.REVOKED_KEY, "192.0.2.1", "key", "bob"))
    minutes = 20
    with capture_logs() as lines:
        for number in range(60 * minutes):
            refusals.record(RefusedCredential(CredentialFailure.UNKNOWN_KEY, "192.0.2.2", f"key-{number}"))
            clock.advance(1)
            history.flush()
            assert len(file.content) <= 60_000
    assert len(lines) <= minutes * (NEW_EVENTS_PER_PERIOD + 1)
    history = start(file, clock)
    revoked, *unknown = history.list_events(EventKind.CREDENTIAL)
    assert revoked.text == "refused a revoked key (bob, key) from 192.0.2.1"
    assert len(unknown) == EVENTS_MAX[EventKind.CREDENTIAL]
    assert unknown[-1].count == minutes * (60 - NEW_EVENTS_PER_PERIOD)
    assert len(history.list_events(EventKind.ELECTION)) == 1


def test_the_details_of_a_problem_stay_out_of_the_history(file, clock):
    history = start(file, clock)
    problem = NodeProblem(NodeProblemCode.PROVIDER, None, "the sink is failing", details="it refuses our launch plan")
    observe(history, ProblemTracker(history), [problem], 4)
    assert [event.state for event in history.list_events(EventKind.PROBLEM)] == [EventState.ONGOING]
    assert b"the sink is failing" in file.content
    assert b"launch" not in file.content


def test_a_leadership_ends_in_its_lane_when_the_leader_is_gone(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    elect(history, 1, "n2")
    observe(history, tracker, [], 20)
    since = history.now_ms - 5_000
    observe(history, tracker, [AWAY], 10)
    events = merge_histories({"n1": history.build_excerpt(since, 2**53).events})
    _, lane, _ = build_lanes(events, ["n1", "n2"], since, history.now_ms)
    spans = [(span.kind, span.from_ms - since, span.until_ms - since) for span in lane.spans]
    assert spans == [("led", 0, 5_000), ("absent", 5_000, 15_000)]


@pytest.mark.parametrize(
    ("slow_node", "link_until_ms", "is_listed"),
    [("n1", 30_000, False), ("n2", 30_000, False), ("n3", 30_000, True), ("n1", 60_000, True)],
)
def test_a_link_is_not_blamed_for_the_slow_processor_at_its_end(slow_node, link_until_ms, is_listed):
    problem = {"kind": EventKind.PROBLEM, "text": "t"}
    processor = Event(code=NodeProblemCode.SLOW_PROCESSOR, node=slow_node, at_ms=0, until_ms=40_000, **problem)
    link = Event(
        code=NodeProblemCode.SLOW_LINK, node="n1", subject="n2", at_ms=9_000, until_ms=link_until_ms, **problem
    )
    merged = merge_histories({"n1": [], "n2": [link], "n3": [processor]})
    assert [event.code for event in merged] == ["slow_processor", *["slow_link"] * is_listed]


def test_a_link_is_not_called_repaired_while_its_other_end_stays_unreachable():
    problem = {"kind": EventKind.PROBLEM, "text": "t", "seen_by": ("n1",)}
    silence = Event(code=AWAY.code, node="n2", at_ms=0, until_ms=21_000, **problem)
    link = Event(code=NodeProblemCode.LINK_BROKEN, node="n1", subject="n2", at_ms=6_000, until_ms=9_500, **problem)
    texts = [event.text for event in merge_histories({"n1": [silence, link]})]
    assert texts == ["became unreachable for n1, for 21 s", "t, for at least 9.5 s"]


def test_a_link_stays_broken_while_the_node_that_shows_this_is_away():
    problem = {"kind": EventKind.PROBLEM, "text": "t", "seen_by": ("n1",)}
    silence = Event(code=AWAY.code, node="n2", at_ms=0, until_ms=43_000, **problem)
    links = [
        Event(code=NodeProblemCode.LINK_BROKEN, node="n1", subject="n2", at_ms=at_ms, until_ms=until_ms, **problem)
        for at_ms, until_ms in ((5_000, 14_000), (35_000, 43_000))
    ]
    assert [event.text for event in merge_histories({"n1": [silence, *links]})] == ["t, for 43 s"]


@pytest.mark.parametrize(("frozen", "cause"), [("n1", "n1 had gone silent"), ("n2", "it had lost contact with n1")])
def test_a_winner_that_was_frozen_does_not_blame_the_previous_leader(frozen, cause):
    freeze = Event(kind=EventKind.PROBLEM, code="frozen", node=frozen, text="t", at_ms=0, until_ms=28_000)
    fields = {"node": "n2", "subject": "n1", "at_ms": 28_500, "leaderless_ms": 28_500, "term": 2}
    election = Event(kind=EventKind.ELECTION, code="silent_leader", text="n1 had gone silent", **fields)
    assert merge_histories({"n2": [election], "n3": [freeze]})[-1].text.endswith(cause)


def build_problem(observer, code, node, at, until, **fields):
    times = {"at_ms": 1000 * at, "until_ms": 1000 * until}
    return Event(kind=EventKind.PROBLEM, code=code, node=node, text="t", seen_by=(observer,), **times, **fields)


@pytest.mark.parametrize(("repeats", "is_explained"), [(8, True), (2, False)])
def test_a_node_that_keeps_freezing_blames_neither_its_disk_nor_its_links_nor_its_peers(repeats, is_explained):
    freezes = [build_problem("n1", "frozen", "n1", 1, 24, count=repeats), build_problem("n1", "frozen", "n1", 27, 38)]
    effects = [
        build_problem("n1", "slow_disk", "n1", 0, 33),
        build_problem("n1", "slow_link", "n1", 0, 38, subject="n2"),
        build_problem("n1", "unreachable", "n3", 12, 33),
    ]
    link = build_problem("n3", "link_broken", "n1", 17, 30, subject="n3")
    merged = merge_histories({"n1": [*freezes, *effects], "n2": [], "n3": [link]})
    expected = [] if is_explained else ["link_broken", "slow_disk", "slow_link", "unreachable"]
    assert sorted(event.code for event in merged if event.code != "frozen") == expected


def test_a_node_is_not_unreachable_from_the_time_at_which_its_observer_was_cut_off():
    stop = Event(kind=EventKind.STOP, code="signal", node="n2", text="t", at_ms=13_000, until_ms=41_000)
    histories = {
        "n1": [build_problem("n1", "unreachable", "n2", 13, 41)],
        "n2": [stop],
        "n3": [build_problem("n3", "no_majority", "n3", 0, 27), build_problem("n3", "unreachable", "n2", 0, 41)],
    }
    [silence] = (event for event in merge_histories(histories) if event.code == "unreachable")
    assert silence.text == "became unreachable for n1 and n3, for 28 s"


def test_heartbeats_that_have_waited_for_a_frozen_winner_do_not_shorten_the_time_without_a_leader():
    fields = {"node": "n2", "subject": "n1", "at_ms": 12_700, "leaderless_ms": 600, "term": 2}
    election = Event(kind=EventKind.ELECTION, code="silent_leader", text="n1 had gone silent", **fields)
    merged = merge_histories({"n2": [build_problem("n2", "frozen", "n2", 0, 12), election]})
    assert merged[-1].text == "was elected in term 2; it had lost contact with n1"


def test_a_node_does_not_miss_its_peers_while_it_is_frozen_itself(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    observe(history, tracker, [AWAY], 8)
    clock.advance(20)
    tracker.note_freeze()
    observe(history, tracker, [NodeProblem(AWAY.code, "n3", "cannot be reached", age_seconds=20)], 6)
    observe(history, tracker, [], 4)
    assert list_problems(history) == [
        "became unreachable for n1, for at least 6.0 s",
        "became unreachable for n1, for 4.0 s",
    ]


def test_a_silence_that_began_before_its_observer_lost_the_majority_stays_whole():
    own = [build_problem("n2", "unreachable", "n1", 0, 29), build_problem("n2", "no_majority", "n2", 4, 29)]
    merged = merge_histories({"n1": [], "n2": own})
    assert [event.text for event in merged if event.code == "unreachable"] == ["became unreachable for n2, for 29 s"]


def test_a_text_of_several_lines_becomes_one_line(file, clock):
    history = start(file, clock)
    history.record_operation(Operation.BACKUP, "first\nsecond")
    assert read(history)[-1].text == "first; second"


def test_an_observer_is_not_named_for_repeats_that_only_another_has_seen():
    def record(observer, until_ms, count):
        times = {"at_ms": 0, "until_ms": until_ms, "count": count}
        return [Event(kind=EventKind.PROBLEM, code=AWAY.code, node="n2", text="t", seen_by=(observer,), **times)]

    histories = {"n1": record("n1", 3_000, 1), "n3": record("n3", 12_000, 2), "n4": record("n4", 3_000, 1)}
    assert [event.text for event in merge_histories(histories)] == [
        "became unreachable for n1 and n4, for 3.0 s",
        "became unreachable for n3, 2 times in 12 s",
    ]


def test_failed_starts_are_one_event_and_do_not_move_the_time_of_the_crash(file, clock):
    history = start(file, clock)
    observe(history, ProblemTracker(history), [AWAY], 20)
    history.flush()
    for _ in range(3):
        clock.advance(10)
        stopped = EventHistory(file, clock, cluster="c", node="n1")
        stopped.record_failed_start(ExitCode.DAMAGED, "bad log")
        stopped.close_without_run()
    texts = [event.text for event in read(start(file, clock))]
    assert "could not start, and exited with code 71 (DAMAGED): bad log, 3 times in 20 s" in texts
    assert "ended without a shutdown: it was killed, or its machine or disk failed; it was down for 30 s" in texts
    assert "became unreachable for n1, for at least 20 s" in texts


def list_problems(history):
    return [event.text for event in read(history) if event.kind is EventKind.PROBLEM]


def test_a_long_problem_is_hidden_neither_by_earlier_nor_by_later_repeats(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    for seconds in (4, 4, 60, 4):
        observe(history, tracker, [AWAY], seconds)
        observe(history, tracker, [], 2)
    assert list_problems(history) == [
        "became unreachable for n1, 2 times in 8.0 s",
        "became unreachable for n1, for 58 s",
        "became unreachable for n1, for 2.0 s",
    ]


@pytest.mark.parametrize("jump_seconds", [-600, 600])
def test_setting_the_clock_changes_no_duration(file, clock, jump_seconds):
    history = start(file, clock, boot="first")
    tracker = ProblemTracker(history)
    observe(history, tracker, [AWAY], 20)
    clock.set_wall_time_us(clock.wall_us() + jump_seconds * 1_000_000)
    observe(history, tracker, [AWAY], 32)
    observe(history, tracker, [], 4)
    history.record_shutdown()
    clock.set_wall_time_us(clock.wall_us() - jump_seconds * 1_000_000)
    clock.advance(19)
    texts = [event.text for event in read(start(file, clock, boot="first"))]
    assert "became unreachable for n1, for 50 s" in texts
    assert "shut down on a stop signal; it was down for 19 s" in texts


@pytest.mark.parametrize(("is_seen", "downtime"), [(False, "7 min 50 s"), (True, "19 s")])
def test_after_a_power_cut_the_downtime_is_bounded_by_what_a_peer_has_seen(file, clock, is_seen, downtime):
    start(file, clock, boot="first")
    clock.advance(451)  # the later times of the file never reach the disk
    cut_ms = clock.wall_us() // 1000
    clock.advance(19)
    silence = Event(kind=EventKind.PROBLEM, code=AWAY.code, node="n1", text="t", at_ms=cut_ms, until_ms=cut_ms + 19_000)
    own = start(file, clock, boot="second").build_excerpt(0, 2**53).events
    [stop] = (e for e in merge_histories({"n1": own, "n2": [silence] * is_seen}) if e.kind is EventKind.STOP)
    assert stop.text.endswith(f"at this time or later; it was down for at most {downtime}")


def test_only_recent_crashes_count_as_a_crash_loop(file, clock):
    history = start(file, clock)
    for end in (EventHistory.flush, EventHistory.record_shutdown, lambda each: each.record_exit(ExitCode.BUG, "a bug")):
        clock.advance(100)
        end(history)
        history = start(file, clock)
    assert history.count_recent_crashes() == 2
    clock.advance(500)
    assert history.count_recent_crashes() == 1


@pytest.mark.parametrize(
    ("figures", "is_ordered", "text"),
    [
        ((2, 2, 2, 2), True, "2 s behind"),
        ((2, 4, 6, 3), True, "6 s behind (at its worst)"),
        ((6, 4, 3, 2), True, "6 s behind (at its worst)"),
        ((2, 2, 2, 6), False, "2 s behind (at first)"),
    ],
)
def test_a_figure_that_changes_is_not_claimed_for_the_whole_event(file, clock, figures, is_ordered, text):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    for figure in figures:
        problem = NodeProblem(NodeProblemCode.CLOCK, "n1", f"{figure} s behind", severity=figure * is_ordered)
        observe(history, tracker, [problem], 2)
    assert list_problems(history) == [f"{text}, ongoing"]


def test_repeats_keep_their_worst_figure_but_not_that_of_a_long_problem(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    for figure, seconds in ((2, 4), (5, 4), (3, 4), (9, 60)):
        observe(history, tracker, [NodeProblem(NodeProblemCode.CLOCK, "n1", f"{figure} s", severity=figure)], seconds)
        observe(history, tracker, [], 2)
    assert list_problems(history) == ["5 s (at its worst), 3 times in 14 s", "9 s, for 58 s"]


def test_a_slow_disk_has_its_worst_delay_and_ends_with_its_last_slow_sync(file, clock):
    history = start(file, clock)
    tracker = ProblemTracker(history)
    delays = ObservedDelays(clock)
    finder = SlowPartFinder(delays, list, dict, clock)
    node = SimpleNamespace(config=SimpleNamespace(node_id="n1"), slow_parts=finder)
    for seconds in [0.5] * 20 + [4.0] + [0.01] * 20:
        clock.advance(max(seconds, 0.5))
        delays.syncs.record(seconds)
        tracker.observe(_iter_slow_parts(node), is_leader=True)
    assert list_problems(history) == ["its disk is slow: a sync takes 4000 ms (at its worst), for 14 s"]


def test_a_stop_before_an_election_ends_no_leadership_although_the_clock_went_back(file, clock):
    history = start(file, clock)
    elect(history, 1)
    clock.advance(100)
    history.record_shutdown()
    clock.set_wall_time_us(clock.wall_us() - 40_000_000)
    history = start(file, clock)
    elect(history, 2)
    clock.advance(100)
    histories = {"n1": history.build_excerpt(0, 2**53).events}
    events = merge_histories(histories)
    assert derive_availability(histories, events, ()).outages == []
    lane, _ = build_lanes(events, ["n1"], 0, history.now_ms)
    assert [span.until_ms for span in lane.spans if span.kind == "led"][-1] == history.now_ms


@pytest.mark.parametrize(
    ("offsets", "corrections"),
    [
        ((0, -600, 0), [0, 600]),
        ((0, 600, 0), [0, -600]),
        ((0, -600, -630, 0), [0, 600, 630]),
        ((0, -600, 0, 30), [0, 600, 0]),
        ((0, 600), [0]),
        ((0, 600, 900, 600), [0, 0, -300]),
    ],
)
def test_only_jumps_that_have_been_undone_are_corrected(offsets, corrections):
    *recorded, current = (1000 * seconds for seconds in offsets)
    found = compute_corrections_ms(dict(enumerate(recorded)), current)
    assert [found[number] / 1000 for number in sorted(found)] == corrections


@pytest.mark.parametrize("jump_seconds", [-600, 600])
@pytest.mark.parametrize("down_during", ["nothing", "the jump", "its correction", "the time between"])
def test_events_get_their_true_times_once_a_jump_of_the_clocks_is_undone(file, clock, jump_seconds, down_during):
    began_ms = clock.wall_us() // 1000
    history = start(file, clock, boot="first")
    phases = {"the jump": jump_seconds, "the time between": 0, "its correction": -jump_seconds}
    for term, (phase, seconds) in enumerate(phases.items(), start=1):
        observe(history, ProblemTracker(history), [], 100)
        history.flush()
        clock.advance(20)
        clock.set_wall_time_us(clock.wall_us() + seconds * 1_000_000)
        if phase == down_during:
            history = start(file, clock, boot="first")
        else:
            history.follow_clocks(seconds * 1000)
        elect(history, term)
    history.flush()
    for each in (history, EventHistory(file, clock, cluster="c", node="n1", boot="first")):
        assert [event.at_ms - began_ms for event in each.list_events(EventKind.ELECTION)] == [120_000, 240_000, 360_000]
    stops = [(stop.at_ms - began_ms, stop.until_ms - began_ms) for stop in history.list_events(EventKind.STOP)]
    assert stops == [(120_000 * n + 100_000, 120_000 * (n + 1)) for n, each in enumerate(phases) if each == down_during]


def test_all_events_of_a_run_are_corrected_if_its_machine_booted_with_a_wrong_clock(file, clock):
    began_ms = clock.wall_us() // 1000
    start(file, clock, boot="first").record_shutdown()
    clock.advance(30)
    clock.set_wall_time_us(0)
    history = start(file, clock, boot="second")
    clock.advance(10)
    elect(history, 1)
    history.correct_time_of_run(began_ms + 30_000)
    times = [(event.at_ms - began_ms, event.end_ms - began_ms) for event in read(history)]
    assert times == [(0, 0), (0, 30_000), (30_000, 30_000), (40_000, 40_000)]


def test_a_link_that_has_ended_is_not_slow(clock):
    slow = SimpleNamespace(peer="n2")
    finder = SimpleNamespace(list_slow_parts=lambda: [slow])
    raft = SimpleNamespace(get_peer_hello_messages=dict)
    assert not list(
        _iter_slow_parts(SimpleNamespace(config=SimpleNamespace(node_id="n1"), slow_parts=finder, raft=raft))
    )


@pytest.mark.parametrize(("checks", "stalls"), [(1, []), (3, [12_000])])
def test_entries_that_have_waited_before_a_freeze_count_from_their_beginning(file, clock, checks, stalls):
    history = start(file, clock)
    raft = SimpleNamespace(role=Role.LEADER, has_uncommitted_entries=True, commit_index=1, own_clock_error_us=0)
    machine = SimpleNamespace(registry=SimpleNamespace(cluster=None))
    process = SimpleNamespace(find_file_shortage=lambda: None, explain_freeze=lambda _: "froze")
    recorder = EventRecorder(history, raft, machine, process, list)
    for _ in range(checks):
        recorder.check(1)
        clock.advance(1)
    clock.advance(9)
    raft.has_uncommitted_entries = False
    recorder.check(1)
    lengths = {event.code: event.end_ms - event.at_ms for event in history.list_events(EventKind.PROBLEM)}
    assert lengths.pop("frozen") == 9_000
    assert list(lengths.values()) == stalls
