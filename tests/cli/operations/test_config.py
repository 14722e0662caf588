"""Reading `swoosh.toml` and the variables that override it."""

import json
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from jwt.algorithms import OKPAlgorithm

from cluster import config
from cluster.cli.operations.serve import iter_startup_warnings
from cluster.config import Misconfigured
from cluster.config.node import UNMATCHABLE_READ_TOKENS, build_reloaded_config
from cluster.config.reader import read_config_file
from cluster.node import integrations_setup
from cluster.providers.archive import ArchiveSettings
from cluster.providers.backbeat import BackbeatSettings
from cluster.providers.bubble import BubbleSettings
from cluster.providers.environment import EffectReceiverSettings
from cluster.providers.kaching import KachingSettings
from cluster.providers.mcp import McpServerSettings, McpSettings
from cluster.providers.slurp import SlurpSettings
from cluster.providers.whoosh_settings import DISABLED_WHOOSH_SETTINGS
from cluster.runtime import exits
from cluster.runtime.clock import ShiftedClock, SystemClock
from cluster.runtime.randomness import SeededEntropy
from cluster.security import secret_files
from cluster.security.bearer_tokens import BearerCaller
from cluster.security.secret_files import SecretError, write_private_file
from tests.helpers.node.backbeat_node import Gate
from tests.helpers.node.sealed import seal_for

MEMBERS = {"node-1": ("127.0.0.1", 8201), "node-2": ("127.0.0.1", 8202)}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "node-1" / "swoosh.toml"
    path.parent.mkdir()
    text = config.render_config_file(
        node="node-1", cluster_id="swoosh-x", http=("::1", 8101), peer=("127.0.0.1", 8201), members=MEMBERS
    )
    path.write_text(text)
    return path


def test_load_reads_what_init_writes(file: Path) -> None:
    found = config.load_config(file, {})
    assert (found.node_id, found.http, found.peer) == ("node-1", ("::1", 8101), ("127.0.0.1", 8201))
    assert found.members == MEMBERS
    assert found.genesis_path.resolve() == file.parent.parent / "genesis.json"
    assert found.store_path == file.parent / "store"
    assert found.timing.election_min == 0.5
    assert (found.notices, found.whoosh, found.trusted_proxies) == ((), DISABLED_WHOOSH_SETTINGS, ())


def test_variable_overrides_the_file(file: Path) -> None:
    variables = {"SWOOSH_HTTP_LISTEN": "0.0.0.0:80", "SWOOSH_RAFT_ELECTION_MIN_MS": "700", "PATH": "x"}
    found = config.load_config(file, variables | {"SWOOSH_HTTP_RATE_PER_IP": "0"})
    assert (found.file.http.rate_per_ip, found.file.http.rate_per_signer) == (0, 5_000)
    unlimited = config.load_config(file, {"SWOOSH_PROJECTS_PER_SIGNER": "0"})
    assert unlimited.file.projects_per_signer == 0 != found.file.projects_per_signer
    assert found.http == ("0.0.0.0", 80)
    assert found.timing.election_min == 0.7


def test_sizes_and_times_have_the_units_of_their_names(file: Path) -> None:
    variables = {"SWOOSH_LOG_KEEP_ENTRIES": "20", "SWOOSH_LOG_KEEP_MIB": "1", "SWOOSH_INSTALL_MIB_PER_SECOND": "2"}
    found = config.load_config(file, variables | {"SWOOSH_RAFT_SKEW_MAX_MS": "3"})
    assert (found.keep.entries, found.keep.size, found.file.install.mib_per_second) == (20, 1 << 20, 2)
    assert found.timing.skew_max_us == 3_000


def test_clock_offset_file_shifts_the_clock_while_the_node_runs(file: Path, tmp_path: Path) -> None:
    offset = tmp_path / "offset"
    variables = {"SWOOSH_CLOCK_OFFSET_FILE": str(offset)}
    right = config.create_system_clock({})
    wrong = config.create_system_clock(variables)
    assert isinstance(right, SystemClock) and not isinstance(right, ShiftedClock)
    assert abs(wrong.wall_us() - right.wall_us()) < 60_000_000, "a missing file means no offset"
    for hours in (1, -2):
        offset.write_text(str(hours * 3_600_000))
        assert abs(wrong.wall_us() - right.wall_us() - hours * 3_600_000_000) < 60_000_000
    assert abs(wrong.monotonic() - right.monotonic()) < 60
    [notice] = config.load_config(file, variables).notices
    assert "never in production" in notice


