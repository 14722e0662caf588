"""Runs the shipped scripts, unchanged, against platform_tools.py. The platforms also hold other people's objects."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.config import packaged_chart
from cluster.runtime.version import VERSION
from tests.deploy import platform_tools
from tests.deploy.directories import edit, prepare, read_yaml, succeed
from tests.deploy.platform_tools import PROJECT, SERVICE, STACK

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

FILES = {"swoosh.files-of": "other", "app.kubernetes.io/part-of": "swoosh"}
OTHERS = {
    **{f"{kind}/their-database": {} for kind in ("volume", "secret", "config")},
    **{f"{kind}/other_files": FILES for kind in ("volume", "secret", "config")},
    **{f"{kind}/other_revision": {"swoosh.revision-of": "other"} for kind in ("volume", "config")},
    "service/other_x": {STACK: "other", PROJECT: "other", SERVICE: "x", "swoosh.digest": "1", "port": "81"},
    "network/theirs": {"subnet": "10.99.0.0/16"},
}


class Workstation:
    def __init__(self, platform, folder):
        self.directory = folder / "my cluster"
        self.file = folder / "state.json"
        self.programs = folder / "bin"
        succeed("init", self.directory, "--for", platform, *(("--at", "a") if platform == "swarm" else ("--nodes", 1)))
        self.state = {"current": "production", "contexts": {"production": dict(OTHERS), "staging": OTHERS}}
        self.state["image"] = f"{VERSION} {packaged_chart().version}"
        self.programs.mkdir()
        self.install("sleep", ":")
        for tool in ("docker", "kubectl", "helm"):
            words = (sys.executable, "-IS", platform_tools.__file__, str(self.file), tool)
            self.install(tool, f'exec {shlex.join(words)} "$@"')

    def install(self, name, script):
        (self.programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.programs / name).chmod(0o755)

    @property
    def objects(self):
        return self.state["contexts"]["production"]

    def run(self, line, code=0, seconds=0, **state):
        self.file.write_text(json.dumps(self.state | {"calls": [], "unknown": [], "failing": []} | state))
        path = f"{self.programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        variables = {"PATH": path, "WAIT_SECONDS": str(seconds)}
        done = subprocess.run(
            ["sh", *line.split()],
            cwd=self.directory,
            env=os.environ | variables,
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        self.state, output = json.loads(self.file.read_text()), done.stdout + done.stderr
        assert (done.returncode, self.state["unknown"]) == (code, []), output
        assert all(objects | OTHERS == objects for objects in self.state["contexts"].values())
        return output


@pytest.mark.parametrize(
    ("platform", "kind", "fault"),
    [
        ("compose", "volume", "docker stop swoosh_swoosh-1"),
        pytest.param("swarm", "secret", "docker service scale --detach swoosh_node-1=0", marks=pytest.mark.extended),
        pytest.param(
            "kubernetes",
            "secret",
            "kubectl delete --context production -n default pod swoosh-1",
            marks=pytest.mark.extended,
        ),
    ],
)
def test_a_directory_changes_only_what_is_its_own(tmp_path, platform, kind, fault):
    here = Workstation(platform, tmp_path)
    here.objects[f"{kind}/unused"] = FILES | {"swoosh.files-of": "swoosh", "app.kubernetes.io/managed-by": "swoosh"}
    if platform == "swarm":  # as release 0.11.0 has made it
        here.objects["service/swoosh_swoosh"] = {STACK: "swoosh", "swoosh.digest": "old", "Mode": "replicated"}
    current = here.state["image"]
    assert "0.13.0 cannot open the stores" in here.run("generated/apply.sh", code=1, image="0.13.0 11")
    assert not (here.directory / "applied-to").exists()
    assert "Applied." in here.run("apply", next="staging", image=current)
    assert f"{kind}/unused" not in here.objects and here.state["current"] == "staging"
    if platform == "swarm":  # the port must not stay closed while a machine pulls the image
        assert re.search("== a --entrypoint true .* service rm swoosh_swoosh", " ".join(here.state["calls"]), re.DOTALL)

    for script in ("apply.sh", "revision.sh", "fault.sh cause stop node-1"):
        assert re.search("production.*staging.*--move", here.run(f"generated/{script}", code=1))
    here.run("generated/fault.sh cause stop node-1", current="production")
    assert here.state["calls"][-1] == fault

    (here.directory / "applied-to").rename(here.directory / "bootstrap.json")  # release 0.11.0 has recorded no place
    assert re.search(f"-r1-\\w+ needs-swoosh-{VERSION}-r1", here.run("generated/revision.sh"))
    assert "has begun elsewhere" in here.run("generated/apply.sh", code=1, current="staging")
    assert here.state["contexts"]["staging"] == OTHERS

    output = here.run("generated/apply.sh --move", code=1, failing=["conv=fsync"])
    assert "The nodes are up to date, but no backup can be written" in output and "Applied." not in output
    assert "-r1-" in here.run("generated/revision.sh")
    here.run("generated/revision.sh", code=1, current="production")


def test_helm_keeps_the_secrets_of_a_rollback(tmp_path):
    here = Workstation("kubernetes", tmp_path)
    here.objects["secret/swoosh-config-0a"] = FILES | {"app.kubernetes.io/managed-by": "swoosh"}
    here.objects["release/1"] = {"config": "swoosh-config-0a"}
    here.run("generated/apply.sh")
    assert "secret/swoosh-config-0a" in here.objects and len([key for key in here.objects if "/swoosh-" in key]) == 6


def test_a_clash_changes_nothing_and_a_lost_machine_for_backups_holds_up_no_node(tmp_path):
    here = Workstation("swarm", tmp_path)
    settings = here.directory / "docker.yaml"

    def apply_with(old, new):
        edit(settings, old, new)
        prepare(here.directory)
        return here.run("generated/apply.sh", code=1)

    assert "overlaps the network theirs" in apply_with(read_yaml(settings)["subnet"], "10.99.255.0/24")
    edit(settings, "10.99.255.0", "10.100.0.0")
    assert "other_x publishes the port 81" in apply_with("port: 8800", "port: 81")
    assert here.objects == OTHERS and not (here.directory / "applied-to").exists()
    here.objects["network/swoosh_nodes"] = {"subnet": "10.1.0.0/24"}
    assert "Docker cannot change" in apply_with("port: 81", "port: 8800")
    edit(settings, "10.100.0.0", "10.1.0.0")
    assert "no machine lost" in apply_with("machines: {}", "machines: {backup: lost}")
    assert {"service/swoosh_node-1", "service/swoosh_swoosh"} < here.objects.keys()


# Swarm makes a new task every few seconds. The task before it was rejected, as if the node's disk were not mounted.
WITHOUT_FOLDER = """
case $* in "service ps "*" swoosh_node-1")
    case $* in *desired-state*) exit ;; esac
    echo >> "$0.polls"
    echo "new a $NEWEST 1 second ago "
    echo "task$$ a Rejected 3 seconds ago \\"invalid mount config: bind source path does not exist: /mnt/a disk\\""
    exit
