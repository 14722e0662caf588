"""The package as a user gets it: the wheel, with the newest run-time dependencies that it allows, not the locked ones.

Everything else is tested from the source tree, where a file that is missing in the wheel, or a library that only the
tests declare, would never be noticed.
"""

import filecmp
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from email.message import Message
from email.parser import BytesParser
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram, find_free_base_port
from cluster.http.page import MANUAL_FILES
from tests.docs.pages import read_programs
from tests.helpers.common.gits import Repository
from tests.helpers.common.source_tree import read_manifest
from tests.system.conftest import Start

ROOT = Path(__file__).resolve().parents[2]
UV = Path(sys.executable).parent / "uv"

pytestmark = pytest.mark.timeout(600)


STRAY_CONTENT = b"# not " + b"ours\n"
IMPORT_EVERYTHING = """
import importlib, pkgutil, swoosh
for module in pkgutil.walk_packages(swoosh.__path__, "swoosh."):
    importlib.import_module(module.name)
"""


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A copy of the source without git, in which a user has left files in every folder."""
    folder = tmp_path_factory.mktemp("checkout")
    for name in read_manifest():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    for parent in {(folder / name).parent for name in read_manifest()}:
        (parent / "prod").mkdir()
        for name in ("prod/ca.key", "prod/tokens", ".env", "mine.py", "mine.md", "mine.yaml", "mine.http"):
            (parent / name).write_bytes(STRAY_CONTENT)
    return folder


@pytest.fixture(scope="module")
def built(checkout: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the wheel and the source distribution."""
    folder = tmp_path_factory.mktemp("built")
    subprocess.run([UV, "build", "-q", "--sdist", "--wheel", "-o", folder], cwd=checkout, check=True, timeout=110)
    return folder


