"""`swoosh certs` and `swoosh license`: what expires is shown and renewed with the files that `init` made."""

import errno
import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from socket import socket
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    KeySerializationEncryption,
    NoEncryption,
    PrivateFormat,
)

from cluster import config
from cluster.directory.files import replace_file_keeping_owner
from cluster.network.license_gate import LICENSE_NO_END_MS
from cluster.security import certificates, secret_files, tls
from cluster.security.certificates import CertificateAndKey
from tests.cli.conftest import Operator, key_file
from tests.helpers.common.tls_handshake import handshake
from tests.helpers.node.terminal import swoosh


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("made") / "cluster"
    assert swoosh("init", directory, "--nodes", "1").exit_code == 0
    return directory


def test_a_renewed_certificate_fits_its_key_and_is_listed(cluster: Path) -> None:
    home = cluster / "node-1"
    assert swoosh("certs", "list", home).exit_code == 0
    before = (home / "node.crt").read_bytes()
    renewed = swoosh("certs", "renew", home, "--authority", cluster, "--days", 21)
    assert renewed.exit_code == 0, renewed.output
    assert (home / "node.crt").read_bytes() != before
    config.load_config(home / "swoosh.toml").load_peer_credentials()
    listed = swoosh("certs", "list", home, "-o", "json")
    assert listed.exit_code == 1, "one expires within 30 days"
    left = {Path(row["file"]).name: row["days_left"] for row in json.loads(listed.stdout)}
    assert left["node.crt"] in (20, 21) and left["ca.crt"] > 3_000


def test_the_authority_of_another_cluster_renews_nothing(cluster: Path, tmp_path: Path) -> None:
    home = cluster / "node-1"
    other = tmp_path / "other"
    assert swoosh("init", other, "--nodes", "1").exit_code == 0
    before = [(home / name).read_bytes() for name in ("node.crt", "node.key.age")]
    refused = swoosh("certs", "renew", home, "--authority", other)
    assert refused.exit_code == 1 and "node-1 keeps its certificate" in refused.stderr, refused.output
    assert f"{home / 'ca.crt'} trusts" in refused.stderr
    assert [(home / name).read_bytes() for name in ("node.crt", "node.key.age")] == before


def test_a_write_protected_authority_renews_a_certificate_that_outlives_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = tmp_path / "c"
    assert swoosh("init", directory, "--nodes", "1").exit_code == 0
    home = directory / "node-1"

    def protected(path: Path, *content: Any, **how: Any) -> None:
        if path.parent == directory:
            raise OSError(errno.EROFS, "Read-only file system")
        replace_file_keeping_owner(path, *content, **how)

    monkeypatch.setattr("cluster.directory.authority.replace_file_keeping_owner", protected)
    assert swoosh("certs", "renew", home, "--authority", directory, "--days", 20_000).exit_code == 0
    config.load_config(home / "swoosh.toml").load_peer_credentials()
    assert certificates.read_expiry_time(home / "ca.crt") > certificates.read_expiry_time(directory / "ca.crt")


def test_an_authority_at_its_end_is_renewed_with_the_first_node(tmp_path: Path) -> None:
    """That of an old cluster ends with the first certificates."""
    directory = tmp_path / "c"
    now = datetime.now(UTC)
    assert swoosh("init", directory).exit_code == 0
    homes = [directory / f"node-{number}" for number in (1, 2)]
    cluster_id = config.load_config(homes[0] / "swoosh.toml").cluster_id
    held = CertificateAndKey((directory / "ca.crt").read_bytes(), (directory / "ca.key").read_bytes())
    over = {"not_before": now - timedelta(days=3650), "not_after": now - timedelta(days=1)}
    for folder in (directory, *homes):
        (folder / "ca.crt").write_bytes(certificates.extend_authority_validity(held, cluster_id, **over).certificate)
    (homes[0] / "tls").mkdir()
    for name in ("ca.crt", "node.crt", "node.key.age"):
        (homes[0] / name).rename(homes[0] / "tls" / name)
    file = homes[0] / "swoosh.toml"
    file.write_text(file.read_text().replace("[peer]", '[peer]\ncertificates = "tls"'))
    for home in homes:
        assert swoosh("certs", "list", home).exit_code == 1
        assert swoosh("certs", "renew", home, "--authority", directory).exit_code == 0
        assert swoosh("certs", "list", home).exit_code == 0
    one, two = (config.load_config(home / "swoosh.toml").load_peer_credentials() for home in homes)
    handshake(
        tls.create_client_context(one, tls.RAFT_ALPN_PROTOCOL), tls.create_server_context(two), f"node-2.{cluster_id}"
    )


