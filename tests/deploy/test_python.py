"""Runs the scripts with which `apply` finds a machine's Python, or brings one."""

import os
import platform
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from uv import find_uv_bin

from cluster.directory.platforms.platform import find_deploy_path
from tests.deploy.python_downloads import PROGRAM, offer_python
from tests.helpers.needs import needs, needs_linux

pytestmark = [pytest.mark.system, needs_linux]

LACKING = 3


class Machine:
    """Its command `python3.14` fails at first, like a missing one."""

    def __init__(self, folder):
        self.folder = folder
        self.pythons = folder / "pythons"
        self.pythons.mkdir()
        self.own = folder / "bin/python3.14"
        self.own.parent.mkdir()
        self.set_own_python("#!/bin/sh\nexit 127\n")

    def set_own_python(self, text):
        self.own.write_text(text)
        self.own.chmod(0o755)

    def run(self, script, *words, **variables):
        command = ["sh", find_deploy_path(f"ansible/{script}-python.sh"), *words]
        variables["PATH"] = f"{self.own.parent}:{os.environ['PATH']}"
        return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)

    def find(self, named=""):
        done = self.run("find", self.pythons, named)
        return done.returncode, (done.stdout + done.stderr).splitlines()

    def download(self, processor):
        variables = offer_python(self.folder / "offered", processor)
        done = self.run("download", find_uv_bin(), self.folder / "downloads", processor, **variables)
        assert done.returncode == 0, done.stderr
        return (self.folder / f"downloads/{processor}.tar.gz").read_bytes()

    def unpack(self, archive):
        (self.pythons / "download.tar.gz").write_bytes(archive)
        return self.run("unpack", self.pythons)


@pytest.fixture
def machine():
    with TemporaryDirectory() as name:  # unlike tmp_path, it can be opened to other users
        yield Machine(Path(name).resolve())


@pytest.mark.parametrize("processor", ["x86_64", "aarch64"])
def test_a_brought_python_is_for_the_processor_readable_compiled_and_stays_in_use(machine, processor):
    assert machine.find() == (LACKING, [platform.machine(), "python3.14 is missing, or is not Python 3.14"])
    path = machine.unpack(machine.download(processor)).stdout.strip()
    current = machine.pythons / "current"
    assert Path(path) == current.resolve() / "bin/python3.14"
    assert processor in (current / "lib/python3.14/library.py").read_text()
    assert list(current.glob("lib/python3.14/__pycache__/library.*.pyc"))
    assert all(each.stat().st_mode & 0o026 == 0o004 for each in (current, *current.rglob("*")))
    machine.set_own_python(PROGRAM)
    assert machine.find() == (0, [path])


def test_a_damaged_python_is_replaced_beside_itself_and_never_by_half_a_copy(machine):
    archive = machine.download(platform.machine())
    first = Path(machine.unpack(archive).stdout.strip())
    (first.parents[1] / "lib/python3.14/library.py").write_text("")
    damaged = (LACKING, [platform.machine(), f"the Python in {machine.pythons} is damaged"])
    assert machine.find() == damaged
    before = sorted(machine.pythons.iterdir())
    assert machine.unpack(archive[: len(archive) // 2]).returncode
    assert sorted(machine.pythons.iterdir()) == before
    assert machine.find() == damaged

    second = machine.unpack(archive).stdout.strip()
    assert machine.find() == (0, [second])
    assert first.exists(), "a node may still be running from it"


@pytest.mark.needs_root
@needs("setpriv")
def test_the_machines_own_python_is_used_only_if_other_users_can_run_it(machine):
    machine.set_own_python('#!/bin/sh\nrealpath "$0"\n')
    assert machine.find() == (LACKING, [platform.machine(), f"the services' users cannot run {machine.own}"])
    machine.folder.chmod(0o755)
    assert machine.find() == (0, [str(machine.own)])


@pytest.mark.parametrize("hidden", ["/home", "/root", "/run/user"])
def test_a_python_in_a_home_is_not_used_since_the_units_hide_homes(machine, hidden):
    machine.set_own_python(f"#!/bin/sh\necho {hidden}/ada/python3.14\n")
    problem = f"{hidden}/ada/python3.14 is in a home folder, which the services cannot read"
    assert machine.find() == (LACKING, [platform.machine(), problem])
    advice = "Correct swoosh_python in inventory.yaml, or remove it, and apply brings a Python."
    assert machine.find(named=machine.own) == (1, [f"{problem}. {advice}"])


def test_a_named_python_comes_before_a_brought_one(machine):
    assert machine.unpack(machine.download(platform.machine())).returncode == 0
    machine.set_own_python(PROGRAM)
    assert machine.find(named=machine.own) == (0, [str(machine.own)])
