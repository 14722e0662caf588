"""Registers guards and effects under the names that the chart uses for them.

A guard decides whether a transition may happen, and an effect says what it changes. Both are pure functions of a
Context. Guards read everything and change nothing. An effect returns new values of regions, but never a phase, an epoch
or a clock: the reducer sets those from the chart. ``check_chart_names_registered`` refuses a chart that names a missing
function.

A function that a released chart names must never change its behaviour, because old log entries are replayed with it. A
changed rule is a new function, such as ``quorum_certificate_v2``, which a new chart names instead.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeVar

import msgspec

from swoosh.errors import ChartError
from swoosh.facts import NewestFacts, StoredFact
from swoosh.outcome import GuardOutcome
from swoosh.settings import get_setting_value
from swoosh.state import (
    REGION_TYPES,
    ClusterRegions,
    Identity,
    ProjectOutline,
    ProjectRegions,
    build_uncreated_project_state,
)

if TYPE_CHECKING:
    from swoosh.chart import Chart, Transition

InputsT_co = TypeVar("InputsT_co", covariant=True, default=Any)


class SharedRegistry(NamedTuple):
    """Holds the facts, identities and settings that all projects share and that guards read."""

    cluster_id: str
    facts: NewestFacts
    cluster: ClusterRegions

    def setting(self, name: str) -> Any:
        """Return the current value of a cluster setting."""
        return get_setting_value(self.cluster.settings.values, name)

    def get_active_identity(self, principal: str) -> Identity | None:
        """Return the identity of a principal, or None if it is unknown or revoked."""
        identity = self.cluster.identities.entries.get(principal)
        return None if identity is None or identity.revoked else identity

    def get_newest_fact(self, kind: str, subject: str) -> StoredFact | None:
        """Return the newest fact of this ``kind`` and ``subject``, or None if there is none or the key of its provider
        is revoked.

        A fact from a node that has left the cluster is still returned.
        """
        known = self.facts.get(kind, subject)
        return known if known is not None and self.is_provider_trusted(known) else None

    def is_provider_trusted(self, fact: StoredFact) -> bool:
        """Return whether the key of the fact's provider is not revoked, or only because its node has left."""
        identity = self.cluster.identities.entries.get(fact.provider)
        return identity is None or not identity.revoked or bool(identity.retired)


class Context(NamedTuple, Generic[InputsT_co]):
    """Holds everything that a guard or effect may read.

    ``inputs`` is the Struct that the chart names for the transition, already converted. ``log_index`` is the log index
    at which the proposal is evaluated. ``stamp_us`` is the leader's time stamp on the entry, which is the only time
    that guards may use. ``voters`` are the principals whose vote signatures were verified before the proposal entered
    the log. ``before`` is the project before the transition, including the ends of its hash chains.

    A rule declares the inputs that it reads, as in ``Context[Reason]``, and ``Context[object]`` if it reads none. If
    statecharts give it several types, it declares their union or a protocol. A plain ``Context`` is not checked.
    """

    project: str
    regions: ProjectRegions
    registry: SharedRegistry
    transition: Transition
    chart_hash: str
    inputs: InputsT_co
    signer: str
    principal: str
    hlc: str
    window_id: str
    evidence: tuple[str, ...]
    log_index: int
    stamp_us: int
    voters: tuple[str, ...]
    trusting: bool
    chart_version: int = 1
    before: ProjectOutline = build_uncreated_project_state("")

    @property
    def now_ms(self) -> int:
        """Return the leader's time stamp in milliseconds since 1970."""
        return self.stamp_us // 1000

    @property
    def roles(self) -> tuple[str, ...]:
        """Return the roles that the proposal's signer has in this project. An unknown or revoked identity has no roles.

        An unsigned proposal gets the role ``proposer:*``. If it claims to come from a registered signer, it gets no
        roles, because nothing proves that this signer sent it.
        """
        if self.trusting:
            return () if self.signer in self.registry.cluster.identities.entries else ("proposer:*",)
        identity = self.registry.get_active_identity(self.signer)
        if identity is None:
            return ()
        return identity.roles if not identity.projects or self.project in identity.projects else ()

    def fresh(self, kind: str, subject: str) -> StoredFact | None:
        """Return the newest fact of this kind and subject, or None if there is none or it has expired by the
        leader's time stamp.
        """
        known = self.registry.get_newest_fact(kind, subject)
        return known if known is not None and known.expires_at > self.now_ms else None


