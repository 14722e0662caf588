"""`make` finds or downloads its Python, repairs a .venv that it cannot use, or says in one message what to install.

The real uv runs. The machine's own Python is a script that imitates `venv` and `pip`, which take seconds and need a
network. The download comes from a file, which has a copy of the Python that runs these tests.
"""

import json
import platform
import shlex
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.helpers.common.source_tree import ROOT

pytestmark = pytest.mark.slow

REAL_PYTHON = Path(sys.executable).resolve()
OTHER_PYTHON = """#!/bin/sh
case $3 in
  venv) [ {has_venv} = True ] && mkdir -p tools/bin && ln -s "$0" tools/bin/python ;;
  pip) cp {uv} "${{0%/*}}" ;;
  import\\ sys\\;*) exec {real} -IS -c "import sys; sys.version_info = {version}; $3" ;;
  *) exit 1 ;;
esac
"""


@pytest.fixture(scope="module")
def downloads(tmp_path_factory):
    """The list of uv's downloads, with one Python."""
    folder = tmp_path_factory.mktemp("downloads")
    library = f"lib/python3.{sys.version_info.minor}"
    unneeded = {"test", "site-packages", "__pycache__", "idlelib"}

    def leave_out(member):
        return None if unneeded & {*Path(member.name).parts} or member.name.endswith(".a") else member

    with tarfile.open(folder / "python.tar.gz", "w:gz", compresslevel=0, dereference=True) as archive:
        archive.add(REAL_PYTHON, f"python/bin/python3.{sys.version_info.minor}")
        archive.add(Path(sys.base_prefix, library), f"python/{library}", filter=leave_out)
        for shared in Path(sys.base_prefix, "lib").glob("lib*.so.*"):
            archive.add(shared, f"python/lib/{shared.name}")
    download = {
        **dict(zip(("major", "minor", "patch"), sys.version_info, strict=False)),
        **{"name": "cpython", "os": "linux", "libc": "gnu", "prerelease": "", "variant": None, "sha256": None},
        "arch": {"family": platform.machine(), "variant": None},
        "url": (folder / "python.tar.gz").as_uri(),
    }
    (folder / "list.json").write_text(json.dumps({"cpython": download}))
    yield folder / "list.json"
    shutil.rmtree(folder)


class Machine:
    def __init__(self, folder, downloads):
        self.bin = folder / "my programs"
        self.home = folder / "my home"
        self.source = self.home / "my source"
        self.variables = {"PATH": str(self.bin), "HOME": str(self.home), "UV_PYTHON_DOWNLOADS_JSON_URL": str(downloads)}
        self.bin.mkdir()
        shutil.copytree(ROOT / ".ci", self.source / ".ci")
        shutil.copy(ROOT / ".python-version", self.source)
        for name in ("cat", "cp", "ln", "mkdir", "mktemp", "mv", "rm", "sh"):
            (self.bin / name).symlink_to(shutil.which(name))

    def install_other(self, name, version, *, has_venv=True):
        paths = {"real": shlex.quote(sys.executable), "uv": shlex.quote(str(Path(sys.executable).with_name("uv")))}
        (self.bin / name).write_text(OTHER_PYTHON.format(version=version, has_venv=has_venv, **paths))
        (self.bin / name).chmod(0o755)

    def install_supported(self):
        (self.bin / "python").symlink_to(REAL_PYTHON)

    def run(self, *words, **variables):
        command = ["/bin/sh", *words]
        environment = self.variables | variables
        return subprocess.run(command, cwd=self.source, env=environment, capture_output=True, text=True, check=False)

    def make(self, **variables):
        return self.run(".ci/create-venv", **variables)

    def install_once(self, **variables):
        """Return the Python of the new .venv."""
        first, second = self.make(**variables), self.make(**variables)
        assert first.returncode == 0 and "Installing into .venv" in first.stdout, first.stderr
        assert (second.returncode, second.stdout, second.stderr) == (0, "", "")
        assert (self.source / ".venv/bin/uv").is_file()
        return (self.source / ".venv/bin/python").resolve()

    def choose_for_installation(self, prefix, **variables):
        done = self.run(".ci/with-python", "sh", "-c", 'echo "$UV_PYTHON"', PREFIX=str(prefix), **variables)
        assert done.returncode == 0, done.stderr
        return Path(done.stdout.strip())


@pytest.fixture
def machine(tmp_path, downloads):
    yield Machine(tmp_path, downloads)
    shutil.rmtree(tmp_path)


@pytest.mark.parametrize(("version", "has_venv"), [((3, 10), True), ((3, 13), False)])
def test_an_unfit_python_gets_one_message_until_there_is_a_second(machine, version, has_venv):
    machine.install_supported()
    machine.install_other("python3", version, has_venv=has_venv)
    done = machine.make()
    assert done.returncode == 1 and "sudo apt install python3-venv" in done.stderr and "Traceback" not in done.stderr
    assert not (machine.source / ".venv").exists()
    machine.install_other("python3.11", (3, 11))
    assert machine.install_once() == REAL_PYTHON
    assert not (machine.home / ".local/share/uv/python").exists(), "nothing is downloaded"


def test_a_missing_python_is_downloaded_and_a_failed_download_says_how_to_get_it(machine):
    machine.install_other("python3.15", (3, 15))
    done = machine.make(UV_PYTHON_DOWNLOADS="never")
    assert done.returncode == 1 and "could not download it" in done.stderr and "PYTHON=/path/to/" in done.stderr
    assert machine.install_once().is_relative_to(machine.home / ".local/share/uv/python")
    assert not (machine.home / ".local/bin").exists(), "the user's commands stay as they are"


def test_an_installation_gets_a_python_that_all_its_users_can_read(machine, tmp_path):
    machine.install_other("python3", (3, 13))
    private = machine.choose_for_installation(machine.home / ".local")
    assert private.is_relative_to(machine.home / ".local/lib/swoosh-python")
    (machine.bin / "python").symlink_to(private)
    assert machine.choose_for_installation(machine.home / "other") == private
    assert machine.choose_for_installation(tmp_path / "opt", PYTHON=str(private)) == private
    assert machine.choose_for_installation(tmp_path / "opt").is_relative_to(tmp_path / "opt/lib/swoosh-python")


def test_a_prefix_that_cannot_be_written_is_not_blamed_on_the_download(machine):
    done = machine.run(".ci/with-python", "true", PREFIX=f"{machine.source}/.python-version/opt")
    assert done.returncode == 1 and "Run this with sudo" in done.stderr and "download" not in done.stderr


def test_an_unusable_environment_is_replaced(machine):
    machine.install_other("python3", (3, 13))
    downloaded = machine.install_once()
    (machine.source / ".venv/.origin").unlink()  # as after an interruption
    machine.install_once()
    machine.source = machine.source.rename(machine.source.with_name("moved"))
    machine.install_once()
    assert machine.install_once(PYTHON=str(REAL_PYTHON)) == REAL_PYTHON
    assert machine.make(PYTHON="misspelt").returncode == 1 and machine.make().stdout == "", "the choice stays"
    assert machine.install_once(PYTHON=str(downloaded)) == downloaded
    shutil.rmtree(downloaded.parents[1])
    assert machine.install_once().exists()


def test_a_python_of_another_version_is_refused_by_name(machine):
    machine.install_other("python3", (3, 13))
    (machine.source / ".python-version").write_text("3.99\n")
    done = machine.make(PYTHON=str(REAL_PYTHON))
    assert done.returncode == 1 and "needs Python 3.99" in done.stderr and f"{REAL_PYTHON} is not that" in done.stderr
