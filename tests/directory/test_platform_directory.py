"""A directory whose nodes share one configuration. tests/system/test_deployment.py runs nodes from one."""

import json
import shutil
from functools import partial
from shlex import quote

import pytest

from cluster.chaos.programs import find_free_port
from cluster.config import Misconfigured
from cluster.config.editing import set_toml_keys
from cluster.directory import files
from cluster.directory.licenses import read_license
from cluster.directory.new_genesis import give_new_genesis
from cluster.directory.opening import open_platform_directory
from cluster.directory.per_node_creation import Plan, create
from cluster.directory.preparation import prepare_directory
from cluster.directory.restoring import load_earlier_state
from cluster.integrity.restore import load_from_store
from cluster.network.license_gate import LICENSE_NO_END_MS
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.security.secret_files import SecretError, SecretFileDecryptor
from swoosh.client import Key, pins
from swoosh.read_tokens import parse_key_token
from tests.helpers.common.caller_tls import Authority, pin_of
from tests.helpers.node.terminal import run_command, swoosh


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    path = tmp_path_factory.mktemp("original") / "c"
    said = run_command("init", path, "--for", "kubernetes")
    assert f"  {quote(str(path / 'apply'))}\n" in said and f"  swoosh bootstrap {quote(str(path))}\n" in said
    assert f"first set `endpoint` in {path / 'values.yaml'}" in said
    return path


@pytest.fixture
def directory(original, tmp_path):
    return open_platform_directory(shutil.copytree(original, tmp_path / "c"))


def edit(directory, table, **values):
    directory.config_path.write_text(set_toml_keys(directory.read_config_text(), table, values))


def prepare(directory):
    return prepare_directory(directory, SystemClock()).cluster


def add_read_token(directory):
    (plain := directory.path.parent / "tokens").write_text("opens")
    run_command("keys", "seal", plain, "--into", directory.path)
    edit(directory, "http", read_tokens="tokens.age")


def test_a_new_cluster_is_closed_has_only_the_keys_that_it_needs_and_does_not_end(directory):
    roles = {each.name: each.roles for each in directory.load_genesis().identities if "node" not in each.roles}
    assert "admin" in roles.pop("admin")
    assert roles == {
        "provider": ("provider:license",),
        "helper": ("proposer:*",),
        "backup": ("backup",),
        "prometheus": ("reader",),
    }
    token = parse_key_token((directory.path / "keys/prometheus.token").read_text())
    assert token.principal == Key.load(directory.path / "keys/prometheus.pem").principal
    assert token.is_signed_for(directory.cluster_id) and token.expires_at is None
    node = directory.load_node_config("node-2")
    assert node.read_tokens and node.whoosh.profiles
    assert read_license(directory.license_path).expires_at == LICENSE_NO_END_MS
    with pytest.raises(SecretError):
        directory.get_decryptor("node-1").decrypt_file(node.key_path)
    paths = (path for name in ("*.key", "*.pem", "*.token") for path in directory.path.rglob(name))
    assert [path.name for path in paths if path.stat().st_mode & 0o077] == ["callers.pem"], "only a certificate"


@pytest.mark.slow
def test_a_cluster_that_replaces_a_whoosh_is_open_only_by_choice(tmp_path):
    run_command("init", tmp_path, "--for", "kubernetes", "--replaces", "http://whoosh.example")
    node = open_platform_directory(tmp_path).load_node_config("node-1")
    assert (node.readers, node.whoosh.legacy_url, node.load_genesis().routes) == (
        "keys",
        "http://whoosh.example",
        "legacy",
    )
    edit(open_platform_directory(tmp_path), "http", readers="anybody")
    assert "anybody who reaches the cluster can read" in run_command("prepare", tmp_path)


def turn_into_that_of_the_last_release(directory, readers):
    for name in ("prometheus.pem", "prometheus.token"):
        (directory.path / "keys" / name).unlink()
    edit(directory, "http", readers=readers)


@pytest.mark.parametrize(("answer", "readers"), [("y", "keys"), ("n", "anybody")])
def test_apply_asks_once_whether_to_close_what_replaces_has_opened(directory, answer, readers):
    turn_into_that_of_the_last_release(directory, "anybody")
    edit(directory, "whoosh", legacy_url="http://whoosh.example")
    assert "echo y | swoosh prepare" in run_command("prepare", directory.path, code=1)
    asked = swoosh("prepare", directory.path, input=answer)
    assert asked.exit_code == 0 and "then need a token" in asked.output
    assert directory.read_settings("node-1").http.readers == readers
    assert (directory.path / "keys/prometheus.token").exists() == (readers == "keys")
    assert "then need a token" not in run_command("prepare", directory.path)


