"""The history checker accepts a correct history, and finds a planted error of every kind.

On small random histories, its result is compared with an exhaustive search for a valid order.
"""

import random
import subprocess
from collections.abc import Callable, Iterable
from math import inf
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from chaos.live.run import HISTORY, RECORDS, RUN, judge_kept_run
from chaos.workload.solo import Solo, the_chart
from cluster.chaos.checker.agreement import Violation, ViolationKind, check_consistency
from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind, Read
from cluster.chaos.checker.recording import HistoryJournal, write_node_dumps
from cluster.chaos.faults import InjectedFault
from cluster.chaos.plan import FaultKind, MinimumTraffic, Plan
from cluster.chaos.result import ChaosRun, RunVerdict
from cluster.runtime.children import build_python_command
from swoosh import wal
from swoosh.hlc import HLC
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import EMPTY_PROJECT_STATE_HASH
from swoosh.wal import WalRecord

PROJECT = "atlas"
STEPS = 6
SMALL_HISTORIES = 3_000


@pytest.fixture(scope="module")
def chain() -> bytes:
    """A project that was created, then paused and resumed."""
    solo = Solo(the_chart())
    solo.propose("PROJECT_CREATED", {"brief": "history"}, project=PROJECT)
    for number in range(STEPS - 1):
        solo.propose("CONTROL_RESUMED" if number % 2 else "CONTROL_PAUSED", {"reason": "r"}, project=PROJECT)
    lines = solo.source.records[PROJECT]
    assert len(lines) == STEPS
    return joined(lines)


def joined(lines: Iterable[bytes]) -> bytes:
    return b"".join(line + b"\n" for line in lines)


def records(chain: bytes) -> list[WalRecord]:
    return [wal.decode_wal_record(line) for line in chain.splitlines()]


def honest(chain: bytes) -> list[HistoryEvent]:
    """Record n was proposed at n.0 and acknowledged at n.4; the state it led to was read from n.5 to n.6."""
    events: list[HistoryEvent] = [Read(PROJECT, "node-1", 0.0, 0.1, EMPTY_PROJECT_STATE_HASH)]
    for record in records(chain):
        events.append(
            Attempt(
                project=PROJECT,
                key=record.idem_key,
                transition=record.transition_name,
                inputs_hash=record.inputs_hash,
                node="node-1",
                start=record.seq,
                end=record.seq + 0.4,
                verdict=ProposalResponseKind.ACCEPTED,
                state_pre_hash=record.state_pre_hash,
                state_post_hash=record.state_post_hash,
                seq=record.seq,
            )
        )
        events.append(Read(PROJECT, "node-2", record.seq + 0.5, record.seq + 0.6, record.state_post_hash))
    return events


def attempt(events: list[HistoryEvent], seq: int) -> Attempt:
    return next(event for event in events if isinstance(event, Attempt) and event.seq == seq)


def changed(events: list[HistoryEvent], seq: int, **changes: object) -> list[HistoryEvent]:
    """The history with a change to one attempt."""
    told = attempt(events, seq)
    return [replace(event, **changes) if event is told else event for event in events]


def judged(events: list[HistoryEvent], *copies: bytes, converged: bool = False) -> list[Violation]:
    dumps = {f"node-{number}": {PROJECT: copy} for number, copy in enumerate(copies, start=1)}
    return check_consistency(events, dumps, converged=converged).violations


def kinds(violations: list[Violation]) -> set[ViolationKind]:
    return {violation.kind for violation in violations}


# --- what is believed -------------------------------------------------------------------------------------------------


def test_a_correct_history_passes(chain: bytes) -> None:
    assert judged(honest(chain), chain, chain, converged=True) == []


def test_an_unknown_attempt_may_be_applied_or_not(chain: bytes) -> None:
    doubtful = changed(honest(chain), 3, verdict=ProposalResponseKind.UNKNOWN, end=3.1)
    never = replace(attempt(doubtful, 3), key="never-seen-again")
    assert judged([*doubtful, never], chain) == []


def test_a_refusal_after_an_acceptance_is_another_operation(chain: bytes) -> None:
    events = honest(chain)
    reused = replace(
        attempt(events, 2),
        start=7,
        end=8,
        inputs_hash="other",
        verdict=ProposalResponseKind.REFUSED,
        code=Code.IDEM_KEY_REUSED,
    )
    assert judged([*events, reused], chain) == []


