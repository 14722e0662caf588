"""Proposals that are refused before the log: bad form or signature, missing roles, too large for an entry."""

import base64
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from chaos.workload.solo import Solo, the_chart
from cluster.common.slices import run_without_pauses
from cluster.config import packaged_chart
from cluster.proposals.admission import AdmissionChecker
from swoosh import canonical, limits, signing
from swoosh.chart import Chart
from swoosh.entry import FactItem, ProposalItem, SignedBatchItem, measure_item_bytes
from swoosh.hashing import digest
from swoosh.machine import Machine
from swoosh.outcome import Code, Refused
from swoosh.principal import format_principal
from swoosh.signing import build_vote_bytes_to_sign


class Gate:
    """Admission at a node that has applied what the solo machine has."""

    def __init__(self, *, insecure: bool = False, chart: Chart | None = None) -> None:
        self.solo = Solo(chart or the_chart(), insecure=insecure)
        self.admission = AdmissionChecker(self.solo.machine, insecure=insecure)

    def signed(self, transition: str = "CONTROL_PAUSED", by: str | None = None, **how: Any) -> dict[str, Any]:
        document = self.solo.document(transition, {"reason": "a story"}, **how)
        signer = by or self.solo.names[document["signer"]]
        preimage = signing.proposal_preimage(document, self.solo.machine.cluster_id)
        return {**document, "signature": signing.sign_to_base64url(self.solo.keys[signer], preimage)}

    def batch(self, documents: list[dict[str, Any]], signer: str) -> SignedBatchItem | Refused:
        signature = signing.sign_to_base64url(
            self.solo.keys[signer], signing.build_batch_bytes_to_sign(documents, self.solo.machine.cluster_id)
        )
        batch = {"proposals": documents, "signer": self.solo.principals[signer], "signature": signature}
        return run_without_pauses(self.admission.admit_or_refuse_batch(batch))

    def recheck(self, item):
        return run_without_pauses(self.admission.recheck_forwarded_item(item))

    def fact(self, by: str) -> FactItem | Refused:
        sent = self.solo.fact_item("capacity", "default", {"units_free": 1}, by=by).sent
        return self.admission.admit_or_refuse_fact(canonical.parse(sent))


def code_of(verdict: object) -> Code:
    assert isinstance(verdict, Refused), verdict
    return verdict.code


@pytest.fixture
def gate() -> Gate:
    return Gate()


def test_a_signed_proposal_by_an_authorised_signer_passes_unchanged(gate: Gate) -> None:
    document = gate.signed()
    item = gate.admission.admit_or_refuse_proposal(document)
    assert isinstance(item, ProposalItem) and not item.trusted
    assert item.sent == canonical.encode(document)


def test_a_caller_that_signs_for_the_cluster_before_a_restore_is_told(gate: Gate) -> None:
    machine = gate.solo.machine
    restored = Machine(machine.build, "swoosh-new", gate.solo.source)
    gate.admission = AdmissionChecker(restored, insecure=False, earlier=("swoosh-first", machine.cluster_id))
    documents = [gate.solo.document("CONTROL_PAUSED", {"reason": "a story"}, signer="op")]
    for refused in (
        gate.admission.admit_or_refuse_proposal(gate.signed()),
        gate.batch(documents, "op"),
        gate.fact("probe"),
    ):
        assert code_of(refused) is Code.BAD_SIGNATURE
        assert isinstance(refused, Refused)
        assert f"signed for {machine.cluster_id}, which was restored as swoosh-new" in refused.reasons[0]


@pytest.mark.parametrize(
    "change, code",
    [
        ({"signature": None}, Code.UNSIGNED),
        ({"signature": "AAAA"}, Code.BAD_SIGNATURE),
        ({"hlc": "2026-01-01T00:00:00.001+00:00#0"}, Code.BAD_SIGNATURE),
        ({"project": "elsewhere"}, Code.BAD_SIGNATURE),
        ({"signer": format_principal(bytes(32))}, Code.UNKNOWN_SIGNER),
        ({"current_state_hash": "@prev"}, Code.MALFORMED),
        ({"inputs": {"reason": "another"}}, Code.INPUTS_HASH_MISMATCH),
    ],
)
def test_a_proposal_that_does_not_match_its_signature_is_refused(
    gate: Gate, change: dict[str, Any], code: Code
) -> None:
    assert code_of(gate.admission.admit_or_refuse_proposal({**gate.signed(), **change})) is code


