"""Commands that need no running node: init, keys, and the summary of node reports in status."""

import asyncio
import json
import shutil
import signal
import socket
import stat
import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from cluster import config
from cluster.chaos.programs import find_free_port
from cluster.cli.operations.health_survey import ClusterHealth, ClusterHealthSurvey, fetch_health_of_endpoints
from cluster.cli.operations.inspect import print_cluster_status
from cluster.cli.operations.serve import check_startup_requirements, replace_store_for_rejoin
from cluster.directory.addresses import PEER_PORT_OFFSET
from cluster.runtime import exits
from cluster.storage.kv import RocksKeyValue
from cluster.storage.store import INITIAL_POSITION, Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh import genesis, principal, signing
from swoosh.client import Key
from swoosh.proposal import CLUSTER
from tests.helpers.node.terminal import swoosh
from tests.helpers.standins.full_disk import full_disk, synced


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("made") / "cluster"
    done = swoosh("init", directory, "--nodes", "3", "--base-port", "9100", "--windows", "tidal:6")
    assert done.exit_code == 0, done.output
    return directory


# --- init -------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_new_cluster_lists_its_nodes_and_their_addresses(made: Path) -> None:
    cluster = json.loads((made / "cluster.json").read_text())
    found = genesis.decode_genesis((made / "genesis.json").read_bytes())
    assert cluster["cluster_id"] == genesis.cluster_id(found)
    assert [node["http"] for node in cluster["nodes"]] == [f"http://127.0.0.1:910{number}" for number in (1, 2, 3)]
    assert [node["peer"] for node in cluster["nodes"]] == [f"127.0.0.1:920{number}" for number in (1, 2, 3)]
    assert found.settings["tidal_schedule"]["period_ms"] == 6_000


def test_a_full_disk_leaves_no_half_of_a_genesis(made: Path, tmp_path: Path) -> None:
    home = shutil.copytree(made / "node-1", tmp_path / "node-1", ignore=shutil.ignore_patterns("store", "witness"))
    with full_disk():
        done = swoosh("init", home, "--genesis", made / "genesis.json", "--node", "node-1")
    assert done.exit_code == 1 and "File too large" in done.stderr
    assert list(tmp_path.iterdir()) == [home]


def test_a_power_cut_loses_no_key_that_a_command_has_made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept = synced(monkeypatch)
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    assert swoosh("keys", "new", tmp_path / "me.pem").exit_code == 0
    assert swoosh("keys", "seal", tmp_path / "me.pem", "--into", tmp_path / "c" / "node-1").exit_code == 0
    assert [path for path in tmp_path.rglob("*") if path.stat().st_ino not in kept] == []


def test_private_files_are_readable_only_by_their_owner(made: Path) -> None:
    private = [*made.rglob("*.pem"), *made.rglob("*.key"), *made.rglob("*.age")]
    assert len(private) == 11 + 2 + 3 + 3 * 2, "people's, authority and offline, an identity a node, two sealed a node"
    assert {stat.S_IMODE(path.stat().st_mode) for path in private} == {0o600}


def test_each_key_is_registered_with_its_roles(made: Path) -> None:
    found = genesis.decode_genesis((made / "genesis.json").read_bytes())
    roles = {each.principal: each.roles for each in found.identities}
    assert roles[Key.load(made / "keys" / "proposer.pem").principal] == ("proposer:*",)
    assert roles[Key.load(made / "keys" / "policy.pem").principal] == ("policy",)
    assert roles[config.load_config(made / "node-2" / "swoosh.toml", {}).load_node_key().principal] == (
        "node",
        "provider:*",
        "elector",
    )
    assert len(roles) == 14


def test_the_development_license_is_a_fact_signed_by_the_provider(made: Path) -> None:
    document = json.loads((made / "license.json").read_text())
    cluster_id = json.loads((made / "cluster.json").read_text())["cluster_id"]
    key = principal.parse_public_key(Key.load(made / "keys" / "provider.pem").principal)
    assert key is not None
    assert signing.is_signature_valid(
        key, signing.build_fact_bytes_to_sign(document, cluster_id), document["signature"]
    )
    assert (document["kind"], document["subject"]) == ("license", cluster_id)


