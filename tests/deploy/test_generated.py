"""Checks what `swoosh prepare` writes for Compose, Swarm and systemd, with the programs that will read it."""

import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import threading
import tomllib
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import Distribution, version
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import jsonschema  # type: ignore[import-untyped]
import pytest
import trustme

from chaos.live.outside import Haproxy
from cluster.chaos.programs import find_free_port
from cluster.directory import conversion
from cluster.directory.opening import open_directory
from cluster.directory.platforms.platform import PlatformName, find_deploy_path, read_deploy_folder
from cluster.directory.platforms.wheel import pack_wheel, render_constraints
from cluster.runtime.clock import SystemClock
from tests.deploy.directories import add_tls, edit, make_directory, prepare, read_yaml
from tests.helpers.needs import needs, needs_linux
from tests.helpers.node.terminal import run_command, swoosh

MACHINES = {"compose": (), "swarm": ("a", "b", "c"), "systemd": ("a.example", "b.example", "c.example")}


def run(*command, **options):
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False, timeout=100, **options)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """The folder generated/ of each platform, with TLS."""
    folders = {}
    for platform, machines in MACHINES.items():
        directory = make_directory(tmp_path_factory.mktemp(platform) / "my cluster", platform, machines)
        add_tls(directory)
        (directory / "helper/.git-credentials").write_text("https://ada:her-password@git.example\n")
        if platform == "systemd":
            edit(directory / "inventory.yaml", "rate_per_ip: 0", "rate_per_ip: 70")
        else:
            mounts = '["a:/a", "/b:/b", {type: volume, source: c, target: /c}]'
            edit(directory / "docker.yaml", "overrides: {}", f"overrides: {{balancer: {{volumes: {mounts}}}}}")
        folders[platform] = prepare(directory)
    return folders


def test_no_generated_file_has_a_secret_and_no_script_begins_a_cluster(secured):
    forbidden = rb"PRIVATE KEY|AGE-SECRET-KEY|her-password|swoosh (bootstrap|member)|--rejoin"
    for path in (path for folder in secured.values() for path in folder.rglob("*.*")):
        assert not re.search(forbidden, path.read_bytes()), path
        if path.suffix == ".sh":
            run("sh", "-n", path)


@needs("shellcheck")
def test_shellcheck_accepts_the_scripts(secured, tmp_path):
    # cluster.sh serves several scripts, each of which leaves some of its variables unused.
    check = ("shellcheck", "--shell=sh", "--external-sources", "--check-sourced", "--exclude=SC2034", "-P", "SCRIPTDIR")
    for folder in (*secured.values(), make_directory(tmp_path / "c", "kubernetes") / "generated"):
        sourced = ("cluster", "common", "neighbours", "place", "platform")
        run(*check, "apply", *(path for path in folder.glob("*.sh") if path.stem not in sourced), cwd=folder.parent)
    run(*check, find_deploy_path("apply/backup.sh"), find_deploy_path("apply/helper.sh"))


def test_swarm_has_one_container_on_a_store_a_balancer_on_each_machine_and_bounded_logs(secured):
    for path in (secured["swarm"] / "stack").iterdir():
        [service] = read_yaml(path)["services"].values()
        assert service["deploy"]["update_config"]["order"] == "stop-first" and service["logging"]["options"]["max-size"]
        if path.stem == "swoosh":
            assert (service["deploy"]["mode"], service["ports"][0]["mode"]) == ("global", "host")
        else:
            assert service["deploy"]["replicas"] == 1
    assert [url.partition("@")[2] for url in open_directory(path.parents[2]).summary.addresses] == [
        f"{machine}:8800" for machine in MACHINES["swarm"]
    ]


def test_the_compose_file_keeps_the_contract_of_the_guide(tmp_path):
    """The guide's own health check is that of the image."""
    services = read_yaml(prepare(make_directory(tmp_path / "cluster", "compose")) / "compose.yaml")["services"]
    assert services["swoosh"]["ports"] == [{"target": 8080, "published": 8800}]
    nodes = [services[f"swoosh-{number}"] for number in (1, 2, 3)]
    for service in (services["swoosh"], *nodes):
        check = service["healthcheck"]["test"]
        assert (check[:2], check[-1]) == (["CMD", "curl"], "https://127.0.0.1:8080/health/live")
        assert "--noproxy *" in " ".join(check)
    for node in nodes:
        assert "/app/data" in [volume["target"] for volume in node["volumes"]]
        assert node["environment"]["SWOOSH_LISTEN_ADDR"] == ":8080"
    helper = services["helper"]
    endpoint = helper["environment"]["SWOOSH_ENDPOINTS"]
    assert re.fullmatch(r"https://sha256-\S+@swoosh:8080", endpoint), "CHORUS calls the same host and port"
    assert helper["environment"]["HOME"] == helper["volumes"][0]["target"]
    assert "ports" not in helper


