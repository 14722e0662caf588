"""Tests that run at the same time never get the same ports."""

import pytest

from cluster.chaos import programs
from cluster.directory.addresses import PEER_PORT_OFFSET


def test_no_two_base_ports_lead_to_the_same_port():
    offsets = [number + offset for number in range(1, 11) for offset in (0, PEER_PORT_OFFSET)]
    ports = [base + offset for base in programs.BASE_PORTS for offset in offsets]
    assert len(set(ports)) == len(ports) and max(ports) <= programs.FIRST_WORKSPACE_PORT


def test_ports_stay_reserved_while_nothing_listens_on_them(monkeypatch):
    monkeypatch.setattr(programs, "BASE_PORTS", [programs.find_free_base_port(3)])
    with pytest.raises(programs.ExpectationFailed, match="no free ports"):
        programs.find_free_base_port(3)


def test_a_long_run_does_not_use_up_the_ports():
    assert all(programs.find_free_base_port(1) for _ in range(len(programs.BASE_PORTS) + 1))
