"""What surrounds the code: the lock file and the Makefile.

A fresh clone has nothing else to go by, so each of these is checked by looking at the files, without any network.
"""

import re
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path
from urllib.parse import urlsplit

import pytest

ROOT = Path(__file__).resolve().parent.parent


@pytest.mark.slow
def test_the_lock_names_public_sources_only() -> None:
    """A mirror or a local folder in the lock would make it work on one machine and nowhere else."""
    text = (ROOT / "uv.lock").read_text(encoding="utf-8")
    addresses = [urlsplit(url) for url in re.findall(r'"([a-z]+://[^"]*)"', text)]
    assert addresses
    private = [a.geturl() for a in addresses if a.scheme != "https" or a.port or not _is_public(a.hostname or "")]
    assert not private, f"lock again with uv's own default index: {private[:3]}"
    packages = tomllib.loads(text)["package"]
    assert {kind for package in packages for kind in package["source"]} <= {"registry", "editable"}


def _is_public(host: str) -> bool:
    """A name under a public top-level domain: no address, no bare or local name."""
    labels = host.split(".")
    return len(labels) > 1 and labels[-1] in {"com", "io", "net", "org"}


@pytest.mark.slow
def test_every_package_in_the_lock_carries_its_hashes() -> None:
    packages = tomllib.loads((ROOT / "uv.lock").read_text(encoding="utf-8"))["package"]
    files = [file for package in packages for file in [*package.get("wheels", []), package.get("sdist", {"hash": "-"})]]
    assert len(files) > len(packages)
    assert not [file for file in files if "hash" not in file]


def test_the_sdk_declares_the_libraries_that_it_imports_in_the_versions_that_are_tested() -> None:
    def read_lower_bounds(path):
        project = tomllib.loads((ROOT / path).read_text(encoding="utf-8"))["project"]
        return {each.partition(",")[0] for each in project["dependencies"]}

    lines = "".join(file.read_text(encoding="utf-8") for file in (ROOT / "swoosh").rglob("*.py"))
    imported = set(re.findall(r"^ *(?:import (?=\w+[\w.]*$)|from (?=[\w.]+ import))(\w+)", lines, re.MULTILINE))
    providers = packages_distributions()
    libraries = {providers[name][0].lower() for name in imported - sys.stdlib_module_names - {"swoosh"}}
    declared = read_lower_bounds("swoosh/pyproject.toml")
    assert {each.partition(">=")[0] for each in declared} == libraries
    assert declared <= read_lower_bounds("pyproject.toml")


def test_make_explains_every_target() -> None:
    text = (ROOT / "Makefile").read_text(encoding="utf-8")
    targets = set(re.findall(r"^\.PHONY: (\S+)", text, re.MULTILINE))
    explained = set(re.findall(r"^([a-z-]+):.*## \S", text, re.MULTILINE))
    assert targets
    assert targets == explained, "give each target a ## sentence and a .PHONY line; `make help` shows the sentence"


def test_ci_runs_the_targets_that_people_run() -> None:
    """CI uses the same commands as developers, so that every check can be run locally."""
    makefile = (ROOT / "Makefile").read_text(encoding="utf-8")
    called = re.findall(r"^ +'make ([a-z-]+)", (ROOT / ".ci" / "run").read_text(encoding="utf-8"), re.MULTILINE)
    assert {"check", "check-js", "test", "test-system"} <= set(called)
    assert all(f"\n{target}:" in makefile for target in called)


def test_all_files_name_the_same_python() -> None:
    version = (ROOT / ".python-version").read_text(encoding="utf-8").strip()
    expected = {
        "pyproject.toml": f'requires-python = ">={version},',
        "README.md": f"Python {version}",
        "deploy/container/Containerfile": f"FROM python:{version}-",
        "deploy/ansible/find-python.sh": f"examine python{version};",
        "deploy/ansible/download-python.sh": f"cpython-{version}-linux",
        "deploy/ansible/unpack-python.sh": f"realpath bin/python{version}\n",
    }
    assert [name for name, text in expected.items() if text not in (ROOT / name).read_text(encoding="utf-8")] == []


def test_nothing_depends_on_the_file_of_the_package_cluster() -> None:
    """The registry has a distribution named `cluster`, which overwrites that file where both are installed."""
    assert (ROOT / "cluster" / "__init__.py").read_bytes() == b""
