"""A calm run on virtual time names a node that holds more and more."""

from typing import Any

import pytest

from chaos.simulation import memory_growth
from cluster.chaos.result import RunVerdict
from cluster.raft.driver import Raft

HOURS = 0.02


@pytest.mark.extended
def test_nodes_hold_no_more_as_time_passes(capsys: pytest.CaptureFixture[str]) -> None:
    assert memory_growth.check_memory_growth(HOURS) is RunVerdict.HELD
    assert capsys.readouterr().out.count(" KiB\n") == memory_growth.MEASUREMENTS


@pytest.mark.extended
def test_a_node_that_keeps_something_of_each_message_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    on_message = Raft.on_message

    def keep(raft: Raft, peer: str, message: Any) -> None:
        if raft.me == "n1":
            vars(raft).setdefault("kept", []).append(bytearray(4_096))
        on_message(raft, peer, message)

    monkeypatch.setattr(Raft, "on_message", keep)
    assert memory_growth.check_memory_growth(HOURS) is RunVerdict.VIOLATED
    [line] = [line for line in capsys.readouterr().out.splitlines() if "grew" in line]
    assert line.startswith("n1 grew by ") and "most in: bytearray" in line