def test_variables_of_v1_work(file: Path, tmp_path: Path) -> None:
    variables = {
        "SWOOSH_LISTEN_ADDR": "127.0.0.1:9000",
        "SWOOSH_WAL_DIR": str(tmp_path / "wal"),
        "SWOOSH_SNAPSHOT_DIR": str(tmp_path / "snap"),
        "SWOOSH_DATABASE_DB_HOST": "db",
    }
    found = config.load_config(file, variables)
    assert found.http == ("127.0.0.1", 9000)
    assert (found.data_dir, found.snapshots_path) == (tmp_path / "wal", tmp_path / "snap")
    assert "SWOOSH_DATABASE_DB_HOST" in found.notices[0]


@pytest.mark.parametrize(
    "host", ["::1", "[::1]", "[fe80::1%eth0]", "10.0.0.1", "node_1", "Node-1.lan.", "bücher.example"]
)
def test_hosts_are_ip_addresses_or_names(host: str) -> None:
    assert config.is_host_and_port(f"{host}:80") and config.is_listen_address(f"{host}:80")


def test_port_alone_is_valid_for_listening_but_not_for_a_member(file: Path) -> None:
    assert config.load_config(file, {"SWOOSH_LISTEN_ADDR": ":8080"}).http == ("", 8080)
    file.write_text(file.read_text().replace('node-2 = "127.0.0.1:8202"', 'node-2 = ":8202"'))
    with pytest.raises(Misconfigured, match="node-2: expected host:port"):
        config.load_config(file, {})


def test_identity_from_systemd_may_be_group_readable(file: Path, tmp_path: Path) -> None:
    """systemd gives such a file mode 0440 and an access list that admits only the user of the unit."""
    identity, _ = secret_files.generate_age_identity()
    loaded = tmp_path / "credentials" / "age.key"
    loaded.parent.mkdir()
    write_private_file(loaded, identity)
    variables = {"SWOOSH_IDENTITY": str(loaded), "CREDENTIALS_DIRECTORY": str(loaded.parent)}
    for mode, refused in ((0o440, False), (0o444, True)):
        loaded.chmod(mode)
        found = config.load_config(file, variables).vault
        if refused:
            with pytest.raises(SecretError, match="readable by others"):
                found.read_age_public_key()
        else:
            assert found.read_age_public_key().startswith("age1")
    loaded.chmod(0o440)
    with pytest.raises(SecretError, match="readable by others"):
        config.load_config(file, {"SWOOSH_IDENTITY": str(loaded)}).vault.read_age_public_key()


