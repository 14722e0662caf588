"""swoosh policy, scan and quarantine: their output, exit codes, and the input they refuse without asking a node."""

import json
from pathlib import Path

import pytest

from cluster import config
from tests.helpers.common.secrets import A20, CANARY
from tests.helpers.node.policy_file import POLICY
from tests.helpers.node.terminal import swoosh


@pytest.fixture
def policy(tmp_path: Path) -> Path:
    path = tmp_path / "policy.toml"
    path.write_text(POLICY)
    return path


def test_a_policy_is_shown_with_its_actions(policy: Path) -> None:
    found = json.loads(swoosh("policy", "show", policy, "-o", "json").stdout)
    verdicts = {rule["rule"]: rule["verdict"] for rule in found["rules"]}
    assert verdicts["acme-key"] == "redact" and verdicts["private-key"] == "quarantine"
    assert found["version"] == "2026-11-21" and found["hash"] == config.policy(policy).hash
    assert "version built-in, sha256-" in swoosh("policy", "show").stdout


def test_an_invalid_policy_file_is_refused_with_its_name(policy: Path) -> None:
    policy.write_text(POLICY.replace("[A-Za-z0-9]{8,64}", "(a+)+"))
    done = swoosh("policy", "show", policy)
    assert done.exit_code == 1 and str(policy) in done.stderr and "groups" in done.stderr
    with pytest.raises(config.Misconfigured, match=r"policy\.toml"):
        config.policy(policy)


def test_a_node_reads_the_policy_its_configuration_names(tmp_path: Path, policy: Path) -> None:
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    path = tmp_path / "c" / "node-1" / "swoosh.toml"
    assert config.load_config(path, {}).policy.version == "built-in"
    assert config.load_config(path, {"SWOOSH_POLICY_FILE": str(policy)}).policy.version == "2026-11-21"
    path.write_text(path.read_text() + '\n[policy]\nfile = "../../policy.toml"\n')
    assert config.load_config(path, {}).policy.version == "2026-11-21"
    policy.write_text(POLICY.replace("{8,64}", "+"))
    with pytest.raises(config.Misconfigured, match="acme"):
        config.load_config(path, {})
    policy.unlink()
    with pytest.raises(config.Misconfigured, match=r"policy\.file: .*policy\.toml"):
        config.load_config(path, {})


def test_a_scan_lists_places_and_its_exit_code_shows_the_result(tmp_path: Path, policy: Path) -> None:
    content = tmp_path / "content"
    content.mkdir()
    (content / "fine.py").write_text("print('fine')\n")
    assert swoosh("scan", content).exit_code == 0
    (content / "notes.md").write_text("\nacme_abcdefgh1\n")
    assert swoosh("scan", content, "--policy", policy).exit_code == 0, "redacting is no reason to stop"
    (content / "a.env").write_text(f"# keys\nOPENAI_API_KEY={A20}\nother={CANARY}\n")
    done = swoosh("scan", content, "--policy", policy, "-o", "json")
    found = json.loads(done.stdout)
    assert done.exit_code == 1 and A20 not in done.output
    assert [(each["location"], each["rule"], each["verdict"]) for each in found["findings"]] == [
        ("a.env:2", "api-key", "quarantine"),
        ("a.env:3", "openai-secret", "quarantine"),
        ("notes.md:2", "acme-key", "redact"),
    ]
    assert [each["location"] for each in found["rejection"]["findings"]] == ["a.env:2", "a.env:3"]
    table = swoosh("scan", content)
    assert "a.env:2" in table.stdout and A20 not in table.output
