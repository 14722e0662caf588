"""The summary of a period says what the histories prove, and calls the rest unknown."""

from cluster.events.event import Event, EventKind, EventState
from cluster.events.lanes import build_lanes
from cluster.events.merging import merge_histories
from cluster.events.outages import Period, add_own_knowledge, build_outage_event, derive_availability
from cluster.events.summary import summarize_period


def election(seen_by, leader, term, at, code="start", leaderless=None):
    times = {"at_ms": at * 1000, "leaderless_ms": leaderless and leaderless * 1000}
    return Event(kind=EventKind.ELECTION, code=code, node=leader, term=term, text="t", seen_by=(seen_by,), **times)


def stop(node, at, until, state=EventState.ENDED):
    times = {"at_ms": at * 1000, "until_ms": until * 1000, "state": state}
    return Event(kind=EventKind.STOP, code="unknown", node=node, text="t", seen_by=(node,), **times)


def problem(seen_by, code, node, at, until=None):
    times = {"until_ms": until * 1000} if until else {"state": EventState.ONGOING}
    return Event(kind=EventKind.PROBLEM, code=code, node=node, text="t", at_ms=at * 1000, seen_by=(seen_by,), **times)


def describe(events, silent=(), since=10, until=1000):
    histories = {node: [each for each in events if node in each.seen_by] for node in "abc" if node not in silent}
    merged = merge_histories(histories)
    availability = derive_availability(histories, merged, silent)
    outages = [build_outage_event(each, histories).text for each in availability.outages]
    return summarize_period(availability, merged, since * 1000, until * 1000), *outages


FIRST = [election(node, "a", 1, 5) for node in "abc"]


def test_an_outage_shows_although_all_nodes_were_down():
    events = [*FIRST, *(stop(node, 100, 144) for node in "abc"), election("b", "b", 2, 145), stop("c", 300, 310)]
    assert describe(events) == (
        "1 outage of 45 s; c restarted 2 times; a restarted once; b restarted once",
        "had an outage, for 45 s: all nodes were down",
    )


def test_a_failover_is_no_outage_and_an_earlier_stop_ends_no_later_leadership():
    events = [*FIRST, stop("a", 100, 200), election("b", "b", 2, 101, "silent_leader", 1), election("a", "a", 3, 300)]
    assert describe(events) == ("No outage; a restarted once",)


def test_an_outage_whose_beginning_is_lost_is_an_upper_bound():
    events = [*FIRST, stop("a", 100, 144, EventState.UNOBSERVED), election("a", "a", 2, 145)]
    assert describe(events)[1] == "had an outage, for at most 45 s: its leader a was down"


def test_an_outage_shows_without_the_history_of_its_leader():
    events = [*FIRST, problem("b", "unreachable", "a", 100), stop("c", 90, 130), election("c", "c", 2, 131)]
    assert describe(events, silent=["a"])[0] == "1 outage of 30 s; c restarted once"


def test_an_outage_names_the_stopped_node_that_let_a_broken_link_matter():
    cut = [problem(node, "no_majority", node, 103, 123) for node in "ab"]
    events = [*FIRST, stop("c", 100, 124), *cut, election("a", "a", 2, 123)]
    cause = "its leader a had no contact with a majority; c was down, and the other nodes ran"
    assert describe(events)[1] == f"had an outage, for 20 s: {cause}"


def test_the_lanes_show_the_stopped_nodes_and_the_outage_as_absent_but_not_the_survivor():
    events = [*FIRST, stop("b", 100, 120), stop("c", 100, 120), problem("a", "no_majority", "a", 100, 120)]
    outage = build_outage_event(Period(100_000, 120_000), "a")
    lanes = build_lanes([*events, outage], "abc", 90_000, 130_000)
    assert [lane.node for lane in lanes if any(span.kind == "absent" for span in lane.spans)] == ["b", "c", None]


def test_an_outage_shows_although_its_leader_has_lost_its_history():
    events = [*FIRST[1:], problem("b", "unreachable", "a", 100, 130), stop("c", 90, 130), election("a", "a", 2, 131)]
    assert describe(events)[0] == "1 outage of 30 s; c restarted once"


def test_a_damaged_history_proves_no_good_time():
    damaged = [problem(node, "history_damaged", node, 130, 130) for node in "ab"]
    events = [*FIRST, *damaged, problem("c", "no_majority", "c", 100, 130), election("a", "a", 2, 131)]
    assert describe(events) == ("No known outage; for 30 s, it is unknown whether the cluster accepted work",)


def test_what_is_left_of_a_damaged_history_still_counts():
    damaged = [problem(node, "history_damaged", node, 500, 500) for node in "abc"]
    assert describe([*FIRST, *damaged, problem("a", "work_refused", None, 100, 130)])[0] == "1 outage of 30 s"


def test_without_the_leaders_history_a_jump_of_all_clocks_is_no_good_time():
    events = [*FIRST, *(problem(node, "clock", None, 100, 120) for node in "bc")]
    assert describe(events, silent=["a"]) == (
        "No known outage; for 20 s, it is unknown whether the cluster accepted work",
    )


def test_a_period_within_an_outage_counts_only_its_own_part_and_no_later_restart():
    events = [*FIRST, *(stop(node, 100, 144) for node in "abc"), election("b", "b", 2, 145)]
    assert describe(events, since=110, until=112)[0] == "1 outage, with 2.0 s in this period"


def test_a_minority_cannot_know_whether_the_others_serve():
    events = [*FIRST, problem("a", "no_majority", "a", 940)]
    assert describe(events, silent=["b", "c"]) == (
        "For the last 1 min, it is unknown whether the cluster accepted work",
    )
    assert describe(events)[1] == "had an outage, ongoing: its leader a had no contact with a majority"