@pytest.mark.parametrize("key", [1, 2**255 - 18], ids=["of small order", "the same, not canonical"])
def test_a_weak_key_is_refused(key: int) -> None:
    """The neutral element as a key: the signature s·B, s is valid for every text, and other libraries accept it."""
    forged = bytes([0x58]) + bytes([0x66]) * 31 + (1).to_bytes(32, "little")
    assert not signing.is_signature_valid(
        key.to_bytes(32, "little"), b"anything", base64.urlsafe_b64encode(forged).decode()
    )


@pytest.mark.parametrize("project", ["@cluster", "default"])
def test_a_signer_without_a_role_of_the_chart_is_refused(gate: Gate, project: str) -> None:
    transition = "SETTING_SET" if project == "@cluster" else "CONTROL_PAUSED"
    document = gate.signed(transition, signer="alice", project=project)
    assert code_of(gate.admission.admit_or_refuse_proposal(document)) is Code.NOT_AUTHORISED


@pytest.mark.parametrize("prefix", ["steward:", "breach:", "legacy:"])
def test_idempotency_keys_of_nodes_are_reserved(gate: Gate, prefix: str) -> None:
    assert code_of(gate.admission.admit_or_refuse_proposal(gate.signed(key=f"{prefix}x"))) is Code.IDEM_KEY_RESERVED
    own = gate.signed("BOOT_CONFIGURED", signer="n1", key=f"{prefix}x")
    assert isinstance(gate.admission.admit_or_refuse_proposal(own), ProposalItem)


@pytest.mark.parametrize(
    ("kind", "body", "named"),
    [
        ("health", {"status": "Green"}, "green, amber, red"),
        ("capacity", {"units_free": -3}, "must not be negative"),
    ],
)
def test_a_fact_that_guards_would_misunderstand_is_refused(
    gate: Gate, kind: str, body: dict[str, Any], named: str
) -> None:
    sent = gate.solo.fact_item(kind, "default", body, by="probe").sent
    refused = gate.admission.admit_or_refuse_fact(canonical.parse(sent))
    assert isinstance(refused, Refused) and refused.code is Code.MALFORMED and named in refused.reasons[0]


def test_a_finding_has_a_word_that_the_chart_in_force_understands() -> None:
    for chart in packaged_chart().list_all_charts():
        gate = Gate(chart=chart)
        sent = gate.solo.fact_item("finding", "default", {"rule": "leaked-key", "severity": "critical"}).sent
        judged = gate.admission.admit_or_refuse_fact(canonical.parse(sent))
        if int(chart.version) > 2:
            assert isinstance(judged, FactItem)
        else:
            assert isinstance(judged, Refused) and "low, medium, high, quarantine" in judged.reasons[0]


def test_a_fact_needs_a_provider_of_its_kind(gate: Gate) -> None:
    assert isinstance(gate.fact("probe"), FactItem)
    assert code_of(gate.fact("alice")) is Code.NOT_AUTHORISED
    assert code_of(gate.fact("scan")) is Code.NOT_AUTHORISED


# --- a development cluster --------------------------------------------------------------------------------------------


def test_an_insecure_cluster_accepts_unsigned_proposals_only_of_unregistered_signers() -> None:
    gate = Gate(insecure=True)
    stranger = gate.admission.admit_or_refuse_proposal(
        gate.solo.document("PROJECT_CREATED", {"brief": ""}, signer="somebody")
    )
    assert isinstance(stranger, ProposalItem) and stranger.trusted
    unsigned = gate.solo.document("CONTROL_PAUSED", {"reason": "x"}, signer="op")
    assert code_of(gate.admission.admit_or_refuse_proposal(unsigned)) is Code.UNSIGNED


def test_an_unsigned_proposal_cannot_use_a_name_registered_meanwhile() -> None:
    """A node that is behind treats the signer as unregistered, and the reducer then refuses the proposal."""
    gate = Gate(insecure=True)
    item = gate.solo.item(gate.solo.document("CONTROL_PAUSED", {"reason": "x"}, signer="op"))
    unsigned = ProposalItem(canonical.encode(_without_signature(item)), trusted=True)
    (outcome,) = gate.solo.apply(unsigned).outcomes
    assert code_of(outcome) is Code.GUARD_REJECTED


def test_a_revoked_key_is_not_treated_as_an_unknown_signer() -> None:
    gate = Gate(insecure=True)
    gate.solo.propose("IDENTITY_REVOKED", {"principal": gate.solo.principals["pam"]})
    document = gate.solo.document("PROJECT_CREATED", {"brief": "b"}, signer="pam", project="atlas")
    assert code_of(gate.admission.admit_or_refuse_proposal(document)) is Code.UNSIGNED
    (outcome,) = gate.solo.apply(ProposalItem(canonical.encode(document), trusted=True)).outcomes
    assert code_of(outcome) is Code.GUARD_REJECTED


