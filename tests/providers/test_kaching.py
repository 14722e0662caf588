"""The provider for the license authority: it only accepts signed answers, and handles missing ones by itself."""

import base64
from contextlib import AbstractAsyncContextManager
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from chaos.workload.solo import TERM
from cluster.network.outbound import (
    OutboundBlocked,
    OutboundCall,
    RemoteSystemBusy,
    Reply,
    UnreachableError,
    is_busy_reply,
)
from cluster.node.automatic_proposals import AutomaticProposer
from cluster.providers import kaching
from cluster.providers.kaching import (
    RETRY_SECONDS,
    RETRY_SECONDS_MAX,
    KachingProvider,
    KachingSettings,
    LicenseClaimNames,
    NoValidLicenseToken,
)
from cluster.providers.license import POLL_SECONDS
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import ManualClock
from cluster.runtime.randomness import SeededEntropy
from cluster.security.node_key import NodeKey
from cluster.standins.kaching import SimulatedLicenseAuthority
from swoosh import canonical, facts, signing
from swoosh.client.retry import parse_retry_after
from swoosh.facts import StoredFact
from swoosh.outcome import Code, build_not_admitted_response
from tests.helpers.common.running import running
from tests.helpers.node.leading import Leading

LIFE_MS = 60_000
GRACE_MS = 30_000
SECRET = "s3cret-for-the-authority"


class Line:
    """The way to an authority in this process, as `cluster.network.outbound` would be."""

    def __init__(self, authority: SimulatedLicenseAuthority, clock: ManualClock) -> None:
        self.authority = authority
        self._clock = clock
        self.calls: list[tuple[float, OutboundCall]] = []
        self.blocked = False
        self.tampered: dict[str, Any] = {}
        """Members of the answer that are replaced on the way."""

    async def send_request(self, call: OutboundCall) -> Reply:
        if self.blocked:
            raise OutboundBlocked("kaching: it failed 5 times in a row")
        self.calls.append((self._clock.monotonic(), call))
        if self.authority.behaviour.outage in ("reset", "silence"):
            raise UnreachableError("kaching at h:80: TimeoutError")
        license_id = call.url.split("/")[-2]
        reply = self.authority.handle_token_request(license_id, call.headers.get("Authorization", ""), call.body or b"")
        if is_busy_reply(reply):
            raise RemoteSystemBusy("kaching at h:80: it is busy", parse_retry_after(reply))
        return reply._replace(**self.tampered)

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        raise AssertionError("it speaks HTTP")


class Office(Leading):
    """A cluster, its authority, and the provider between them on the node of `probe`; a steward acts on the facts."""

    signer = "probe"

    def __init__(self) -> None:
        super().__init__(license_grace_ms=GRACE_MS)
        self.authority = SimulatedLicenseAuthority(
            NodeKey.from_private_key(self.solo.keys["root"]), "lic-1", SECRET, self.clock
        )
        self.authority.update_behaviour({"life_ms": LIFE_MS})
        self.line = Line(self.authority, self.clock)
        nodes = LeaderTermContext(
            TERM, self.solo.machine, self.clock, NodeKey.from_private_key(self.solo.keys["n1"]), self.submit
        )
        self.steward = AutomaticProposer(nodes, boots_default=True)
        self.provider = self.another()

    def terms(self, **how: Any) -> KachingSettings:
        return replace(KachingSettings("http://h", "lic-1", SECRET, self.authority.public_key), **how)

    def another(self, seed: int = 1, **how: Any) -> KachingProvider:
        return KachingProvider(self.terms(**how), "n1", self.line, SeededEntropy(seed))

    def running(self) -> AbstractAsyncContextManager[None]:
        return running(self.provider.run(self.leadership), self.steward.run())

    @property
    def held(self) -> StoredFact:
        found = self.solo.machine.registry.get_newest_fact("license", self.solo.machine.cluster_id)
        assert found is not None
        return found

    @property
    def license(self) -> str:
        return self.solo.regions().license.phase

    def asked_at(self) -> list[float]:
        return [round(at, 2) for at, _ in self.line.calls]


