"""A leader asks agents to fill a council, and checks their presence. The clock is manual, and the agents' answers are
simulated; the outbound rules are the real ones.
"""

import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple
from unittest.mock import Mock
from urllib.parse import urlsplit

import msgspec
import pytest
from structlog.testing import capture_logs

from chaos.workload.solo import ELECTORS, TERM
from cluster.network.license_gate import LicenseGate
from cluster.network.outbound import OutboundCall, OutboundClient, OutboundRules, Reply
from cluster.providers.agent_discovery import REFRESH_SECONDS, TIMEOUT_SECONDS
from cluster.providers.agents import (
    HEALTH_CHECKS_PER_LIFETIME,
    OFFERS_PER_POLL,
    POLL_SECONDS,
    AgentInviter,
)
from cluster.providers.offer_queue import OPEN_REQUESTS_PER_AGENT_MAX
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.whoosh_settings import WhooshSettings, parse_base_url
from cluster.runtime.randomness import SeededEntropy
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh.outcome import FactAccepted
from tests.helpers.common.running import turns
from tests.helpers.common.secrets import CANARY
from tests.helpers.node.leading import Leading

AGAIN_S = 30
LIFE_S = 300
LOOKS_S = 4 * POLL_SECONDS
OK = Reply(202, {}, b'{"status":"accepted"}')
LEAD = RoleProfile("lead", "Tech lead", "Owns the plan", capabilities=("architecture",))

Behaviour = Callable[[OutboundCall], Awaitable[Reply]]


class Asked(NamedTuple):
    """A request that arrived: its time, its agent and its purpose."""

    at_s: float
    host: str
    call: OutboundCall

    @property
    def document(self) -> Any:
        return msgspec.json.decode(self.call.body or b"null")


async def takes_it(call: OutboundCall) -> Reply:
    return OK


async def is_broken(call: OutboundCall) -> Reply:
    return Reply(500, {}, b"out of tokens")


async def is_gone(call: OutboundCall) -> Reply:
    raise ConnectionRefusedError("nobody there")


class Street(Leading):
    """A licensed project, a leader, and the HTTP servers of agents."""

    settling = 40

    def __init__(self, *discover: str, again_s: int = AGAIN_S) -> None:
        super().__init__()
        self.drive(lambda regions: regions.boot.licensed, "atlas")
        patterns = ("*.agents.test:9000",)
        rules = OutboundRules(self.clock, ["kaching.test:443"], patterns)
        rules.closed = LicenseGate(self.solo.machine, self.clock).get_block_reason
        whoosh = WhooshSettings(
            agents=patterns,
            profiles={"lead": LEAD},
            discover=discover,
            rebroadcast_seconds=again_s,
            agent_seconds=LIFE_S,
        )
        self.asked: list[Asked] = []
        self.doors: dict[str, Behaviour] = {}
        self.open_doors = self.most_open = 0
        self.dns: dict[str, list[str] | Exception] = {}
        """The answer for each name. A lookup of any other name hangs."""
        outbound = OutboundClient(rules, self._send, self._look_up)
        self.provider = AgentInviter(whoosh, outbound, SeededEntropy(1), Scanner(BUILT_IN).redact)

    async def _look_up(self, host: str) -> list[str]:
        if host not in self.dns:
            await self.clock.sleep(3_600)
        if isinstance(answer := self.dns[host], Exception):
            raise answer
        return answer

    async def is_silent(self, call: OutboundCall) -> Reply:
        await self.clock.sleep(call.timeout)
        raise TimeoutError

    async def _send(self, call: OutboundCall, patience: float) -> Reply:
        host = urlsplit(call.url).hostname or ""
        self.asked.append(Asked(self.clock.monotonic(), host.removesuffix(".agents.test"), call))
        self.open_doors += 1
        self.most_open = max(self.most_open, self.open_doors)
        try:
            return await self.doors.get(self.asked[-1].host, takes_it)(call)
        finally:
            self.open_doors -= 1

    # --- what others do -----------------------------------------------------------------------------------------------

    def register(self, *names: str, lasts_s: float = LIFE_S, **body: Any) -> None:
        for name in names:
            told = {"name": name, "endpoint": f"http://{name}.agents.test:9000", **body}
            expires_at = self.solo.now_ms + int(lasts_s * 1000)
            said = self.solo.fact("agent", f"whoosh:{name}", told, expires_at=expires_at)
            assert isinstance(said, FactAccepted), said

    def form(
        self, *roles: str, optional: Sequence[str] = (), within_s: float = 0, formed: bool = True, **how: Any
    ) -> None:
        """Start an election with these rules, which ends after the given seconds or never."""
        until_ms = self.solo.now_ms + int(within_s * 1000) if within_s else 0
        rules: dict[str, Any] = {
            "roles": roles or ("lead", "build"),
            "electorate": [self.solo.principals[name] for name in ELECTORS],
            "threshold": 2,
        }
        if formed:
            rules["formation"] = {"optional_roles": list(optional), "until_ms": until_ms}
        self.must("COUNCIL_PROFILES_LOADED", rules, **how)

    def claim(self, role: str, agent: str) -> None:
        self.must("COUNCIL_ROLE_CLAIMED", {"role": role, "agent": agent}, signer="n1", behalf=f"whoosh:{agent}")

    def release(self, role: str) -> None:
        """The claimant gives the role back."""
        owner = self.solo.regions().council.claims[role].principal
        self.must("COUNCIL_ROLE_RELEASED", {"role": role}, signer="n1", behalf=owner)

    # --- what comes of it ---------------------------------------------------------------------------------------------

    def hosts(self) -> list[str]:
        """The agents that were asked to join a council since the last call, in order."""
        found = [each.host for each in self.asked if each.call.method == "POST"]
        self.asked = [each for each in self.asked if each.call.method != "POST"]
        return found

    def looks(self) -> int:
        """How often an agent's health was looked at."""
        return sum(each.call.url.endswith("/health") for each in self.asked)

    def is_present(self, name: str) -> bool:
        fact = self.solo.machine.registry.get_newest_fact("agent", f"whoosh:{name}")
        return fact is not None and self.solo.now_ms < fact.expires_at


