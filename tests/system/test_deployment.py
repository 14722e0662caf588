"""An operator's tasks on servers, from one directory: the start, each kind of change, a restore, and a conversion."""

import asyncio
import gc
import json
import shutil
from contextlib import closing
from datetime import UTC, datetime

import pytest

from chaos.live.plain_platform import PlainPlatform
from chaos.live.tools import unpack_version
from cluster.chaos.programs import LOOPBACK, UnsupportedOnMachine, find_free_base_port
from cluster.config import packaged_chart
from cluster.config.editing import set_toml_keys
from cluster.directory.licenses import read_license
from cluster.directory.opening import open_platform_directory
from cluster.network.license_gate import LICENSE_NO_END_MS
from cluster.security import certificates
from tests.helpers.node.terminal import run_command, swoosh

# A node that is not ready closes its connections, and a command may end before TLS has finished doing so.
pytestmark = [pytest.mark.timeout(600), pytest.mark.filterwarnings("ignore:unclosed:ResourceWarning")]
THREE = ["node-1", "node-2", "node-3"]
WITHOUT_PLATFORMS = "bd511b5f"


@pytest.fixture
def platform(tmp_path, monkeypatch):
    """Three nodes with empty disks, whose genesis names the last release's statechart."""
    base = find_free_base_port(5)
    path = tmp_path / "my-cluster"
    with monkeypatch.context() as patch:
        patch.setattr("cluster.directory.platform_creation.packaged_chart", lambda: packaged_chart().others[0])
        run_command("init", path, "--for", "systemd", *(f"--at={LOOPBACK}:{base + n}" for n in (1, 2, 3)))
    with closing(PlainPlatform(path, tmp_path / "machines")) as platform:
        platform.use_first_node_as_address()
        platform.apply()
        yield platform
    gc.collect()


def run_on(platform, *words, code=0):
    return run_command(*words, "--cluster", platform.path, code=code)


def create_project(platform, name, *options):
    run_on(platform, "propose", "PROJECT_CREATED", "--project", name, "--inputs", '{"brief": "b"}', *options)


def check_cluster(platform, *projects):
    platform.wait_until_ready()
    platform.wait_for(lambda: swoosh("health", "--cluster", platform.path).exit_code == 0)
    assert {platform.get(name, "/state")[0] for name in platform.programs} == {401}
    listed = run_on(platform, "projects")
    assert all(name in listed for name in projects)


def require_tls_with_another_key(platform):
    (key := platform.path.parent / "tls.key").write_bytes(certificates.generate_private_key_pem())
    certificate = certificates.create_self_signed_certificate(key.read_bytes(), "key", [LOOPBACK], datetime.now(UTC))
    (platform.path / "config" / "tls.crt").write_bytes(certificate)
    run_command("keys", "seal", key, "--into", platform.path)
    platform.edit("http", plain_http="nobody")


def begin_growing(platform, *names):
    new = [f"{name}={LOOPBACK}:{platform.ports['node-3'] + n}" for n, name in enumerate(names, 1)]
    change = ("member", "change", platform.path, *THREE, *new)
    assert f"{platform.path}/apply" in run_command(*change, "--wait", 0, code=75)
    return change