@pytest.fixture
def office() -> Office:
    return Office()


# --- answers ----------------------------------------------------------------------------------------------------------


async def test_a_token_becomes_a_fact_and_is_not_stored_itself(office: Office) -> None:
    await office.run(5)
    assert office.license == "ACTIVE" and office.provider.problem is None
    (fact,) = office.facts
    assert fact.body["status"] == "active" and fact.body["license_id"] == "lic-1"
    assert fact.body["valid_until"] == fact.expires_at == fact.observed_at + LIFE_MS
    assert len(fact.body["token_fingerprint"]) == 64
    assert fact.gathered_term == TERM
    written = b"".join(data for _, _, data in office.solo.log)
    assert SECRET.encode() not in written and b"eyJ" not in written, "a secret or a token is in the log"


@pytest.mark.slow
async def test_a_license_is_renewed_after_about_two_thirds_of_its_lifetime(office: Office) -> None:
    await office.run(600)
    asked = office.asked_at()
    pauses = [later - earlier for earlier, later in pairwise(asked)]
    assert len(pauses) >= 14
    assert all(LIFE_MS / 1000 * 2 / 3 * 0.8 <= pause <= LIFE_MS / 1000 * 2 / 3 + Office.step for pause in pauses)
    assert len(set(pauses)) > 5, "all the same: no jitter"
    assert office.license == "ACTIVE"
    assert len(office.facts) == len(asked)


async def test_a_license_is_renewed_soon_after_the_machine_slept(office: Office) -> None:
    office.authority.update_behaviour({"life_ms": 3_600_000})
    async with office.running():
        await office.pass_time(5)
        office.clock.set_wall_time_us(office.clock.wall_us() + 3_000 * 1_000_000)
        await office.pass_time(POLL_SECONDS)
        assert len(office.line.calls) == 2


async def test_a_license_is_asked_for_at_once_when_the_key_that_recorded_it_is_revoked(office: Office) -> None:
    """That happens when a node that led gets a new key."""
    office.authority.update_behaviour({"life_ms": 3_600_000})
    await office.run(1)
    office.signer = "n1"
    office.lead()
    async with office.running():
        await office.pass_time(1)
        office.must("IDENTITY_REVOKED", {"principal": office.held.provider})
        await office.pass_time(3)
    assert office.held.provider == office.solo.principals["n1"] and office.license == "ACTIVE"


async def test_a_new_leader_continues_from_the_stored_fact(office: Office) -> None:
    await office.run(5)
    office.provider = office.another(seed=2)
    await office.run(20)
    assert office.asked_at() == [0.0], "the board has a license that is fresh"
    await office.run(20)
    assert len(office.line.calls) == 2


async def test_a_node_that_leads_again_does_not_repeat_its_old_complaints(office: Office) -> None:
    office.authority.update_behaviour({"outage": "silence"})
    await office.run(1)
    assert office.provider.problem is not None
    office.authority.update_behaviour({"outage": "none"})
    first = office.provider
    office.provider = office.another()
    await office.run(5)
    office.provider = first
    await office.run(1)
    assert first.problem is None, "the board has a license that another leader fetched"


async def test_a_license_from_another_source_is_replaced_at_once(office: Office) -> None:
    body = {"license_id": "development", "status": "active", "valid_until": office.solo.now_ms + 10 * LIFE_MS}
    office.solo.fact("license", office.solo.machine.cluster_id, body)
    await office.run(1)
    assert office.held.body["license_id"] == "lic-1"


async def test_grace_features_and_nodes_come_from_the_authority(office: Office) -> None:
    office.authority.update_behaviour({"grace_ms": 5_000})
    await office.run(1)
    body = office.held.body
    assert (body["grace_until"], body["features"], body["max_nodes"]) == (body["valid_until"] + 5_000, [], None)