@pytest.fixture
def street() -> Street:
    return Street()


# --- what is asked ----------------------------------------------------------------------------------------------------


async def test_the_opportunity_has_the_format_of_whoosh(street: Street) -> None:
    street.must(
        "PROJECT_CREATED",
        {"brief": f"Index the archive with {CANARY}.", "repository": "https://git.example/a"},
        project="b",
    )
    street.drive(lambda regions: regions.boot.licensed, "b")
    street.register("ada")
    street.form("lead", "build", optional=["ux"], within_s=1_800)
    street.claim("build", "bob")
    async with street.running():
        await street.pass_time()
    (asked,) = street.asked
    assert asked.call._replace(body=None, headers={}) == OutboundCall(
        "agents", "POST", "http://ada.agents.test:9000/api/v1/opportunities/council", headers={}, project="b"
    )
    assert asked.call.headers["Content-Type"] == "application/json"
    assert asked.document == {
        "council_id": "b",
        "project_name": "b",
        "repository": "https://git.example/a",
        "project_brief": "Index the archive with [REDACTED].",
        "core_roles": [
            {
                "role_name": "lead",
                "agent_name": "Tech lead",
                "required": True,
                "required_skills": ["architecture"],
                "description": "Owns the plan",
            },
            {"role_name": "build", "agent_name": "build", "required": True, "required_skills": [], "description": ""},
        ],
        "optional_roles": [
            {"role_name": "ux", "agent_name": "ux", "required": False, "required_skills": [], "description": ""},
        ],
        "ucxl_address": "ucxl://any:any@b:council/*^/",
        "formation_deadline": "2026-01-01T00:30:00.000+00:00",
        "created_at": "2026-01-01T00:00:00.000+00:00",
        "metadata": {"election": 1, "open_roles": ["lead", "ux"]},
    }


async def test_a_formation_without_an_end_gets_the_latest_possible_deadline(street: Street) -> None:
    street.register("ada")
    street.form()
    async with street.running():
        await street.pass_time()
    assert street.asked[0].document["formation_deadline"] == "9999-12-31T23:59:59.999+00:00"


# --- asking agents ----------------------------------------------------------------------------------------------------


