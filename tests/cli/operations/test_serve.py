"""What `swoosh serve` says, in one line, when it cannot start."""

import asyncio
import re
import socket
from pathlib import Path
from typing import Any

import pytest

from cluster import config
from cluster.cli import main
from cluster.cli.operations import serve
from cluster.http import ports
from cluster.integrity import verify
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage import charts
from swoosh.chart import load_chart
from tests.helpers.node.terminal import swoosh


@pytest.fixture
def home(tmp_path: Path) -> Path:
    assert swoosh("init", tmp_path / "c", "--nodes", "1").exit_code == 0
    return tmp_path / "c" / "node-1"


@pytest.fixture
def member(tmp_path: Path) -> Path:
    """A node of a cluster of three."""
    assert swoosh("init", tmp_path / "c").exit_code == 0
    return tmp_path / "c" / "node-2"


def refusal(*arguments: str) -> exits.FatalExit:
    """How the process would end."""
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        main(["serve", *arguments], standalone_mode=False)
    return stop.value


def test_a_misspelt_statechart_is_named_in_one_line(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(charts, "load_chart", lambda text: load_chart(text.replace("guards:", "gaurds:", 1)))
    stop = refusal("--config", str(home / "swoosh.toml"))
    assert stop.code is ExitCode.MISCONFIGURED
    assert "gaurds" in stop.reason and "\n" not in stop.reason


def test_a_missing_certificate_authority_is_named(home: Path) -> None:
    (home / "ca.crt").unlink()
    with pytest.raises(config.Misconfigured, match=r"peer\.certificates: .*ca\.crt"):
        config.load_config(home / "swoosh.toml", {}).load_peer_credentials()


@pytest.mark.parametrize("missing", ["age.key", "ca.crt", "node.pem.age"])
def test_a_node_that_cannot_start_keeps_its_store(member: Path, missing: str) -> None:
    (member / missing).unlink()
    before = sorted(member.iterdir())
    stop = refusal("--config", str(member / "swoosh.toml"), "--rejoin", "--yes")
    assert stop.code is ExitCode.MISCONFIGURED and missing in stop.reason
    assert sorted(member.iterdir()) == before


def test_a_single_node_is_sent_to_the_restore(home: Path) -> None:
    stop = refusal("--config", str(home / "swoosh.toml"), "--rejoin")
    assert stop.code is ExitCode.MISCONFIGURED and stop.facts == {"next": "docs/recovery.md#a-majority-is-lost"}


def test_a_store_that_cannot_be_read_for_another_reason_than_damage_is_replaced_only_with_consent(
    member: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: Any) -> Any:
        exits.exit_fatally(ExitCode.DISK, "store read failed")

    monkeypatch.setattr(verify, "verify_store", fail)
    before = sorted(member.iterdir())
    done = swoosh("serve", "--config", member / "swoosh.toml", "--rejoin")
    assert done.exit_code == 1 and "was not read to its end: store read failed" in done.stderr
    assert sorted(member.iterdir()) == before


def test_a_missing_data_directory_gets_no_new_store(member: Path) -> None:
    config = member / "swoosh.toml"
    config.write_text('data = "disk/data"\n' + re.sub("(?m)^data = .*", "", config.read_text()))
    for options in ((), ("--rejoin", "--yes")):
        stop = refusal("--config", str(config), *options)
        assert stop.code is ExitCode.MISCONFIGURED and str(member / "disk/data") in stop.reason
        assert "is its disk mounted" in stop.reason
    assert not (member / "disk").exists()


def test_a_node_that_keeps_no_history_removes_what_it_has(home: Path) -> None:
    file = home / "swoosh.toml"
    held = serve._open_history_or_delete_if_disabled(config.load_config(file))
    assert held is not None and held.list_parts()
    file.write_text(file.read_text() + "\n[history]\nkeep_mib = 0\n")
    assert (
        serve._open_history_or_delete_if_disabled(config.load_config(file)) is None and not (home / "history").exists()
    )


async def test_a_host_name_that_is_not_resolved_yet_lets_the_unit_try_again(monkeypatch: pytest.MonkeyPatch) -> None:
    def look_up(*_: Any, **__: Any) -> Any:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        await ports._bind_or_exit(_listen("node-1.example"), ("node-1.example", 8101))
    assert stop.value.code is ExitCode.UNAVAILABLE
    assert stop.value.reason == "cannot listen on node-1.example:8101: Temporary failure in name resolution"


async def _listen(host: str) -> None:
    await asyncio.start_server(lambda reader, writer: None, host, 0)


def test_a_single_node_without_its_witness_or_store_gets_advice_that_fits(home: Path) -> None:
    option = ("--config", str(home / "swoosh.toml"))
    (home / "witness").unlink()
    assert f"Damage: {home / 'witness'} is missing" in swoosh("salvage", *option).stdout
    (home / "store").rename(home / "lost")
    assert "swoosh salvage" in refusal(*option).reason