def test_an_invalid_order_does_not_change_the_simulator(office: Office) -> None:
    for order in ({"status": "fine"}, {"mood": "bad"}, {"latency_ms": "long"}):
        with pytest.raises(msgspec.ValidationError):
            office.authority.update_behaviour(order)


# --- missing answers --------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "outage",
    [
        {"outage": "silence"},
        {"outage": "error"},
        {"retry_after_s": 1},
        {"forged": True},
        {"clock_ms": 3_600_000},
        {"clock_ms": -3_600_000},
        {"clock_ms": -LIFE_MS - 1},
    ],
    ids=str,
)
async def test_a_missing_answer_uses_up_grace_and_then_blocks_outbound_traffic(
    office: Office, outage: dict[str, Any]
) -> None:
    await office.run(5)
    office.authority.update_behaviour(outage)
    phases = []
    async with office.running():
        for _ in range(round((LIFE_MS + GRACE_MS + 5_000) / 1000 / office.step)):
            await office.pass_time(office.step)
            phases.append(office.license)
    assert list(dict.fromkeys(phases)) == ["ACTIVE", "GRACE", "EXPIRED"]
    assert len(office.facts) == 1, "no word is no fact"
    assert office.provider.problem is not None and "no valid answer" in office.provider.problem
    assert "the current license is active until 2026-01-01T00:01:00.000+00:00" in office.provider.problem
    office.authority.update_behaviour({"outage": "none", "retry_after_s": 0, "forged": False, "clock_ms": 0})
    await office.run(RETRY_SECONDS_MAX + 5)
    assert office.license == "ACTIVE" and office.provider.problem is None


async def test_an_outage_after_a_refusal_promises_no_grace_period(office: Office) -> None:
    office.authority.update_behaviour({"status": "suspended"})
    await office.run(5)
    office.authority.update_behaviour({"outage": "error"})
    await office.run(10)
    assert office.provider.problem.endswith("the license remains suspended")


@pytest.mark.slow
async def test_the_wait_between_attempts_increases(office: Office) -> None:
    office.authority.update_behaviour({"outage": "silence"})
    await office.run(300)
    asked = office.asked_at()
    pauses = [later - earlier for earlier, later in pairwise(asked)]
    assert pauses[0] <= RETRY_SECONDS + Office.step
    assert pauses[-1] >= RETRY_SECONDS_MAX * (1 - kaching.PAUSE_JITTER_SHARE)
    assert max(pauses) <= RETRY_SECONDS_MAX + Office.step


async def test_the_provider_waits_as_long_as_the_authority_asks(office: Office) -> None:
    office.authority.update_behaviour({"retry_after_s": 40})
    await office.run(39)
    assert office.asked_at() == [0.0]
    await office.run(5)
    assert "it is busy" in (office.provider.problem or "")
    assert "the cluster has no license" in (office.provider.problem or "")


async def test_an_open_circuit_breaker_counts_as_a_missing_answer(office: Office) -> None:
    await office.run(5)
    office.line.blocked = True
    await office.run(LIFE_MS / 1000 + 5)
    assert office.license == "GRACE"
    office.line.blocked = False
    await office.run(RETRY_SECONDS_MAX + 5)
    assert office.license == "ACTIVE"


async def test_an_unsigned_refusal_is_not_a_denial(office: Office) -> None:
    await office.run(5)
    office.provider = office.another(secret="wrong")
    await office.run(LIFE_MS / 1000)
    assert "status 401 without a token, which is not a signed refusal" in (office.provider.problem or "")
    assert office.license == "GRACE" and office.held.body["status"] == "active"


async def test_an_answer_that_could_not_be_stored_is_requested_again(office: Office) -> None:
    office.instead = build_not_admitted_response(Code.HALTED, "no majority agrees")
    await office.run(3)
    assert "could not be recorded" in (office.provider.problem or "")
    assert "no majority agrees" in (office.provider.problem or "")
    office.instead = None
    await office.run(10)
    assert office.license == "ACTIVE" and office.provider.problem is None