@pytest.mark.slow
def test_each_new_node_has_a_store_with_only_the_genesis(made: Path) -> None:
    hashes = set()
    for node in ("node-1", "node-2", "node-3"):
        settings = config.load_config(made / node / "swoosh.toml", {})
        assert settings.load_genesis().nodes == ("node-1", "node-2", "node-3")
        kv = RocksKeyValue.open(settings.store_path)
        witness = FileSyncMarker.open(settings.witness_path)
        store = Store(kv)
        assert store.position() == INITIAL_POSITION
        cluster = store.project(CLUSTER)
        assert cluster is not None
        hashes.add(cluster.state_hash)
        mark = witness.read()
        assert mark is not None
        assert mark.sequence == 1
        witness.close()
        kv.close()
    assert len(hashes) == 1


def test_git_ignores_keys_made_in_a_checkout(made: Path) -> None:
    subprocess.run(["git", "init", "-q", made.parent], check=True)
    asked = ["git", "-C", str(made.parent), "status", "--porcelain", "--untracked-files=all"]
    assert subprocess.run(asked, check=True, capture_output=True, text=True).stdout == ""


def test_init_overwrites_nothing(made: Path) -> None:
    before = (made / "genesis.json").read_bytes()
    again = swoosh("init", made)
    assert again.exit_code == 1
    assert "not empty" in again.stderr
    assert (made / "genesis.json").read_bytes() == before


@pytest.mark.slow
def test_nodes_on_separate_hosts_get_the_addresses_of_the_others(tmp_path: Path) -> None:
    places = [f"swoosh-{number}:8080" for number in (1, 2, 3)]
    done = swoosh("init", tmp_path / "c", *(word for place in places for word in ("--at", place)))
    assert done.exit_code == 0, done.output
    summary = json.loads((tmp_path / "c" / "cluster.json").read_text())
    assert [node["http"] for node in summary["nodes"]] == [f"http://{place}" for place in places]
    for number in (1, 2, 3):
        found = config.load_config(tmp_path / "c" / f"node-{number}" / "swoosh.toml", {})
        assert (found.http, found.peer) == (("", 8080), ("", 8180)), "on every interface of its own"
        assert found.members == {f"node-{each}": (f"swoosh-{each}", 8180) for each in (1, 2, 3)}


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        (("--at", "a:8080", "--at", "b:8080"), "2 nodes; a cluster has 1, 3, 5"),
        (("--at", "a:8080", "--at", "a:8180", "--at", "b:8080"), "two nodes need the same port"),
        (("--at", "8080"), "expected HOST:PORT"),
        (("--at", "http://a:8080"), "expected HOST:PORT"),
        (("--at", "a:65500"), "a port up to 65435"),
        (("--at", "a:8080", "--base-port", "9000"), "leave out --nodes, --host and --base-port"),
        *((("--nodes", size), "is not one of ") for size in "0246"),
        *((("--windows", text), "expected tidal:SECONDS") for text in ("tidal:0", "tidal:", "tidal:x", "sometimes")),
    ],
)
def test_a_cluster_that_cannot_be_is_not_made(tmp_path: Path, options: tuple[str, ...], complaint: str) -> None:
    done = swoosh("init", tmp_path / "c", *options)
    assert done.exit_code == 2
    assert complaint in " ".join(done.output.split())
    assert not (tmp_path / "c").exists()


@pytest.mark.slow
@pytest.mark.parametrize("offset", [0, PEER_PORT_OFFSET], ids=["http", "peer"])
def test_init_warns_of_a_port_that_is_taken(tmp_path: Path, offset: int) -> None:
    taken = find_free_port() + offset
    with socket.create_server(("127.0.0.1", taken)):
        by_base = swoosh("init", tmp_path / "a", "--nodes", "1", "--base-port", str(taken - offset - 1))
        by_place = swoosh("init", tmp_path / "b", "--at", f"localhost:{taken - offset}")
        elsewhere = swoosh("init", tmp_path / "c", "--at", f"swoosh-1:{taken - offset}")
    free = swoosh("init", tmp_path / "d", "--nodes", "1", "--base-port", str(taken - offset - 1))
    assert f"another program uses 127.0.0.1:{taken}," in by_base.stderr and "--base-port" in by_base.stderr
    assert f"another program uses localhost:{taken}," in by_place.stderr and "--at" in by_place.stderr
    assert [done.exit_code for done in (by_base, by_place, elsewhere, free)] == [0, 0, 0, 0]
    assert "another program" not in elsewhere.stderr + free.stderr


