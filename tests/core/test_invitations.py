"""The rules of invitations: one key for each, only the rights named, and revocation along the chain."""

import pytest

from chaos.workload.solo import Solo, key_of, the_chart
from swoosh import delegation, guards, limits, principal
from swoosh.outcome import Accepted, Code
from swoosh.proposal import CLUSTER

HOUR_MS = 3_600_000


class Team(Solo):
    """Knows a key for every name that a test uses."""

    def key(self, name):
        self.keys[name] = key_of(name)
        self.principals[name] = principal.format_principal(key_of(name).public_key().public_bytes_raw())
        self.names[self.principals[name]] = name
        return self.principals[name]

    def invites(self, key="letter", signer="root", **changes):
        offer = {"name": "grace", "roles": ["operator", "registrar"], "project": "default", "valid_ms": HOUR_MS}
        return self.propose("INVITATION_ISSUED", {"principal": self.key(key), **offer, **changes}, signer=signer)

    def joins(self, key="grace", by="letter", idem_key=None):
        return self.propose("INVITATION_ACCEPTED", {"principal": self.key(key)}, signer=by, key=idem_key)

    def registers(self, name, by="grace"):
        return self.propose("AGENT_REGISTERED", {"principal": self.key(name), "name": name}, signer=by)

    def revokes(self, name):
        assert isinstance(self.propose("IDENTITY_REVOKED", {"principal": self.principals[name]}), Accepted)

    def entry(self, name):
        return self.machine.registry.cluster.identities.entries.get(self.key(name))

    def revoked(self):
        return {
            self.names[key] for key, held in self.machine.registry.cluster.identities.entries.items() if held.revoked
        }


@pytest.fixture
def team():
    team = Team(the_chart())
    assert isinstance(team.invites(), Accepted)
    return team


def why(outcome):
    return " ".join(outcome.reasons)


def test_each_key_gets_what_the_one_before_may_give(team):
    assert isinstance(team.joins(), Accepted) and isinstance(team.registers("claude-1"), Accepted)
    letter, grace, agent = map(team.entry, ("letter", "grace", "claude-1"))
    assert (grace.name, grace.roles, grace.projects) == ("grace", ("operator", "registrar"), (CLUSTER, "default"))
    assert (agent.name, agent.roles, agent.projects) == ("claude-1-grace", ("agent",), ("default",))
    assert delegation.may_register_key(letter, grace) and delegation.may_register_key(grace, agent)
    assert not delegation.may_register_key(letter, agent) and not delegation.may_register_key(agent, agent)


def test_an_invitation_works_once_and_the_same_join_may_be_repeated(team):
    assert isinstance(team.joins(idem_key="join"), Accepted)
    team.tick(2 * HOUR_MS)
    assert team.joins(idem_key="join").duplicate
    assert "has been used already" in why(team.joins("mallory"))
    assert team.entry("mallory") is None


def test_an_invitation_expires(team):
    team.tick(HOUR_MS - 1)
    assert isinstance(team.fork().joins(), Accepted)
    team.tick(1)
    assert "expired" in why(team.joins())


def test_a_refused_join_leaves_the_invitation_open(team):
    for taken in ("root", "letter"):
        assert team.joins(taken).failing_guard == "key_new"
    assert team.propose("INVITATION_ACCEPTED", {"principal": "grace"}, signer="letter").failing_guard == "key_new"
    assert team.entry("root").roles == ("admin",) and isinstance(team.joins(), Accepted)


def test_nobody_in_the_chain_signs_more_than_their_steps(team):
    team.invites("second", name="box", roles=["registrar"])
    team.joins(), team.joins("box", by="second"), team.registers("claude-1")

    def may_sign(name, project):
        held = team.entry(name)
        roles = held.roles if project in held.projects else ()
        steps = team.chart.get_statechart(project).transitions.values()
        return {each.name for each in steps if guards.explain_missing_permission(each, roles, on_behalf=False) is None}

    assert may_sign("letter", CLUSTER) == {"INVITATION_ACCEPTED"}
    assert may_sign("grace", CLUSTER) == may_sign("box", CLUSTER) == {"AGENT_REGISTERED"}
    assert may_sign("box", "default") == {"TASK_HELD", "TASK_PUSHED", "TASK_PUSH_FAILED"}, "it pushes its agents' work"
    assert not may_sign("letter", "default") | may_sign("claude-1", CLUSTER)
    assert not may_sign("grace", "other") | may_sign("claude-1", "other")
    assert team.invites("third", signer="grace", name="eve").failing_guard == "authorised"


@pytest.mark.parametrize(
    "changes",
    [
        {"roles": ["admin"]},
        {"roles": ["provider:*"]},
        {"roles": []},
        {"project": CLUSTER},
        {"project": ""},
        {"name": "two words"},
        {"name": ""},
        {"valid_ms": limits.INVITATION_MS_MAX + 1},
    ],
    ids=str,
)
def test_an_invitation_cannot_give_more(team, changes):
    assert team.invites("second", **changes).code is Code.INPUTS_INVALID


def test_a_name_has_one_open_invitation_or_one_key(team):
    assert isinstance(team.invites("second"), Accepted) and team.revoked() == {"letter"}
    assert team.joins().failing_guard == "authorised"
    assert isinstance(team.joins(by="second"), Accepted)
    assert team.invites("third").failing_guard == team.invites("third", name="root").failing_guard == "name_free"
    team.revokes("grace")
    assert isinstance(team.invites("third"), Accepted)


@pytest.mark.parametrize(
    ("name", "others"), [("letter", {"grace", "one", "two"}), ("grace", {"one", "two"}), ("one", set())]
)
def test_a_key_is_revoked_with_those_that_it_has_registered(team, name, others):
    team.invites("second", name="box")
    team.joins(), team.joins("box", by="second")
    team.registers("one"), team.registers("two"), team.registers("three", by="box")
    team.revokes(name)
    assert team.revoked() == {name, *others}
    assert not isinstance(team.registers("one"), Accepted)


def test_a_key_that_an_admin_has_registered_again_is_still_revoked_with_its_owner(team):
    team.joins(), team.registers("one")
    changed = team.propose("IDENTITY_ADDED", {"principal": team.key("one"), "name": "one", "roles": ["operator"]})
    assert isinstance(changed, Accepted)
    team.revokes("grace")
    assert team.revoked() == {"grace", "one"}


def test_the_agents_of_a_key_are_bounded(team, monkeypatch):
    monkeypatch.setattr(limits, "INVITED_AGENTS_MAX", 2)
    team.joins()
    assert "shorten it" in why(team.registers("a" * limits.NAME_CHARS_MAX))
    assert team.registers("root").failing_guard == "key_new"
    team.registers("one"), team.registers("two"), team.revokes("one")
    assert "which is the limit" in why(team.registers("three"))
