"""``swoosh identity``: who may sign."""

import json
import re
from functools import partial
from pathlib import Path

import pytest

from cluster.agents.agent_keys import AGENT_ROLES, register_agent
from cluster.identities import IdentityCache, read_identities, register_identity
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Client, Key
from swoosh.read_tokens import parse_key_token
from swoosh.state import Identity
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.invited import ADMIN, step
from tests.helpers.node.unreplicated_node import KEYS, ROLES


@pytest.fixture
def admin(tmp_path: Path) -> str:
    """The file of an admin's key."""
    return str(key_file(tmp_path, "admin"))


async def revoked(operator: Operator) -> set[str]:
    listed = json.loads((await operator.run("identity", "list", "-o", "json")).stdout)
    return {principal for principal, each in listed.items() if each["Revoked"]}


AGENT = KEYS["agent"].principal


@pytest.mark.parametrize("given", ["agent", AGENT, AGENT.replace("ed25519:", ""), AGENT[-12:]])
async def test_an_identity_is_revoked_by_its_name_or_key_as_any_command_shows_them(
    operator: Operator, admin: str, given: str
) -> None:
    done = await operator.run("identity", "revoke", given, "--yes", "--key", admin)
    assert done.exit_code == 0, done.output
    assert await revoked(operator) == {KEYS["agent"].principal}


async def test_a_name_that_two_identities_or_none_have_revokes_nobody(operator: Operator, admin: str) -> None:
    stranger = KEYS["stranger"].principal
    added = await operator.run("identity", "add", "agent", stranger, "--role", "agent", "--key", admin)
    assert added.exit_code == 0, added.output
    for name, seen in (("agent", "2 identities"), ("nobody", "no identities")):
        done = await operator.run("identity", "revoke", name, "--yes", "--key", admin)
        assert done.exit_code == 1 and f"{seen} that may sign are named {name}" in done.stderr
        assert "column PRINCIPAL" in done.stderr
    assert not await revoked(operator)

    assert (await operator.run("identity", "revoke", stranger, "--yes", "--key", admin)).exit_code == 0
    assert (await operator.run("identity", "revoke", "agent", "--yes", "--key", admin)).exit_code == 0
    assert await revoked(operator) == {stranger, KEYS["agent"].principal}, "a revoked identity does not hold its name"


@pytest.mark.parametrize("signer", ["admin", "lead"])
async def test_revoking_a_person_ends_their_own_keys_and_lists_the_others(operator, admin, tmp_path, signer):
    keys = {name: Key.generate() for name in ("lead", "helper", "raw", "old-agent", "unused", "used", "grace", "other")}
    lead = keys["lead"]
    url = operator.url
    (tmp_path / "lead.pem").write_bytes(lead.pem())
    await step(url, ADMIN, "IDENTITY_ADDED", principal=lead.principal, name="lead", roles=["admin"])
    await step(url, ADMIN, "IDENTITY_ADDED", principal=keys["other"].principal, name="other", roles=["agent"])
    await step(url, lead, "IDENTITY_ADDED", principal=keys["raw"].principal, name="raw", roles=["reader"])
    for letter, name in (("unused", "spare"), ("used", "grace")):
        offer = {"name": name, "roles": ["operator"], "project": "default", "valid_ms": 60_000}
        await step(url, lead, "INVITATION_ISSUED", principal=keys[letter].principal, **offer)
    await step(url, keys["used"], "INVITATION_ACCEPTED", principal=keys["grace"].principal)
    async with Client(url, key=lead) as client:
        own, _ = await register_agent(RepositoryHome(tmp_path, tmp_path), "claude-1", client, "default")
        old = keys["old-agent"].principal  # registered as earlier releases did
        as_released = partial(client.propose, idem_key=f"agent:{old[-64:]}")
        await register_identity(client, old, Identity("old-agent", ("agent",)), as_released)
        await register_identity(client, keys["helper"].principal, Identity("helper", ("agent",)), client.propose)

    key = admin if signer == "admin" else str(tmp_path / "lead.pem")
    done = await operator.run("identity", "revoke", "lead", "--yes", "--key", key)
    assert done.exit_code == 0, done.output
    assert await revoked(operator) == {lead.principal, own.principal, old, keys["unused"].principal}
    _, *lists = re.split(r"(?m)^\S.*\n", done.stderr)
    names = [{line.split()[0] for line in each.splitlines()} for each in lists]
    assert names == [{"claude-1", "old-agent", "spare"}, {"helper", "raw", "grace"}, set(ROLES)]

    async with Client(url, key=ADMIN) as successor:
        home = RepositoryHome(tmp_path, tmp_path)
        new, name = await register_agent(home, "claude-1", successor, "default")
        assert name == "claude-1" and new.principal != own.principal
        await step(url, ADMIN, "IDENTITY_REVOKED", principal=new.principal)
        with pytest.raises(PermissionError, match="was revoked"):
            await register_agent(home, "claude-1", successor, "default")