def test_the_six_tasks_and_their_bad_input(platform, tmp_path):
    path = platform.path
    helper = platform.path / "helper" / "helper.pem"
    backup = platform.path / "backup" / "backup.pem"

    # From nothing to three nodes. The keys of the helper and the backups do their jobs, and no others.
    run_command("bootstrap", path)
    create_project(platform, "first", "--key", helper)
    assert "may read no project" in run_on(platform, "projects", "--key", backup, code=1)
    assert "admin" in run_on(platform, "identity", "revoke", "backup", "--yes", "--key", helper, code=1)
    outdated = shutil.copytree(path, tmp_path / "outdated")

    # A setting, after a typo.
    platform.edit("http", plain_htp="nobody")
    assert "unknown key http.plain_htp" in run_command("prepare", path, code=1)
    platform.edit("http", plain_htp=None)
    require_tls_with_another_key(platform)
    assert (platform.apply(), platform.apply()) == (THREE, [])
    check_cluster(platform, "first")
    run_on(platform, "projects", "--endpoint", f"https://localhost:{platform.ports['node-2']}")
    assert "is outdated" in run_command("prepare", outdated, "--applied", platform.revision, code=1)

    # Two empty disks wait. When one of them is back, the other is replaced.
    platform.kill("node-2", "node-3")
    shutil.rmtree(platform.get_disk("node-2"))
    platform.disks["node-3"] = tmp_path / "not-mounted"
    platform.apply()
    assert "swoosh restore" in run_command("bootstrap", path, code=1)
    platform.wait_for(lambda: "If most disks are lost" in swoosh("status", "--cluster", path).output)
    assert not (tmp_path / "not-mounted" / "store").exists()
    platform.kill("node-3")
    platform.disks.clear()
    platform.apply()
    platform.wait_for(lambda: swoosh("member", "replace", "node-2", "--yes", "--cluster", path).exit_code == 0)
    check_cluster(platform, "first")

    # An upgrade, together with new certificates, identities and license.
    run_command("certs", "renew", path)
    run_command("keys", "rotate", path)
    assert "valid without an end." in run_command("license", "new", path)
    assert platform.apply() == THREE
    run_on(platform, "upgrade", "activate", "--wait")
    create_project(platform, "second")
    assert json.loads(platform.get("node-1", "/health")[1])["chart_hash"] == packaged_chart().hash

    # From three to five nodes, and back.
    with_three = shutil.copytree(path, tmp_path / "with-three")
    change = begin_growing(platform, "node-4", "node-5")
    platform.apply()
    run_command(*change, "--wait", 120)
    assert platform.apply() == []
    check_cluster(platform, "first", "second")
    assert "it lacks node-4, node-5" in run_command("member", "change", with_three, *THREE, code=1)
    assert "you should change: http.tls_key" in run_command("member", "change", path, *THREE)

    # All volumes are empty, so the backup is restored. A key that was revoked stays so.
    revoked = shutil.copy(helper, tmp_path)
    run_on(platform, "identity", "revoke", "helper", "--yes")
    run_on(platform, "snapshot", "save", tmp_path / "backup.tar.gz", "--key", backup)
    platform.close()
    platform.disks = {name: tmp_path / f"empty-{name}" for name in THREE}
    assert platform.apply() == THREE
    assert "swoosh restore" in run_command("bootstrap", path, code=1)
    platform.close()
    assert f"{helper} is new" in run_command("restore", path, tmp_path / "backup.tar.gz", "--yes", "--timeout", 1)
    old_disk = platform.machines / "node-3" / "disk"
    empty_disk = platform.disks["node-3"]
    platform.disks["node-3"] = old_disk
    platform.apply()
    assert platform.programs["node-3"].wait() != 0 and any(old_disk.glob("store*/CURRENT"))
    assert open_platform_directory(outdated).cluster_id in platform.programs["node-3"].read_log().splitlines()[-1]
    platform.kill("node-3")
    platform.disks["node-3"] = empty_disk
    platform.apply()
    run_command("bootstrap", path)
    check_cluster(platform, "first", "second")
    create_project(platform, "third", "--key", helper)
    run_on(platform, "projects", "--key", revoked, code=1)
    assert "was restored after" in run_command("prepare", outdated, "--applied", platform.revision, code=1)


def test_chaos_needs_only_the_directory_and_asks_first(platform, tmp_path):
    run_command("bootstrap", platform.path)
    swoosh(
        "leader", "transfer", "--to", "node-1", "--cluster", platform.path
    )  # it has the address, and may lead already
    platform.wait_until_ready()
    for name, program in platform.programs.items():
        (platform.path / f"{name}.pid").write_text(str(program.pid))
    (platform.path / "generated/fault.sh").write_text(
        "case $1 in list) echo pause ;; cause) kill -STOP $(cat $3.pid) ;; undo) kill -CONT $(cat $3.pid) ;; esac"
    )
    (plan := tmp_path / "plan.yaml").write_text(
        "{callers: 3, pause: 0.1, recovered_within: 60, minimum: {acknowledged: 5, reads: 1, per_second: 0},"
        " steps: [{do: pause, to: follower, after: 2, for: 5}]}"
    )
    chaos = ("chaos", "--plan", plan, "--report", tmp_path / "report.html", "--seed", 1)
    said = run_on(platform, *chaos, code=3)
    assert f"{open_platform_directory(platform.path).cluster_id} of {platform.path}" in said and "add --yes" in said
    assert "chaos-" not in run_on(platform, "projects")
    assert "pause node-" in run_on(platform, *chaos, "--yes")