def test_unknown_variable_gives_a_notice(file: Path) -> None:
    assert "SWOOSH_HTTP_LISTN" in config.load_config(file, {"SWOOSH_HTTP_LISTN": "x"}).notices[0]


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("surprise = 1", "unknown key surprise"),
        ("[http]\nlisten = '127.0.0.1:1'\nlistn = ''", r"unknown key http\.listn"),
        ("[raft]\nheartbeat = 5", r"unknown key raft\.heartbeat"),
        ("[raft]\nheartbeat_ms = 'fast'", r"raft\.heartbeat_ms"),
        ("[raft]\nelection_min_ms = 60", "election_min_ms"),
        ("[raft]\nheartbeat_ms = 200", "3 x heartbeat_ms < election_min_ms"),
        ("[log]\nkeep_entries = 0", r"log\.keep_entries: expected a whole number of at least 1"),
        ("[http]\nlisten = '127.0.0.1'", r"http\.listen: expected host:port"),
        ("[http]\nlisten = '127.0.0.1:70000'", r"http\.listen: expected host:port"),
        ("[members]\nnode-1 = '.cluster.local:7001'", r"members\.node-1: expected host:port"),
        ("[members]\nnode-1 = 'node-1..lan:7001'", r"members\.node-1: expected host:port"),
        ("[outbound]\nallow = ['https://proxy']", r"outbound\.allow: expected host:port"),
        ("[mcp.servers.a]\nurl = 'http://x/'\ntokn = ''", "tokn"),
        ("[mcp.servers.'a b']\nurl = 'http://x/'", "mcp.servers: 'a b'"),
        ("[mcp.servers.a]\nurl = 'x:80/mcp'", r"mcp.servers.a.url: expected http"),
        ("[mcp.servers.a]\nurl = 'http://user:pass@x/'", r"mcp.servers.a.url: expected http"),
        ("[mcp.servers.a]\nurl = 'http://x:99999/'", r"mcp.servers.a.url: expected http"),
        ("[mcp.servers.a]\nurl = 'http://x/'\ntoken = 'absent'", r"mcp.servers.a.token: .*absent"),
        ("[bubble]\nurl = 'ftp://x'", r"bubble\.url: expected http"),
        ("[bubble]\nurl = 'http://me:secret@x'", r"bubble\.url: expected .*, without a password"),
        ("[bubble]\nurl = 'http://x/'\npath = 'y'", "bubble: set either path or url"),
        ("[bubble]\npath = 'y'\nfields = {id = 'drid'}", r"bubble\.fields: id = 'drid' is not a member"),
        ("[slurp]\nurl = 'http://x/'\nmethod = 'GET'", r"slurp\.method: expected POST or PUT"),
        ("[slurp]\nurl = 'http://x/'\ntoken = 'absent'", r"slurp\.token: .*absent"),
        ("[http]\nlisten = '127.0.0.1:1'\ntrusted_proxies = ['proxy']", r"http\.trusted_proxies: expected an address"),
        ("[http]\nlisten = '127.0.0.1:1'\ntrusted_proxies = ['10.0.0.1/8']", r"http\.trusted_proxies: .*10\.0\.0\.1/8"),
        ("[issues]\nlabel = ' '", r"issues\.label: must not be empty"),
        ("[issues]\nauthors = ['github:']", r"issues\.authors: expected NAME, .*'github:'"),
        ("[issues]\nauthors = ['sourcehut:ada']", r"issues\.authors: .*github.*'sourcehut:ada'"),
        ("[issues]\ngithub_secret = 'absent'", r"issues\.github_secret: .*absent"),
        ("[whoosh]\ntoken = 'x'", r"unknown key whoosh\.token;"),
        ("[whoosh]\nanonymous = ['king']", r"whoosh\.anonymous: expected some of admin, .*'king'"),
        ("[whoosh]\nanonymous = 'agent'", r"whoosh\.anonymous"),
        ("[whoosh]\ntokens = 'absent'", r"whoosh\.tokens: .*absent"),
        ("[whoosh]\njwks = 'absent'", r"whoosh\.jwks: .*absent: No such file"),
        ("[whoosh]\njwks = 'swoosh.toml'", r"whoosh\.jwks: swoosh\.toml: not a JSON Web Key Set"),
        ("[whoosh]\njwt_secret = 'absent'", r"whoosh\.jwt_secret: .*absent"),
        ("[whoosh]\naudience = 'whoosh'", "issuer and audience need jwks or jwt_secret"),
        ("[whoosh]\norigins = ['*']", r"whoosh\.origins: expected .*'\*'"),
        ("[whoosh]\norigins = ['https://board.example/']", r"whoosh\.origins"),
        ("[whoosh]\norigins = ['https://Board.example']", r"whoosh\.origins"),
        ("[whoosh]\norigins = ['https://board.example:443']", r"whoosh\.origins"),
        ("[whoosh]\norigins = ['null']", r"whoosh\.origins"),
        ("[whoosh]\nagents = ['chorus']", r"whoosh\.agents: expected host:port"),
        ("[whoosh]\nagents = ['http://chorus:80']", r"whoosh\.agents: expected host:port"),
        ("[environment]\nurl = 'receiver:9300'", r"environment\.url: expected http"),
        ("[environment]\nurl = 'http://receiver'\ntoken = 'absent'", r"environment\.token: .*absent"),
        ("[backbeat]\ncluster = 'lab'", "backbeat: url is missing"),
        ("[backbeat]\nurl = 'http://a:4222'\ncluster = 'lab'", r"backbeat\.url: expected nats"),
        ("[backbeat]\nurl = 'nats://'\ncluster = 'lab'", r"backbeat\.url: expected nats"),
        ("[backbeat]\nurl = 'nats://a:b'\ncluster = 'lab'", r"backbeat\.url: expected nats"),
        ("[backbeat]\nurl = 'nats://[a'\ncluster = 'lab'", r"backbeat\.url: expected nats"),
        ("[backbeat]\nurl = 'nats://me:secret@a'\ncluster = 'lab'", r"the file that backbeat\.credentials names"),
        ("[backbeat]\nurl = 'nats://a'\ncluster = 'two words'", r"backbeat\.cluster: expected the cluster_id"),
        ("[backbeat]\nurl = 'nats://a'", r"backbeat\.cluster: expected the cluster_id"),
        ("[backbeat]\nurl = 'nats://a'\ncluster = 'lab'\nagent = 'a.b'", r"backbeat\.agent: expected"),
        ("[backbeat]\nurl = 'nats://a'\ncluster = 'lab'\ncredentials = 'absent'", r"backbeat\.credentials: .*absent"),
        ("[members]\nnode-2 = '127.0.0.1:1'", "node-1, this node, is missing"),
        ("= 1", "swoosh.toml"),
    ],
)
def test_fault_names_the_key(file: Path, line: str, complaint: str) -> None:
    section = line.partition("\n")[0]
    kept = []
    skipping = False
    for each in file.read_text().splitlines():
        skipping = each == section if each.startswith("[") else skipping
        kept += [] if skipping else [each]
    top, _, rest = "\n".join(kept).partition("[")
    file.write_text(f"{top}\n[{rest}\n{line}\n" if line.startswith("[") else f"{line}\n{top}[{rest}")
    with pytest.raises(Misconfigured, match=complaint):
        config.load_config(file, {})


