"""All four forms of a signer are accepted wherever one is named, from admission to the state and back."""

from functools import partial
from typing import Any

import pytest

from chaos.workload.solo import ELECTORS, Solo, the_chart
from cluster.common.slices import run_without_pauses
from cluster.proposals.admission import AdmissionChecker
from cluster.providers.hmmm_votes import Tally, VoteCollector, build_certificate_inputs
from swoosh import entry, signing
from swoosh.entry import FactItem
from swoosh.outcome import Accepted, FactAccepted, ItemOutcome, Refused
from swoosh.principal import format_principal, parse_public_key
from tests.helpers.core.electors import asked, cast
from tests.helpers.core.spellings import spellings
from tests.providers.elections import elected


@pytest.fixture(params=["canonical", "hex", "base64url", "peer_id"])
def form(request: pytest.FixtureRequest) -> str:
    return str(request.param)


class House:
    """A machine behind admission."""

    def __init__(self, solo: Solo, form: str) -> None:
        self.solo = solo
        self._form = form
        self.admission = AdmissionChecker(solo.machine, insecure=False)

    def spelled(self, name: str) -> str:
        return spellings(parse_public_key(self.solo.principals[name]) or b"")[self._form]

    def propose(self, transition: str, inputs: dict[str, Any], by: str, **how: Any) -> ItemOutcome:
        """Signed by a person under the spelling; as the node takes it."""
        document = self.solo.document(transition, inputs, signer=self.spelled(by), **how)
        covered = signing.proposal_preimage(document, self.solo.machine.cluster_id)
        item = self.admission.admit_or_refuse_proposal(
            {**document, "signature": signing.sign_to_base64url(self.solo.keys[by], covered)}
        )
        assert not isinstance(item, Refused), item
        assert entry.list_item_signers(item) == [self.solo.principals[by]]
        (outcome,) = self.solo.apply(item).outcomes
        return outcome


def test_proposals_and_commands_accept_every_form_of_a_signer(form: str) -> None:
    house = House(Solo(the_chart()), form)
    created = house.propose("PROJECT_CREATED", {"brief": "b"}, "pam", project="apollo")
    assert isinstance(created, Accepted)
    zoe = {"name": "zoe", "principal": spellings(bytes(32))[form], "roles": ["agent"]}
    assert isinstance(house.propose("IDENTITY_ADDED", zoe, "root"), Accepted)
    assert house.solo.machine.registry.get_active_identity(format_principal(bytes(32))) is not None
    revoked = house.propose("IDENTITY_REVOKED", {"principal": house.spelled("ivy")}, "root")
    assert isinstance(revoked, Accepted)
    assert house.solo.machine.registry.get_active_identity(house.solo.principals["ivy"]) is None


def test_batches_accept_every_form_of_a_signer(form: str) -> None:
    """The batch names its signer in one way and its members in others: one key signs."""
    house = House(Solo(the_chart()), form)
    solo = house.solo
    names = spellings(parse_public_key(house.solo.principals["pam"]) or b"").values()
    members = [
        solo.document("PROJECT_CREATED", {"brief": "b"}, project=f"p{number}", signer=name)
        for number, name in enumerate(names)
    ]
    signature = signing.sign_to_base64url(
        solo.keys["pam"], signing.build_batch_bytes_to_sign(members, solo.machine.cluster_id)
    )
    batch = {"proposals": members, "signer": house.spelled("pam"), "signature": signature}
    item = run_without_pauses(house.admission.admit_or_refuse_batch(batch))
    assert not isinstance(item, Refused), item
    assert all(isinstance(outcome, Accepted) for outcome in solo.apply(item).outcomes)


def test_facts_accept_every_form_of_signer_and_subject(form: str) -> None:
    house = House(Solo(the_chart()), form)
    solo = house.solo
    now = {"observed_at": solo.now_ms, "seq": 1, "expires_at": solo.now_ms + 60_000}
    about = {"kind": "agent", "subject": house.spelled("alice"), "body": {"name": "al"}}
    document = {**now, **about, "provider": house.spelled("probe")}
    covered = signing.build_fact_bytes_to_sign(document, solo.machine.cluster_id)
    item = house.admission.admit_or_refuse_fact(
        {**document, "signature": signing.sign_to_base64url(solo.keys["probe"], covered)}
    )
    assert isinstance(item, FactItem), item
    (outcome,) = solo.apply(item).outcomes
    assert isinstance(outcome, FactAccepted)
    held = solo.machine.registry.get_newest_fact("agent", solo.principals["alice"])
    assert held is not None and held.provider == solo.principals["probe"]


def test_electorates_and_votes_accept_every_form_of_an_elector(form: str) -> None:
    house = House(elected(Solo(the_chart())), form)
    profiles = {"roles": ["lead"], "electorate": [house.spelled(name) for name in ELECTORS], "threshold": 2}
    assert isinstance(house.propose("COUNCIL_PROFILES_LOADED", profiles, "pam"), Accepted)
    assert isinstance(house.propose("COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "al"}, "alice"), Accepted)
    solo = house.solo
    on = asked(solo.machine)
    gathered = VoteCollector(solo.machine)
    assert sorted(on.electors) == sorted(solo.principals[name] for name in ELECTORS)
    for name in ELECTORS:
        sign = partial(signing.sign_to_base64url, solo.keys[name])
        tally = gathered.add_vote_and_get_tally("default", cast(on, solo.machine, house.spelled(name), sign))
        assert isinstance(tally, Tally) and tally.became == "counted"
    tally = gathered.add_vote_and_get_tally("default")
    assert isinstance(tally, Tally)
    inputs = {**build_certificate_inputs(on, list(tally.votes)), "threshold": on.threshold}
    assert isinstance(house.propose("COUNCIL_QUORUM_CERT", inputs, "pam"), Accepted)
    held = solo.regions().council.certificate
    assert held is not None and [vote.elector for vote in held.votes] == sorted(on.electors)
