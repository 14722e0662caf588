"""No state is a dead end, and every part of the chart is reachable.

From every state that a random legal walk comes to, a written policy (chaos/workload/steer.py) leads to an accepted
EXECUTION_NEXT_WINDOW by legal moves, facts being free. It needs the operator only to end the operator's own pause or
withdrawal of the environment, and to review where the council has a single seat. The transitions that end a project
on purpose are left out of the walks.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import product
from random import Random

import pytest

from chaos.workload.solo import CHART, Solo, the_chart
from chaos.workload.steer import Move, await_window, collect_current_hashes, drive, step
from swoosh import wal
from swoosh.chart import Chart, Transition, load_chart
from swoosh.outcome import Accepted
from tests.helpers.core.board_council import story_with
from tests.helpers.core.walk import At, Edge, random_move, taken, walk

KINDS = list(product((1, 3), ("tidal", "backbeat", "always_open")))
"""The seats of the council, and the source of windows."""
WALKS = [(seed, *kind) for seed in range(1, 5) for kind in KINDS]
EDGES_PER_STATE = 3
ATTEMPTS = 8
LOOK_EVERY = 8
MOVES_MAX = 150
SHORT_PLAN = {"tasks": {"t0": "work"}, "plan_ms": 1_000}


def leads_on(at: At) -> None:
    """The policy finds the next window from here, without the operator wherever it can do without."""
    fork = at.solo.fork()
    made = list[Accepted]()
    while not made or made[-1].transition != "EXECUTION_NEXT_WINDOW":
        outcome = step(fork, seats=at.seats)
        assert isinstance(outcome, Accepted), f"blocked after {[each.transition for each in made]}: {outcome}"
        made.append(outcome)
        assert len(made) < MOVES_MAX, f"no next window: {[each.transition for each in made]}"
    is_paused = at.r.pause.phase == "PAUSED" or at.r.tasks.rules.paused
    if not is_paused and not at.r.environment.withdrawn_by and at.seats > 1:
        assert at.solo.principals["op"] not in {wal.decode_wal_record(data).signer for data in since(at.solo, fork)}


def since(before: Solo, after: Solo) -> list[bytes]:
    """The records that a fork has and its origin has not."""
    records = after.source.records.get(after.project, [])
    return records[len(before.source.records.get(before.project, [])) :]


def towards(at: At, row: Transition) -> Iterator[Edge]:
    """The edges of a few attempts at one transition, on a fork. An attempt may first make a move that leads there."""
    fork = at._replace(solo=at.solo.fork())
    for _ in range(ATTEMPTS):
        if row.window:
            await_window(fork.solo, row.window)
        if (edge := taken(fork.solo, random_move(fork, row))) is None:
            return
        yield edge


def beginning(seed: int, seats: int, source: str, chart: Chart | None = None) -> At:
    """A project that does not exist yet, and the random choices of one walk."""
    solo = Solo(chart or the_chart(), settings={} if source == "tidal" else {"window_source": source})
    solo.project = "atlas"
    return At(solo, Random(f"{seed}/{seats}/{source}"), seats)


def review_with_a_claimed_task() -> At:
    """Return a project whose review began at the plan's deadline, while a task was claimed. Walks rarely get there."""
    at = beginning(0, 1, "always_open")
    drive(at.solo, lambda r: r.lifecycle.phase == "EXECUTION", seats=1)
    at.solo.propose(
        "EXECUTION_PLAN_LOCKED", collect_current_hashes(at.r) | {"plan_hash": at.fresh_name("plan"), **SHORT_PLAN}
    )
    step(at.solo, seats=1)
    at.solo.tick(2_000)
    assert isinstance(at.solo.propose("EXECUTION_REVIEW_OPENED"), Accepted)
    return at


def edges_after_rare_failures():
    """Yield the edges after a breach during BOOT, and after a failed second ingestion. Walks rarely get there."""
    rows = the_chart().project.transitions
    for is_reached, names in (
        (lambda r: r.meta.phase == "CREATED", ("POLICY_BREACHED", "POLICY_BLOCK_CONFIRMED")),
        (
            lambda r: r.ingestion.phase == "READY",
            ("INGESTION_REINDEX_REQUESTED", "INGESTION_FAILED", "INGESTION_INDEX_ROLLED_BACK"),
        ),
    ):
        at = beginning(0, 1, "always_open")
        drive(at.solo, is_reached, seats=1)
        yield from (taken(at.solo, random_move(at, rows[name])) for name in names)


def edges_of_an_undone_provisioning():
    """Yield the edges that remove an asset before its creation is confirmed. Walks rarely get there."""
    at = beginning(0, 1, "always_open")
    drive(at.solo, lambda r: any(each.state == "REQUESTED" for each in r.environment.assets.values()), seats=1)
    removal = {"asset": min(at.r.environment.assets), "effect": "removal"}
    yield taken(at.solo, Move("ENVIRONMENT_EFFECT_REVERT_REQUESTED", removal))
    yield taken(at.solo, Move("ENVIRONMENT_EFFECT_REVERTED", removal | {"receipt": at.solo.named("receipt")}))