def test_all_faults_are_reported_at_once(file: Path) -> None:
    text = file.read_text().replace('genesis = "../genesis.json"\n', "surprise = 1\n")
    file.write_text(text + "[log]\nkeep_entries = 0\n[raft]\nheartbeat_ms = 'fast'\n")
    with pytest.raises(Misconfigured) as found:
        config.load_config(file, {"SWOOSH_DISK_FREE_MIN_MIB": "-1"})
    keys = [line.removeprefix(f"{file}: ").partition(":")[0] for line in str(found.value).splitlines()]
    assert keys == [
        "genesis",
        "unknown key surprise; known here",
        "log.keep_entries",
        "raft.heartbeat_ms",
        "SWOOSH_DISK_FREE_MIN_MIB",
    ]


@pytest.mark.parametrize(
    ("key", "place"), [("project_cache_mib", "above the file's first [table]"), ("heartbeat_ms", "under [raft]")]
)
@pytest.mark.parametrize("table", ["[http]\n", "[members]\n"])
def test_the_error_about_a_key_in_the_wrong_table_says_where_it_belongs(file, table, key, place):
    file.write_text(file.read_text().replace(table, f"{table}{key} = 64\n"))
    with pytest.raises(Misconfigured) as found:
        config.load_config(file, {})
    assert str(found.value).endswith(f"The key {key} belongs {place}")


def test_value_in_place_of_a_table_is_reported_despite_a_variable(file: Path) -> None:
    file.write_text("raft = 1\n" + file.read_text())
    with pytest.raises(Misconfigured, match="raft: expected a table with the keys heartbeat_ms"):
        config.load_config(file, {"SWOOSH_RAFT_HEARTBEAT_MS": "50"})


def test_a_wrong_address_is_reported_with_the_place_that_has_set_it(file):
    file.write_text(file.read_text().replace('listen = "', 'listen = "http://'))
    with pytest.raises(Misconfigured) as found:
        config.load_config(file, {"SWOOSH_PEER_LISTEN": "8180"})
    places = [line.split(": ")[:2] for line in str(found.value).splitlines()]
    assert places == [[str(file), "http.listen"], ["SWOOSH_PEER_LISTEN", "peer.listen"]]


