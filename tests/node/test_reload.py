"""A running node takes up renewed tokens and a renewed policy."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from chaos.workload.solo import key_of
from cluster import config
from cluster.config import Misconfigured, NodeConfig
from cluster.config.editing import set_toml_keys
from cluster.config.node import build_reloaded_config
from cluster.config.reader import read_config_file
from cluster.node import reload
from cluster.providers.issue_settings import IssueSettings
from cluster.runtime.clock import ManualClock
from cluster.runtime.file_watch import FileWatch
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import SecretString
from swoosh.principal import NODE_ROLES
from tests.helpers.node.policy_file import POLICY
from tests.helpers.node.terminal import swoosh
from tests.helpers.raft.group import Group, accepted


def test_a_changed_file_is_taken_up_and_a_wrong_one_is_not(tmp_path: Path) -> None:
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    home = tmp_path / "c" / "node-1"
    taken = list[NodeConfig]()

    def reconfigure(found: NodeConfig) -> bool:
        if differs := found != (held, *taken)[-1]:
            taken.append(found)
        return differs

    held = config.load_config(home / "swoosh.toml")
    watch = reload.create_config_file_watch(
        home / "swoosh.toml", lambda: (held, *taken)[-1], reconfigure, ManualClock()
    )
    watch.reload_if_changed()
    assert taken == [] and watch.reload_problem is None
    text = (home / "swoosh.toml").read_text()
    (home / "swoosh.toml").write_text(text + '\n[policy]\nfile = "../policies/ours"\n')
    watch.reload_if_changed()
    assert taken == [], "the file that it names is missing"
    assert re.search("corrected before the next start: .*policies/ours: No such file", watch.reload_problem or "")
    (tmp_path / "c" / "policies").mkdir()
    (tmp_path / "c" / "policies" / "ours").write_text(POLICY)
    watch.reload_if_changed()
    assert [found.policy.version for found in taken] == ["2026-11-21"] and watch.reload_problem is None
    written = read_config_file(home / "swoosh.toml", None)
    assert build_reloaded_config(taken[0], written, home) == taken[0], "or each start reloads"
    (tmp_path / "c" / "policies" / "ours").write_text(POLICY.replace("2026-11-21", "2026-11-22"))
    watch.reload_if_changed()
    assert taken[-1].policy.version == "2026-11-22", "whatever its name, and wherever it is"


@pytest.mark.slow
def test_a_node_reports_a_changed_configuration_that_would_end_its_next_start(tmp_path: Path) -> None:
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    file = tmp_path / "c" / "node-1" / "swoosh.toml"
    text = file.read_text()
    held = config.load_config(file)
    with Group(1, nodes=1) as group:
        host = group.leading()
        node = host.node

        async def follow() -> None:
            node.reload_files_on_change(
                reload.create_config_file_watch(file, lambda: held, lambda found: found != held, node.clock)
            )

        following = group.call(host, follow())
        group.run_until(following.done)
        file.write_text("htpp = 1")
        group.run_until(lambda: "its changed configuration was not loaded" in (node.health.reason or ""))
        assert "htpp" in (node.health.reason or "")
        file.write_text(text)
        group.run_until(lambda: node.health.reason is None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "values", "keys"),
    [
        ("raft", {"heartbeat_ms": 51}, ["raft.heartbeat_ms"]),
        ("members", {"node-1": "127.0.0.2:8201"}, ["members"]),
        ("members", {"node-2": "127.0.0.1:8202"}, []),
        ("", {"project_cache_mib": 99}, []),
    ],
)
def test_the_log_names_the_changed_keys_that_need_a_restart(tmp_path, table, values, keys):
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    file = tmp_path / "c" / "node-1" / "swoosh.toml"
    running = config.load_config(file)
    reported = list[list[str]]()
    watch = reload.create_config_file_watch(file, lambda: running, lambda _: False, ManualClock(), reported.append)
    file.write_text(set_toml_keys(file.read_text() + "[raft]\n", table, values))
    with capture_logs() as logged:
        watch.reload_if_changed()
        watch.reload_if_changed()
    assert watch.reload_problem is None
    assert reported == [keys]
    assert [each["notice"] for each in logged] == [f"restart this node to apply the change of {key}" for key in keys]


def test_a_directory_that_is_away_for_a_moment_changes_nothing(tmp_path: Path) -> None:
    home = tmp_path / "node"
    taken = list[int]()
    home.mkdir()
    (home / "a").write_text("1")
    watch = FileWatch(lambda: tuple(home.iterdir()), lambda: taken.append(1), ManualClock(), what="files")
    watch.reload_if_changed()
    assert taken == [1], "they may have changed before they were watched"
    home.rename(tmp_path / "away")
    watch.reload_if_changed()
    (tmp_path / "away").rename(home)
    watch.reload_if_changed()
    assert taken == [1]


def test_a_node_checks_requests_with_what_it_took_up(tmp_path: Path) -> None:
    (tmp_path / "policy.toml").write_text(POLICY)
    with Group(1, nodes=1) as group:
        host = group.leading()
        node = host.node

        async def reconfigure(found: NodeConfig) -> bool:
            return node.apply_reloaded_config(found)

        document = {"brief": "acme_12345678"}
        assert not node.secret_check.scanner.scan(document)
        renewed = replace(
            node.config,
            policy=config.policy(tmp_path / "policy.toml"),
            read_tokens=(SecretString("new"),),
            issues=IssueSettings(github_secret=SecretString("new")),
        )
        taken = [group.call(host, reconfigure(renewed)) for _ in range(2)]
        group.run_until(lambda: all(each.done() for each in taken))
        assert [each.result() for each in taken] == [True, False]
        assert [finding.rule for finding in node.secret_check.scanner.scan(document)] == ["acme-key"]
        assert (node.config.read_tokens, node.config.issues.github_secret) == (("new",), "new")


def test_a_node_signs_only_with_a_key_that_the_cluster_knows() -> None:
    with Group(1, nodes=1) as group:
        node = group.leading().node
        before = node.signer.principal
        with pytest.raises(Misconfigured, match="has no role node yet: swoosh identity add") as refused:
            node.set_signing_key(NodeKey.from_private_key(key_of("stranger")))
        advised = re.findall(r"--role '?([\w:*]+)", str(refused.value))
        assert tuple(advised) == NODE_ROLES, "as `swoosh init` gives them"
        assert node.signer.principal == before


def test_a_node_whose_key_was_revoked_asks_for_a_new_one() -> None:
    with Group(1, nodes=1) as group:
        host = group.leading()
        group.run_until(lambda: host.node.health.unready_reason is None)
        assert host.node.health.reason is None
        revoked = {"principal": host.node.signer.principal}
        accepted(group.propose(host.name, group.command(host.name, "IDENTITY_REVOKED", revoked)))
        assert "its signing key was revoked: make one with `swoosh keys new" in (host.node.health.reason or "")
        assert host.node.signer.principal not in (host.node.health.reason or ""), "the cluster never takes it again"