def edges_of_a_council_on_the_board() -> set[Edge]:
    """Return the edges of a cycle on the board, with replacements in WORK and REVIEW. Walks never choose the board,
    since their way to the next window needs plans with tasks of their own."""
    story = story_with("api build")

    def replace(absent: str, replacement: str) -> None:
        story.announce(absent, lease_ms=0)
        story.announce(replacement)
        story.does(replacement, "COUNCIL_SEAT_CLAIMED", role="test", agent=replacement)
        story.elect()

    replace("carol", "dave")
    story.advance()
    story.submit("bob", "api")
    story.advance()
    replace("dave", "carol")
    replace("carol", "dave")
    replace("dave", "carol")
    story.judge("alice", "api")
    story.advance()
    story.merge("api")
    story.advance()
    story.does("op", "BRIEF_ADDED", task="brief", title="Be fast")
    story.does("op", "BRIEF_REVISED", task="brief", title="Be quick", auto_accept=True)
    story.claim("alice", "brief")
    story.does(
        "alice", "BRIEF_PLANNED", task="brief", revision=2, criteria=[{"id": "a", "text": "A", "quote": "quick"}]
    )
    story.claim("bob", "verify-brief")
    results = [{"id": "a", "verdict": "met", "evidence": "Ran it."}]
    story.does("bob", "BRIEF_VERIFIED", task="verify-brief", revision=2, commit="1" * 40, results=results)
    story.does("op", "BRIEF_CRITERION_UNMET", task="brief", criterion="a", reason="It is slow.")
    comment = {"by": "gitea:grace", "events": {"comment-1": 1}}
    story.does("op", "BRIEF_STEERED", task="brief", verdict="unmet", subject="a", reason="Very.", **comment)
    story.set_roles("pol", ["operator", "policy"])
    story.add("keys", "build")
    story.advance()
    story.submit("bob", "keys", holds=["it adds a key"])
    story.judge("pol", "keys")
    findings = [{"rule": "private-key", "severity": "quarantine"}]
    story.does("pam", "POLICY_FINDINGS_APPROVED", task="keys", findings=findings)
    story.does("scan", "POLICY_BREACHED", rationale="a key", findings=findings)
    story.does("pam", "POLICY_FINDINGS_ADDED", findings=findings)
    rows = the_chart().project.transitions
    edges = set()
    replay = Solo(the_chart(), settings=story.solo.genesis.settings)
    for entry in story.solo.log:
        before = replay.regions("atlas")
        for record, _ in replay.feed(*entry).records:
            if row := rows.get(record.transition_name):
                edges.add((row.name, getattr(before, row.region).phase))
    return edges


@pytest.mark.system
@pytest.mark.parametrize(
    ("seed", "seats", "source"),
    [pytest.param(*each, marks=() if each[0] == 1 else pytest.mark.extended) for each in WALKS],
)
def test_every_state_has_a_way_to_the_next_window(seed: int, seats: int, source: str) -> None:
    at = beginning(seed, seats, source)
    for number, _ in enumerate(walk(at)):
        if number % LOOK_EVERY == 0:
            leads_on(at)


@pytest.mark.system
def test_every_phase_and_transition_of_the_chart_is_reachable() -> None:
    """Every transition is accepted from every phase it lists. At each state of a walk, the search tries the missing
    edges that begin there, the least tried ones first."""
    rows = the_chart().project.transitions
    missed = {(row.name, phase) for row in rows.values() for phase in row.sources}
    tries = Counter[Edge]()
    missed -= {*edges_of_a_council_on_the_board(), *edges_after_rare_failures(), *edges_of_an_undone_provisioning()}
    for name in ("EXECUTION_TASK_COMPLETED", "EXECUTION_TASK_COMPLETED_LATE", "EXECUTION_TASK_RELEASED"):
        missed.difference_update(towards(review_with_a_claimed_task(), rows[name]))
    for seed, seats, source in WALKS:
        at = beginning(seed, seats, source)
        for edge in walk(at):
            missed.discard(edge)
            here = [(name, phase) for name, phase in missed if getattr(at.r, rows[name].region).phase == phase]
            for wanted in sorted(here, key=lambda each: (tries[each], each))[:EDGES_PER_STATE]:
                tries[wanted] += 1
                missed.difference_update(towards(at, rows[wanted[0]]))
            if not missed:
                return
    pytest.fail(f"the chart lists what cannot happen, or tests/helpers/core/walk.py lacks a move: {sorted(missed)}")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("blocks: [lifecycle, ingestion, council, environment, execution, tasks, license]", None),
        ("from: [PROVISION]\n      to: ALLOCATE", "from: [PROVISION, DEGRADED]\n      to: ALLOCATE"),
        ("from: [TOOLING_SYNC]\n      to: READY", "from: [TOOLING_SYNC, READY]\n      to: READY"),
    ],
    ids=[
        "a hold that blocks what lifts it",
        "a degraded environment cannot be given up",
        "a council is ready once only",
    ],
)
def test_a_chart_with_a_dead_end_is_found(wrong: str, right: str | None) -> None:
    """The property can fail: charts that would strand a project, each by one small mistake."""
    text = CHART.read_text(encoding="utf-8")
    found = right or "blocks: [lifecycle, ingestion, council, environment, execution, tasks]"
    assert found in text, "the chart is written otherwise now; mend this test"
    broken = load_chart(text.replace(found, wrong))
    with pytest.raises(AssertionError, match=r"blocked after|no next window"):
        for seed, seats, source in WALKS:
            at = beginning(seed, seats, source, broken)
            for number, _ in enumerate(walk(at)):
                if number % LOOK_EVERY == 0:
                    leads_on(at)