def test_the_example_for_swoosh_chaos_fits_the_stack(tmp_path):
    """It names services `swoosh_$CHAOS_NODE`, and finds a node's container on the host of its endpoint."""
    commands = tomllib.loads(find_deploy_path("chaos/swarm.toml").read_text())
    assert all("swoosh_$CHAOS_NODE" in command for fault in commands.values() for command in fault.values())
    directory = make_directory(tmp_path / "cluster", "swarm", MACHINES["swarm"])
    ports = {"node-1": 8801, "node-2": 8802, "node-3": 8803}
    edit(directory / "docker.yaml", "node_ports: {}", f"node_ports: {json.dumps(ports)}")
    generated = prepare(directory)
    assert "name=swoosh" in (generated / "cluster.sh").read_text().splitlines()
    for node, published in ports.items():
        [port] = read_yaml(generated / f"stack/{node}.yaml")["services"][node]["ports"]
        assert (port["mode"], port["published"]) == ("host", published)


def test_the_helper_and_the_backups_require_their_cluster(secured):
    files = {"swarm": "stack/{}.yaml", "systemd": "drop-ins/swoosh-{}.conf"}
    for path in (secured[name] / file.format(job) for name, file in files.items() for job in ("helper", "backup")):
        assert re.search(f"SWOOSH_CLUSTER_ID(: |=){open_directory(path.parents[2]).cluster_id}", path.read_text())


@needs("promtool")
def test_prometheus_accepts_the_scrape_of_each_node(secured):
    run("promtool", "check", "config", *(folder / "prometheus/prometheus.yml" for folder in secured.values()))
    [job] = read_yaml(secured["swarm"] / "prometheus/prometheus.yml")["scrape_configs"]
    assert job["static_configs"][1] == {
        "targets": ["b:8800"],
        "labels": {"instance": "node-2", "__param_node": "node-2"},
    }
    assert (job["scheme"], job["tls_config"]["server_name"]) == ("https", "swoosh.example")


def test_under_docker_the_load_balancer_starts_without_waiting_for_names(secured):
    assert [name for name, path in secured.items() if "libc" in (path / "balancer/haproxy.cfg").read_text()] == [
        "systemd"
    ]


def test_the_users_own_volumes_are_declared(secured):
    for path in (secured["compose"] / "compose.yaml", secured["swarm"] / "stack/swoosh.yaml"):
        assert [name for name in read_yaml(path)["volumes"] if not name.startswith("swoosh_")] == ["a", "c"]


def test_under_systemd_the_load_balancer_gets_its_rate_limit(secured):
    assert " setenv SWOOSH_LB_RATE_PER_IP 70\n" in (secured["systemd"] / "balancer/haproxy.cfg").read_text()


@pytest.mark.slow
def test_under_compose_each_service_has_its_own_disk_and_keys(secured):
    compose = read_yaml(secured["compose"] / "compose.yaml")
    jsonschema.validate(compose, json.loads((Path(__file__).parent / "compose-spec.json").read_text()))
    assert all(volume["external"] for volume in compose["volumes"].values()), "`down --volumes` must keep them"
    for service, owner in {"swoosh-1": "node-1", "swoosh-3": "node-3", "helper": "helper", "backup": "backup"}.items():
        disk, *files = compose["services"][service]["volumes"]
        assert disk["source"].startswith(f"swoosh_{owner}") and all(mount["read_only"] for mount in files)
        expected = {f"swoosh_{owner}"} | (set() if service == owner else {"swoosh_config"})
        assert {mount["source"].rpartition("-")[0] for mount in files} == expected
    assert compose["services"]["helper"]["environment"]["SWOOSH_ENDPOINTS"].startswith("https://sha256-")


