"""Judges the criteria and the invariants. It uses none of the reducer's own checks, so that it can find their bugs."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from chaos.acceptance.moves import TIDE_SECONDS
from chaos.acceptance.replay import Replay, Step
from cluster.chaos.migration.story import MigrationOutcome
from cluster.chaos.result import AGENT_REQUESTS, ISSUE_EVENTS, judge_chaos_run, judge_whoosh_callers
from cluster.chaos.run import RunObservations
from swoosh import quorum
from swoosh.hlc import HLC
from swoosh.state import ProjectRegions

_WINDOW_CLASSES = {
    **dict.fromkeys(("EXECUTION_REVIEW_OPENED", "EXECUTION_APPROVAL_RECORDED", "EXECUTION_REVIEW_REJECTED"), "review"),
    **dict.fromkeys(("EXECUTION_APPROVED", "EXECUTION_SUBMITTED"), "reverb"),
}


@dataclass(frozen=True, slots=True)
class Evidence:
    """Holds what a run has observed.

    Attributes:
        hashes: each node's hash of its whole state, at the index where the ``replay`` ends.
        post_hashes: each node's state_post_hash of every record, by project and sequence number.
        snapshot_findings: what a replay from each node's newest snapshot has found.
        history_violations: what the checker has found in the callers' history.
        decisions: the Decision Records that BUBBLE has received, by project and sequence number.
        whoosh: what a run of `swoosh chaos` has observed, with WHOOSH's callers behind HAProxy.
        migration: what `swoosh chaos --migration` has shown behind HAProxy.
    """

    replay: Replay
    hashes: Mapping[str, str]
    post_hashes: Mapping[str, Mapping[tuple[str, int], str]]
    snapshot_findings: Sequence[str]
    history_violations: Sequence[str]
    decisions: Mapping[tuple[str, int], Mapping[str, Any]]
    whoosh: RunObservations
    migration: MigrationOutcome


class Line(NamedTuple):
    """Holds the verdict on one criterion or invariant. It does not pass if nothing was counted."""

    title: str
    checked: int
    what: str
    violations: Sequence[str]

    @property
    def has_passed(self) -> bool:
        return self.checked > 0 and not self.violations

    def __str__(self) -> str:
        first = f"; the first: {self.violations[0]}" if self.violations else ""
        verdict = "pass" if self.has_passed else "FAIL"
        return f"{verdict}  {self.title}: {self.checked:,} {self.what}, {len(self.violations):,} violations{first}"


def check_criteria(evidence: Evidence) -> list[Line]:
    """Return a line for each criterion. The four invariants follow the second, and the migration the fifth."""
    steps = evidence.replay.steps
    chaos = judge_chaos_run(*evidence.whoosh)
    invariants = list(_judge_invariants(steps))
    broken = [
        *evidence.history_violations,
        *chaos.wrong,
        *chaos.thin,
        *(each for line in invariants for each in line.violations),
    ]
    timed = [each for each in steps if each.record.transition_name in _WINDOW_CLASSES]
    mistimed = [str(each) for each in timed if not _is_in_its_window(each)]
    unrecorded = [str(each) for each in steps if not _is_decision_complete(each, evidence.decisions.get(each.key))]
    harms = [f"{each.kind}: {each.text}" for each in evidence.migration.violations]
    migration = Line("   A migration does WHOOSH no harm", evidence.migration.writes_at_whoosh, "writes there", harms)
    return [
        Line("1. Replay is deterministic", len(steps), "post-state hashes on each node", [*_compare_hashes(evidence)]),
        Line("2. No invariant is violated", len(steps), "transitions and their callers' history", broken),
        *invariants,
        Line("3. REVIEW and REVERB keep their windows", len(timed), "steps and their guard logs", mistimed),
        Line("4. Decision Records are complete", len(steps), "records at BUBBLE", unrecorded),
        _judge_drop_in_replacement(evidence.whoosh, migration),
        migration,
    ]


def _judge_drop_in_replacement(observed: RunObservations, migration: Line) -> Line:
    title = "5. WHOOSH's callers work unchanged"
    what = "requests of agents and webhooks"
    if observed.run.whoosh is None:
        return Line(title, 0, what, observed.run.inconclusive)
    found = judge_whoosh_callers(observed.run.whoosh, observed.dumps)
    checked = found.counts.get(AGENT_REQUESTS, 0) + found.counts.get(ISSUE_EVENTS, 0)
    return Line(title, checked, what, [*found.violations, *found.inconclusive, *migration.violations])


def count_by_region(steps: Sequence[Step]) -> Counter[str]:
    """Count how many transitions have advanced each region."""
    return Counter(region for each in steps for region in (each.transition.region, *each.transition.also))


def _compare_hashes(evidence: Evidence) -> Iterator[str]:
    yield from evidence.snapshot_findings
    for node, found in evidence.post_hashes.items():
        if evidence.hashes[node] != evidence.replay.cluster_hash:
            yield f"{node} has another state than the replay"
        yield from (
            f"{node} at {each}" for each in evidence.replay.steps if found.get(each.key) != each.record.state_post_hash
        )


def _judge_invariants(steps: Sequence[Step]) -> Iterator[Line]:
    late = [str(each) for each in steps if HLC.parse(each.after.hlc_last.hlc) < HLC.parse(each.before.hlc_last.hlc)]
    yield Line("   HLCs never go back", len(steps), "transitions", late)
    uses = Counter((each.record.project, each.record.idem_key) for each in steps)
    uneven = [
        str(each)
        for each in steps
        if not _advances_epochs_once(each) or uses[each.record.project, each.record.idem_key] > 1
    ]
    yield Line("   Epochs advance exactly once", count_by_region(steps).total(), "advances", uneven)
    states = [(each, each.after) for each in steps if isinstance(each.after, ProjectRegions)]
    entries = [each for each in states if each[0].transition.name in ("EXECUTION_BEGUN", "EXECUTION_PLAN_LOCKED")]
    unready = [str(step) for step, state in entries if not _is_ready(state)]
    yield Line("   EXECUTION needs all regions READY on one content", len(entries), "starts and plans", unready)
    seated = [each for each in states if each[1].council.phase in ("TOOLING_SYNC", "READY")]
    uncertified = [str(step) for step, state in seated if not _is_certified(state)]
    yield Line("   The certificate matches the elected set", len(seated), "states with a council", uncertified)


def _advances_epochs_once(step: Step) -> bool:
    before, after = step.before.epoch, step.after.epoch
    moved = {
        name.lower(): after.get(name, 0) - before.get(name, 0)
        for name in before | after
        if after.get(name) != before.get(name)
    }
    return moved == dict.fromkeys((step.transition.region, *step.transition.also), 1)


def _is_ready(state: ProjectRegions) -> bool:
    is_ready = {state.ingestion.phase, state.council.phase, state.environment.phase} == {"READY"}
    return is_ready and state.ingestion.content_hash == state.council.basis == state.environment.basis != ""


def _is_certified(state: ProjectRegions) -> bool:
    elected = quorum.member_set_hash((each.role, each.agent, each.principal) for each in state.council.members)
    return state.council.certificate is not None and state.council.certificate.member_set_hash == elected


def _is_in_its_window(step: Step) -> bool:
    """The last third of a tide is for the review, and the rest is open for REVERB."""
    period_ms = TIDE_SECONDS * 1_000
    record = step.record
    open_class = "review" if record.timestamp // 1_000 % period_ms >= period_ms * 2 // 3 else "reverb"
    is_logged = any(each.name == "window_open" and each.ok for each in record.guard_outcomes)
    return is_logged and _WINDOW_CLASSES[record.transition_name] == open_class


def _is_decision_complete(step: Step, decision: Mapping[str, Any] | None) -> bool:
    if decision is None or decision["state_post_hash"] != step.record.state_post_hash:
        return False
    window_guards = ["window_open"] if step.transition.window else []
    needed = {"authorised", *step.transition.guards, *window_guards}
    explained = {name for name, each in decision["guards"].items() if each["ok"] and any(each["reasons"])}
    return bool(needed <= explained and decision["justification"] and decision["ucxl_address"].startswith("ucxl://"))