def test_apply_says_who_needs_a_token_before_the_default_closes_a_cluster(directory):
    turn_into_that_of_the_last_release(directory, None)
    assert "Once statechart 13 is active, reads need a key" in run_command("prepare", directory.path)
    assert directory.load_node_config("node-1").has_default_readers, "nodes of both releases serve alike until then"


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--image swoosh", "needs --for"),
        ("--for compose --insecure-signers", "leave out"),
        ("--for compose --from-store .", "swoosh restore"),
        ("--for systemd --at a --at b", "not 2"),
        ("--for systemd --at a --at b --at a", "both need a:8080"),
    ],
)
def test_wrong_options_make_nothing(tmp_path, options, said):
    done = swoosh("init", tmp_path, *options.split())
    assert done.exit_code and said in done.output and not any(tmp_path.iterdir())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "key", "value", "said"),
    [
        ("http", "reader", "keys", "unknown key http.reader"),
        ("http", "listen", ":9000", "reached at port 8080"),
        ("http", "read_tokens", "missing.age", "http.read_tokens: "),
        ("whoosh", "roles", "../config/roles.yaml", "whoosh.roles: the nodes get only"),
        ("members", "node-4", "swoosh-4:8180", "swoosh member change"),
        ("", "node", "node-1", "the platform sets this"),
        ("", "snapshots", "snapshots", "absolute path"),
        ("", "empty_disk", None, 'must be "wait"'),
        ("", "cluster_id", "swoosh-0", "is of swoosh-0"),
        ("", "license", "genesis.json", "swoosh license new"),
    ],
)
def test_a_wrong_configuration_gets_no_revision(directory, table, key, value, said):
    edit(directory, table, **{key: value})
    assert said in run_command("prepare", directory.path, code=1)
    assert len(json.loads((directory.path / "revisions.json").read_text())) == 1


def test_the_own_clients_of_a_new_cluster_pin_its_key_wherever_it_runs(directory):
    served = directory.load_node_config("node-3").load_caller_certificate(SystemClock())
    assert served.expires_at > SystemClock().wall_us() // 1_000_000 + 99 * 365 * 86_400
    assert directory.read_settings("node-1").http.plain_http == "anybody"
    directory.settings_path.write_text("endpoint: elsewhere.example:8080")
    cluster, warnings = prepare_directory(directory, SystemClock())
    assert directory.endpoint == f"https://{cluster.tls_pin}@elsewhere.example:8080"
    assert not [each for each in warnings if "certificate" in each]


def test_a_new_directory_is_not_converted(directory):
    assert "is for kubernetes already" in run_command("convert", directory.path, "--for", "kubernetes", code=1)


def test_a_node_needs_its_own_folder(directory):
    shutil.rmtree(directory.path / "node-3")
    assert "lacks node-3/age.key" in run_command("prepare", directory.path, code=1)
    shutil.copytree(directory.path / "node-1", directory.path / "node-3")
    assert "is not the key of node-3" in run_command("prepare", directory.path, code=1)


@pytest.mark.slow
def test_tls_needs_a_sealed_key_and_changes_the_address(directory):
    (authority := Authority(directory.config_folder)).issue()
    pin = pin_of(authority)
    edit(directory, "http", tls_certificate="tls.crt", tls_key="tls.key")
    assert f"swoosh keys seal {quote(str(authority.key))}" in run_command("prepare", directory.path, code=1)
    run_command("keys", "seal", authority.key)
    edit(directory, "http", tls_key="tls.key.age")
    assert "Delete it" in run_command("prepare", directory.path, code=1)
    authority.key.unlink()
    assert "does not name them: authority.crt" in run_command("prepare", directory.path)
    cluster = prepare(directory)
    assert (directory.endpoint, cluster.tls_names) == (f"https://{pin}@127.0.0.1:8080", ("localhost", "127.0.0.1"))
    assert "tls.key.age" in cluster.config.digests and "authority.crt" not in cluster.config.digests

    (directory.path / "bootstrap.json").touch()
    assert "--join" not in run_command("prepare", directory.path)
    authority.issue()
    pin = pin_of(authority)
    run_command("keys", "seal", authority.key, "--into", directory.path)
    authority.key.unlink()
    assert f"--join https://{pin}@127.0.0.1:8080" in run_command("prepare", directory.path)


def test_a_running_cluster_keeps_its_addresses_until_an_apply_has_finished(directory):
    urls = [f"http://127.0.0.1:{find_free_port()}" for _ in range(3)]
    for url in urls:
        directory.settings_path.write_text(f"endpoint: {url.removeprefix('http://')}")
        prepare(directory)
        (directory.path / "bootstrap.json").touch()
    urls = [pins.add_pin(url, pins.extract_pin(directory.endpoint)) for url in urls]
    assert list(directory.summary.addresses) == urls[::-1]
    run_command("prepare", directory.path, "--finished")
    assert open_platform_directory(directory.path).summary.addresses == (urls[-1],)