def _without_signature(item: ProposalItem) -> dict[str, Any]:
    document = canonical.parse(item.sent)
    return {name: value for name, value in document.items() if name != "signature"}


# --- batches ----------------------------------------------------------------------------------------------------------


def test_a_batch_is_one_item_under_one_signature(gate: Gate) -> None:
    documents = [gate.solo.document("CONTROL_PAUSED", {"reason": "x"}) for _ in range(3)]
    item = gate.batch(documents, "op")
    assert isinstance(item, SignedBatchItem) and len(item.proposals) == 3
    assert code_of(gate.batch(documents, "pol")) is Code.MALFORMED
    assert code_of(gate.batch([{**documents[0], "signature": "AAAA"}], "op")) is Code.MALFORMED
    assert code_of(gate.batch([], "op")) is Code.TOO_LARGE


def test_a_batch_too_large_for_an_entry_is_refused(gate: Gate) -> None:
    """The size includes data that is added to the batch, such as the names of voters."""
    motion = ("approve", 1, digest("solo", "members"))
    votes = _votes(gate.solo, *motion, count=limits.ELECTORS_MAX)
    inputs = {"election": motion[1], "member_set_hash": motion[2], "votes": votes}
    one = gate.solo.document("COUNCIL_QUORUM_CERT", inputs, signer="op")
    fitting = limits.ENTRY_BYTES_MAX // (len(canonical.encode(one)) + 1)
    documents = [{**one, "idem_key": f"k{number}"} for number in range(fitting)]
    assert sum(len(canonical.encode(each)) for each in documents) <= limits.ENTRY_BYTES_MAX
    assert code_of(gate.batch(documents, "op")) is Code.TOO_LARGE
    smaller = gate.batch(documents[: fitting // 2], "op")
    assert isinstance(smaller, SignedBatchItem) and measure_item_bytes(smaller) <= limits.ENTRY_BYTES_MAX + 1_024


def _votes(solo: Solo, motion: str, election: int, members: str, *, count: int) -> list[dict[str, Any]]:
    preimage = build_vote_bytes_to_sign(solo.machine.cluster_id, solo.project, election, members, motion)
    keys = [Ed25519PrivateKey.from_private_bytes(number.to_bytes(32)) for number in range(1, count + 1)]
    return [
        {
            "voter": format_principal(key.public_key().public_bytes_raw()),
            "vote": motion,
            "signature": signing.sign_to_base64url(key, preimage),
        }
        for key in keys
    ]


def test_the_leader_checks_signatures_on_keys_councils_and_policy_itself(gate: Gate) -> None:
    """If a faulty member accepts an unsigned proposal, the leader still refuses it."""
    sound = gate.admission.admit_or_refuse_proposal(gate.signed())
    forged = ProposalItem(canonical.encode({**gate.signed("POLICY_QUARANTINE_RELEASED"), "signature": "AAAA"}))
    plain = ProposalItem(canonical.encode({**gate.signed(), "signature": "AAAA"}))
    assert isinstance(sound, ProposalItem)
    assert gate.recheck(sound) is None
    assert gate.recheck(plain) is None, "verified once, where it was taken"
    assert gate.recheck(forged) is not None
    assert gate.recheck(SignedBatchItem(gate.solo.principals["op"], "AAAA", (forged,))) is not None


def test_the_leader_does_not_accept_forged_votes(gate: Gate) -> None:
    signed = gate.signed("COUNCIL_REELECTION_CALLED")
    taken = gate.admission.admit_or_refuse_proposal(signed)
    assert isinstance(taken, ProposalItem)
    assert gate.recheck(taken) is None
    assert gate.recheck(taken._replace(voters=(gate.solo.principals["ed"],))) is not None


@pytest.mark.parametrize(
    ("grammar", "read"),
    [("lenient", {"ucxl://proof/1", "ucxl://a:b@c:d/*^/", "ucxl://a@c:d/#/"}), ("go", {"ucxl://a:b@c:d/*^/"}),
     ("rust", {"ucxl://a@c:d/#/"})],
)  # fmt: skip
def test_evidence_must_follow_the_configured_grammar(grammar: str, read: set[str]) -> None:
    gate = Gate()
    gate.solo.propose("SETTING_SET", {"name": "evidence_grammar", "value": grammar})
    for text in ("ucxl://proof/1", "ucxl://a:b@c:d/*^/", "ucxl://a@c:d/#/"):
        assert isinstance(gate.admission.admit_or_refuse_proposal(gate.signed(evidence=[text])), ProposalItem) is (
            text in read
        ), text