def test_a_duplicate_counts_from_its_first_attempt_to_its_first_acknowledgement(chain: bytes) -> None:
    """Sent at 1.1 with an unknown outcome. Its state was read before the proposal was repeated and acknowledged."""
    events = honest(chain)
    second = attempt(events, 2)
    again = [
        replace(second, start=1.1, end=1.2, verdict=ProposalResponseKind.UNKNOWN),
        replace(second, start=5.0, end=5.1),
    ]
    others = [event for event in events if event is not second]
    assert judged([*others, *again], chain) == []
    assert kinds(judged([*others, again[1]], chain)) == {ViolationKind.OUT_OF_ORDER}


def test_a_read_may_be_as_old_as_it_says(chain: bytes) -> None:
    old = Read(PROJECT, "node-3", 5.0, 5.1, records(chain)[1].state_post_hash)
    assert judged([*honest(chain), replace(old, staleness=2.0)], chain) == []
    assert kinds(judged([*honest(chain), replace(old, staleness=1.0)], chain)) == {ViolationKind.STALE_READ}


def test_a_read_can_prove_that_an_unknown_attempt_was_applied(chain: bytes) -> None:
    """An old read showed record 3, which was never acknowledged. Later reads must not show record 2."""
    doubtful = [event for event in changed(honest(chain), 3, verdict=ProposalResponseKind.UNKNOWN) if event.start < 3.1]
    seen = Read(PROJECT, "node-1", 3.5, 3.6, records(chain)[2].state_post_hash, staleness=5.0)
    stale = Read(PROJECT, "node-2", 3.7, 3.8, records(chain)[1].state_post_hash)
    short = joined(chain.splitlines()[:3])
    assert judged([*doubtful, stale], short) == []
    assert kinds(judged([*doubtful, seen, stale], short)) == {ViolationKind.STALE_READ}


def test_nodes_may_be_behind_and_may_have_cut_their_past(chain: bytes) -> None:
    lines = chain.splitlines()
    behind = joined(lines[:4])
    cut = joined(lines[2:])
    assert judged(honest(chain), behind, cut) == []
    assert kinds(judged(honest(chain), behind, cut, converged=True)) == {ViolationKind.NOT_CONVERGED}


def test_records_before_the_base_are_counted_and_old_reads_are_found(chain: bytes) -> None:
    cut = joined(chain.splitlines()[3:])
    found = check_consistency(honest(chain), {"node-1": {PROJECT: cut}})
    assert found.violations == []
    assert found.counts["unverifiable"] == 3 + 3, "three acknowledgements, three reads"
    late = Read(PROJECT, "node-1", 5.0, 5.1, EMPTY_PROJECT_STATE_HASH)
    assert kinds(judged([*honest(chain), late], cut)) == {ViolationKind.STALE_READ}


@pytest.mark.extended
def test_a_kept_run_is_judged_by_its_files_alone(chain: bytes, tmp_path: Path) -> None:
    journal = HistoryJournal(tmp_path / HISTORY)
    nodes = ["node-1", "node-2"]
    for event in honest(chain):
        journal.record_event(event)
    journal.close()
    write_node_dumps({node: {PROJECT: chain} for node in nodes}, tmp_path / RECORDS)
    little = MinimumTraffic(per_second=0, acknowledged=1, reads=1, nodes=1)
    run = ChaosRun(
        plan=Plan(name="kill", why="Nothing is lost.", steps=(), minimum=little), seed=7, date="", machine="",
        network="", command="", started=0.0, mended=2.9, ended=7.0, nodes=nodes, samples=[], skipped=[],
        faults=[InjectedFault(FaultKind.KILL, nodes[:1], 2.5, 2.9)],
    )  # fmt: skip
    (tmp_path / RUN).write_bytes(msgspec.json.encode(run))
    assert judge_kept_run(tmp_path).ending is RunVerdict.HELD
    with (tmp_path / HISTORY).open("ab") as file:
        file.write(msgspec.json.encode(replace(attempt(honest(chain), 2), key="vanished")) + b"\n")
    command = build_python_command("chaos", "judge", tmp_path)
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == RunVerdict.VIOLATED, done.stderr
    assert "atlas: acknowledged and lost: vanished at seq 2" in done.stdout
    assert "vanished" in (tmp_path / "kill-7.html").read_text()