def test_a_group_of_one_cannot_rejoin_itself(tmp_path: Path) -> None:
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    settings = config.load_config(tmp_path / "c" / "node-1" / "swoosh.toml", {})
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        replace_store_for_rejoin(settings, settings.load_genesis(), config.packaged_chart(), confirmed=True)
    assert stop.value.code is exits.ExitCode.MISCONFIGURED
    assert not list((tmp_path / "c" / "node-1").glob("*.damaged-*"))


@pytest.mark.slow
def test_rejoin_waits_for_the_second_file_of_a_renewal(tmp_path):
    assert swoosh("init", tmp_path / "c").exit_code == 0
    own, other = (config.load_config(tmp_path / "c" / node / "swoosh.toml", {}) for node in ("node-1", "node-2"))
    matching = own.load_peer_credentials().certificate
    [file] = (file for file in own.certificates.glob("*.crt") if file.read_bytes() == matching)
    file.write_bytes(other.load_peer_credentials().certificate)
    with pytest.raises(config.Misconfigured, match="does not belong to the key"):
        check_startup_requirements(own, Mock(sleep=AsyncMock()))
    check_startup_requirements(own, Mock(sleep=AsyncMock(side_effect=lambda seconds: file.write_bytes(matching))))


def test_callers_of_whoosh_routes_need_no_token_in_an_insecure_cluster(made: Path, tmp_path: Path) -> None:
    done = swoosh("init", tmp_path / "c", "--nodes", "1", "--insecure-signers")
    assert "INSECURE" in done.output
    held = {
        where: config.load_config(where / "node-1" / "swoosh.toml", {}).whoosh.access
        for where in (made, tmp_path / "c")
    }
    assert held[tmp_path / "c"].anonymous == {"agent", "developer", "service"}
    assert not held[made].anonymous


# --- keys, members ----------------------------------------------------------------------------------------------------


def test_a_key_file_is_private_and_not_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "alice.pem"
    done = swoosh("keys", "new", path, "-o", "json")
    assert done.exit_code == 0
    assert json.loads(done.stdout)["principal"] == Key.load(path).principal
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    secret = path.read_bytes()
    assert swoosh("keys", "new", path).exit_code == 1
    assert path.read_bytes() == secret
    assert json.loads(swoosh("keys", "show", path, "-o", "json").stdout) == json.loads(done.stdout)


# --- verdicts ---------------------------------------------------------------------------------------------------------


def report(node: str, *, leader: str | None = "n1", index: int = 7, state: str = "a", **changes: Any) -> dict[str, Any]:
    consensus = {
        "role": "leader" if node == leader else "follower",
        "leader": leader,
        "term": 2,
        "commit_index": index,
        "last_applied": index,
        "quorum": leader is not None,
        "faults_left": 1,
        "peers": [
            {"id": peer, "reachable": peer != "n3", "match_index": 5, "lag": 2, "last_contact_ms": 9}
            for peer in ("n1", "n2", "n3")
            if peer != node
        ],
    }
    body = {"node": node, "status": "healthy", "consensus": consensus, "version": "1", "missing": []}
    return {**body, "cluster_hash": f"sha256-{state * 64}", "licensed": True, "degraded": False, **changes}


def surveyed(*reports: dict[str, Any], silent: int = 0) -> ClusterHealthSurvey:
    return ClusterHealthSurvey(
        {each["node"]: each for each in reports}, {f"http://{number}": "silent" for number in range(silent)}
    )


def test_status_names_the_missing_nodes_if_there_is_no_majority(capsys: pytest.CaptureFixture[str]) -> None:
    alone = report("n2", leader=None)
    for peer in alone["consensus"]["peers"]:
        peer["reachable"] = False
    print_cluster_status(surveyed(alone))
    said = capsys.readouterr()
    assert "NO MAJORITY: n1, n3 cannot be reached." in (said.out + said.err).replace("\n", " ")