def test_an_expired_certificate_is_refused(directory):
    class LaterClock(SystemClock):
        def wall_us(self):
            return super().wall_us() + 2 * 86_400 * 10**6

    run_command("certs", "renew", directory.path, "--days", 1)
    with pytest.raises(Misconfigured, match="the certificate of node-1 has expired"):
        prepare_directory(directory, LaterClock())


@pytest.mark.slow
@pytest.mark.parametrize("file", ["node-2/age.key", "helper/.gitconfig", "backup/backup.pem", "values.yaml"])
def test_a_change_of_any_applied_file_makes_a_revision(directory, file):
    before = prepare(directory).revision
    with (directory.path / file).open("a") as stream:
        stream.write("\n")
    assert prepare(directory).revision != before


@pytest.mark.slow
def test_an_outdated_copy_is_refused_until_its_owner_insists(directory, tmp_path):
    first = prepare(directory).revision
    copy = shutil.copytree(directory.path, tmp_path / "copy")
    add_read_token(directory)
    second = prepare(directory).revision
    assert first != second == prepare(directory).revision
    run_command("prepare", directory.path, "--applied", f"{first}\n{second}")
    run_command("prepare", copy, "--applied", "")
    assert f"--overwrite {second}" in run_command("prepare", copy, "--applied", f"{first} {second}", code=1)
    assert "another cluster" in run_command("prepare", copy, "--applied", "swoosh-000000000-r1-00", code=1)
    run_command("prepare", copy, "--overwrite", second)
    run_command("prepare", copy, "--applied", second)
    assert "outdated" in run_command(
        "prepare", directory.path, "--applied", prepare(open_platform_directory(copy)).revision, code=1
    )


@pytest.mark.parametrize("written", [0, 1, 2, 10])
def test_an_interrupted_rotation_changes_all_nodes_or_none(directory, original, monkeypatch, written):
    add_read_token(directory)
    write = files.replace_file_keeping_owner
    left = iter(range(written, -1, -1))

    def fail_later(*arguments, **options):
        if not next(left):
            raise OSError("the power is cut")
        write(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(files, "replace_file_keeping_owner", fail_later)
        run_command("keys", "rotate", directory.path, code=1)
    holders = run_command("keys", "recipients", directory.path)
    for node in directory.names:
        assert (SecretFileDecryptor(original / node / "age.key").read_age_public_key() in holders) == (written == 0)
        assert directory.load_node_config(node).read_tokens == ("opens",)


def test_only_present_nodes_and_the_offline_key_open_a_shared_secret(directory):
    add_read_token(directory)
    three = directory.nodes
    secret = directory.config_folder / "tokens.age"
    directory.create_node_keys("node-4", Key.generate(), SystemClock())
    directory.write_nodes([*three, directory.platform.locate_node("node-4", None)], joining=["node-4"])
    assert len(prepare(directory).nodes) == 4
    directory.write_nodes(three)
    assert SecretFileDecryptor(directory.path / "offline.key").decrypt_file(secret) == b"opens"
    with pytest.raises(SecretError):
        directory.get_decryptor("node-4").decrypt_file(secret)


def test_one_command_renews_all_certificates(directory):
    assert directory.apply_command in run_command("certs", "renew", directory.path, "--days", 20)
    rows = json.loads(run_command("certs", "list", directory.path, "--output", "json", code=1))
    assert [row["days_left"] <= 20 for row in rows] == [False, True] * 3
    prepare(directory)


def test_a_new_genesis_keeps_secrets_keys_and_the_id_that_the_provisioner_knows(directory, tmp_path):
    source = create(tmp_path / "source", Plan(1), SystemClock(), SystemEntropy())["cluster_id"]
    add_read_token(directory)
    directory.config_path.write_text(directory.read_config_text() + '[environment]\nurl = "http://assets.example"\n')
    old_id = directory.cluster_id
    admin = directory.load_admin_key()
    lost = directory.path / "keys" / "provider.pem"
    lost.unlink()
    with load_earlier_state(directory, partial(load_from_store, tmp_path / "source" / "node-1")) as earlier:
        genesis, replaced = give_new_genesis(directory, earlier, SystemClock(), SystemEntropy())
    cluster = prepare(open_platform_directory(directory.path))
    assert cluster.is_restored and cluster.cluster_id not in (old_id, source) and replaced == (lost,)
    assert cluster.settings.environment.cluster_id == source
    assert directory.load_node_config("node-3").read_tokens == ("opens",)
    assert admin.principal in {each.principal for each in genesis.identities}
    assert old_id in (directory.path / "previous" / old_id / "config" / "swoosh.toml").read_text()