# --- what is convicted ------------------------------------------------------------------------------------------------


def refused(events: list[HistoryEvent], start: float, head: str) -> Attempt:
    """A STALE_STATE that names a HEAD."""
    return Attempt(
        PROJECT,
        "x",
        "CONTROL_PAUSED",
        "h",
        "node-3",
        start,
        start + 0.05,
        ProposalResponseKind.REFUSED,
        Code.STALE_STATE,
        head=head,
    )


def read(events: list[HistoryEvent], seq: int, start: float, end: float, **more: object) -> Read:
    """A read of the state after record ``seq``."""
    return replace(Read(PROJECT, "node-1", start, end, attempt(events, seq).state_post_hash), **more)


LIES: list[tuple[str, ViolationKind, Callable[[list[HistoryEvent]], list[HistoryEvent]]]] = [
    ("of a key", ViolationKind.LOST, lambda events: [*events, replace(attempt(events, 2), key="vanished")]),
    ("of a state", ViolationKind.OTHERWISE, lambda events: changed(events, 2, state_post_hash="sha256-other")),
    ("of another wish", ViolationKind.OTHERWISE, lambda events: changed(events, 2, inputs_hash="sha256-other")),
    (
        "two told the same",
        ViolationKind.FORKED_ANSWERS,
        lambda events: [*events, replace(attempt(events, 2), key="twin", state_post_hash="sha256-other")],
    ),
    (
        "one told two things",
        ViolationKind.FORKED_ANSWERS,
        lambda events: [*events, replace(attempt(events, 2), state_post_hash="sha256-other", start=8, end=9)],
    ),
    (
        "of a guard",
        ViolationKind.REFUSED_APPLIED,
        lambda events: changed(events, 4, verdict=ProposalResponseKind.REFUSED, code=Code.GUARD_REJECTED),
    ),
    (
        "forgotten key",
        ViolationKind.APPLIED_REFUSED,
        lambda events: [
            *events,
            replace(attempt(events, 2), start=8, end=9, verdict=ProposalResponseKind.REFUSED, code=Code.STALE_STATE),
        ],
    ),
    ("of a part", ViolationKind.UNSEEN, lambda events: changed(events, 4, saw=1)),
    ("unasked", ViolationKind.UNASKED, lambda events: [event for event in events if event is not attempt(events, 5)]),
    ("dreamt", ViolationKind.NEVER_WAS, lambda events: [*events, Read(PROJECT, "node-1", 9.0, 9.1, "sha256-dreamt")]),
    ("old", ViolationKind.STALE_READ, lambda events: [*events, read(events, 3, 4.45, 4.47)]),
    (
        "old refusal",
        ViolationKind.STALE_READ,
        lambda events: [*events, refused(events, 4.45, attempt(events, 3).state_post_hash)],
    ),
    ("early", ViolationKind.FUTURE_READ, lambda events: [*events, read(events, 3, 2.9, 2.95)]),
    ("late", ViolationKind.OUT_OF_ORDER, lambda events: changed(events, 2, start=3.41, end=3.42)),
    (
        "node forgot",
        ViolationKind.NODE_WENT_BACK,
        lambda events: [*events, read(events, 4, 4.7, 4.8, staleness=5.0), read(events, 3, 4.9, 5.0, staleness=5.0)],
    ),
    (
        "session forgot",
        ViolationKind.SESSION_WENT_BACK,
        lambda events: [
            *changed(events, 4, session="s"),
            read(events, 3, 4.9, 5.0, node="node-3", staleness=5.0, session="s"),
        ],
    ),
]


@pytest.mark.parametrize("kind, lie", [(kind, lie) for _, kind, lie in LIES], ids=[name for name, _, _ in LIES])
def test_a_wrong_answer_is_found(
    chain: bytes, kind: ViolationKind, lie: Callable[[list[HistoryEvent]], list[HistoryEvent]]
) -> None:
    found = judged(lie(honest(chain)), chain)
    assert kind in kinds(found), found