@needs("docker")
def test_docker_reads_the_stack_and_keys_are_secrets_of_one_service(secured, tmp_path):
    variables = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "DOCKER_HOST": f"unix://{tmp_path}/none"}
    calls = re.findall(r"create_file \w+ (.*)", (secured["swarm"] / "cluster.sh").read_text())
    commands = dict(map(shlex.split, calls))
    for name in ("node-2", "swoosh", "helper", "backup"):
        path = secured["swarm"] / f"stack/{name}.yaml"
        run("docker", "stack", "config", "--compose-file", path, env=variables)
        [service] = read_yaml(path)["services"].values()
        assert not any(each["target"].endswith((".age", ".key")) for each in service.get("configs", ()))
        secrets = [commands[each["source"]] for each in service["secrets"]]
        if name == "swoosh":
            [command] = secrets
            assert run("sh", "-c", command, cwd=path.parents[2]) == (path.parents[3] / "tls.key").read_text()
        else:
            shared = [each for each in secrets if not each.startswith(f"cat {name}/")]
            assert shared == (["cat config/tls.key.age"] if name == "node-2" else [])


@needs("systemd-analyze", "haproxy")
def test_systemd_accepts_the_units_with_their_drop_ins(secured, tmp_path):
    units = shutil.copytree(secured["systemd"] / "units", tmp_path / "units")
    names = []
    for path in (secured["systemd"] / "drop-ins").iterdir():
        names.append(f"{path.stem}.service")
        (units / f"{names[-1]}.d").mkdir()
        (units / f"{names[-1]}.d/cluster.conf").write_text(re.sub(r"/opt/\S+", "/bin/true", path.read_text()))
    assert len(names) == 6
    run("systemd-analyze", "verify", *(units / name for name in names))


@pytest.mark.slow
def test_under_systemd_only_a_cluster_with_a_name_has_other_units_users_and_folders(secured, tmp_path):
    def read_units(generated):
        return {path.name: path.read_text() for name in ("units", "drop-ins") for path in (generated / name).iterdir()}

    directory = shutil.copytree(secured["systemd"].parent, tmp_path / "cluster")
    edit(directory / "inventory.yaml", " name: swoosh", " # name: staging")  # release 0.11.0 wrote no name
    usual = read_units(prepare(directory))
    assert usual == read_units(secured["systemd"])
    assert all(usual[name].encode() == text for name, text in read_deploy_folder("systemd", into=".").items())
    edit(directory / "inventory.yaml", "# name:", "name:")
    named = read_units(prepare(directory))
    assert named.keys() == {name.replace("swoosh", "swoosh_staging") for name in usual}
    text = re.sub(r"(?m)^#.*|bin/swoosh |/swoosh\.toml|swoosh-[0-9a-f]{8}", "", "".join(named.values()))
    assert not re.findall(r".*swoosh(?!_staging).*|.*=haproxy\n|bin/swoosh.*", text)


def test_under_systemd_the_helper_leaves_no_credentials_in_its_home(secured, tmp_path):
    (home := tmp_path / "swoosh-helper").mkdir()
    for name in (".git-credentials", ".own"):
        (home / name).touch()
    for command in re.findall("ExecStopPost=(.*)", (secured["systemd"] / "drop-ins/swoosh-helper.conf").read_text()):
        run(*shlex.split(command.replace("%S", str(tmp_path))))
    assert list(home.iterdir()) == [home / ".own"]


@pytest.mark.system
@pytest.mark.parametrize(
    ("platform", "file", "disk"),
    [
        ("compose", "compose.yaml", "/cluster/node-1\n"),
        ("systemd", "drop-ins/swoosh@node-1.conf", "=/var/lib/swoosh/node-1\n"),
    ],
)
def test_a_converted_node_keeps_its_folder_until_a_restore(tmp_path, platform, file, disk):
    run_command("init", path := tmp_path / "cluster", *(f"--at=swoosh-{number}:8080" for number in "123"))
    directory = conversion.begin_conversion(open_directory(path), PlatformName(platform), (), None)
    conversion.provide_keys(directory, {})
    conversion.finish_conversion(directory, SystemClock())
    edit(directory.settings_path, "disks: {}", "disks: {node-2: /mnt/own}")
    assert disk in (prepare(path) / file).read_text()
    nobody = f"http://127.0.0.1:{find_free_port()}"
    declined = swoosh("restore", path, path / "node-1", "--endpoint", nobody, input="n\n")
    assert declined.exit_code == 1 and f"still act on {open_directory(path).cluster_id}" in declined.output
    assert "of node-2 (/mnt/own)." in run_command("restore", path, path / "node-1", "--yes", "--endpoint", nobody)
    assert disk not in (prepare(path) / file).read_text()