esac
exec "$0.plain" "$@"
"""


@pytest.mark.parametrize(("newest", "seconds"), [("Preparing", 60), ("Starting", 0)])
def test_swarm_names_a_missing_folder_without_waiting_unless_the_node_has_started_since(tmp_path, newest, seconds):
    here = Workstation("swarm", tmp_path)
    prepare(here.directory)
    (here.programs / "docker").rename(here.programs / "docker.plain")
    here.install("docker", f"NEWEST={newest}{WITHOUT_FOLDER}")
    output = here.run("generated/apply.sh", code=1, seconds=seconds)
    is_missing = newest == "Preparing"
    assert ("the folder /mnt/a disk does not exist on a. Is its disk mounted?" in output) == is_missing
    assert ("If its machine is lost" in output) != is_missing
    assert (here.programs / "docker.polls").read_text().count("\n") <= 5


@pytest.mark.parametrize("docker", ["echo half; exit 1", "echo damaged"])
def test_a_failed_fetch_leaves_all_files_as_they_were(tmp_path, docker):
    here = Workstation("compose", tmp_path)
    here.install("docker", docker)
    (saved := here.directory / "saved.tar.gz").write_text("the only backup")
    assert "is not overwritten" in here.run("generated/fetch.sh backup saved.tar.gz", code=1)
    here.run("generated/fetch.sh backup new.tar.gz", code=1)
    assert list(here.directory.glob("*.tar.gz*")) == [saved] and saved.read_text() == "the only backup"