def test_a_project_without_records_has_only_one_state() -> None:
    """The genesis creates @cluster, and before its first transition no record shows its state."""
    reads = [Read(CLUSTER, "node-1", at, at + 0.1, "sha256-first") for at in (1.0, 2.0)]
    dumps = {"node-1": {CLUSTER: b""}}
    assert check_consistency(reads, dumps).violations == []
    other = Read(CLUSTER, "node-2", 3.0, 3.1, "sha256-second")
    assert kinds(check_consistency([*reads, other], dumps).violations) == {ViolationKind.NEVER_WAS}


def test_transitions_without_a_history_can_be_listed_by_name(chain: bytes) -> None:
    """Such a record needs no attempt in the history, but it must not contradict a refusal."""
    whole = honest(chain)
    without = [event for event in whole if event is not attempt(whole, 5)]
    its = frozenset({attempt(whole, 5).transition})
    dumps = {"node-1": {PROJECT: chain}}
    assert check_consistency(without, dumps, unrecorded=its).violations == []
    assert kinds(check_consistency(without, dumps, unrecorded=frozenset({"OTHER"})).violations) == {
        ViolationKind.UNASKED
    }
    refused = changed(whole, 5, verdict=ProposalResponseKind.REFUSED, code=Code.GUARD_REJECTED)
    assert ViolationKind.REFUSED_APPLIED in kinds(check_consistency(refused, dumps, unrecorded=its).violations)


@pytest.mark.parametrize("code", [*Code])
def test_a_duplicated_request_may_get_another_verdict_only_because_of_time_or_facts(chain: bytes, code: Code) -> None:
    refused = changed(honest(chain), 5, verdict=ProposalResponseKind.REFUSED, code=code)
    dumps = {"node-1": {PROJECT: chain}}
    assert ViolationKind.REFUSED_APPLIED in kinds(check_consistency(refused, dumps).violations)
    excused = ViolationKind.REFUSED_APPLIED not in kinds(check_consistency(refused, dumps, doubled=True).violations)
    assert excused == (code in (Code.HLC_SKEW, Code.GUARD_REJECTED))


@pytest.mark.parametrize("code", [*Code])
def test_a_duplicated_request_that_names_a_part_may_also_meet_another_state(chain: bytes, code: Code) -> None:
    """A step is refused while its project is paused. Its copy arrives after the pause, and its part is as it was."""
    refused = changed(honest(chain), STEPS, verdict=ProposalResponseKind.REFUSED, code=code)
    *before, last = records(chain)
    dumps = {"node-1": {PROJECT: joined(relinked([*before, replace(last, decided_on={"Pause": "genesis"})]))}}
    assert ViolationKind.REFUSED_APPLIED in kinds(check_consistency(refused, dumps).violations)
    excused = ViolationKind.REFUSED_APPLIED not in kinds(check_consistency(refused, dumps, doubled=True).violations)
    passing = ("HLC_SKEW", "GUARD_REJECTED", "UNKNOWN_PROJECT", "STALE_STATE", "PAUSED", "NOT_LICENSED", "WRONG_PHASE")
    assert excused == (code in passing)


def test_a_duplicated_request_starts_when_it_was_first_sent(chain: bytes) -> None:
    """The request is refused, but its copy is applied, and then another transition. A repeat gets the recorded
    outcome."""
    whole = honest(chain)
    refused = replace(attempt(whole, 5), verdict=ProposalResponseKind.REFUSED, code=Code.HLC_SKEW)
    later = changed(whole, 5, start=20.0, end=20.1)
    dumps = {"node-1": {PROJECT: chain}}
    assert ViolationKind.OUT_OF_ORDER in kinds(check_consistency([refused, *later], dumps).violations)
    assert check_consistency([refused, *later], dumps, doubled=True).violations == []


def relinked(changed_records: list[WalRecord]) -> list[bytes]:
    """These records, correctly chained, so that only their content is wrong."""
    lines: list[bytes] = []
    for record in changed_records:
        before = wal.compute_record_hash(lines[-1]) if lines else record.prev_record_hash
        lines.append(wal.encode(replace(record, prev_record_hash=before)))
    return lines