@pytest.mark.system
@needs("ansible-playbook")
def test_ansible_accepts_the_playbooks_and_inventories(secured):
    words = ["sh", "generated/apply.sh", "generated/revision.yaml", "--syntax-check"]
    run(*words, cwd=secured["systemd"].parent, env=os.environ | {"LC_ALL": "C.UTF-8"})


@pytest.mark.system
@needs("ansible-playbook")
def test_ssh_sends_keepalives(secured, tmp_path):
    (ssh := tmp_path / "ssh").write_text('#!/bin/sh\necho "$@" >> "$0.calls"; exit 255\n')
    ssh.chmod(0o755)
    variables = os.environ | {"LC_ALL": "C.UTF-8", "ANSIBLE_SSH_EXECUTABLE": str(ssh)}
    run("sh", "-c", "! sh generated/revision.sh 2>&1", cwd=secured["systemd"].parent, env=variables)
    assert "-o ServerAliveInterval=15" in ssh.with_suffix(".calls").read_text()


@pytest.mark.slow
def test_an_edit_changes_only_the_services_that_it_concerns(tmp_path):
    directory = make_directory(tmp_path / "cluster", "swarm")

    def find_changed(file, old, new):
        before = {path: path.read_text() for path in (directory / "generated/stack").iterdir()}
        edit(directory / file, old, new)
        prepare(directory)
        return {path.stem for path, text in before.items() if path.read_text() != text}

    prepare(directory)
    assert find_changed("config/swoosh.toml", "\n[http]\n", "\n[http]\nrate_per_ip = 9\n") == {
        "node-1",
        "node-2",
        "node-3",
    }
    assert find_changed("docker.yaml", "overrides: {}", "overrides: {helper: {image: tools}}") == {"helper"}
    assert find_changed("docker.yaml", "machines: {}", "machines: {node-2: d}") == {"node-2"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("platform", "file", "old", "new", "message"),
    [
        ("compose", "docker.yaml", "\nport:", "\nprot:", "unknown key prot;"),
        ("compose", "docker.yaml", "overrides: {", "overrides: {node: {environment: [A=b]}, ", "{NAME: VALUE}"),
        ("compose", "docker.yaml", "\nhost: ", "\nhost: http://a # ", "host: expected a host name"),
        ("compose", "docker.yaml", "\nhost: ", "\nhost: '[::1]' # ", "without http://, brackets or a port"),
        ("compose", "cluster.json", '"compose"', '"docker"', "platform: expected one of kubernetes, compose"),
        ("systemd", "inventory.yaml", " host: ", " host: a:8800 # ", "host: expected a host name"),
        ("swarm", "docker.yaml", "subnet: 10", "subnet: 1000", "IPv4 or IPv6 network"),
        ("swarm", "docker.yaml", "disks: {}", "disks: {node1: /mnt/a}", "correct or remove node1"),
        ("systemd", "inventory.yaml", "wheel: null", "wheel: gone.whl", "No such file"),
        ("systemd", "inventory.yaml", "name: swoosh", "name: a-helper", "digits and underscores"),
    ],
)
def test_a_mistake_in_the_settings_is_named(secured, tmp_path, platform, file, old, new, message):
    directory = shutil.copytree(secured[platform].parent, tmp_path / "cluster")
    edit(directory / file, old, new)
    result = swoosh("prepare", directory)
    assert result.exit_code != 0 and message in result.output


@pytest.mark.slow
def test_settings_in_another_encoding_are_refused_with_their_line(secured, tmp_path):
    directory = shutil.copytree(secured["compose"].parent, tmp_path / "cluster")
    path = directory / "docker.yaml"
    path.write_bytes("# Zürich\n".encode("latin-1") + path.read_bytes())
    result = swoosh("prepare", directory)
    assert result.exit_code != 0 and "docker.yaml: line 1 is not UTF-8; save the file as UTF-8" in result.output