async def test_every_agent_is_asked_at_once_and_then_at_intervals(street: Street) -> None:
    street.register("ada", "bob", "cy")
    street.form()
    async with street.running():
        await street.pass_time()
        assert street.hosts() == ["ada", "bob", "cy"]
        await street.pass_time(AGAIN_S - 2 * LOOKS_S)
        assert street.hosts() == []
        await street.pass_time(3 * LOOKS_S)
        assert street.hosts() == ["ada", "bob", "cy"]
    assert street.provider.counts == {"answered": 6} and street.provider.problem is None


async def test_an_agent_that_registers_later_is_asked_at_once(street: Street) -> None:
    street.register("ada")
    street.form()
    async with street.running():
        await street.pass_time(10)
        street.register("bob")
        await street.pass_time()
        assert street.hosts() == ["ada", "bob"]
        await street.pass_time(AGAIN_S)
        assert Counter(street.hosts()) == {"ada": 1, "bob": 1}


async def test_an_agent_with_a_new_address_is_asked_there_at_once(street: Street) -> None:
    street.register("ada")
    street.form()
    async with street.running():
        await street.pass_time()
        street.register("ada", endpoint="http://new.agents.test:9000/agents/ada/")
        await street.pass_time()
    assert street.hosts() == ["ada", "new"]
    street.lead()
    async with street.running():
        await street.pass_time()
    assert street.asked[0].call.url == "http://new.agents.test:9000/agents/ada/api/v1/opportunities/council"


async def test_an_absent_agent_is_not_asked_until_it_returns(street: Street) -> None:
    street.doors["ada"] = is_gone
    street.register("ada", lasts_s=5)
    street.register("nowhere", endpoint="")
    async with street.running():
        await street.pass_time(10)
        street.form()
        await street.pass_time(AGAIN_S)
        assert street.hosts() == []
        street.register("ada")
        await street.pass_time()
        assert street.hosts() == ["ada"]


async def test_agents_are_asked_at_once_about_a_new_election(street: Street) -> None:
    street.register("ada")
    street.form()
    async with street.running():
        await street.pass_time()
        street.must("COUNCIL_REELECTION_CALLED", {"reason": "again"}, signer="op")
        await street.pass_time()
        assert [each.document["metadata"]["election"] for each in street.asked] == [1, 2]
        street.hosts()
        await street.pass_time(AGAIN_S)
        assert street.hosts() == ["ada"], "the old question is not repeated"


@pytest.mark.slow
async def test_agents_are_asked_only_while_a_role_is_open(street: Street) -> None:
    street.register("ada", "bob")
    street.form("lead", optional=["ux"])
    async with street.running():
        await street.pass_time()
        street.claim("lead", "ada")
        street.hosts()
        await street.pass_time(AGAIN_S)
        assert street.hosts() == ["ada", "bob"], "an optional role is worth asking for"
        street.claim("ux", "bob")
        await street.pass_time()
        street.release("lead")
        await street.pass_time()
        assert street.hosts() == ["ada", "bob"]
        street.claim("lead", "ada")
        await street.pass_time(2 * AGAIN_S)
        assert street.hosts() == []
        street.release("ux")
        street.must("COUNCIL_QUORUM_CERT", street.solo.ballots(ELECTORS[:2]) | {"threshold": 2})
        await street.pass_time(2 * AGAIN_S)
        assert street.hosts() == [], "the council is seated"


@pytest.mark.slow
async def test_after_the_deadline_no_agent_is_asked_and_one_line_is_logged(street: Street) -> None:
    street.register("ada")
    street.form("lead", "build", within_s=45)
    street.claim("lead", "bob")
    with capture_logs() as logged:
        async with street.running():
            await street.pass_time(40)
            assert street.hosts() == ["ada", "ada"]
            await street.pass_time(3 * AGAIN_S)
            assert street.hosts() == []
            over = [each for each in logged if "time to form" in each["event"]]
            assert [(each["project"], each["open_roles"]) for each in over] == [("atlas", ("build",))]
            street.form("lead", within_s=45)
            await street.pass_time()
            assert street.hosts() == ["ada"], "later rules are a new question"


async def test_no_agent_is_asked_for_a_council_that_others_form(street: Street) -> None:
    street.register("ada")
    street.form(formed=False)
    async with street.running():
        await street.pass_time(AGAIN_S)
        assert street.asked == []


