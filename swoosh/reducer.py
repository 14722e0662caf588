"""The reducer: judges one proposal on one state and returns one outcome (Brief §4).

A pure function that returns an outcome for any proposal. It names no transition, phase or region: the chart defines
what may happen, guards decide whether it does, effects say what changes, and this module fixes the order of the checks.
Signatures were verified before the log. Nothing here may depend on the build, the clock or the node.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol

import msgspec

from swoosh import decision, idempotency, invariants, limits, parts, retention, state, wal
from swoosh.catalog import CHOICES, EFFECTS, INPUTS, Context, Registry, judge
from swoosh.chart import Chart, Transition
from swoosh.decision import DecisionRecord
from swoosh.hashing import GENESIS
from swoosh.hlc import HLC, merge
from swoosh.idempotency import LedgerEntry
from swoosh.outcome import HOLDS, Accepted, Code, GuardOutcome, Refused
from swoosh.parts import WHOLE, Part
from swoosh.proposal import CLUSTER, Normal
from swoosh.state import SERVED, HlcLast, Project, Regions, RemovedRecords
from swoosh.wal import WalRecord


class View(Protocol):
    """The state a proposal is judged on: the committed state, with or without pending changes on top."""

    @property
    def registry(self) -> Registry: ...

    def project(self, project_id: str) -> Project | None: ...

    def ledger(self, project_id: str, idem_key: str) -> LedgerEntry | None: ...


class Place(msgspec.Struct, frozen=True):
    """The place in the log at which a proposal is judged. ``stamp_us`` is the leader stamp, the only time the reducer
    knows."""

    index: int
    term: int
    stamp_us: int


class Step(NamedTuple):
    """An accepted proposal: the outcome, the new project, and the new records."""

    outcome: Accepted
    project: Project
    record: WalRecord
    record_bytes: bytes
    decision: DecisionRecord
    decision_bytes: bytes
    ledger_entry: LedgerEntry


def reduce(
    chart: Chart, view: View, place: Place, proposal: Normal, *, voters: tuple[str, ...] = (), trusting: bool = False
) -> Step | Accepted | Refused:
    """Judge one proposal.

    ``voters`` are principals whose votes were verified before the log; ``trusting`` says that the proposal was taken
    unsigned by a cluster made with ``--insecure-signers``.

    Returns:
        A Step when accepted now, an Accepted with ``duplicate`` when it was accepted before, else a Refused.

    Raises:
        InvariantBroken: the transition would break a law. The caller answers INTERNAL and changes nothing.
    """
    statechart = chart.of(proposal.project)
    transition = statechart.resolve(proposal.transition)
    held = view.project(proposal.project)
    project = state.absent(proposal.project) if held is None else held
    refuse = _Refusal(project, proposal, transition)

    # 1. A used key: return the recorded outcome for the same operation, refuse another one.
    remembered = view.ledger(proposal.project, proposal.idem_key)
    if remembered is not None and _still_counts(remembered, project, view.registry):
        return _recall(remembered, proposal, transition, project, refuse)

    # 2. Refuse unknown names, and inputs that do not fit the transition.
    if transition is None:
        return refuse(Code.UNKNOWN_TRANSITION, _unknown(chart, proposal))
    if held is None and not transition.creates:
        return refuse(Code.UNKNOWN_PROJECT, f"there is no project {proposal.project!r}")
    try:
        inputs = msgspec.convert(proposal.inputs, INPUTS[transition.inputs])
    except msgspec.ValidationError as error:
        return refuse(Code.INPUTS_INVALID, f"the inputs do not fit {transition.name}: {error}")

    # 3. Refuse a proposal that is so old that its key may be forgotten, and one that was decided neither on HEAD nor on
    # the present state of the part that it concerns.
    removed = retention.removed_of(project.regions)
    if removed and proposal.hlc <= HLC.parse(removed.hlc):
        return refuse(Code.HLC_REGRESSION, _too_old(proposal, removed))
    part = _seen(chart, transition, proposal, project)
    if part is None:
        return _stale(chart, transition, proposal, project, refuse)

    # 4. Refuse an HLC that is earlier than the last one, tied with it, or too far ahead.
    if late := _out_of_order(proposal, project, place, view.registry, part):
        return refuse(*late)
    proposal = _in_order(proposal, project, part)

    # 5. Check the holds on the region.
    for gate in transition.gates:
        closing = closing_phase(gate.closed_while, project)
        if closing:
            return refuse(gate.code, closing)

    # 6. Check the phase of the region, and of other regions that the transition depends on.
    misplaced = wrong_phase(transition, project)
    if misplaced:
        return refuse(Code.WRONG_PHASE, misplaced)

    # 7. Check the authorisation and every guard.
    context = Context(
        project=proposal.project,
        regions=state.as_project(project.regions),
        registry=view.registry,
        transition=transition,
        chart_hash=chart.hash,
        chart_version=int(chart.version),
        inputs=inputs,
        signer=proposal.signer,
        principal=proposal.principal,
        hlc=str(proposal.hlc),
        window_id=proposal.window_id,
        evidence=proposal.evidence,
        log_index=place.index,
        stamp_us=place.stamp_us,
        voters=voters,
        trusting=trusting,
        before=project,
    )
    outcomes = tuple(judge(name, context) for name in transition.judged_by)
    failing = next((outcome for outcome in outcomes if not outcome.ok), None)
    if failing:
        return refuse(Code.GUARD_REJECTED, *failing.reasons, failing=failing.name, outcomes=outcomes)

    # 8. Apply the changes, check the laws, compute the hash and the records.
    return _accept(transition, context, project, place, proposal, outcomes, part)


class _Refusal:
    """Builds the refusals of one proposal, which share most members."""

    def __init__(self, project: Project, proposal: Normal, transition: Transition | None) -> None:
        self._project, self._proposal = project, proposal
        self._name = transition.name if transition else proposal.transition

    def __call__(
        self,
        code: Code,
        *reasons: str,
        failing: str | None = None,
        outcomes: tuple[GuardOutcome, ...] = (),
        record: Mapping[str, Any] | None = None,
        part_hash: str = "",
    ) -> Refused:
        return Refused(
            code=code,
            reasons=reasons,
            project=self._project.id,
            transition=self._name,
            idem_key=self._proposal.idem_key,
            failing_guard=failing,
            guard_outcomes=outcomes,
            head=self._project.state_hash,
            hlc_last=self._project.regions.hlc_last.hlc,
            quarantined=self._project.quarantined,
            record=dict(record) if record else None,
            part_hash=part_hash,
        )


def _unknown(chart: Chart, proposal: Normal) -> str:
    name = proposal.transition[:64]
    if proposal.project != CLUSTER and chart.cluster.resolve(name):
        return f"{name} belongs to the project {CLUSTER}, not to {proposal.project}"
    if proposal.project == CLUSTER and chart.project.resolve(name):
        return f"{name} belongs to a project, not to {CLUSTER}"
    return f"there is no transition {name!r}"


def _still_counts(entry: LedgerEntry, project: Project, registry: Registry) -> bool:
    """Whether a key is remembered. The state alone decides that, however late a store deletes the key's row."""
    removed = retention.removed_of(project.regions)
    is_pruned = entry.index < registry.cluster.ledgers.horizons.get(project.id, 0)
    return not is_pruned and not (removed and entry.seq <= removed.seq)