def test_every_key_is_listed() -> None:
    keys = {key.name: key for table in config.list_config_tables() for key in table.keys}
    assert keys["log.keep_entries"][1:] == ("integer", "10000", ">= 1", "SWOOSH_LOG_KEEP_ENTRIES", False)
    assert keys["http.listen"][1:] == ("string", "", "", "SWOOSH_HTTP_LISTEN", False)
    assert keys["mcp.servers.*.token"][1:] == ("string", '""', "", "", True)


def test_a_running_node_takes_up_live_keys_alone(file: Path) -> None:
    held = config.load_config(file, {})
    (file.parent / "gitea.age").write_text("")
    seal_for(file.parent, "gitea.age", "between us\n")
    text = file.read_text().replace("[http]\n", "[http]\nrate_per_ip = 1\n")
    file.write_text(f"{text}\n[whoosh]\ngitea_secret = 'gitea.age'\norigins = ['https://a']\n[bubble]\npath = 'd'\n")
    found = build_reloaded_config(held, read_config_file(file, {}), file.parent)
    assert (found.whoosh.gitea_secret, found.systems[4]) == (
        "between us", BubbleSettings(path=str(file.parent / "d")),
    )  # fmt: skip
    assert (found.file.http.rate_per_ip, found.whoosh.origins) == (held.file.http.rate_per_ip, ())
    assert build_reloaded_config(found, read_config_file(file, {}), file.parent) == found


def test_read_tokens_come_from_a_sealed_file_and_are_not_printed(file: Path) -> None:
    seal_for(file.parent, "tokens.age", "# of the board\none\n\n two \n")
    found = config.load_config(file, {"SWOOSH_HTTP_READ_TOKENS": "tokens.age"})
    assert (found.read_tokens, found.notices) == (("one", "two"), ())
    assert "one" not in repr(found.read_tokens) and "'two'" not in repr(found)
    with pytest.raises(Misconfigured, match=r"http\.read_tokens: .*absent"):
        config.load_config(file, {"SWOOSH_HTTP_READ_TOKENS": "absent"})


def test_a_file_without_a_token_does_not_open_reads(file: Path) -> None:
    seal_for(file.parent, "tokens.age", "# one is still to be made\n")
    variables = {"SWOOSH_HTTP_READ_TOKENS": "tokens.age"}
    started = config.load_config(file, variables)
    assert started.read_tokens == UNMATCHABLE_READ_TOKENS
    assert started.notices[0].startswith("http.read_tokens: tokens.age holds no token")
    assert build_reloaded_config(started, read_config_file(file, variables), file.parent) == started
    with_token = replace(started, read_tokens=("the last one",))
    assert build_reloaded_config(with_token, read_config_file(file, variables), file.parent) == started


def test_an_empty_variable_overrides_nothing(file: Path) -> None:
    seal_for(file.parent, "tokens.age", "one")
    file.write_text(file.read_text().replace("[http]\n", '[http]\nread_tokens = "tokens.age"\n'))
    names = ("SWOOSH_CLOCK_OFFSET_FILE", "SWOOSH_HTTP_READ_TOKENS", "SWOOSH_LOG_KEEP_MIB", "SWOOSH_WAL_DIR")
    found = config.load_config(file, dict.fromkeys(names, ""))
    assert found.notices == tuple(f"{name} is empty and overrides nothing" for name in names)
    assert found == replace(config.load_config(file, {}), notices=found.notices)


SYSTEMS = """
[environment]
url = "https://receiver:9300/hooks"
token = "token.age"
every_ms = 250
[mcp]
timeout_ms = 2500
[mcp.servers.search]
url = "https://search.example/mcp"
token = "token.age"
[mcp.servers.files]
url = "http://[::1]:8800/"
[backbeat]
url = "nats://a:4222, tls://b"
cluster = "lab"
credentials = "token.age"
authorities = "ca.pem"
[bubble]
path = "d.jsonl"
[slurp]
url = "https://s.example/x"
token = "token.age"
[slurp.fields]
"who.by" = "submitted_by"
"""


