"""Seeded chaos: bursts, slow and broken links, hand-overs, power cuts at any write or send, of one node or all, and
disks lost one after the other.

At the end, every acknowledged proposal must be in every node's state at the same index, and no refused proposal may be
in any. The same seed repeats a run exactly, message by message.
"""

from functools import partial

import pytest

from cluster.raft.driver import CommitResult
from cluster.raft.journal import decode_journal_meta
from cluster.storage.kv import ColumnFamily
from tests.helpers.raft.raft_group import REJOINED, Cluster, OurHost


def revive(host: OurHost) -> None:
    if not host.alive:
        host.start()


def burst(group: Cluster, leader: OurHost, first: int) -> int:
    """Propose up to sixty at uneven intervals; the number of the next one."""
    number = first
    for _ in range(group.random.randrange(1, 60)):
        if leader.alive:
            leader.propose(b"p%06d" % number + b"x" * 400)
            number += 1
            if group.random.random() < 0.3:
                group.run(group.random.random() * 0.004)
    return number


def misfortune(group: Cluster, leader: OurHost | None) -> None:
    """Cause one random fault, or none."""
    random = group.random
    hosts = list(group.hosts.values())
    a, b = random.sample(group.names, 2)
    kind = random.random()
    if kind < 0.25:
        group.delay(a, b, random.random() * 1.5)
    elif kind < 0.40 and all(host.alive for host in hosts):
        victim = leader if leader and random.random() < 0.7 else random.choice(hosts)
        if random.random() < 0.5:
            victim.kill()
        else:
            victim.kill_within(random.randrange(1, 80))
        group.later(random.uniform(1.5, 5.0), lambda: revive(victim))
    elif kind < 0.50:
        group.cut(a, b)
        group.later(random.uniform(0.5, 3.0), group.heal)
    elif kind < 0.56:
        for host in hosts:
            host.kill()
            group.later(random.uniform(0.1, 4.0), lambda host=host: revive(host))  # type: ignore[misc]
    elif kind < 0.62 and leader is not None:
        group.spawn(hand_over(leader), leader)


async def hand_over(leader: OurHost) -> None:
    await leader.raft.transfer_leadership(None)


def rejoining(host: OurHost) -> bool:
    meta = host.kv.get(ColumnFamily.META, b"raft")
    assert meta is not None
    return decode_journal_meta(meta).rejoining


def accept(leader: OurHost | None) -> None:
    """Accept new stores that are waiting, as an admin does."""
    if leader is not None:
        for name, incarnation in leader.raft.get_rejoining_store_ids().items():
            leader.propose(REJOINED + f"{name} {incarnation}".encode())


def lose_a_disk(group: Cluster) -> None:
    """Sometimes wipe a node, unless another one is still rejoining."""
    hosts = list(group.hosts.values())
    if group.random.random() < 0.3 and not any(rejoining(host) for host in hosts):
        victim = group.random.choice(hosts)
        victim.kill()
        victim.new_store(rejoining=True)
        group.later(group.random.uniform(0.1, 1.0), lambda: revive(victim))


def live(group: Cluster, *, wipes: bool = False) -> int:
    """Run thirty steps with faults, then wait without faults until everything is applied. Returns the number of
    proposals."""
    group.run(3.0)
    proposed = 0
    for _ in range(30):
        leader = group.leader()
        if leader is not None:
            proposed = burst(group, leader, proposed)
        misfortune(group, leader)
        if wipes:
            accept(group.leader())
            lose_a_disk(group)
        group.run(group.random.random() * 0.6)
        for host in group.hosts.values():
            if not host.alive and group.random.random() < 0.1:
                host.start()
    group.heal()
    for host in group.hosts.values():
        host.latest.crash_points_left = None
        revive(host)
    group.run(8.0)
    group.run_until(lambda: not any(host.machine.queue for host in group.hosts.values() if host is group.leader()))
    group.run_until(lambda: len({len(host.state()) for host in group.hosts.values()}) == 1)
    if wipes:
        accept(group.elected())
        group.run_until(lambda: not any(host.raft.is_rejoining for host in group.hosts.values()))
        group.run(1.0)
    return proposed


def moody(group: Cluster, number: int) -> float:
    """How long a disk takes that alternates between fast and slow for a minute, and then stays fast."""
    slow = group.now < 60.0 and (int(group.now / 3) + number) % 3 == 0
    return group.random.choice((0.0, 0.03, 0.1, 0.6, 2.0)) if slow else 0.0


RUNS = [
    *((seed, 3, "", 0.1) for seed in range(16)),
    *((seed, 5, "", 0.1) for seed in range(100, 104)),
    *((seed, 3, "slow disks", 0.0) for seed in range(206, 218)),  # few leaders last for a whole sync
    *((seed, 3, "lost disks", 0.0) for seed in range(200, 206)),  # rejoining nodes do not count yet
    (300, 5, "lost disks", 0.0),
]
"""The fast suite has every fourth seed, and the extended suite the others."""


@pytest.mark.parametrize(
    ("seed", "nodes", "trouble", "least"),
    [pytest.param(*run, marks=pytest.mark.extended if run[0] % 4 else ()) for run in RUNS],
)
def test_every_acknowledged_proposal_is_kept(seed: int, nodes: int, trouble: str, least: float) -> None:
    with Cluster(seed, nodes=nodes) as group:
        if trouble == "slow disks":
            for number, host in enumerate(group.hosts.values()):
                host.get_sync_seconds = partial(moody, group, number)
        proposed = live(group, wipes=trouble == "lost disks")
        states = [host.state() for host in group.hosts.values()]
        assert [host.stopped for host in group.hosts.values()] == [None] * nodes
        assert group.divergences == []
        assert all(state == states[0] for state in states)
        assert group.acknowledged() <= set(states[0])
        refused = {body for body, fate in group.fates.items() if fate is CommitResult.REFUSED and body[:1] == b"p"}
        assert not refused & set(states[0])
        assert len(group.acknowledged()) > proposed * least
        assert any(host.stores > 1 for host in group.hosts.values()) is (trouble == "lost disks")