@pytest.mark.extended
def test_a_cancelled_change_and_a_new_authority_leave_a_healthy_cluster(platform):
    run_command("bootstrap", platform.path)
    begin_growing(platform, "node-4", "node-5")
    assert "To stop node-4, node-5" in run_command("member", "change", platform.path, "--cancel")
    platform.wait_for(lambda: not any(json.loads(platform.get(name, "/health")[1])["member_change"] for name in THREE))
    old = (platform.path / "ca.crt").read_text()
    replace = ("certs", "replace-authority", platform.path, "--wait", 3)
    while (done := swoosh(*replace)).exit_code:
        assert done.exit_code == 75 and f"{platform.path}/apply" in done.output, done.output
        platform.apply()
    assert platform.apply() == [] and old not in (platform.path / "node-2" / "ca.crt").read_text()
    check_cluster(platform)


@pytest.mark.extended
def test_an_edit_that_only_the_new_nodes_have_can_be_allowed(platform):
    """Kubernetes restarts no member until the new nodes are ready, which they are only after the change."""
    run_command("bootstrap", platform.path)
    platform.edit("", projects_per_signer=7)
    change = begin_growing(platform, "node-4", "node-5")
    platform.apply("node-4", "node-5")
    assert "Kubernetes, allow the difference" in run_command(*change, code=1)
    run_command(*change, "--allow-difference", "projects_per_signer")
    assert platform.apply() == THREE
    check_cluster(platform)


def test_a_released_cluster_moves_over_with_the_settings_of_its_running_nodes(found, tmp_path):
    try:
        released = unpack_version(WITHOUT_PLATFORMS, tmp_path / "released")
    except UnsupportedOnMachine as error:
        pytest.skip(str(error))
    servers = found(version=released)
    servers.write_encrypted_file_to_nodes("secret.age", "the secret of the first day")
    servers.append_config_section('[issues]\ngithub_secret = "secret.age"')
    path = shutil.copytree(servers.directory, tmp_path / "my-cluster")
    (secret := tmp_path / "secret").write_text("a secret that only the nodes have")
    servers.write_encrypted_file_to_nodes("secret.age", secret.read_text())
    for file in servers.directory.glob("node-*/swoosh.toml"):
        file.write_text(set_toml_keys(file.read_text(), "http", {"readers": "keys"}))
    servers.versions = {}
    servers.start()
    asyncio.run(servers.wait_until_ready())

    with closing(PlainPlatform(path, tmp_path / "machines")) as platform:
        convert = ("convert", path, "--for", "systemd")
        assert "swoosh upgrade activate" in run_command(*convert, code=1) and not (path / "config").exists()
        run_on(platform, "upgrade", "activate", "--wait")
        said = run_command(*convert, code=1)
        assert 'node-3: http.readers is "keys" on the node, and would become "anybody"' in said
        assert "node-3: issues.github_secret has another content" in said
        assert "is not finished" in run_command("prepare", path, code=1)
        platform.edit("http", readers="keys")
        run_command("keys", "seal", secret, "--into", path)
        platform.use_first_node_as_address()
        assert "All nodes run with these settings" in run_command(*convert)
        assert read_license(path / "config" / "license.json").expires_at == LICENSE_NO_END_MS

        platform.disks = {name: servers.get_node_directory(name) for name in THREE}
        for name in THREE:
            servers.stop(name)
            platform.apply(name)
            platform.wait_until_ready(name)
            create_project(platform, f"after-{name}", "--key", path / "helper" / "helper.pem")
        assert "its roles are backup" in run_on(platform, "projects", "--key", path / "backup" / "backup.pem", code=1)
        check_cluster(platform, "after-node-1", "after-node-3")
        assert "has run before" in run_command("bootstrap", path, code=1)