def test_outside_systems_are_reachable_and_have_a_provider_if_they_are_named(file: Path) -> None:
    none = config.load_config(file, {})
    assert none.systems == (
        EffectReceiverSettings(),
        KachingSettings(),
        BackbeatSettings(),
        McpSettings(),
        BubbleSettings(),
        SlurpSettings(),
        ArchiveSettings(),
    )
    seal_for(file.parent, "token.age", "sesame\n")
    file.write_text(file.read_text() + SYSTEMS)
    found = config.load_config(file, {"SWOOSH_MCP_INTERVAL_MS": "1000", "SWOOSH_BACKBEAT_AGENT": "choir:1"})
    search = McpServerSettings("https://search.example/mcp", "sesame")
    files = McpServerSettings("http://[::1]:8800/")
    ca = str(file.parent / "ca.pem")
    assert found.systems == (
        EffectReceiverSettings("https://receiver:9300/hooks", "sesame", every_ms=250),
        KachingSettings(),
        BackbeatSettings("nats://a:4222, tls://b", "lab", "choir:1", credentials="sesame", authorities=ca),
        McpSettings(1_000, 2_500, {"search": search, "files": files}),
        BubbleSettings(path=str(file.parent / "d.jsonl")),
        SlurpSettings(url="https://s.example/x", token="sesame", fields={"who.by": "submitted_by"}),
        ArchiveSettings(),
    )
    named = ["receiver:9300", "a:4222", "b:4222", "search.example:443", "[::1]:8800", "s.example:443"]
    assert integrations_setup.list_configured_addresses(found) == named
    systems = {"environment", "backbeat", "mcp:files", "mcp:search", "bubble", "slurp"}
    for configured, expected in ((none, set()), (found, systems)):
        made = integrations_setup.create_providers(configured, Gate(), SeededEntropy(0), cast(Any, None))
        assert {each.name for each in made} == {"license", *expected, "policy", "retention"}


def test_insecure_cluster_gives_roles_to_callers_without_a_token(file: Path) -> None:
    names: dict[str, Any] = {"node": "node-1", "cluster_id": "swoosh-x", "members": MEMBERS}
    file.write_text(config.render_config_file(**names, http=("::1", 1), peer=("::1", 2), insecure=True))
    found = config.load_config(file, {})
    assert found.whoosh.access.anonymous == {"agent", "developer", "service"}
    assert list(iter_startup_warnings(found, cast(Any, SimpleNamespace(insecure=True)))) == []
    [notice] = iter_startup_warnings(found, cast(Any, SimpleNamespace(insecure=False)))
    assert "agent, developer, service" in notice and "without a token" in notice


def test_whoosh_section_is_read_with_all_its_files(file: Path) -> None:
    token = "0123456789abcdef0123456789abcdef"
    seal_for(file.parent, "tokens.age", f"ci service {token}\n")
    seal_for(file.parent, "jwt.age", "a secret that both sides know, long enough\n")
    seal_for(file.parent, "gitea.age", "between us\n")
    public = OKPAlgorithm.to_jwk(Ed25519PrivateKey.generate().public_key(), as_dict=True)
    (file.parent / "jwks.json").write_text(json.dumps({"keys": [public]}))
    file.write_text(
        file.read_text().replace("[http]\n", "[http]\ntrusted_proxies = ['10.0.0.0/8', 'fd00::1']\n")
        + """
[whoosh]
tokens = "tokens.age"
jwks = "jwks.json"
jwt_secret = "jwt.age"
issuer = "https://id.example/"
audience = "whoosh"
gitea_secret = "gitea.age"
origins = ["https://board.example", "http://localhost:3000", "http://[::1]:3000"]
agents = ["chorus-*:8080", "10.0.0.*:*", "[fd00::1]:8080"]
formation_seconds = 60
"""
    )
    found = config.load_config(file, {"SWOOSH_WHOOSH_RATE_PER_MINUTE": "7"})
    assert found.trusted_proxies == (ip_network("10.0.0.0/8"), ip_network("fd00::1"))
    told = found.whoosh
    assert told.access.tokens == {token: BearerCaller("ci", frozenset({"service"}))} and not told.access.anonymous
    assert [key.algorithm_name for key in told.access.provider.keys] == ["EdDSA", "HS256"]
    assert told.access.provider[1:] == ("https://id.example/", "whoosh")
    assert (told.gitea_secret, told.rate_per_minute, len(told.origins), len(told.agents)) == ("between us", 7, 3, 3)
    assert (told.formation_seconds, told.rebroadcast_seconds, told.agent_seconds) == (60, 30, 900)
    for secret in (token, "both sides", "between us"):
        assert secret not in repr(found)
    assert (
        build_reloaded_config(found, read_config_file(file, {"SWOOSH_WHOOSH_RATE_PER_MINUTE": "7"}), file.parent)
        == found
    ), "or each start reloads"
    seal_for(file.parent, "jwt.age", "another secret that both sides know, too\n")
    assert (
        build_reloaded_config(found, read_config_file(file, {"SWOOSH_WHOOSH_RATE_PER_MINUTE": "7"}), file.parent)
        != found
    )


