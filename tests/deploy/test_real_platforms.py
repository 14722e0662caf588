"""Runs clusters with TLS under the real Compose, Swarm and systemd, on the machines of machines.sh."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from chaos.scratch_user import TEST_TOOLS
from tests.helpers.common.source_tree import ROOT
from tests.helpers.needs import needs

pytestmark = [
    pytest.mark.extended,
    pytest.mark.timeout(7200),
    pytest.mark.needs_root,
    needs("systemd-nspawn", "mmdebstrap", "ip", "ssh-keygen", "pip"),
]
IMAGE = "registry.example/swoosh:1"
NO_SANDBOX = 's/helper_options: .*/helper_options: [--sandbox, "off"]/'  # bubblewrap needs a real machine
ADD_TLS = r"""
openssl req -quiet -x509 -newkey rsa:2048 -nodes -subj /CN=authority -keyout ca.key -out ca.crt
openssl req -quiet -x509 -newkey rsa:2048 -nodes -subj /CN=s -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
    -addext subjectAltName=DNS:swoosh.example -addext basicConstraints=CA:FALSE
cat tls.crt ca.crt > c/config/tls.crt
swoosh keys seal tls.key --into c
sed -i '/^\[http\]/a plain_http = "nobody"' c/config/swoosh.toml
"""


def control(verb, *words, code=0):
    done = subprocess.run(
        ["bash", "tests/deploy/machines.sh", verb, TEST_TOOLS / "machines", *words],
        cwd=ROOT,
        env=os.environ | {"PATH": f"{os.environ['PATH']}:{Path(sys.executable).parent}"},
        input="",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    print("$", verb, *words, f"\n{done.stdout}", flush=True)
    assert done.returncode == code
    return done.stdout


def run(machine, script, code=0):
    return control("run", machine, "sh", "-ec", script, code=code)


def check_monitoring_and_chaos(machine):
    run(machine, "systemd-run --unit scrape prometheus --config.file $PWD/c/generated/prometheus/prometheus.yml")
    query = "curl -s --retry 30 --retry-all-errors --retry-delay 1 -f localhost:9090/api/v1/query -d query=up==1"
    deadline = time.monotonic() + 120
    while len(json.loads(run(machine, query))["data"]["result"]) < 3:
        assert time.monotonic() < deadline
        time.sleep(5)
    run(machine, "systemctl stop scrape")
    assert "add --yes" in run(machine, "swoosh chaos --cluster c", code=3)
    assert "pause node-" in run(machine, "swoosh chaos --cluster c --yes")


def check_compose():
    run("m0", f"swoosh init c --for compose --image {IMAGE}; {ADD_TLS} mkdir /backups")
    run("m0", "sed -i 's|^disks: .*|disks: {backup: /backups}|' c/docker.yaml")
    assert "Permission denied" in run("m0", "c/apply", code=1)
    run("m0", "swoosh bootstrap c; docker restart swoosh-backup-1")
    run("m0", "timeout 120 sh -c 'until swoosh health --cluster c 2>&1 | grep FAILED.*denied; do sleep 2; done'")
    run("m0", "chown 10001 /backups; c/apply; docker restart swoosh-backup-1")
    check_monitoring_and_chaos("m0")
    invite = "swoosh invite runner --repository https://m0/team/atlas --cluster"
    assert "set `host`" in run("m0", f"{invite} c")
    run("m0", "cp -a c named; sed -i 's/^host: .*/host: m0/' named/docker.yaml; swoosh prepare named")
    assert "@m0:8800" in run("m0", f"{invite} named")


def check_rehearsal_under_compose():
    run("m0", "sh c/generated/fetch.sh backup fetched.tar.gz; cp -a c copy")
    run("m0", "sed -i 's/^name: .*/name: copy/; s/^port: .*/port: 8801/' copy/docker.yaml; swoosh prepare copy")
    run("m0", "swoosh restore copy fetched.tar.gz --yes")
    assert "apply --move" in run("m0", "copy/apply", code=1)
    assert "overlaps the network swoosh_nodes" in run("m0", "copy/apply --move", code=1)
    run("m0", "sed -i 's|10[0-9.]*/24|10.99.0.0/24|' copy/docker.yaml copy/config/swoosh.toml")
    run("m0", "copy/apply --move; swoosh bootstrap copy; swoosh status --cluster copy; swoosh status --cluster c")
    run("m0", "sed -i 's/^port: .*/port: 8800/' copy/docker.yaml")
    assert "cannot be used" in run("m0", "copy/apply", code=1)
    assert "127.0.0.1:8801" in run("m0", "swoosh projects --cluster copy")
    run("m0", "docker compose -p copy down; docker compose -p swoosh down")


def start_swarm():
    # Three pulls on one busy host can take longer than apply waits for a node.
    run("m1", f"printf 'm%s\\n' 1 2 3 | xargs -P 3 -I % ssh % docker pull --quiet {IMAGE}")
    join = "ssh $m docker swarm join --token $(docker swarm join-token -q worker) m1:2377"
    run("m1", f"docker swarm init; for m in m2 m3; do {join}; done; docker network create -d overlay chorus_net")
    run("m1", f"swoosh init c --for swarm --image {IMAGE} --at m1 --at m2 --at m3; {ADD_TLS}")
    run("m1", "sed -i 's/^network: .*/network: chorus_net/' c/docker.yaml")


def check_swarm():
    run("m1", "c/apply; swoosh bootstrap c")
    check_monitoring_and_chaos("m1")
    run("m1", f"swoosh init staging --for swarm --image {IMAGE}")
    run("m1", "sed -i 's/^name: .*/name: staging/' staging/docker.yaml")
    run("m1", "sed -i 's|10[0-9.]*/24|10.99.0.0/24|' staging/docker.yaml staging/config/swoosh.toml")
    assert "swoosh_swoosh publishes the port" in run("m1", "staging/apply", code=1)
    run("m1", "sed -i 's/^network: .*/network: chorus_net/' staging/docker.yaml")
    assert "callers there reach either" in run("m1", "staging/apply", code=1)


def check_loss_of_the_only_manager():
    run("m1", "scp -qr c m0:swarm")
    control("off", "m1")
    run("m0", """swoosh propose PROJECT_CREATED --project p --inputs '{"brief": "b"}' --cluster swarm --timeout 60""")
    control("on", "m1")
    run("m0", "until ssh m1 docker stack rm swoosh; do sleep 2; done")
    for machine in ("m1", "m2", "m3"):
        run(machine, "docker swarm leave --force; docker ps -q | xargs -r docker kill || true")


def check_systemd():
    run("m3", "mkdir /var/lib/swoosh-backup; mount -t tmpfs -o ro tmpfs /var/lib/swoosh-backup")
    run("m2", f"swoosh init c --for systemd --at m1 --at m2 --at m3; {ADD_TLS}")
    run("m2", f"sed -i '{NO_SANDBOX}' c/inventory.yaml")
    assert "a backup can be written" in run("m2", "c/apply", code=2).rpartition("fatal: [m3]")[0].rpartition("TASK")[2]
    run("m3", "mount -o remount,rw /var/lib/swoosh-backup")
    run("m2", "swoosh bootstrap c; c/apply")
    run("m3", "systemctl start swoosh-backup; ls /var/lib/swoosh-backup/*/*.tar.gz")
    check_monitoring_and_chaos("m2")


def check_brought_python():
    def find_nodes_python():
        return run("m1", "readlink /proc/$(systemctl show -p MainPID --value swoosh@node-1)/exe").strip()

    run("m1", "command -v python3.14", code=127)
    first = find_nodes_python()
    assert first.startswith("/opt/swoosh/pythons/3.14-")
    run("m1", "rm /opt/swoosh/pythons/current/lib/python3.14/this.py")
    assert "is damaged" in run("m2", "UV_PYTHON_DOWNLOADS_JSON_URL=/missing c/apply", code=2)
    assert find_nodes_python() == first
    run("m2", "c/apply")
    run("m1", f"test -e {find_nodes_python()}; test ! -e {first}")


def check_rehearsal_under_systemd():
    def describe_first_cluster():
        units = "'swoosh@*' swoosh-balancer swoosh-helper"
        script = f"systemctl show -p InvocationID {units} | sort; ls /etc/swoosh/* /opt/swoosh/*"
        return [run(machine, script) for machine in ("m1", "m2", "m3")]

    before = describe_first_cluster()
    run("m2", "swoosh init s --for systemd --at m1:8081 --at m2:8081 --at m3:8081")
    assert "needs its own name" in run("m2", "s/apply", code=1)
    run("m2", f"sed -i 's/ name: .*/ name: staging/; {NO_SANDBOX}' s/inventory.yaml")
    assert "8800 belongs to the cluster swoosh-" in run("m2", "s/apply", code=2)
    run("m2", "test ! -e /opt/swoosh_staging; sed -i 's/ port: .*/ port: 8801/' s/inventory.yaml; swoosh prepare s")
    run("m3", "scp -q $(ls /var/lib/swoosh-backup/*/*.tar.gz | tail -1) m2:fetched.tar.gz")
    run("m2", "swoosh restore s fetched.tar.gz --yes; s/apply; swoosh bootstrap s; swoosh status --cluster s")
    run("m3", "systemctl start swoosh_staging-backup; ls /var/lib/swoosh_staging-backup/*/*.tar.gz")
    assert "Permission denied" in run("m3", "runuser -u swoosh_staging ls /var/lib/swoosh", code=2)
    run("m2", "cd s; CHAOS_HOST=m1 sh generated/fault.sh cause stop node-1")
    assert "inactive" in run("m1", "systemctl is-active swoosh_staging@node-1", code=3)
    run("m2", "cp -a s renamed; sed -i 's/ name: .*/ name: other/' renamed/inventory.yaml")
    assert "again: name: staging" in run("m2", "renamed/apply", code=2)
    run("m2", "c/apply; s/apply --tags uninstall; swoosh status --cluster c; ls /var/lib/swoosh_staging/*/node-2")
    assert describe_first_cluster() == before
    run("m1", "test ! -e /opt/swoosh_staging")


def check_ssh_after_a_power_cut():
    run("m2", "cd c; sh generated/revision.sh")  # Ansible keeps its connections open for a minute
    control("off", "m3")
    assert "[m3]: UNREACHABLE" in run("m2", "cd c; timeout 200 sh generated/revision.sh")


def test_each_platform_is_monitored_and_survives_faults_and_mistakes():
    """This is one test, since there is one set of machines."""
    control("down")
    try:
        for verb in ("up", "install", "image"):
            control(verb)
        check_compose()
        check_rehearsal_under_compose()
        start_swarm()
        check_swarm()
        check_loss_of_the_only_manager()
        check_systemd()
        check_brought_python()
        check_rehearsal_under_systemd()
        check_ssh_after_a_power_cut()
    finally:
        control("down")