async def test_no_agent_is_asked_while_a_hold_blocks_claims(street: Street) -> None:
    street.register("ada")
    street.form()
    street.must("CONTROL_PAUSED", {"reason": "lunch"})
    async with street.running():
        await street.pass_time(AGAIN_S)
        assert street.hosts() == []
        street.must("CONTROL_RESUMED", {"reason": "after lunch"})
        await street.pass_time()
        assert street.hosts() == ["ada"]
        street.must("PROJECT_CLOSED", {"reason": "enough"}, signer="op")
        await street.pass_time(2 * AGAIN_S)
        assert street.hosts() == []


async def test_a_revoked_agent_is_not_asked_and_its_role_is_open(street: Street) -> None:
    alice = street.solo.principals["alice"]
    street.register("bob")
    told = {"name": "alice", "endpoint": "http://alice.agents.test:9000"}
    street.solo.fact("agent", alice, told, expires_at=street.solo.now_ms + 3_600_000)
    street.form("lead")
    async with street.running():
        await street.pass_time()
        assert street.hosts() == ["alice", "bob"], "an agent with a key of its own is asked like any other"
        street.must("COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "alice"}, signer="alice")
        await street.pass_time(2 * AGAIN_S)
        assert street.hosts() == []
        street.must("IDENTITY_REVOKED", {"principal": alice})
        await street.pass_time()
        assert street.hosts() == ["bob"]


async def test_an_agent_of_other_projects_gets_no_offer(street: Street) -> None:
    alice = street.solo.principals["alice"]
    street.must("IDENTITY_ADDED", {"principal": alice, "name": "alice", "roles": ["agent"], "projects": ["other"]})
    street.register("bob")
    presence = {"name": "alice", "endpoint": "http://alice.agents.test:9000"}
    street.solo.fact("agent", alice, presence, expires_at=street.solo.now_ms + 3_600_000)
    street.form("lead")
    async with street.running():
        await street.pass_time()
        assert street.hosts() == ["bob"]


# --- when agents fail -------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("way", [is_broken, is_gone])
async def test_a_failing_agent_does_not_delay_the_others(street: Street, way: Behaviour) -> None:
    street.register("ada", "bob", "cy")
    street.doors["bob"] = way
    street.form()
    with capture_logs() as logged:
        async with street.running():
            await street.pass_time(AGAIN_S - LOOKS_S)
            assert street.hosts() == ["ada", "bob", "cy"]
            assert (street.provider.problem or "").startswith("whoosh:bob: ")
            assert street.provider.counts == {"answered": 2, "failed": 1}
            await street.pass_time(AGAIN_S)
            assert street.hosts() == ["ada", "bob", "cy"]
            del street.doors["bob"]
            await street.pass_time(AGAIN_S)
            assert street.provider.problem is None
    told = [each["event"] for each in logged if each.get("agent") == "whoosh:bob"]
    assert told == ["agent is not reached", "agent answers again"]


async def test_silent_agents_delay_no_other(street: Street) -> None:
    names = [f"a{number:02}" for number in range(2 * OFFERS_PER_POLL)]
    street.register(*names, "zoe")
    street.doors = dict.fromkeys(names, street.is_silent)
    street.form()
    async with street.running():
        await street.pass_time(0)
        assert street.hosts() == names[:OFFERS_PER_POLL]
        await street.pass_time()
        assert street.hosts() == [*names[OFFERS_PER_POLL:], "zoe"]
        await street.pass_time(5)
    assert street.provider.problem == (
        "whoosh:a00: agents at a00.agents.test:9000: TimeoutError no answer within 5 s; and 63 more cannot be reached"
    )


async def test_a_silent_agent_gets_a_limited_number_of_offers_at_once(street: Street) -> None:
    for number in range(OPEN_REQUESTS_PER_AGENT_MAX + 4):
        street.drive(lambda regions: regions.boot.licensed, f"p{number}")
        street.form()
    street.register("ada", "zoe")
    street.doors["ada"] = street.is_silent
    await street.run(2)
    assert Counter(street.hosts()) == {"ada": OPEN_REQUESTS_PER_AGENT_MAX, "zoe": OPEN_REQUESTS_PER_AGENT_MAX + 4}


async def test_repeated_offers_do_not_crowd_out_first_ones() -> None:
    street = Street("tasks.chorus:9000", again_s=1)
    street.dns["tasks.chorus"] = addresses = [f"127.0.1.{n}" for n in range(7 * OFFERS_PER_POLL)]
    street.form()
    await street.run(3)
    assert set(street.hosts()) == set(addresses)


async def test_agents_are_asked_only_at_allowed_addresses(street: Street) -> None:
    street.register("ada")
    street.register("eve", endpoint="https://kaching.test")
    street.register("mal", endpoint="http://mal.elsewhere.test:9000")
    street.form()
    with capture_logs() as logged:
        async with street.running():
            await street.pass_time(3 * AGAIN_S)
    assert set(street.hosts()) == {"ada"}
    assert street.provider.problem == (
        "whoosh:eve: kaching.test:443 matches no address pattern for agents; see whoosh.agents; "
        "and 1 more cannot be reached"
    )
    assert street.provider.counts["blocked"] == 2 * street.provider.counts["answered"]
    assert len([each for each in logged if "not reached" in each["event"]]) == 2, "each is told once"


@pytest.mark.parametrize(
    ("endpoint", "base"),
    [
        ("http://ada.agents.test:9000", "http://ada.agents.test:9000"),
        ("HTTPS://Ada.Agents.test/", "https://ada.agents.test:443"),
        ("http://10.0.0.7/agents/7/", "http://10.0.0.7:80/agents/7"),
        ("http://[::1]:9000", "http://[::1]:9000"),
        ("ada.agents.test:9000", None),
        ("", None),
        ("ftp://ada.agents.test:9000", None),
        ("http://", None),
        ("http://:9000", None),
        ("http://ada.agents.test:0", None),
        ("http://ada.agents.test:99999", None),
        ("http://u:p@ada.agents.test:9000", None),
        ("http://@ada.agents.test:9000", None),
        ("http://ada.agents.test:9000?x=1", None),
        ("http://ada.agents.test:9000#x", None),
        ("http://evil.test\\.agents.test:9000", None),
        ("http://evil.test:80\\@ada.agents.test:9000", None),
        ("http://ada.agents.test:9000/a b", None),
        ("http://ada.agents.test\n.evil.test:9000", None),
        ("http://ädä.agents.test:9000", None),
        ("http://evil.test%00.agents.test:9000", None),
    ],
)
def test_only_plain_addresses_are_accepted_as_endpoints(endpoint: str, base: str | None) -> None:
    assert parse_base_url(endpoint) == base


async def test_an_invalid_endpoint_is_reported_and_nothing_is_sent(street: Street) -> None:
    street.register("ada", endpoint="ada:9000")
    street.form()
    async with street.running():
        await street.pass_time(2 * AGAIN_S)
    assert street.asked == []
    assert street.provider.problem == "whoosh:ada: its endpoint 'ada:9000' is not http(s)://host:port"


async def test_without_a_license_no_agent_is_asked(street: Street) -> None:
    body = {"license_id": "lic-1", "status": "suspended", "valid_until": street.solo.now_ms}
    street.register("ada")
    street.form()
    street.solo.tick(1)
    assert isinstance(street.solo.fact("license", street.solo.machine.cluster_id, body), FactAccepted)
    async with street.running():
        await street.pass_time(AGAIN_S)
        assert street.asked == []
        assert "license" in (street.provider.problem or "")


# --- leaders come and go ----------------------------------------------------------------------------------------------


async def test_a_leader_asks_agents_only_after_it_applied_all_committed_entries(street: Street) -> None:
    street.register("ada")
    street.doors["ada"] = is_gone
    street.form()
    async with street.running():
        await street.pass_time()
    assert street.hosts() == ["ada"] and street.provider.problem
    street.lead(TERM + 1)
    async with street.running():
        await street.pass_time(AGAIN_S)
        assert street.hosts() == [] and street.provider.problem is None


async def test_the_end_of_a_term_cancels_open_requests(street: Street) -> None:
    ended: list[str] = []

    async def is_slow(call: OutboundCall) -> Reply:
        try:
            await street.clock.sleep(60)
        finally:
            ended.append("ada")
        raise AssertionError

    street.register("ada")
    street.doors["ada"] = is_slow
    street.form()
    async with street.running():
        await street.pass_time()
        assert street.open_doors == 1
    await turns(5)
    assert ended == ["ada"] and not street.leadership.on_applied


# --- presence of agents -----------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_an_agent_that_answers_stays_registered(street: Street) -> None:
    street.register("ada", status="idle")
    async with street.running():
        await street.pass_time(LIFE_S * 2 / 3 - LOOKS_S)
        assert street.looks() == 0
        await street.pass_time(2 * LOOKS_S)
        assert street.looks() == 1
        await street.pass_time(3 * LIFE_S)
        assert street.is_present("ada")
        assert 4 <= street.looks() <= 6, "once in two thirds of each life"
    assert street.provider.counts["renewed"] == street.looks()
    (call,) = {each.call.url for each in street.asked}
    assert call == "http://ada.agents.test:9000/health"
    held = street.solo.machine.registry.get_newest_fact("agent", "whoosh:ada")
    assert held is not None and held.body["status"] == "idle"


async def test_an_agent_of_chorus_is_healthy_on_its_own_route(street):
    async def chorus(call):
        return Reply(200 if call.url.endswith("/api/health") else 404, {}, b"")

    street.register("ada", lasts_s=6)
    street.doors["ada"] = chorus
    async with street.running():
        await street.pass_time(7)
        assert street.is_present("ada") and street.provider.problem is None


@pytest.mark.extended
@pytest.mark.parametrize("way", [is_broken, is_gone])
async def test_an_agent_that_does_not_answer_is_asked_again_and_then_expires(street: Street, way: Behaviour) -> None:
    street.register("ada")
    street.doors["ada"] = way
    async with street.running():
        await street.pass_time(LIFE_S - LOOKS_S)
        assert street.is_present("ada")
        assert 4 <= street.looks() <= HEALTH_CHECKS_PER_LIFETIME // 3 + 1
        await street.pass_time(2 * LOOKS_S)
        assert not street.is_present("ada")
        assert street.provider.problem is None, "an agent that left is no trouble"
        looks = street.looks()
        await street.pass_time(LIFE_S)
        assert street.looks() == looks


@pytest.mark.extended
async def test_one_missing_answer_does_no_harm(street: Street) -> None:
    street.register("ada")
    street.doors["ada"] = is_gone
    async with street.running():
        await street.pass_time(LIFE_S * 2 / 3 + LIFE_S / 9)
        del street.doors["ada"]
        await street.pass_time(LIFE_S)
        assert street.is_present("ada")


@pytest.mark.slow
async def test_a_check_does_not_overwrite_a_newer_report_of_the_agent(street: Street) -> None:
    async def speaks_first(call: OutboundCall) -> Reply:
        street.register("ada", status="busy")
        return OK

    street.register("ada", status="idle")
    street.doors["ada"] = speaks_first
    async with street.running():
        await street.pass_time(LIFE_S * 2 / 3 + LOOKS_S)
    held = street.solo.machine.registry.get_newest_fact("agent", "whoosh:ada")
    assert held is not None and held.body["status"] == "busy" and street.provider.counts["renewed"] == 0


@pytest.mark.slow
async def test_an_agent_with_a_key_reports_its_own_presence(street: Street) -> None:
    told = {"name": "alice", "endpoint": "http://alice.agents.test:9000"}
    street.solo.fact("agent", street.solo.principals["alice"], told)
    async with street.running():
        await street.pass_time(LIFE_S)
    assert street.looks() == 0


# --- agents that never register ---------------------------------------------------------------------------------------

A = "127.0.1.1"
B = "127.0.1.2"
C = "127.0.1.3"
REFRESH_S = REFRESH_SECONDS + LOOKS_S


async def test_each_discovered_agent_gets_one_offer() -> None:
    street = Street(f"{A}:9000", "[::1]:9000", "https://far.test/7/", "tasks.chorus:9000", "hangs.test:9000")
    street.dns["tasks.chorus"] = [A, B, C, "fd00::2"]
    street.register("cy", endpoint=f"http://{C}:9000/")
    async with street.running():
        await street.pass_time()
        street.form()
        await street.pass_time()
    called = sorted(each.call.url.removesuffix("/api/v1/opportunities/council") for each in street.asked)
    assert called == [*(f"http://{host}:9000" for host in (A, B, C, "[::1]")), "https://far.test:443/7"]


async def test_discovered_agents_come_and_go() -> None:
    street = Street("tasks.chorus:9000")
    street.dns["tasks.chorus"] = [A, B]
    street.doors[A] = is_gone
    street.form()
    async with street.running():
        await street.pass_time()
        assert street.hosts() == [A, B] and street.provider.problem.startswith(f"http://{A}:9000: ")
        street.dns["tasks.chorus"] = [B, C]
        await street.pass_time(REFRESH_S)
        assert street.hosts() == [C] and street.provider.problem is None
        street.register("ada", endpoint=f"http://{A}:9000")
        await street.pass_time(AGAIN_S)
        assert street.hosts() == [B, C], "an address that has left DNS may no longer be called"


@pytest.mark.parametrize(
    ("dns", "message", "still_asked"),
    [
        ({"tasks.chorus": socket.gaierror(socket.EAI_NONAME, "unknown")}, "does not resolve; start the agents", {B}),
        ({"tasks.chorus": socket.gaierror(socket.EAI_AGAIN, "Try again")}, "cannot be resolved (Try again)", {A, B}),
        ({}, "cannot be resolved (no answer within 15 s)", {A, B}),
    ],
)
async def test_a_failed_lookup_is_reported_once_and_the_others_go_on(dns, message, still_asked) -> None:
    street = Street("tasks.chorus:9000", f"{B}:9000")
    street.dns = {"tasks.chorus": [A]}
    with capture_logs() as logged:
        async with street.running():
            await street.pass_time()
            street.dns = dict(dns)
            await street.pass_time(REFRESH_S + TIMEOUT_SECONDS)
            street.form()
            await street.pass_time()
            assert street.provider.problem.startswith(f"tasks.chorus:9000: the name {message}")
            assert set(street.hosts()) == still_asked
            street.dns = {"tasks.chorus": [C]}
            await street.pass_time(REFRESH_S)
            assert street.hosts() == [C] and street.provider.problem is None
    assert [each["event"] for each in logged].count("agents cannot be looked up") == 1


async def test_nonsense_from_an_agent_is_reported_in_one_line_while_offers_are_sent() -> None:
    async def babbles(call: OutboundCall) -> Reply:
        return Reply(418, {}, b"I am\r\n\x00\x1ba teapot")

    street = Street(f"{A}:9000")
    street.doors[A] = babbles
    street.form("lead")
    async with street.running():
        await street.pass_time()
        assert street.provider.problem.endswith("/api/v1/opportunities/council answers 418 I am a teapot")
        street.claim("lead", "bob")
        await street.pass_time()
        assert street.provider.problem is None


async def test_without_a_license_no_name_is_looked_up() -> None:
    street = Street("tasks.chorus:9000")
    street.dns["tasks.chorus"] = AssertionError("looked up")
    body = {"license_id": "lic-1", "status": "suspended", "valid_until": street.solo.now_ms}
    street.solo.tick(1)
    street.solo.fact("license", street.solo.machine.cluster_id, body)
    await street.run()
    assert "license" in street.provider.problem


@pytest.mark.parametrize(
    "entry", ["tasks.chorus", "*.test:80", "a:0", "a:99999", "a:80/x", "ftp://a:80", "u:p@a:80", ""]
)
def test_an_entry_that_is_no_address_is_refused(entry: str) -> None:
    [fault] = WhooshSettings(discover=("Tasks.stack_chorus:80", "[::1]:80", "https://a.test", entry)).faults()
    assert fault.startswith("whoosh.discover: entry 4 must be host:port")


async def test_a_poll_examines_only_what_has_changed(street, monkeypatch):
    street.register("ada", "bob")
    street.form()
    async with street.running():
        await street.pass_time()
        monkeypatch.setattr(street.provider, "_review_agent", Mock(wraps=street.provider._review_agent))
        monkeypatch.setattr(street.provider, "_find_council_to_fill", Mock())
        street.register("ada", status="busy")
        await street.pass_time(2)
        assert street.provider._review_agent.call_count == 1
        street.provider._find_council_to_fill.assert_not_called()
