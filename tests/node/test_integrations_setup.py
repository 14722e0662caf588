"""A node only has the providers and reachable addresses that its configuration names."""

from dataclasses import replace
from pathlib import Path

import pytest

from cluster import config
from cluster.config import Misconfigured, NodeConfig
from cluster.network.outbound import OutboundBlocked, OutboundRules
from cluster.node import integrations_setup
from cluster.providers.kaching import KachingProvider, KachingSettings, LicenseClaimNames, LicenseRequestFieldNames
from cluster.providers.license import LicenseFileProvider
from cluster.providers.mcp import ToolServerMonitor
from cluster.providers.policy import PolicyFactProvider
from cluster.providers.provider import Provider
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.runtime.clock import ManualClock
from cluster.runtime.randomness import SeededEntropy
from tests.helpers.node.sealed import seal_for

KACHING = """
[kaching]
url = "https://Kaching.example"
license_id = "CHORUS/DEV 1"
secret = "secret.age"
public_key = "{key}"
""".format(key="ab" * 32)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    seal_for(tmp_path, "secret.age", "s3cret\n")
    here = ("127.0.0.1", 1)
    path = tmp_path / "swoosh.toml"
    path.write_text(config.render_config_file(node="n1", cluster_id="c", http=here, peer=here, members={"n1": here}))
    return path


def add(file: Path, text: str) -> Path:
    file.write_text(file.read_text() + text)
    return file


def made(found: NodeConfig) -> tuple[OutboundRules, list[Provider]]:
    """The rules for outbound traffic, and the providers."""
    rules = integrations_setup.build_outbound_rules(found, ManualClock())
    rules.closed = lambda project: None
    return rules, list(integrations_setup.create_providers(found, rules, SeededEntropy(1), None))  # type: ignore[arg-type]


def faults(file: Path, text: str) -> str:
    with pytest.raises(Misconfigured) as found:
        config.load_config(add(file, text), {})
    return str(found.value)


def test_without_an_authority_the_license_comes_from_the_file(file: Path) -> None:
    rules, (provider, policy, _) = made(config.load_config(file, {}))
    assert isinstance(provider, LicenseFileProvider) and isinstance(policy, PolicyFactProvider)
    with pytest.raises(OutboundBlocked):
        rules.raise_if_blocked("kaching", "https://kaching.example/")


def test_an_authority_replaces_the_file_and_is_reachable_without_a_license(file: Path) -> None:
    found = config.load_config(add(file, KACHING), {})
    rules, (provider, *_) = made(found)
    assert isinstance(provider, KachingProvider)
    rules.raise_if_blocked("kaching", found.file.kaching.url)
    with pytest.raises(OutboundBlocked, match=r"kaching\.example:80 is not an address"):
        rules.raise_if_blocked("kaching", "http://kaching.example/")


def test_the_first_checks_of_tool_servers_are_spread_in_time(file: Path) -> None:
    servers = "".join(f'[mcp.servers.{name}]\nurl = "https://{name}.example/mcp"\n' for name in ("a", "b", "c"))
    _, providers = made(config.load_config(add(file, servers), {}))
    delays = [each._delay for each in providers if isinstance(each, ToolServerMonitor)]
    assert delays == [0, 5 / 3, 10 / 3]


def test_agents_are_asked_if_whoosh_is_configured(file: Path) -> None:
    rules, providers = made(
        replace(config.load_config(file, {}), whoosh=WhooshSettings(agents=("*.agents.test:9000",)))
    )
    assert [each.name for each in providers] == ["license", "agents", "policy", "retention"]
    rules.raise_if_blocked("agents", "http://ada.agents.test:9000/health")
    with pytest.raises(OutboundBlocked, match=r"whoosh\.agents"):
        rules.raise_if_blocked("agents", "http://ada.elsewhere.test:9000/health")


def test_the_configuration_sets_the_names_of_the_authority(file: Path) -> None:
    claims = '[kaching.claims]\nstatus = "state"\nnonce = ""\n'
    names = claims + '[kaching.request]\nnode_id = "node"\n[kaching.statuses]\nok = "active"\n'
    found = config.load_config(add(file, KACHING + 'path = "/l/{license_id}?full=1"\n' + names), {})
    (terms,) = (each for each in found.systems if isinstance(each, KachingSettings) and each.url)
    assert terms.token_url == "https://Kaching.example/l/CHORUS%2FDEV%201?full=1"
    assert (terms.secret, terms.public_key) == ("s3cret", "ab" * 32)
    assert (terms.claims, terms.request) == (
        LicenseClaimNames(status="state", nonce=""),
        LicenseRequestFieldNames(node_id="node"),
    )
    assert terms.statuses == {"ok": "active"}


def test_a_variable_can_set_the_authority(file: Path) -> None:
    found = config.load_config(
        add(file, KACHING), {"SWOOSH_KACHING_LICENSE_ID": "l", "SWOOSH_KACHING_CLAIMS_STATUS": "s"}
    )
    assert (found.file.kaching.license_id, found.file.kaching.claims.status) == ("l", "s")


def test_an_unencrypted_secret_gives_a_notice(file: Path) -> None:
    assert config.load_config(add(file, KACHING), {}).notices == ()
    [notice] = config.load_config(file, {"SWOOSH_KACHING_URL": "http://kaching.example"}).notices
    assert "sent unencrypted" in notice


@pytest.mark.parametrize(
    ("wrong", "named"),
    [
        ('url = "kaching.example"', "kaching.url"),
        ('url = "https://h:99999"', "kaching.url"),
        ('url = ""', "kaching.url"),
        ('license_id = ""', "kaching.license_id"),
        ('secret = ""', "kaching.secret"),
        ('secret = "gone"', "kaching.secret"),
        ('public_key = "AB"', "kaching.public_key"),
        ('path = "v1"', "kaching.path"),
        ('claims = { status = "" }', "kaching.claims"),
        ('claims = { staus = "s" }', "kaching.claims.staus"),
        ('statuses = { ok = "fine" }', "kaching.statuses"),
        ('timeout = "5"', "kaching.timeout"),
    ],
)
def test_an_invalid_value_is_named(file: Path, wrong: str, named: str) -> None:
    kept = [line for line in KACHING.splitlines() if not line.startswith(wrong.split("=", maxsplit=1)[0])]
    assert named in faults(file, "\n".join([*kept, wrong, ""]))


def test_an_invalid_address_is_named(file: Path) -> None:
    assert "outbound.allow: expected host:port, got 'h'" in faults(file, '[outbound]\nallow = ["[::1]:80", "h"]\n')
