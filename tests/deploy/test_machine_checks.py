"""Runs the scripts that check an installation and a node's disk on a machine."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from cluster.directory.platforms.platform import find_deploy_path
from tests.helpers.needs import needs

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]


def run_release_script(*words):
    command = [sys.executable, find_deploy_path("ansible/release.py"), *words]
    return subprocess.run(command, env=os.environ | {"PIP_NO_INDEX": "1"}, capture_output=True, text=True, check=False)


def make_release_source(tmp_path):
    """Return the path of a release whose command fails while the file `broken` exists."""
    release = tmp_path / "0123"
    (source := tmp_path / "0123.source").mkdir()
    (source / "constraints.txt").touch()
    with zipfile.ZipFile(source / "swoosh-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("library.py", f"import os\ndef main(): assert not os.path.exists({str(tmp_path / 'broken')!r})")
        wheel.writestr("swoosh-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: swoosh\nVersion: 1\n")
        wheel.writestr("swoosh-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr("swoosh-1.dist-info/entry_points.txt", "[console_scripts]\nswoosh = library:main\n")
        wheel.writestr("swoosh-1.dist-info/RECORD", "")
    return release


def test_an_installation_counts_only_if_it_is_as_built_and_a_new_one_leaves_it_alone(tmp_path):
    def run(verb):
        done = run_release_script(verb, release)
        assert done.returncode == 0, done.stderr
        return done.stdout

    release = make_release_source(tmp_path)
    assert run("check") == "this release is not installed"
    (in_use := tmp_path / "0123-old").mkdir()
    (in_use / "contents").touch()
    release.symlink_to(in_use.name)
    run("build")
    assert run("check") == "" and release.resolve() != in_use and (in_use / "contents").exists()

    (tmp_path / "broken").touch()
    assert run("check").startswith("it does not start")
    (tmp_path / "broken").unlink()
    (library,) = release.resolve().glob("lib/*/site-packages/library.py")
    library.write_text("def main(): pass")
    assert run("check") == f"{library} has changed"

    contents = release / "contents"
    contents.write_text(f"/usr/bin/python3.0 3.0\n{contents.read_text().partition(chr(10))[2]}")
    assert run("check").startswith("it was not built with")


@pytest.mark.needs_root
def test_an_installation_is_used_only_if_the_services_user_can_run_it():
    with TemporaryDirectory() as name:  # only root can enter it
        release = make_release_source(Path(name))
        refused = run_release_script("build", release, "nobody")
        assert refused.returncode == 1
        assert "the user nobody cannot run it" in refused.stderr
        assert os.listdir(name) == ["0123.source"]

        os.chmod(name, 0o755)
        assert run_release_script("build", release, "nobody").returncode == 0
        assert run_release_script("check", release, "nobody").stdout == ""
        os.chmod(name, 0o700)
        assert run_release_script("check", release, "nobody").stdout.startswith("the user nobody cannot run it")


@pytest.mark.needs_root
@needs("unshare", "findmnt")
def test_a_node_needs_a_disk_at_its_folder_once_there_was_one(tmp_path):
    (folder := tmp_path / "data").mkdir()

    def start(*, has_disk):
        mount = 'mount -t tmpfs disk "$1"' if has_disk else ":"
        words = [find_deploy_path("apply/require-disk.sh"), folder, tmp_path / "records"]
        command = ["unshare", "--mount", "sh", "-c", f'{mount} && sh "$0" "$1" "$1" "$2"', *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert bool(done.stderr) == bool(done.returncode)
        return done.stderr

    assert start(has_disk=False) == start(has_disk=False) == ""
    assert start(has_disk=True) == ""
    for _ in range(2):
        assert f"the disk of {folder} is not mounted" in start(has_disk=False)
    assert start(has_disk=True) == ""
    (folder / "use-this-disk").touch()
    assert start(has_disk=False) == start(has_disk=False) == "" and not list(folder.iterdir())


@pytest.mark.needs_root
def test_a_node_gets_its_folder_only_if_that_is_empty_and_belongs_to_root(tmp_path):
    for name in ("new/lost+found", "used/files", "foreign", "target"):
        (tmp_path / name).mkdir(parents=True)
    os.chown(tmp_path / "foreign", 1, 1)
    (tmp_path / "link").symlink_to("target")
    for name in ("new", "used", "foreign", "link"):
        subprocess.run(["sh", find_deploy_path("apply/claim-folder.sh"), f"{tmp_path / name}/", "nobody"], check=True)
    assert [path.name for path in tmp_path.rglob("*") if path.owner() == "nobody"] == ["new"]