# --- a no -------------------------------------------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("status", ["denied", "suspended"])
async def test_a_denial_applies_at_once_and_a_new_license_ends_it(office: Office, status: str) -> None:
    await office.run(5)
    office.authority.update_behaviour({"status": status})
    phases = []
    async with office.running():
        while office.license != "EXPIRED":
            await office.pass_time(office.step)
            phases.append(office.license)
    assert "GRACE" not in phases
    assert office.clock.monotonic() <= LIFE_MS / 1000 * 2 / 3 + 3, "as soon as it was asked"
    assert office.provider.problem == f"license lic-1 is {status}, the authority says"
    noes = len(office.facts)
    await office.run(60)
    assert len(office.facts) == noes, "a no that is repeated is no news"
    assert len(office.line.calls) > 10, "and yet it is asked again"
    office.authority.update_behaviour({"outage": "silence"})
    await office.run(600)
    assert (office.license, office.held.body["status"]) == ("EXPIRED", status), "silence does not end it"
    office.authority.update_behaviour({"status": "active", "outage": "none"})
    await office.run(RETRY_SECONDS_MAX + 5)
    assert office.license == "ACTIVE" and office.provider.problem is None


@pytest.mark.slow
async def test_grace_starts_once_at_the_end_of_a_license(office: Office) -> None:
    await office.run(5)
    office.authority.update_behaviour({"status": "expired"})
    phases = []
    async with office.running():
        for _ in range(round((LIFE_MS + GRACE_MS) / 1000 / office.step)):
            await office.pass_time(office.step)
            phases.append(office.license)
    assert list(dict.fromkeys(phases)) == ["ACTIVE", "GRACE", "EXPIRED"]
    assert office.held.body["valid_until"] <= LIFE_MS * 2 / 3 + office.solo.genesis.created_ms + 1_000
    ended = office.held.body["valid_until"]
    office.authority.update_behaviour({"status": "grace"})
    await office.run(30)
    assert (office.held.body["status"], office.held.body["valid_until"]) == ("grace", ended), "another name for it"


# --- what counts ------------------------------------------------------------------------------------------------------


NOW = 1_800_000_000_000


def token(office: Office, *, by: str = "root", header: dict[str, Any] | None = None, **claims: Any) -> str:
    said = {"license_id": "lic-1", "sub": "c", "nonce": "n", "iat": NOW // 1000, "exp": NOW // 1000 + 60}
    parts = [header or {"alg": "EdDSA"}, {**said, "status": "active", **claims}]
    encoded = [base64.urlsafe_b64encode(msgspec.json.encode(part)).rstrip(b"=").decode() for part in parts]
    signed = ".".join(encoded)
    return f"{signed}.{signing.sign_to_base64url(office.solo.keys[by], signed.encode())}"


def read(office: Office, text: str, **how: Any) -> facts.LicenseFact:
    reply = Reply(200, {}, msgspec.json.encode({"token": text}))
    return kaching.parse_token_response(office.terms(**how), reply, cluster_id="c", nonce="n", now_ms=NOW)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"by": "alice"}, "not signed by the authority's key"),
        ({"sub": "another-cluster"}, "about another cluster_id"),
        ({"license_id": "lic-2"}, "about another license_id"),
        ({"nonce": "an older question"}, "about another nonce"),
        ({"nonce": None}, "about another nonce"),
        ({"iat": NOW // 1000 - 301}, "is a clock wrong"),
        ({"iat": None}, "issued_at of its token is not a time"),
        ({"exp": "soon"}, "valid_until of its token is not a time"),
        ({"exp": "2027-01-15T08:01:00"}, "valid_until of its token is not a time"),
        ({"exp": True}, "valid_until of its token is not a time"),
        ({"grace_until": [1]}, "grace_until of its token is not a time"),
        ({"status": "fine"}, "an unknown status"),
        ({"status": ["active"]}, "an unknown status"),
        ({"features": "all"}, "cannot be read"),
        ({"features": ["e\u0301"]}, "cannot be read"),
        ({"max_nodes": 2.5}, "cannot be read"),
        ({"header": {"alg": "none"}}, "another algorithm"),
        ({"features": ["f" * 20_000]}, "characters; up to 16384 are read"),
    ],
    ids=lambda value: str(value)[:60],
)
def test_a_token_must_answer_the_current_request(office: Office, change: dict[str, Any], reason: str) -> None:
    assert read(office, token(office)).status == "active"
    with pytest.raises(NoValidLicenseToken, match=reason):
        read(office, token(office, **change))


