"""`swoosh member change` on real nodes. tests/simulation/test_members.py has the faults."""

import json
import shutil
import socket
from datetime import UTC, datetime

import pytest

from chaos import member_changes
from chaos.live import LiveCluster, swoosh
from cluster import config
from cluster.chaos.programs import find_free_base_port
from cluster.config.editing import set_toml_keys
from cluster.security import certificates, secret_files
from cluster.security.tls import PeerName
from tests.helpers.common.caller_tls import Authority
from tests.helpers.needs import needs
from tests.system.conftest import create


def change(cluster, *words, exits):
    done = swoosh("member", "change", cluster.directory, *words)
    assert done.returncode == exits, done.stderr + cluster.format_log_tails()
    return done.stderr


def free_address():
    return f"127.0.0.1:{find_free_base_port(1) + 1}"


async def started(cluster):
    cluster.start()
    await cluster.wait_until_ready()
    return cluster


async def test_a_new_node_takes_the_place_of_the_only_one(found):
    cluster = found(nodes=1)
    cluster.write_encrypted_file_to_nodes("hook.age", "a shared secret")
    cluster.append_config_section('[issues]\ngitea_secret = "hook.age"')
    await started(cluster)
    said = await member_changes.change_members(cluster, {"other": f"http://{free_address()}"})
    assert "revoked: node-1" in said and "you should change: issues.gitea_secret" in said
    assert (await cluster.fetch_status_report("other"))["member_change"] is None
    assert cluster.run_cluster_command("events").stdout.count("cluster  changed its members to other") == 1
    assert LiveCluster(cluster.directory).nodes == cluster.nodes
    assert list(config.load_config(cluster.get_node_directory("other") / "swoosh.toml", {}).members) == ["other"]


@pytest.mark.extended
@needs("haproxy")
async def test_nothing_is_lost_from_one_to_three_to_five_to_three_nodes(tmp_path):
    assert (await member_changes.measure_member_changes(tmp_path)).violations == ()


def expire_certificate(cluster, node):
    authority = certificates.CertificateAndKey(
        *((cluster.directory / name).read_bytes() for name in ("ca.crt", "ca.key"))
    )
    period = {"not_before": datetime(2020, 1, 1, tzinfo=UTC), "not_after": datetime(2021, 1, 1, tzinfo=UTC)}
    made = certificates.issue_node_certificate(authority, PeerName(node, cluster.cluster_id), **period)
    home = cluster.get_node_directory(node)
    (home / "node.crt").write_bytes(made.certificate)
    (home / config.TLS_KEY_FILE_NAME).write_bytes(
        secret_files.encrypt_for_recipients(made.key, secret_files.read_recipients_file(home / "recipients.txt"))
    )


@pytest.mark.extended
async def test_each_mistake_is_explained_while_the_cluster_serves(found):
    cluster = await started(found(nodes=1))
    address = free_address()
    with socket.create_server(config.parse_address(address)):
        assert "which another program uses" in change(cluster, f"a={address}", exits=1)
    assert "which a uses" in change(cluster, "node-1", f"a={address}", f"b={address}", exits=1)
    assert "write a=HOST:PORT" in change(cluster, "a", exits=1)
    assert "admin" in change(cluster, f"a={address}", "--key", cluster.keys / "operator.pem", exits=1)
    assert not (cluster.directory / "a").exists()

    said = change(cluster, f"a={address}", "--wait", 1, exits=75)
    assert "Waiting: a " in said and "same command again" in said and "--cancel" in said
    assert "another change is in progress" in change(cluster, f"b={free_address()}", exits=1)
    assert "Stop and delete a" in change(cluster, "--cancel", exits=0)
    assert "used before" in change(cluster, f"a={address}", exits=1)

    change(cluster, f"b={address}", "--wait", 0, exits=75)
    cluster.register_node("b", f"http://{address}")
    expire_certificate(cluster, "b")
    cluster.start("b")
    await cluster.wait_for("b to complain", lambda: "expired" in cluster.get_log_path("b").read_text())
    assert "Waiting: b cannot be reached" in change(cluster, "b", "--wait", 1, exits=75)
    assert (await cluster.fetch_status_report("node-1"))["status"] == "healthy"
    cluster.kill("b")
    assert swoosh("certs", "renew", cluster.get_node_directory("b"), "--authority", cluster.directory).returncode == 0
    cluster.start("b")
    assert "The members are b." in change(cluster, "b", exits=0)
    assert "The members are b." in change(cluster, "b", exits=0), "it can be run again"
    assert "removed from the cluster" in (await cluster.fetch_status_report("node-1"))["reason"]


