"""The queue of offers reaches every agent for every council, and drops what has become outdated."""

from cluster.providers.offer_queue import OfferQueue, Recipient
from cluster.security.permissions import ALL_PROJECTS, ProjectScope


def take(queue, now, limit=10):
    offers = queue.take_due(now, limit)
    for offer in offers:
        queue.finish(offer, now + 30)
    return [(each.election.project, each.recipient.agent) for each in offers]


def describe(**endpoints):
    return {agent: Recipient(agent, endpoint, ALL_PROJECTS) for agent, endpoint in endpoints.items()}


def test_first_offers_come_before_repeats_and_a_changed_agent_is_asked_at_once():
    queue = OfferQueue()
    queue.update_recipients(describe(ada="a", bob="b"))
    queue.open_election("p", 1)
    assert take(queue, 0) == [("p", "ada"), ("p", "bob")]
    queue.open_election("p", 1)
    queue.update_recipients(describe(ada="a", bob="moved"))
    assert take(queue, 1) == [("p", "bob")]
    queue.open_election("q", 1)
    assert take(queue, 30) == [("q", "ada"), ("q", "bob"), ("p", "ada")]
    queue.close_election("q")
    assert take(queue, 100) == [("p", "bob"), ("p", "ada")]


def test_an_agent_gets_an_offer_once_it_may_read_the_project():
    queue = OfferQueue()
    queue.open_election("p", 1)
    queue.update_recipients({"ada": Recipient("ada", "a", ProjectScope(frozenset({"q"})))})
    assert take(queue, 0) == []
    queue.update_recipients(describe(ada="a"))
    assert take(queue, 0) == [("p", "ada")]


def test_agents_that_have_left_delay_no_offer(monkeypatch):
    monkeypatch.setattr("cluster.providers.offer_queue._EXAMINED_MAX", 1)
    queue = OfferQueue()
    queue.update_recipients(describe(ada="a", bob="b"))
    queue.open_election("p", 1)
    queue.update_recipients({"ada": None})
    assert take(queue, 0) == [("p", "bob")]
