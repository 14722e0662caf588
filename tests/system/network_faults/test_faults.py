"""No call fails and no write is lost while nodes, links or name servers are silent. `make network-faults` has times."""

import asyncio
import socket

import pytest

from chaos.live.network import OUTSIDE, Namespaces
from chaos.network_faults.faults import FAULTS, ROLLING_RESTART
from chaos.network_faults.scenario import Settings, format_result, measure_fault
from cluster.chaos.result import RunVerdict
from swoosh.client import Policy
from tests.system.network_faults.isolated import run_isolated_or_skip

pytestmark = pytest.mark.timeout(600)
NODE_TIMEOUT_SECONDS = 10


async def run_fault(fault, folder, **settings):
    chosen = Settings(**{"seconds": 1, "pause_seconds": 0.1, **settings})
    result = await run_isolated_or_skip(measure_fault, fault, chosen, folder)
    assert result.ending is RunVerdict.HELD, format_result(result)
    return result


async def connect_through_dropped_link():
    network = Namespaces()
    network.add_machine("node")
    address = (network.hosts["node"], 8101)
    with network.drop_packets("node", OUTSIDE), pytest.raises(TimeoutError):
        await asyncio.to_thread(socket.create_connection, address, 5)  # a failed ARP request is reported after 3 s
    with pytest.raises(ConnectionRefusedError):
        await asyncio.to_thread(socket.create_connection, address, 60)


@pytest.mark.extended
async def test_a_sender_gets_no_error_for_dropped_packets():
    await run_isolated_or_skip(connect_through_dropped_link)


async def test_a_leader_is_elected_after_a_blip_while_the_first_name_server_is_silent(tmp_path):
    await run_fault("silent-name-server", tmp_path)


async def test_a_cut_off_follower_does_not_hold_requests_until_they_time_out(tmp_path):
    patient = Policy(budget=60, attempt=2 * NODE_TIMEOUT_SECONDS)
    result = await run_fault("cut-off-follower", tmp_path, policy=patient, pause_seconds=0.02)
    assert max(result.longest_call_seconds) < 0.9 * NODE_TIMEOUT_SECONDS


@pytest.mark.extended
async def test_a_rolling_restart_does_not_wait_for_dns(tmp_path):
    result = await run_fault(ROLLING_RESTART, tmp_path, pause_seconds=0.3)
    assert max(result.seconds_without_write) < NODE_TIMEOUT_SECONDS


@pytest.mark.extended
async def test_a_follower_on_a_slow_link_is_sent_its_entries_about_once(tmp_path):
    result = await run_fault("slow-follower", tmp_path, pause_seconds=0)
    assert max(result.catch_up_ratios) < 2


@pytest.mark.extended
async def test_nothing_fails_without_dns_for_longer_than_any_cache_lasts(tmp_path):
    await run_fault("no-dns", tmp_path, seconds=70)


@pytest.mark.extended
@pytest.mark.parametrize(
    "fault",
    sorted(FAULTS.keys() - {"silent-name-server", "cut-off-follower", "slow-follower", "no-dns", ROLLING_RESTART}),
)
async def test_callers_behind_a_balancer(fault, tmp_path):
    await run_fault(fault, tmp_path)


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["silent-leader", "cut-off-follower", "moved-node", "name-of-other-cluster"])
async def test_callers_that_are_given_the_nodes(fault, tmp_path):
    await run_fault(fault, tmp_path, is_direct=True)