@pytest.mark.parametrize(
    ("found", "verdict"),
    [
        (surveyed(report("n1"), report("n2")), ClusterHealth.HEALTHY),
        (surveyed(report("n1"), report("n2"), silent=1), ClusterHealth.DEGRADED),
        (surveyed(report("n1"), report("n2", status="degraded")), ClusterHealth.DEGRADED),
        (surveyed(report("n1", degraded=True), report("n2")), ClusterHealth.DEGRADED),
        (surveyed(report("n1", licensed=False), report("n2", licensed=None)), ClusterHealth.DEGRADED),
        (surveyed(report("n1", leader=None), report("n2", leader=None)), ClusterHealth.NO_LEADER),
        (surveyed(report("n1"), report("n2", state="b")), ClusterHealth.DIVERGED),
        (surveyed(report("n1"), report("n2", state="b", index=6)), ClusterHealth.HEALTHY),
        (surveyed(silent=3), ClusterHealth.UNREACHABLE),
    ],
)
def test_status_combines_the_reports_of_all_nodes(found: ClusterHealthSurvey, verdict: ClusterHealth) -> None:
    assert found.overall_health is verdict


async def test_status_does_not_wait_for_a_node_that_is_down() -> None:
    async with asyncio.timeout(60):
        found = await fetch_health_of_endpoints([f"http://127.0.0.1:{find_free_port()}"], 3_600)
    assert found.overall_health is ClusterHealth.UNREACHABLE


def test_agreement_counts_equal_states_at_equal_indices() -> None:
    agreement = surveyed(report("n1"), report("n2"), report("n3", index=6)).find_largest_agreeing_group()
    assert str(agreement) == f"2 of 3 at index 7 sha256-{'a' * 64}"
    assert surveyed(report("n1", cluster_hash=None)).find_largest_agreeing_group() is None


@pytest.mark.parametrize(("state", "expected"), [("a", "2 of 2"), ("b", "1 of 3")])
def test_status_counts_only_another_state_at_the_same_index_as_a_disagreement(capsys, state, expected):
    print_cluster_status(
        surveyed(report("n1"), report("n2", cluster_hash=f"sha256-{state * 64}"), report("n3", index=6))
    )
    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith(f"agree: {expected} at index 7") and ("1 more answered" in last) == (state == "a")


def test_status_shows_a_silent_node_as_the_leader_reports_it(capsys: pytest.CaptureFixture[str]) -> None:
    print_cluster_status(surveyed(report("n1"), report("n2"), silent=1))
    out, err = capsys.readouterr()
    lines = out.splitlines()
    assert lines[0].split() == [
        *("NODE", "ROLE", "TERM", "COMMIT", "APPLIED", "LAG", "LAST-CONTACT", "STATE-HASH", "VERSION", "PROBLEM"),
    ]
    assert lines[3].split()[:2] == ["n3", "unreachable"]
    assert lines[-3:] == ["leader: n1", "fault tolerance: 1", f"agree: 2 of 3 at index 7 sha256-{'a' * 64}"]
    assert "\x1b" not in out
    assert "is unavailable" in err


def test_status_claims_nothing_about_a_cluster_that_it_cannot_reach(capsys):
    print_cluster_status(surveyed(silent=3))
    assert capsys.readouterr().out == "leader: unknown, because no member responds\n"


def test_a_worker_that_was_stopped_has_not_failed(made: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def work(*_: object, **__: object) -> None:
        signal.raise_signal(signal.SIGTERM)
        await asyncio.Event().wait()

    monkeypatch.setattr("cluster.cli.projects.worker.run_worker_loop", work)
    done = swoosh("worker", "run", "--key", made / "keys" / "admin.pem", "--project", "atlas")
    assert done.exit_code == 0, done.output


def test_an_unreachable_cluster_gives_its_own_exit_code() -> None:
    done = swoosh("health", "--endpoint", "http://127.0.0.1:1", "--timeout", "0.2")
    assert (done.exit_code, done.stdout) == (4, "unreachable\n")