def without_a_record(found: list[WalRecord]) -> list[bytes]:
    return [wal.encode(record) for record in found[:2] + found[3:]]


def misnumbered(found: list[WalRecord]) -> list[bytes]:
    return relinked([*found[:-1], replace(found[-1], seq=found[-1].seq + 1)])


def with_one_twice(found: list[WalRecord]) -> list[bytes]:
    last = found[-1]
    more = {"seq": last.seq + 1, "state_pre_hash": last.state_post_hash, "state_post_hash": "sha256-more"}
    return relinked([*found, replace(last, **more)])


def back_at_the_start(found: list[WalRecord]) -> list[bytes]:
    return relinked([*found[:-1], replace(found[-1], state_post_hash=found[0].state_post_hash)])


def back_in_time(found: list[WalRecord]) -> list[bytes]:
    earlier = HLC.parse(found[-2].hlc)
    return relinked([*found[:-1], replace(found[-1], hlc=str(HLC(earlier.ms - 1, 0)))])


def tied(found: list[WalRecord]) -> list[bytes]:
    """The same HLC, and a signer that is not after the one before."""
    return relinked([*found[:-1], replace(found[-1], hlc=found[-2].hlc, signer="")])


def from_the_future(found: list[WalRecord]) -> list[bytes]:
    ahead = HLC(found[-1].timestamp // 1000 + 60_000, 0)
    return relinked([*found[:-1], replace(found[-1], hlc=str(ahead))])


def two_epochs_on(found: list[WalRecord]) -> list[bytes]:
    epochs = {region: epoch + 1 for region, epoch in found[-1].epochs.items()}
    return relinked([*found[:-1], replace(found[-1], epochs=epochs)])


def against_a_guard(found: list[WalRecord]) -> list[bytes]:
    first, *others = found[-1].guard_outcomes
    return relinked([*found[:-1], replace(found[-1], guard_outcomes=(replace(first, ok=False), *others))])


DAMAGE = [
    (without_a_record, ViolationKind.BROKEN_CHAIN),
    (misnumbered, ViolationKind.BROKEN_CHAIN),
    (with_one_twice, ViolationKind.APPLIED_TWICE),
    (back_at_the_start, ViolationKind.REPEATED_STATE),
    (back_in_time, ViolationKind.TIME_RAN_BACK),
    (tied, ViolationKind.TIME_RAN_BACK),
    (from_the_future, ViolationKind.AHEAD_OF_TIME),
    (two_epochs_on, ViolationKind.EPOCH_SKIPPED),
    (against_a_guard, ViolationKind.GUARD_FAILED),
]


@pytest.mark.parametrize("damage, kind", DAMAGE, ids=[damage.__name__ for damage, _ in DAMAGE])
def test_an_invalid_chain_is_found(
    chain: bytes, damage: Callable[[list[WalRecord]], list[bytes]], kind: ViolationKind
) -> None:
    found = judged(honest(chain), joined(damage(records(chain))))
    assert kind in kinds(found), found


def test_the_tests_cover_every_kind_of_violation() -> None:
    planted = {kind for _, kind, _ in LIES} | {kind for _, kind in DAMAGE}
    assert planted | {ViolationKind.FORKED, ViolationKind.NOT_CONVERGED} == set(ViolationKind)


def test_a_damaged_copy_does_not_affect_the_others(chain: bytes) -> None:
    found = judged(honest(chain), chain, joined(without_a_record(records(chain))))
    assert [violation.kind for violation in found] == [ViolationKind.BROKEN_CHAIN]
    assert "node-2" in str(found[0])


def test_a_fork_is_found_and_its_shorter_branch_counts_as_lost(chain: bytes) -> None:
    """Acknowledged proposals on the shorter branch are lost."""
    found = records(chain)
    other = replace(found[3], idem_key="other", state_post_hash="sha256-branch")
    branch = joined(relinked([*found[:3], other]))
    told = attempt(honest(chain), 4)
    heard = replace(told, key="other", state_post_hash="sha256-branch", start=4.1, end=4.2)
    assert kinds(judged([*honest(chain), heard], chain, branch)) == {
        ViolationKind.FORKED,
        ViolationKind.FORKED_ANSWERS,
        ViolationKind.LOST,
    }


# --- against an exhaustive search -------------------------------------------------------------------------------------


@pytest.mark.extended
def test_the_check_agrees_with_an_exhaustive_search(chain: bytes) -> None:
    """Attempts of three keys, some twice, some in doubt, and reads, at random times, of random states."""
    found = records(chain)[:3]
    short = joined(chain.splitlines()[:3])
    verdicts = {True: 0, False: 0}
    for seed in range(SMALL_HISTORIES):
        events = a_small_history(found, random.Random(seed))
        possible = some_order_exists(events, found)
        real_time = {ViolationKind.OUT_OF_ORDER, ViolationKind.FUTURE_READ, ViolationKind.STALE_READ}
        said = kinds(judged(events, short)) & real_time
        assert (not said) == possible, f"seed {seed}: {said or 'believed'}, but an order exists: {possible}: {events}"
        verdicts[possible] += 1
    print(verdicts)
    assert min(verdicts.values()) > SMALL_HISTORIES // 10, verdicts


def a_small_history(found: list[WalRecord], chance: random.Random) -> list[HistoryEvent]:
    events: list[HistoryEvent] = []
    spread = chance.choice([1.0, 2.0, 4.0])
    for record in found:
        for _ in range(chance.choice([1, 1, 2])):
            start = record.seq * spread + chance.uniform(-2, 2)
            verdict = ProposalResponseKind.ACCEPTED if chance.random() < 0.6 else ProposalResponseKind.UNKNOWN
            events.append(
                Attempt(
                    PROJECT,
                    record.idem_key,
                    record.transition_name,
                    record.inputs_hash,
                    "node-1",
                    start,
                    start + chance.uniform(0.1, 3),
                    verdict,
                    state_pre_hash=record.state_pre_hash,
                    state_post_hash=record.state_post_hash,
                    seq=record.seq,
                )
            )
    states = [found[0].state_pre_hash, *(record.state_post_hash for record in found)]
    for _ in range(chance.choice([0, 1, 2, 2])):
        position = chance.randrange(len(states))
        start = (position + 0.5) * spread + chance.uniform(-2, 2)
        staleness = chance.choice([0.0, 0.0, 1.5])
        end = start + chance.uniform(0.1, 2)
        events.append(Read(PROJECT, "node-2", start, end, states[position], staleness=staleness))
    return events


def some_order_exists(events: list[HistoryEvent], found: list[WalRecord]) -> bool:
    """Try every order of attempts and reads that respects real time, against the plain meaning of each.

    An attempt applies its record on the state before it, finds it applied already, or, if it is in doubt, does nothing.
    """
    places = {record.idem_key: record.seq for record in found}
    states = {found[0].state_pre_hash: 0, **{record.state_post_hash: record.seq for record in found}}
    doubtful = [
        event for event in events if isinstance(event, Attempt) and event.verdict is ProposalResponseKind.UNKNOWN
    ]

    def starts(event: HistoryEvent) -> float:
        return event.start - event.staleness if isinstance(event, Read) else event.start

    def ends(event: HistoryEvent) -> float:
        return inf if event in doubtful else event.end

    def after(event: HistoryEvent, position: int) -> list[int]:
        """The possible positions after it; none if it cannot happen here."""
        if isinstance(event, Read):
            return [position] if states[event.state_hash] == position else []
        place = places[event.key]
        applied = [place] if position == place - 1 else []
        idle = [position] if position >= place or event in doubtful else []
        return applied + idle

    def order(left: list[HistoryEvent], position: int) -> bool:
        if not left:
            return position == len(found)
        first_end = min(ends(event) for event in left)
        return any(
            order([other for other in left if other is not event], reached)
            for event in left
            if starts(event) <= first_end
            for reached in after(event, position)
        )

    return order(events, 0)


def test_the_compared_items_are_counted(chain: bytes) -> None:
    doubtful = changed(honest(chain), 3, verdict=ProposalResponseKind.UNKNOWN)
    counts = check_consistency(doubtful, {"node-1": {PROJECT: chain}}).counts
    assert counts == {
        "records": STEPS,
        "acknowledged": STEPS - 1,
        "unknown": 1,
        "unknown, and applied": 1,
        "reads": STEPS + 1,
        "unverifiable": 0,
    }