def _too_old(proposal: Normal, removed: RemovedRecords) -> str:
    return (
        f"the HLC {proposal.hlc} is not later than {removed.hlc}, up to which the project's records and keys are "
        "removed, so this request may have been applied before; if you sign it again, it is a new request"
    )


def _recall(
    entry: LedgerEntry, proposal: Normal, transition: Transition | None, project: Project, refuse: _Refusal
) -> Accepted | Refused:
    name = transition.name if transition else proposal.transition
    if entry.intent != idempotency.intent(proposal.project, name, proposal.inputs_hash, proposal.principal):
        return refuse(
            Code.IDEM_KEY_REUSED,
            f"the key {proposal.idem_key!r} already belongs to {entry.transition} at log index {entry.index}",
            record=msgspec.to_builtins(entry),
        )
    return idempotency.recorded(entry, proposal.project, proposal.idem_key, quarantined=project.quarantined)


def _decided_on(proposal: Normal, project: Project) -> str:
    """The state hash a proposal was decided on. ``genesis`` stands for a project's first state; `default` exists from
    the start, so its first state differs from that of a project not yet created."""
    if proposal.head != GENESIS:
        return proposal.head
    return state.GENESIS_HASH if project.seq else project.state_hash


def _seen(chart: Chart, transition: Transition, proposal: Normal, project: Project) -> Part | None:
    """What a proposal was decided on: the whole project, or the part that it concerns. None if that has changed."""
    if _decided_on(proposal, project) == project.state_hash:
        return WHOLE
    return parts.seen(chart, transition, project, proposal.inputs, proposal.head)


