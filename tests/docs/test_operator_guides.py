"""The commands and files in the operators' guides work, as far as they need no running cluster."""

import re
import shlex
import subprocess
import tomllib
from pathlib import Path

import msgspec
import pytest
import yaml

from cluster import config
from cluster.chaos.command_faults import read_fault_commands
from cluster.chaos.plan import FaultKind, read_chaos_plan
from cluster.config.file import HttpSection
from cluster.directory.opening import open_platform_directory
from tests.docs.pages import DOCS, blocks
from tests.docs.sections import read_section, read_section_blocks
from tests.helpers.common.source_tree import ROOT
from tests.helpers.needs import needs
from tests.helpers.node.terminal import swoosh


def run_section(page, title):
    """Run each line of the section's commands. `swoosh` runs in this process, which is faster."""
    for line in "".join(read_section_blocks(page, title)).splitlines():
        if line.startswith("swoosh "):
            result = swoosh(*shlex.split(line)[1:])
            assert result.exit_code == 0, result.output
        else:
            subprocess.run(["sh", "-ec", line], check=True)


@needs("openssl")
def test_a_cluster_is_made_and_gets_a_sealed_token(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    init = read_section_blocks("deploy.md", "Make a cluster")[0].splitlines()[0]
    assert init in (ROOT / "README.md").read_text()
    assert "my-cluster/apply\n  swoosh bootstrap my-cluster" in swoosh(*init.split()[1:]).output
    run_section("security.md", "Seal a secret")
    decryptor = open_platform_directory(Path("my-cluster")).get_decryptor("node-2")
    assert decryptor.decrypt_file(Path("my-cluster/config/tokens.age")) == Path("tokens").read_bytes()


@pytest.mark.parametrize("page", ["operations.md", "security.md"])
def test_the_examples_of_the_http_table_are_valid(page):
    tables = [table for text in blocks(page, "toml") if (table := tomllib.loads(text).get("http"))]
    assert tables
    for table in tables:
        assert list(msgspec.convert({"listen": ":8080", **table}, HttpSection).faults()) == []


def test_the_rollout_plan_is_the_one_in_deploy():
    [plan] = blocks("whoosh.md", "yaml")
    assert yaml.safe_load(plan) == yaml.safe_load((ROOT / "deploy" / "rollout.yaml").read_text())


def test_swoosh_chaos_reads_the_examples_of_its_guide(tmp_path):
    [commands] = blocks("chaos.md", "toml")
    balanced, long = blocks("chaos.md", "yaml")
    for name, text in {"example.toml": commands, "example.yaml": long, "balanced.yaml": balanced}.items():
        (tmp_path / name).write_text(text)
    assert read_chaos_plan(tmp_path / "balanced.yaml").available_within
    assert set(read_fault_commands(tmp_path / "example.toml")) == {FaultKind.STOP}
    assert read_chaos_plan(tmp_path / "example.yaml").fault_kinds == {FaultKind.STOP, FaultKind.KILL}


def test_troubleshooting_lists_every_alert():
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "deploy" / "prometheus" / "alerts.yml").read_text())
    assert set(re.findall(r"`(Swoosh\w+)`", read_section("troubleshooting.md", "Troubleshooting"))) == set(alerts)


def test_the_newest_statechart_has_its_upgrade_notes():
    versions = re.findall(r"^## To .*: statechart (\d+)$", (DOCS / "upgrades.md").read_text(), re.MULTILINE)
    assert versions[0] == str(config.packaged_chart().version)