def test_the_example_names_a_directory_that_init_makes(cluster: Path) -> None:
    example = swoosh("certs", "renew", "--help").stdout.split("Example: swoosh ")[1].split()
    done = swoosh(*(word.replace("my-cluster", str(cluster)) for word in example))
    assert done.exit_code == 0, done.output


def test_a_certificate_without_its_key_is_a_wrong_configuration(cluster: Path, tmp_path: Path) -> None:
    home = cluster / "node-1"
    other = tmp_path / "other"
    assert swoosh("init", other, "--nodes", "1").exit_code == 0
    held = (home / "node.crt").read_bytes()
    (home / "node.crt").write_bytes((other / "node-1" / "node.crt").read_bytes())
    with pytest.raises(config.Misconfigured, match="does not belong to the key"):
        config.load_config(home / "swoosh.toml").load_peer_credentials()
    (home / "node.crt").write_bytes(held)


@pytest.mark.parametrize(
    ("key", "cipher", "reason"),
    [
        (ec.generate_private_key(ec.SECP256R1()), BestAvailableEncryption(b"x"), "has a passphrase; remove it with"),
        (
            rsa.generate_private_key(65537, 2048),
            NoEncryption(),
            "is not an EC key; renew the certificate with your own",
        ),
    ],
    ids=["passphrase", "rsa"],
)
def test_a_key_that_cannot_be_used_is_named(
    cluster: Path, tmp_path: Path, key: Any, cipher: KeySerializationEncryption, reason: str
) -> None:
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, cipher)
    (tmp_path / "ca.key").write_bytes(pem)
    (tmp_path / "ca.crt").write_bytes((cluster / "ca.crt").read_bytes())
    refused = swoosh("certs", "renew", cluster / "node-1", "--authority", tmp_path)
    assert refused.exit_code == 1 and f"the authority's key {reason}" in refused.stderr, refused.output


def test_a_node_s_keys_may_have_no_passphrase(cluster: Path, tmp_path: Path) -> None:
    home = Path(shutil.copytree(cluster, tmp_path / "copy")) / "node-1"
    settings = config.load_config(home / "swoosh.toml", {})
    key = ec.generate_private_key(ec.SECP256R1())
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"x"))
    for name, read in (
        (config.TLS_KEY_FILE_NAME, settings.load_peer_credentials),
        ("node.pem.age", settings.load_node_key),
    ):
        (home / name).write_bytes(secret_files.encrypt_for_recipients(pem, [settings.vault.read_age_public_key()]))
        with pytest.raises(config.Misconfigured, match="has a passphrase; remove it with openssl pkey"):
            read()


def test_a_new_license_replaces_the_content_of_the_file(cluster: Path) -> None:
    path = cluster / "license.json"
    cluster_id = json.loads((cluster / "cluster.json").read_text())["cluster_id"]
    before = json.loads(path.read_text())
    inode = path.stat().st_ino
    with socket() as silent:
        silent.bind(("127.0.0.1", 0))
        key = cluster / "keys/provider.pem"
        nobody = f"http://127.0.0.1:{silent.getsockname()[1]}"
        made = swoosh(
            "license", "new", path, "--cluster-id", cluster_id, "--key", key, "--endpoint", nobody, "--days", 2
        )
    assert made.exit_code == 0 and f"if cluster {cluster_id} accepts" in made.stderr, made.output
    after = json.loads(path.read_text())
    assert after["provider"] == before["provider"] and before["expires_at"] == LICENSE_NO_END_MS
    assert round((after["expires_at"] - after["observed_at"]) / 86_400_000) == 2
    assert path.stat().st_ino == inode, "a container that mounts the file must see the new one"


async def test_a_license_by_a_key_that_may_not_grant_one_is_refused(operator: Operator, tmp_path: Path) -> None:
    path = tmp_path / "license.json"
    new = ("license", "new", str(path))
    known = operator.node.cluster_id
    refused = await operator.run(*new, "--cluster-id", known, "--key", str(operator.key))
    assert refused.exit_code == 1 and not path.exists()
    assert refused.stderr == "swoosh: the cluster accepts no license by operator, only by node, provider\n"
    unsure = await operator.run(*new, "--cluster-id", "another", "--key", str(operator.key))
    assert unsure.exit_code == 0 and "if cluster another accepts licenses by this key: the nodes" in unsure.stderr
    made = await operator.run(*new, "--cluster-id", known, "--key", str(key_file(tmp_path, "provider")))
    assert made.exit_code == 0 and "if" not in made.stderr
    assert json.loads(path.read_text())["body"]["valid_until"] == LICENSE_NO_END_MS