@pytest.fixture(scope="module")
def installed(built: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of programs in a new environment with the wheel and its run-time dependencies."""
    environment = tmp_path_factory.mktemp("installed") / "venv"
    [wheel] = built.glob("*.whl")
    run(UV, "venv", "--python", sys.executable, str(environment), cwd=built)
    subprocess.run([UV, "pip", "install", "--quiet", "--python", environment, wheel], cwd=built, check=True)
    return environment / "bin"


def run(program: Path, *arguments: str, cwd: Path) -> str:
    """The output of a program that must succeed. It runs outside the source tree, so that it cannot use files from
    there."""
    done = subprocess.run([program, *arguments], cwd=cwd, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


# --- what is published ------------------------------------------------------------------------------------------------


def metadata(built: Path) -> Message:
    [wheel] = built.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        [name] = [name for name in archive.namelist() if name.endswith(".dist-info/METADATA")]
        return BytesParser().parsebytes(archive.read(name))


def test_no_distribution_has_a_file_that_only_lies_in_the_checkout(built):
    [wheel], [source] = built.glob("*.whl"), built.glob("*.tar.gz")
    with zipfile.ZipFile(wheel) as archive:
        assert not [name for name in archive.namelist() if archive.read(name) == STRAY_CONTENT]
    with tarfile.open(source) as archive:
        assert {name.partition("/")[2] for name in archive.getnames()} == {*read_manifest(), "PKG-INFO"}


def is_sent_to_the_builder(name, rules):
    """In a .dockerignore, the last rule counts that matches the file or one of its folders."""
    parts = name.split("/")
    for rule in reversed(rules):
        pattern = rule.removeprefix("!").removeprefix("**/").split("/")
        for rest in [parts[at:] for at in range(len(parts))] if "**/" in rule else [parts]:
            if len(rest) >= len(pattern) and all(map(fnmatchcase, rest, pattern, strict=False)):
                return rule.startswith("!")
    return True


def copy_as_an_image_build_does(checkout, folder):
    """Follow the COPY lines of the Containerfile. Return its text."""
    recipe = (ROOT / "deploy" / "container" / "Containerfile").read_text()
    rules = re.findall(r"^[^#\n].*", (ROOT / ".dockerignore").read_text(), re.MULTILINE)
    for names, target in re.findall(r"^COPY (?!--from)(.+) /?(\S+)$", recipe, re.MULTILINE):
        for source in (checkout / name for name in names.split()):
            for file in filter(Path.is_file, [source, *source.rglob("*")]):
                if is_sent_to_the_builder(file.relative_to(checkout).as_posix(), rules):
                    copy = folder / target / (file.name if file == source else file.relative_to(source))
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(file, copy)
    return recipe


def test_the_image_installs_the_same_wheel(checkout, built, tmp_path):
    copy_as_an_image_build_does(checkout, tmp_path)
    assert not list(tmp_path.rglob("ca.key"))
    run(UV, "build", "--quiet", "--wheel", cwd=tmp_path)
    [wheel] = built.glob("*.whl")
    assert filecmp.cmp(wheel, tmp_path / "dist" / wheel.name, shallow=False)


def test_both_distributions_carry_the_license(built: Path) -> None:
    text = (ROOT / "LICENSE").read_bytes()
    [wheel], [source] = built.glob("*.whl"), built.glob("*.tar.gz")
    with zipfile.ZipFile(wheel) as archive:
        [name] = [name for name in archive.namelist() if name.endswith("/LICENSE")]
        assert archive.read(name) == text
    with tarfile.open(source) as unpacked:
        member = unpacked.extractfile(f"{source.name.removesuffix('.tar.gz')}/LICENSE")
        assert member is not None and member.read() == text
    assert metadata(built)["License-Expression"] == "MIT"


def test_the_wheel_carries_the_page_the_docs_and_the_sample(built: Path) -> None:
    [wheel] = built.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        carried = {"static/index.html", "manual/llms.txt", "manual/docs/clients.md", "manual/docs/reference/facts.md"}
        carried |= {f"manual{path}" for path in MANUAL_FILES}
        assert {f"cluster/http/{name}" for name in carried} <= set(archive.namelist())
        assert "cluster/standins/sample/project.toml" in archive.namelist()


def test_the_long_description_has_no_link_into_the_repository(built: Path) -> None:
    """Such links do not work on the page of a package index."""
    text = str(metadata(built).get_payload())
    assert text.strip().startswith("# SWOOSH")
    relative = [target for target in re.findall(r"\]\(([^)]+)\)", text) if not re.match(r"[a-z]+:|#", target)]
    assert not relative
    assert "docs/" in text, "the description still names the files"


# --- what is installed ------------------------------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("name", ["kaching", "backbeat", "agent"])
def test_a_simulator_starts(installed: Path, tmp_path: Path, name: str) -> None:
    _, _, options = run(installed / "swoosh", "simulate", name, "--help", cwd=tmp_path).partition("Options:")
    assert options


@pytest.mark.parametrize("options", ["kubernetes", "compose", "swarm --image swoosh --at a", "systemd --at a"])
def test_a_platform_needs_no_clone(installed: Path, tmp_path: Path, options: str) -> None:
    run(installed / "swoosh", "init", "c", "--for", *options.split(), cwd=tmp_path)
    for script in ("apply", "generated/apply.sh", "generated/revision.sh"):
        run(Path("sh"), "-n", script, cwd=tmp_path / "c")


def test_a_single_node_serves(installed: Path, start: Start, tmp_path: Path) -> None:
    swoosh = installed / "swoosh"
    port = find_free_base_port(1)
    assert re.fullmatch(r"swoosh, version \d+\.\d+\.\d+\n", run(swoosh, "--version", cwd=tmp_path))
    run(swoosh, "init", "one", "--nodes", "1", "--base-port", str(port), cwd=tmp_path)
    node = start(
        BackgroundProgram(tmp_path / "log", swoosh, "serve", "--config", "one/node-1/swoosh.toml", cwd=tmp_path)
    )
    node.wait_for_log_pattern('"event": "serving"')
    assert node.signal_and_wait() == 0


@pytest.mark.extended
def test_the_sample_finishes_whatever_python3_is(installed: Path, start: Start, tmp_path: Path) -> None:
    (tmp_path / "python3").symlink_to(shutil.which("false"))
    variables = {f"XDG_{name}_HOME": str(tmp_path / name.lower()) for name in ("CONFIG", "STATE", "CACHE")}
    variables["PATH"] = f"{tmp_path}:{os.environ['PATH']}"
    command = (installed / "swoosh", "dev", "--sample", "--port", find_free_base_port(3) + 1)
    sample = start(BackgroundProgram(tmp_path / "log", *command, cwd=tmp_path, variables=variables))
    sample.wait_for_log_pattern("The sample is finished: 6 tasks merged", 500)
    sample.wait_for_log_pattern("(?s)3 of 4 criteria met.*4 of 4 criteria met")
    assert sample.interrupt() == 0 and "Traceback" not in sample.read_log()


def test_the_reducer_works_as_a_library_with_an_own_guard(installed: Path, tmp_path: Path) -> None:
    [(program, shown)] = read_programs(ROOT / "docs/reference/reducer.md")
    assert run(installed / "python", "-c", program, cwd=tmp_path) == shown


def list_packages(environment):
    listed = run(UV, "pip", "list", "--format", "json", "--python", environment, cwd=environment)
    return {each["name"] for each in json.loads(listed)}


@pytest.fixture(scope="module")
def repository_url(checkout, tmp_path_factory):
    clone = Repository(tmp_path_factory.mktemp("remote") / "swoosh")
    shutil.copytree(checkout, clone.path, dirs_exist_ok=True)
    clone.commit({})
    return f"git+{clone.path.as_uri()}"


def test_the_sdk_alone_runs_on_the_latest_python(repository_url, installed, start, tmp_path):
    environment = tmp_path / "program"
    python = environment / "bin" / "python"
    run(UV, "venv", "--python", "3.15", environment, cwd=tmp_path)
    run(UV, "pip", "install", "--python", environment, f"{repository_url}#subdirectory=swoosh", cwd=tmp_path)
    packages = list_packages(environment)
    assert "swoosh-sdk" in packages and packages.isdisjoint({"swoosh", "rocksdict", "pysyncobj", "click", "rich"})
    run(python, "-c", IMPORT_EVERYTHING, cwd=tmp_path)
    [(program, shown)] = read_programs(ROOT / "docs/reference/reducer.md")
    assert run(python, "-c", program, cwd=tmp_path) == shown

    port = find_free_base_port(1)
    run(installed / "swoosh", "init", "my-cluster", "--nodes", "1", "--base-port", str(port), cwd=tmp_path)
    serve = (installed / "swoosh", "serve", "--config", "my-cluster/node-1/swoosh.toml")
    start(BackgroundProgram(tmp_path / "log", *serve, cwd=tmp_path)).wait_for_log_pattern('"event": "serving"')
    program, shown = read_programs(ROOT / "docs/clients.md")[0]
    assert run(python, "-c", re.sub(r":810\d", f":{port + 1}", program), cwd=tmp_path) == shown


def test_the_sdk_has_the_files_of_the_full_package(checkout, built, tmp_path):
    run(UV, "build", "--quiet", "--wheel", "--out-dir", tmp_path, checkout / "swoosh", cwd=tmp_path)
    [full_wheel], [sdk_wheel] = built.glob("*.whl"), tmp_path.glob("*.whl")
    with zipfile.ZipFile(full_wheel) as full, zipfile.ZipFile(sdk_wheel) as sdk:
        shared = {name for name in full.namelist() if name.startswith("swoosh/")} - {"swoosh/entry_point.py"}
        assert {name for name in sdk.namelist() if ".dist-info/" not in name} == {*shared, "swoosh/LICENSE"}
        assert [name for name in shared if sdk.read(name) != full.read(name)] == []
    assert metadata(tmp_path)["Version"] == metadata(built)["Version"]


def test_mcp_needs_no_extra(installed: Path, tmp_path: Path) -> None:
    run(installed / "python", "-c", "import cluster.agents.mcp.server, cluster.agents.mcp.http", cwd=tmp_path)


def test_swoosh_starts_when_another_distribution_owns_the_package_file(
    installed: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The registry has a distribution named `cluster`. Installed beside SWOOSH, it overwrites `cluster/__init__.py`."""
    [package] = installed.parent.glob("lib/python*/site-packages/cluster")
    shutil.copytree(package, tmp_path / "cluster")
    (tmp_path / "cluster" / "__init__.py").write_text('__version__ = "1.4.1"\n')
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    assert run(installed / "python", "-c", "import cluster; print(cluster.__version__)", cwd=tmp_path) == "1.4.1\n"
    run(installed / "swoosh", "init", "one", "--nodes", "1", cwd=tmp_path)
    assert (tmp_path / "one" / "genesis.json").exists()


def test_the_package_contains_the_charts_and_needs_no_development_tools(installed: Path, tmp_path: Path) -> None:
    script = """
from importlib.resources import files
from importlib.util import find_spec
print(*sorted(file.name for file in files('swoosh').joinpath('charts').iterdir()))
print([name for name in ('pytest', 'hypothesis', 'mypy', 'chaos') if find_spec(name)])
print(files('swoosh').joinpath('statechart.yaml').read_text())
"""
    released = " ".join(sorted(path.name for path in (ROOT / "swoosh" / "charts").iterdir()))
    chart = (ROOT / "statechart.yaml").read_text()
    assert released and run(installed / "python", "-c", script, cwd=tmp_path) == f"{released}\n[]\n{chart}\n"


@pytest.mark.extended
def test_the_dockerfile_copies_everything_its_command_needs(checkout: Path, tmp_path: Path) -> None:
    """Runs the build stage without a container: copies the files of its COPY lines, and runs the install command."""
    source = tmp_path / "source"
    environment = tmp_path / "opt"
    recipe = copy_as_an_image_build_does(checkout, source)
    [words] = re.findall(r"^RUN uv (.+)$", recipe, re.MULTILINE)
    subprocess.run(
        [UV, *words.split(), "--quiet", "--python", sys.executable],
        cwd=source,
        env=os.environ | {"UV_PROJECT_ENVIRONMENT": str(environment)},
        check=True,
        timeout=110,
    )
    run(environment / "bin" / "swoosh", "init", str(tmp_path / "cluster"), cwd=tmp_path)
    assert (tmp_path / "cluster" / "genesis.json").exists()