async def test_the_advised_command_registers_an_agent_for_only_its_project(operator, admin, tmp_path):
    lead = Key.generate()
    home = RepositoryHome(tmp_path, tmp_path)
    rights = {"roles": ["operator", "admin"], "projects": ["default"]}
    await step(operator.url, ADMIN, "IDENTITY_ADDED", principal=lead.principal, name="lead", **rights)
    async with Client(operator.url, key=lead) as client:
        with pytest.raises(PermissionError) as refused:
            await register_agent(home, "claude-1", client, "default")
        *advised, _ = str(refused.value).partition("an admin runs: swoosh ")[2].split()
        assert (await operator.run(*advised, admin)).exit_code == 0
        key, _ = await register_agent(home, "claude-1", client, "default")
        agent = (await read_identities(client))[key.principal]
    assert (agent.roles, agent.projects) == (AGENT_ROLES, ("default",))


async def test_a_command_that_only_reads_takes_a_key_once_reads_are_restricted(operator, admin):
    operator.node.config.read_tokens = ("sesame",)
    refused = await operator.run("identity", "list")
    assert refused.exit_code == 1 and "--key" in refused.stderr
    assert "proposer" in (await operator.run("identity", "list", "--key", admin)).stdout
    assert (await operator.run("identity", "revoke", "agent", "--yes", "--key", admin)).exit_code == 0


async def test_the_agents_of_the_last_admin_stay_when_its_revocation_is_refused(operator, admin):
    async with Client(operator.url, key=ADMIN) as client:
        agent = Key.generate().principal
        as_released = partial(client.propose, idem_key=f"agent:{agent[-64:]}")
        await register_identity(client, agent, Identity("claude-1", ("agent",)), as_released)
    done = await operator.run("identity", "revoke", "admin", "--yes", "--key", admin)
    assert done.exit_code == 1 and "last admin" in done.output and not await revoked(operator)


@pytest.mark.parametrize(
    ("options", "projects"),
    [((), ("atlas",)), (("--project", ""), ("atlas",)), (("--project", "b"), ("b",)), (("--all-projects",), ())],
)
async def test_another_role_changes_neither_the_projects_nor_the_owner_of_a_key(operator, admin, options, projects):
    bot = KEYS["stranger"].principal
    await step(
        operator.url, ADMIN, "ADMIN_AGENT_REGISTERED", principal=bot, name="bot", roles=["agent"], projects=["atlas"]
    )
    done = await operator.run("identity", "add", "bot", bot, "--role", "agent,elector", *options, "--key", admin)
    assert ("stays limited to atlas" in done.stderr) is (projects == ("atlas",))
    async with Client(operator.url) as client:
        registry = IdentityCache(client)
        await registry.refresh_if_changed()
    assert registry.identities[bot] == Identity("bot", ("agent", "elector"), projects, registered_by=ADMIN.principal)
    assert ADMIN.principal in registry.get_valid_certificates(bot)


@pytest.mark.parametrize(
    ("roles", "lasts"), [(["reader"], True), (["reader", "operator"], False), (["admin"], False), ([], False)]
)
async def test_only_the_printed_token_of_a_reader_lasts(operator, admin, tmp_path, roles, lasts):
    if roles:
        options = (f"--role={role}" for role in roles)
        added = await operator.run("identity", "add", "new", KEYS["stranger"].principal, *options, "--key", admin)
        assert added.exit_code == 0, added.output
    before_s = operator.node.clock.wall_us() // 1_000_000
    done = await operator.run("identity", "token", "--key", key_file(tmp_path, "stranger"))
    token = parse_key_token(done.stdout.strip())
    assert token.is_signed_for(operator.node.cluster_id)
    after_s = operator.node.clock.wall_us() // 1_000_000
    assert token.expires_at is None if lasts else before_s <= token.expires_at - 12 * 3600 <= after_s
    assert ("expires in 12 hours" in done.stderr) != lasts
