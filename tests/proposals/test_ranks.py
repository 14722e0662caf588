"""The order of those that wait: each caller in its turn."""

from cluster.proposals.ranks import REMEMBERED_CALLERS_MAX, RoundRobinRanker, extract_item_signer
from swoosh.entry import FactItem, ProposalItem, SignedBatchItem


def test_the_first_item_of_each_caller_goes_before_the_second_of_any() -> None:
    ranks = RoundRobinRanker()
    assert [ranks.add_waiting_item("flood") for _ in range(3)] == [0, 1, 2]
    assert ranks.add_waiting_item("other") == 0
    assert (ranks.peek_next_rank("flood"), ranks.peek_next_rank("other"), ranks.peek_next_rank("new")) == (3, 1, 0)


def test_who_had_less_than_its_turn_goes_before_all_others_once() -> None:
    ranks = RoundRobinRanker()
    for _ in range(9):
        ranks.record_served_rank(ranks.add_waiting_item("flood"))
        ranks.remove_waiting_item("flood")
    assert ranks.peek_next_rank("flood") > ranks.current_round
    assert [ranks.add_waiting_item("other") - ranks.current_round for _ in range(3)] == [-1, 0, 1]


def test_a_caller_is_told_about_how_many_go_before_it() -> None:
    ranks = RoundRobinRanker()
    for number in range(100):
        ranks.add_waiting_item(f"caller {number % 10}")
    assert ranks.estimate_items_ahead("caller 1") == 100
    assert ranks.estimate_items_ahead("new") == 0


def test_callers_that_have_left_are_forgotten() -> None:
    ranks = RoundRobinRanker()
    for number in range(3 * REMEMBERED_CALLERS_MAX):
        ranks.record_served_rank(ranks.add_waiting_item(f"caller {number}"))
        ranks.remove_waiting_item(f"caller {number}")
        ranks.record_served_rank(ranks.add_waiting_item("busy"))
        ranks.remove_waiting_item("busy")
    assert not ranks.waiting and len(ranks._newest) <= REMEMBERED_CALLERS_MAX + 1


def test_newcomers_without_end_neither_overtake_a_caller_for_ever_nor_fill_the_memory() -> None:
    ranks = RoundRobinRanker()
    ranks.add_waiting_item("regular")
    second = ranks.add_waiting_item("regular")
    for number in range(3 * REMEMBERED_CALLERS_MAX):
        ranks.record_served_rank(ranks.add_waiting_item(f"caller {number}"))
        ranks.remove_waiting_item(f"caller {number}")
    assert ranks.peek_next_rank("new") >= second and len(ranks._newest) <= REMEMBERED_CALLERS_MAX + 2


def test_who_sends_an_item() -> None:
    proposal = ProposalItem(b'{"signer": "ivy", "project": "p"}')
    assert extract_item_signer(proposal) == extract_item_signer(SignedBatchItem("ivy", "", (proposal,))) == "ivy"
    assert extract_item_signer(FactItem(b'{"provider": "license"}')) == "license"
    assert extract_item_signer(ProposalItem(b"\xff")) == ""