def test_the_time_before_the_histories_is_unknown():
    assert describe(FIRST, since=0) == ("No known outage; the time before the first recorded election is unknown",)
    assert describe([]) == ("Whether there were outages is unknown",)


def test_two_cut_off_nodes_prove_an_outage_although_the_next_election_is_in_no_history():
    cut = [problem(node, "no_majority", node, 100, 136) for node in "bc"]
    learned = election("b", "a", 2, 137, "learned")
    events = [*FIRST[1:], *cut, learned]
    assert describe(events) == ("1 outage of 36 s", "had an outage, for 36 s: its leader a could not be reached")
    outage = build_outage_event(Period(100_000, 136_000), "b")
    [lane, *_] = build_lanes([FIRST[1], outage, learned], "abc", 90_000, 150_000)
    assert [(span.from_ms, span.until_ms) for span in lane.spans] == [(90_000, 100_000), (137_000, 150_000)]


def list_spans(events, node, silent=()):
    histories = {node: [each for each in events if node in each.seen_by] for node in "abc" if node not in silent}
    lanes = build_lanes(merge_histories(histories), list("abc"), 0, 1000_000, silent)
    lane = next(each for each in lanes if each.node == node)
    return [(span.kind, span.from_ms // 1000, span.until_ms // 1000) for span in lane.spans]


def test_a_leader_that_only_one_follower_misses_goes_on_leading():
    events = [*FIRST, problem("b", "unreachable", "a", 100, 200), election("c", "c", 2, 150, leaderless=1)]
    assert list_spans(events, "a") == [("led", 5, 149), ("problem", 100, 200)]


def test_a_short_loss_of_a_second_observer_does_not_make_a_long_absence():
    events = [*FIRST, problem("b", "unreachable", "a", 100, 200), problem("c", "unreachable", "a", 150, 153)]
    silence = merge_histories({"b": events[-2:-1], "c": events[-1:]})[0]
    assert silence.text == "became unreachable for b (part of the time also for c), for 1 min 40 s"
    assert list_spans(events, "a") == [("led", 5, 1000), ("problem", 100, 200)]


def test_a_node_that_is_still_gone_is_absent_although_one_observer_came_late():
    events = [*FIRST, problem("b", "unreachable", "a", 100), problem("c", "unreachable", "a", 150)]
    assert list_spans(events, "a", silent="a") == [("led", 5, 100), ("absent", 100, 1000)]


def test_a_leader_that_outlasts_a_freeze_does_not_lead_during_it():
    events = [*FIRST, problem("a", "frozen", "a", 100, 123)]
    assert list_spans(events, "a") == [("led", 5, 100), ("led", 123, 1000), ("absent", 100, 123)]


def test_the_restarts_of_a_node_that_has_lost_its_history_are_a_lower_bound():
    events = [*FIRST, problem("b", "rejoining", "b", 100, 110), stop("b", 200, 201)]
    assert describe(events) == ("No outage; b restarted at least once",)


def test_an_outage_says_why_a_dead_leader_was_not_replaced():
    cut_off = [problem(node, "no_majority", node, 100, 123) for node in "bc"]
    events = [*FIRST, stop("a", 100, 123), *cut_off, election("b", "b", 2, 123)]
    assert describe(events)[1] == "had an outage, for 23 s: its leader a was down; b and c ran, but reached no majority"


def test_nodes_that_were_down_in_turn_are_not_said_to_have_been_down_together():
    stops = [stop("a", 100, 122), stop("b", 96, 113), stop("c", 105, 132)]
    assert describe([*FIRST, *stops, election("b", "b", 2, 123)])[1].endswith(": all nodes were down in turn")


def test_handovers_in_quick_succession_are_no_outage():
    handovers = [election("b", "bc"[term % 2], term, 100 + term, "handover", 0.2) for term in range(2, 10)]
    assert describe([*FIRST, *handovers]) == ("No outage",)


def test_no_leader_is_blamed_if_all_nodes_were_cut_off():
    events = [*FIRST, *(problem(node, "no_majority", node, 100, 130) for node in "abc")]
    assert describe(events)[1] == "had an outage, for 30 s: no node had contact with a majority"


def test_separate_unknown_periods_are_not_called_one():
    events = [*FIRST, *(problem("b", "no_majority", "b", at, at + 20) for at in (100, 200))]
    assert describe(events, silent="ac")[0] == (
        "No known outage; for 40 s in 2 periods, it is unknown whether the cluster accepted work"
    )


def test_nobody_leads_in_an_unknown_time_or_in_an_outage_that_was_reported_earlier():
    histories = {"b": [FIRST[1], problem("b", "no_majority", "b", 100, 141), problem("b", "unreachable", "a", 900)]}
    merged = merge_histories(histories)
    reported = [Period(99_000, 140_000, "a and c were down")]
    availability = add_own_knowledge(derive_availability(histories, merged, "ac"), reported, 901_000)
    assert summarize_period(availability, merged, 10_000, 1000_000) == (
        "For the last 1 min 40 s, it is unknown whether the cluster accepted work; 1 outage of 41 s"
    )
    merged += (build_outage_event(each, histories) for each in availability.outages)
    a, _, _, cluster = build_lanes(merged, list("abc"), 0, 1000_000, list("ac"), availability.unknown)
    spans = [[(each.kind, each.from_ms // 1000, each.until_ms // 1000) for each in lane.spans] for lane in (a, cluster)]
    assert spans == [
        [("led", 5, 99), ("led", 140, 900), ("unknown", 900, 1000)],
        [("absent", 99, 140), ("unknown", 900, 1000)],
    ]