@pytest.mark.parametrize("text", ["", ".", "..", "a.b.c", "é.b.c", "x" * 100_000])
def test_an_invalid_token_counts_as_a_missing_answer(office: Office, text: str) -> None:
    with pytest.raises(NoValidLicenseToken):
        read(office, text)


def test_a_changed_token_is_refused(office: Office) -> None:
    head, body, signature = token(office).split(".")
    forged = base64.urlsafe_b64encode(b'{"status":"active","exp":1900000000}').rstrip(b"=").decode()
    with pytest.raises(NoValidLicenseToken, match="not signed"):
        read(office, f"{head}.{forged}.{signature}")
    with pytest.raises(NoValidLicenseToken, match="not signed"):
        read(office, f"{head}.{body}.")


@pytest.mark.parametrize("body", [b"", b"null", b"[]", b"{}", b'{"token": 1}', b"\xff", b"<html>"])
def test_an_answer_without_a_token_counts_as_missing(office: Office, body: bytes) -> None:
    for status in (200, 301, 403, 500):
        with pytest.raises(NoValidLicenseToken, match=f"status {status} without a token"):
            kaching.parse_token_response(office.terms(), Reply(status, {}, body), cluster_id="c", nonce="n", now_ms=NOW)


def test_a_signed_denial_counts_with_any_http_status(office: Office) -> None:
    reply = Reply(403, {}, msgspec.json.encode({"token": token(office, status="denied")}))
    said = kaching.parse_token_response(office.terms(), reply, cluster_id="c", nonce="n", now_ms=NOW)
    assert said.status == "denied"


def test_times_may_be_text_and_status_words_can_be_mapped(office: Office) -> None:
    said = read(
        office, token(office, status="REVOKED", exp="2027-01-15T10:01:00+02:00"), statuses={"REVOKED": "denied"}
    )
    assert (said.status, said.valid_until) == ("denied", NOW + 60_000)


def test_member_names_are_configurable_and_empty_ones_are_left_out(office: Office) -> None:
    names = LicenseClaimNames(license_id="", cluster_id="", nonce="", issued_at="", valid_until="until", status="state",
                   grace_until="", features="", max_nodes="nodes")  # fmt: skip
    said = kaching.parse_token_response(
        office.terms(claims=names, reply_token=""),
        Reply(200, {}, token(office, nonce="x", sub="x", iat=0, until=1_900_000_000, state="active", nodes=5).encode()),
        cluster_id="c",
        nonce="n",
        now_ms=NOW,
    )
    assert (said.valid_until, said.max_nodes, said.grace_until) == (1_900_000_000_000, 5, 0)
    asked = kaching.LicenseRequestFieldNames(cluster_id="cluster", node_id="", nonce="n")
    terms = office.terms(request=asked, secret_header="X-Key", secret_prefix="")
    call = kaching.build_token_request(terms, cluster_id="c", node_id="n1", nonce="1")
    assert canonical.parse(call.body or b"") == {"cluster": "c", "n": "1"}
    assert call.headers["X-Key"] == SECRET and "Authorization" not in call.headers
    assert (call.system, call.method, call.timeout) == ("kaching", "POST", 5.0)
    bare = kaching.build_token_request(replace(terms, secret_header=""), cluster_id="c", node_id="n1", nonce="1")
    assert SECRET not in "".join(bare.headers.values())