def _stale(chart: Chart, transition: Transition, proposal: Normal, project: Project, refuse: _Refusal) -> Refused:
    now = parts.concerned(chart, transition, project, proposal.inputs)
    reason = f"it was decided on state {_decided_on(proposal, project)}, but HEAD is now {project.state_hash}"
    return refuse(Code.STALE_STATE, reason, part_hash=now.hash if now else "")


def _out_of_order(
    proposal: Normal, project: Project, place: Place, registry: Registry, part: Part
) -> tuple[Code, str] | None:
    """Why the time of a proposal does not fit. Callers that name parts do not wait for each other, so their clocks may
    differ by as much as one may be ahead of the cluster's. A request that was held up for longer stays refused."""
    last, allowed = project.regions.hlc_last, registry.setting("max_skew_ms")
    last_hlc = HLC.parse(last.hlc)
    has_next = part != WHOLE and last_hlc.counter < limits.HLC_COUNTER_MAX
    if proposal.hlc < last_hlc and not (has_next and proposal.hlc.ms >= last_hlc.ms - allowed):
        return Code.HLC_REGRESSION, f"the HLC {proposal.hlc} is earlier than {last_hlc}, the last one applied"
    is_tied = proposal.hlc == last_hlc and (proposal.signer, proposal.idem_key) <= (last.signer, last.idem_key)
    if is_tied and not has_next:
        return Code.HLC_TIE, f"the HLC {proposal.hlc} equals the last one applied; use a later one"
    ahead = proposal.hlc.ms - place.stamp_us // 1000
    if ahead > allowed:
        return Code.HLC_SKEW, f"the HLC is {ahead} ms ahead of the cluster's clock; at most {allowed} ms are allowed"
    return None


def _in_order(proposal: Normal, project: Project, part: Part) -> Normal:
    """A proposal that names a part gets the next HLC after the project's last if its own is not later. So the steps of
    a project stay in order."""
    last = HLC.parse(project.regions.hlc_last.hlc)
    return proposal if part == WHOLE or proposal.hlc > last else proposal._replace(hlc=merge(0, last))


def closing_phase(closed_while: Mapping[str, tuple[str, ...]], project: Project) -> str | None:
    """Why a gate is closed, in words; None if it is open."""
    for region, phases in closed_while.items():
        phase = getattr(project.regions, region).phase
        if phase in phases:
            return HOLDS.get((region, phase), f"the project is on hold: {region} is in phase {phase}")
    return None


def wrong_phase(transition: Transition, project: Project) -> str | None:
    """Which region is in a phase that the transition does not allow, in words; None if there is none."""
    for region, phases in {transition.region: transition.sources, **transition.asks}.items():
        phase = getattr(project.regions, region).phase
        if phase not in phases:
            return f"{transition.name} needs {region} in phase {' or '.join(phases)}; it is in {phase}"
    return None