def test_reads_can_be_limited_to_keys_without_a_file_of_tokens(file: Path) -> None:
    assert config.load_config(file, {}).read_tokens == config.node.UNMATCHABLE_READ_TOKENS
    assert config.load_config(file, {"SWOOSH_HTTP_READERS": "anybody"}).read_tokens == ()
    with pytest.raises(Misconfigured, match=r"SWOOSH_HTTP_READERS: http\.readers: .*'key'"):
        config.load_config(file, {"SWOOSH_HTTP_READERS": "key"})


def test_issues_section_is_read_with_its_secrets(file: Path) -> None:
    seal_for(file.parent, "github.age", "between us\n")
    seal_for(file.parent, "gitlab.age", "whsec_%%%\n")
    text = (
        file.read_text() + "\n[issues]\ngithub_secret = 'github.age'\nlabel = 'Ready'\nauthors = ['GitHub:Ada', 'Bo']\n"
    )
    file.write_text(text.replace("GitHub", "github"))
    found = config.load_config(file, {}).issues
    assert (found.secrets_by_forge["github"], found.label, "between" in repr(found)) == ("between us", "ready", False)
    assert [
        found.trusts_author(*who) for who in (("github", "ada"), ("gitea", "ada"), ("gitea", "BO"), ("gitea", ""))
    ] == [*(True, False, True, False)]
    with pytest.raises(Misconfigured, match=r"issues\.gitlab_secret: gitlab\.age: .* copy it again from the forge"):
        config.load_config(file, {"SWOOSH_ISSUES_GITLAB_SECRET": "gitlab.age"})


@pytest.mark.parametrize(
    ("key", "content", "fault"),
    [
        ("tokens", "ci 0123456789abcdef0123456789abcdef service", "line 1: the second word"),
        ("jwt_secret", "", "a shared secret has at least 32 bytes"),
    ],
)
def test_invalid_secret_is_refused_and_not_printed(file: Path, key: str, content: str, fault: str) -> None:
    seal_for(file.parent, "secret.age", content)
    with pytest.raises(Misconfigured, match=rf"whoosh\.{key}: secret\.age: {fault}") as found:
        config.load_config(file, {f"SWOOSH_WHOOSH_{key.upper()}": "secret.age"})
    assert "0123" not in str(found.value)


def test_failpoint_is_armed_by_name_and_count() -> None:
    config.enable_failpoint_from_environment({})
    config.enable_failpoint_from_environment({"SWOOSH_FAILPOINT": "journal.barrier.after:3"})
    try:
        exits.failpoint("journal.barrier.after")
        exits.failpoint("journal.barrier.after")
    finally:
        exits.disarm_failpoints()
    with pytest.raises(Misconfigured, match="name:nth"):
        config.enable_failpoint_from_environment({"SWOOSH_FAILPOINT": "applied"})


def test_a_byte_order_mark_changes_nothing(file: Path) -> None:
    """Some editors put one before the text."""
    plain = config.load_config(file, {})
    file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes())
    assert config.load_config(file, {}).node_id == plain.node_id