class EchoCaller(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.headers.get("X-Swoosh-To-Node" if self.path == "/metrics" else "X-Forwarded-For", "").encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.mark.system
@needs_linux
@needs("haproxy")
@pytest.mark.usefixtures("each_haproxy")
@pytest.mark.parametrize(("plain_http", "is_ours"), [("anybody", True), ("nobody", True), ("nobody", False)])
def test_the_load_balancer_follows_the_nodes_tls(tmp_path, plain_http, is_ours):
    node = ThreadingHTTPServer(("127.0.0.1", find_free_port()), EchoCaller)
    port = find_free_port()
    directory = make_directory(tmp_path / "cluster", "systemd", [f"127.0.0.1:{node.server_port}"])
    edit(directory / "inventory.yaml", "port: 8800", f"port: {port}")
    ours = add_tls(directory, plain_http)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (ours if is_ours else trustme.CA().issue_cert("swoosh.example")).configure_cert(context)
    node.socket = context.wrap_socket(node.socket, server_side=True)
    threading.Thread(target=node.serve_forever, daemon=True).start()
    services = read_yaml(prepare(directory) / "inventory.yaml")["all"]["vars"]["cluster_services"]
    [[bundle]] = [each["bundles"] for each in services if each["name"] == "swoosh-balancer"]
    run("sh", "-c", f"{bundle['pack']} | tar -xmf - -C ..", cwd=directory)
    run("haproxy", "-c", "-f", tmp_path / "haproxy.cfg")

    def call(scheme, *options, path="/state"):
        words = ["curl", "-sk", *options, "--interface", "127.0.0.7", f"{scheme}://127.0.0.1:{port}{path}"]
        return subprocess.run(words, capture_output=True, check=False).stdout

    # HAProxy closes a request without a response if a check marks its node down meanwhile. The first checks do that to
    # a foreign node, and on a busy machine a late one can do it to ours.
    retrying = ("--fail", "--retry", "5", "--retry-all-errors")
    with node, closing(Haproxy(tmp_path, tmp_path / "haproxy.cfg", {}, port)) as haproxy:
        try:
            haproxy.start()
            if is_ours:
                assert call("https", *retrying) == b"127.0.0.7"
                assert call("https", *retrying, path="/metrics?node=node-1") == b"node-1"
            else:
                for backend in ("ready", "serving", "first_addresses"):
                    haproxy.wait_for_log_pattern(f"backend '{backend}' has no server available")
                assert b"OUTCOME_UNKNOWN" in call("https")
            if plain_http == "anybody":
                assert call("http", *retrying) == b"127.0.0.7"
            else:
                assert call("http") == b""
        finally:
            node.shutdown()


def test_the_installed_release_is_packed_without_what_its_installer_has_added(tmp_path):
    own = ["cluster/a.py", "swoosh-1.dist-info/METADATA"]
    added = ["../bin/swoosh", "cluster/__pycache__/a.pyc", "swoosh-1.dist-info/direct_url.json"]
    for name in own + added:
        (tmp_path / "lib" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "lib" / name).write_text(
            "Name: swoosh\nVersion: 1\nRequires-Dist: rich>=1\nRequires-Dist: absent\n"
        )
    record = tmp_path / "lib/swoosh-1.dist-info/RECORD"
    record.write_text("".join(f"{name},sha256=x,1\n" for name in own + added))
    installed = Distribution.at(record.parent)
    name, content = pack_wheel(installed)
    assert name == "swoosh-1-py3-none-any.whl"
    assert ZipFile(BytesIO(content)).namelist() == [*own, "swoosh-1.dist-info/RECORD"]
    assert f"mdurl=={version('mdurl')}" in render_constraints(installed).decode(), "rich needs it, indirectly"


@needs_linux
def test_a_container_retries_a_failed_backup_and_then_waits_for_the_night(tmp_path):
    programs = {
        "swoosh": "echo save >> calls; [ -e failed ] || { touch failed; exit 1; }",
        "sleep": "echo sleep >> calls; case $(wc -l < calls) in 5) touch -d -2days b.finished;; 7) kill $PPID ;; esac",
        "date": 'if [ "$1" = -r ]; then exec /bin/date "$@"; else exec /bin/date -r date +%s; fi',  # time stands still
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    subprocess.run(["sh", find_deploy_path("apply/backup.sh"), "b"], cwd=tmp_path, env=variables, check=False)
    assert (tmp_path / "calls").read_text().split() == ["save", "sleep", "save", "sleep", "sleep", "save", "sleep"]
