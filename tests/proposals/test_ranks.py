"""The order of those that wait: each caller in its turn."""

from cluster.proposals.ranks import REMEMBERED_CALLERS_MAX, FairRanks, extract_item_signer
from swoosh.entry import FactItem, ProposalItem, SignedBatchItem


def test_the_first_item_of_each_caller_goes_before_the_second_of_any() -> None:
    ranks = FairRanks()
    assert [ranks.join("flood") for _ in range(3)] == [0, 1, 2]
    assert ranks.join("other") == 0
    assert (ranks.next_rank("flood"), ranks.next_rank("other"), ranks.next_rank("new")) == (3, 1, 0)


def test_who_had_less_than_its_turn_goes_before_all_others_once() -> None:
    ranks = FairRanks()
    for _ in range(9):
        ranks.on_served(ranks.join("flood"))
        ranks.leave("flood")
    assert ranks.next_rank("flood") > ranks.current_round
    assert [ranks.join("other") - ranks.current_round for _ in range(3)] == [-1, 0, 1]


def test_a_caller_is_told_about_how_many_go_before_it() -> None:
    ranks = FairRanks()
    for number in range(100):
        ranks.join(f"caller {number % 10}")
    assert ranks.count_ahead("caller 1") == 100
    assert ranks.count_ahead("new") == 0


def test_callers_that_have_left_are_forgotten() -> None:
    ranks = FairRanks()
    for number in range(3 * REMEMBERED_CALLERS_MAX):
        ranks.on_served(ranks.join(f"caller {number}"))
        ranks.leave(f"caller {number}")
        ranks.on_served(ranks.join("busy"))
        ranks.leave("busy")
    assert not ranks.waiting and len(ranks._newest) <= REMEMBERED_CALLERS_MAX + 1


def test_newcomers_without_end_neither_overtake_a_caller_for_ever_nor_fill_the_memory() -> None:
    ranks = FairRanks()
    ranks.join("regular")
    second = ranks.join("regular")
    for number in range(3 * REMEMBERED_CALLERS_MAX):
        ranks.on_served(ranks.join(f"caller {number}"))
        ranks.leave(f"caller {number}")
    assert ranks.next_rank("new") >= second and len(ranks._newest) <= REMEMBERED_CALLERS_MAX + 2


def test_who_sends_an_item() -> None:
    proposal = ProposalItem(b'{"signer": "ivy", "project": "p"}')
    assert extract_item_signer(proposal) == extract_item_signer(SignedBatchItem("ivy", "", (proposal,))) == "ivy"
    assert extract_item_signer(FactItem(b'{"provider": "license"}')) == "license"
    assert extract_item_signer(ProposalItem(b"\xff")) == ""