@pytest.mark.extended
async def test_a_changed_cluster_restarts_replaces_a_store_and_is_restored(found, tmp_path):
    cluster = await started(found(nodes=1))
    await member_changes.change_members(cluster, cluster.nodes | {name: f"http://{free_address()}" for name in "ab"})
    cluster.close()
    shutil.rmtree(cluster.get_node_directory("node-1") / "store")
    cluster.start("a", "b")
    cluster.start("node-1", options=["--rejoin"])
    await cluster.wait_until_nodes_respond("node-1")
    await cluster.wait_for(
        "the new store", lambda: cluster.run_cluster_command("member", "replace", "node-1", "--yes").returncode == 0
    )
    await cluster.wait_until_ready()
    saved = cluster.run_cluster_command("snapshot", "save", tmp_path / "backup.tar.gz", via=["a"])
    assert saved.returncode == 0, saved.stderr
    cluster.close()
    assert swoosh("verify", tmp_path / "backup.tar.gz").returncode == 0
    restored = await started(found("--from-snapshot", str(tmp_path / "backup.tar.gz"), nodes=1))
    await member_changes.change_members(restored, {"c": f"http://{free_address()}"})
    assert "a snapshot is installed" in restored.get_log_path("c").read_text()
    assert list(json.loads(restored.run_cluster_command("member", "list", "-o", "json", key="").stdout)) == ["c"]


def edit_http(cluster, node, **keys):
    file = cluster.get_node_directory(node) / "swoosh.toml"
    file.write_text(set_toml_keys(file.read_text(), "http", keys))


@pytest.mark.extended
async def test_a_new_node_that_would_not_serve_the_same_callers_stops_the_change(found, tmp_path, monkeypatch):
    cluster = found(nodes=1)
    address = free_address()
    ours = Authority(tmp_path / "a")
    other = Authority(tmp_path / "b")
    ours.issue(), other.issue()
    monkeypatch.setenv("SSL_CERT_FILE", str(ours.file))
    cluster.write_encrypted_file_to_nodes("tokens.age", "a-token-for-readers")
    cluster.environment["node-1"] = {
        "SWOOSH_HTTP_READ_TOKENS": "tokens.age",
        "SWOOSH_HTTP_TLS_CERTIFICATE": str(ours.certificate),
        "SWOOSH_HTTP_TLS_KEY": str(ours.key),
    }
    await started(cluster)
    monkeypatch.setenv("SWOOSH_TOKEN", "a-token-for-readers")
    change(cluster, f"b={address}", "--wait", 0, exits=75)
    cluster.register_node("b", f"http://{address}")
    cluster.start("b")
    said = change(cluster, "b", exits=1)
    assert "in http.read_tokens" in said and "in http.tls_certificate" in said and "--allow-difference access" in said

    async def restart_with(authority):
        cluster.kill("b")
        edit_http(cluster, "b", tls_certificate=str(authority.certificate), tls_key=str(authority.key))
        cluster.start("b")
        await cluster.wait_until_nodes_respond("b")

    await restart_with(other)
    allowed = ("--allow-difference", "http.read_tokens")
    assert "its certificate is not trusted" in change(cluster, "b", *allowed, exits=1)
    assert (await cluster.fetch_status_report("node-1"))["member_change"]["stage"] == "catching_up"
    await restart_with(ours)
    assert "you should change: http.read_tokens, http.tls_key" in change(cluster, "b", *allowed, exits=0)


@pytest.mark.extended
async def test_an_erasure_is_not_done_before_a_joining_node_is(found):
    cluster = await started(found(nodes=1))
    addresses = {"a": free_address(), "b": free_address()}
    await create(cluster, "atlas")
    change(cluster, "node-1", *(f"{name}={address}" for name, address in addresses.items()), "--wait", 0, exits=75)
    assert (
        cluster.run_cluster_command("close-project", "atlas", "--reason", "done", "--yes", key="operator").returncode
        == 0
    )
    done = cluster.run_cluster_command("erase", "atlas", "--yes")
    assert done.returncode == 75 and "a, b may still hold the data" in done.stderr
    for name, address in addresses.items():
        cluster.register_node(name, f"http://{address}")
        cluster.start(name)
    await cluster.wait_for(
        "all nodes to be done", lambda: cluster.run_cluster_command("erase", "atlas").returncode == 0
    )