class Verdict(NamedTuple):
    """Holds the result of a guard: whether it passed, its reasons, and the digests of the facts that it used."""

    ok: bool
    reasons: tuple[str, ...] = ()
    facts: tuple[str, ...] = ()


def passed(*reasons: str, facts: tuple[str, ...] = ()) -> Verdict:
    """Build the verdict of a guard that passes. The ``reasons`` say why it passes, and appear in the Decision
    Record.
    """
    return Verdict(True, reasons, facts)


def refused(*reasons: str, facts: tuple[str, ...] = ()) -> Verdict:
    """Build the verdict of a guard that fails. Each reason is a sentence that says what was found and what is
    needed.
    """
    return Verdict(False, reasons, facts)


Guard = Callable[[Context], Verdict]
Effect = Callable[[Context], Mapping[str, Any]]
Choice = Callable[[Context], str]
Condition = Callable[[Context], bool]

GUARDS: dict[str, Guard] = {}
EFFECTS: dict[str, Effect] = {}
CHOICES: dict[str, Choice] = {}
CONDITIONS: dict[str, Condition] = {}
INPUTS: dict[str, type[msgspec.Struct]] = {}


def guard[GuardT: Guard](function: GuardT) -> GuardT:
    """Register a guard under its own name."""
    _register_by_name(GUARDS, function)
    return function


def effect[EffectT: Effect](function: EffectT) -> EffectT:
    """Register an effect under its own name. It returns {region attribute: new region value}."""
    _register_by_name(EFFECTS, function)
    return function


def choice[ChoiceT: Choice](function: ChoiceT) -> ChoiceT:
    """Register a pure function that picks a transition's target phase.

    The statechart refers to such a function with ``to: {choice: …}``.
    """
    _register_by_name(CHOICES, function)
    return function


def condition[ConditionT: Condition](function: ConditionT) -> ConditionT:
    """Register a pure function that says whether a proposal passes a closed gate, for the gate's ``except_if``."""
    _register_by_name(CONDITIONS, function)
    return function


def inputs[S: msgspec.Struct](kind: type[S]) -> type[S]:
    """Register the Struct of a transition's inputs under its class name."""
    _register_by_name(INPUTS, kind)
    return kind


def _register_by_name(table: dict[str, Any], thing: Any) -> None:
    if thing.__name__ in table and table[thing.__name__] is not thing:
        raise ChartError(f"{thing.__name__} is defined twice")
    table[thing.__name__] = thing


def run_guard(name: str, context: Context) -> GuardOutcome:
    """Run the guard with this name and return its outcome."""
    verdict = GUARDS[name](context)
    return GuardOutcome(name, verdict.ok, verdict.reasons, verdict.facts)


def check_chart_names_registered(chart: Chart) -> None:
    """Check that every rule and type of inputs that ``chart`` names is registered.

    Raises:
        ChartError: a name is not registered. The message lists all such names.
    """
    used = chart.collect_rule_names()
    problems: list[str] = []
    for what, table in (
        ("guard", GUARDS),
        ("effect", EFFECTS),
        ("choice", CHOICES),
        ("condition", CONDITIONS),
        ("inputs", INPUTS),
    ):
        problems += [
            f"the chart names {what} {name}, which no code defines" for name in sorted(used[what] - set(table))
        ]
    for transition in () if problems else chart.iter_transitions():
        problems += [
            f"{transition.name}: {transition.inputs} has no {path}"
            for path in transition.logged
            if path.partition(".")[0] not in INPUTS[transition.inputs].__struct_fields__
        ]
        if transition.entry is not None:
            places = (REGION_TYPES[ProjectRegions][transition.region], INPUTS[transition.inputs])
            problems += [
                f"{transition.name}: {place.__name__} has no {name}"
                for place, name in zip(places, transition.entry, strict=True)
                if name not in place.__struct_fields__
            ]
    if problems:
        raise ChartError("; ".join(problems))