def _accept(
    transition: Transition,
    context: Context,
    project: Project,
    place: Place,
    proposal: Normal,
    outcomes: tuple[GuardOutcome, ...],
    part: Part,
) -> Step:
    regions = _regions_after(transition, context, project, proposal)
    after_regions, hashes, post_hash = state.rehash(project, regions)
    invariants.check(transition, project.regions, after_regions)
    record = _record(transition, project, place, proposal, outcomes, after_regions.epoch, post_hash)
    if part != WHOLE:
        record = msgspec.structs.replace(record, decided_on={part.name: part.hash})
    if transition.logged:
        record = msgspec.structs.replace(record, logged_inputs=_logged(transition, context.inputs))
    return step(project, record, after_regions, hashes, context.registry.setting("redactions"))


def _logged(transition: Transition, inputs: object) -> dict[str, Any]:
    """The inputs that the record shows, so that the history can be read without the proposals."""
    found = {}
    for path in transition.logged:
        name, _, member = path.partition(".")
        value = getattr(inputs, name)
        if isinstance(value, tuple):
            value = [getattr(each, member) if member else each for each in value]
        if value:
            found[name] = value
    return found


def step(
    project: Project, record: WalRecord, regions: Regions, region_hashes: dict[str, str], redactions: Sequence[str]
) -> Step:
    """Everything that follows from the next record of a project and the regions after it."""
    record_bytes = wal.encode(record)
    record_hash = wal.record_hash(record_bytes)
    decided, decision_bytes = decision.encoded(record, record_hash, project.dr_head, redactions)
    entry = idempotency.entry_of(record, record_hash, decided.dr_id)
    after = Project(
        id=project.id,
        regions=regions,
        region_hashes=region_hashes,
        state_hash=record.state_post_hash,
        seq=record.seq,
        wal_head=record_hash,
        dr_head=decided.dr_id,
        ledger_digest=idempotency.digest_after(project.ledger_digest, record.idem_key, entry),
    )
    outcome = Accepted(
        project=record.project,
        transition=record.transition_name,
        idem_key=record.idem_key,
        hlc=record.hlc,
        index=record.index,
        seq=record.seq,
        state_pre_hash=record.state_pre_hash,
        state_post_hash=record.state_post_hash,
        record_hash=record_hash,
        decision=decided.dr_id,
        guard_outcomes=record.guard_outcomes,
        quarantined=after.quarantined,
    )
    return Step(outcome, after, record, record_bytes, decided, decision_bytes, entry)


def _record(
    transition: Transition,
    project: Project,
    place: Place,
    proposal: Normal,
    outcomes: tuple[GuardOutcome, ...],
    epochs: dict[str, int],
    post_hash: str,
) -> WalRecord:
    return WalRecord(
        index=place.index,
        seq=project.seq + 1,
        term=place.term,
        project=proposal.project,
        region=transition.region,
        state_pre_hash=project.state_hash,
        transition_name=transition.name,
        inputs_hash=proposal.inputs_hash,
        signer=proposal.signer,
        on_behalf_of=proposal.principal if proposal.principal != proposal.signer else "",
        idem_key=proposal.idem_key,
        hlc=str(proposal.hlc),
        window_id=proposal.window_id,
        guard_outcomes=outcomes,
        evidence=proposal.evidence,
        timestamp=place.stamp_us,
        epochs=epochs,
        state_post_hash=post_hash,
        prev_record_hash=project.wal_head,
    )


def _regions_after(transition: Transition, context: Context, project: Project, proposal: Normal) -> dict[str, Any]:
    """{region: new value} of every region that changes. The effect sets the data, the chart sets phases and epochs."""
    changed = dict(EFFECTS[transition.effect](context)) if transition.effect else {}
    invariants.check_frame(transition, changed)
    source = getattr(project.regions, transition.region).phase
    target = CHOICES[transition.choice.name](context) if transition.choice else transition.targets[source]
    epoch = dict(project.regions.epoch)
    for region, phase in {transition.region: target, **transition.also}.items():
        value = changed.get(region, getattr(project.regions, region))
        changed[region] = msgspec.structs.replace(value, phase=phase)
        served = SERVED[type(project.regions)][region]
        epoch[served] = epoch.get(served, 0) + 1
    changed["epoch"] = epoch
    changed["hlc_last"] = HlcLast(str(proposal.hlc), proposal.signer, proposal.idem_key)
    return changed
