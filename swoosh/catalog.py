"""Registers guards and effects under the names that the chart uses for them.

A guard decides whether a transition may happen, and an effect says what it changes. Both are pure functions of a
Context. Guards read everything and change nothing. An effect returns new values of regions, but never a phase, an epoch
or a clock: the reducer sets those from the chart. ``check_chart_names_registered`` refuses a chart that names a missing
function.

A function that a released chart names must never change its behaviour, because old log entries are replayed with it. To
change a rule, retire a copy of it with ``@retired("guard", until=12)``. The rule keeps its name, and the version of the
chart selects the function.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, TypeVar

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
    ReportReference,
    build_uncreated_project_state,
)

if TYPE_CHECKING:
    from swoosh.chart import Chart, Transition, TransitionGate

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
    the log. ``before`` is the project before the transition, including the ends of its hash chains. ``report`` refers
    to the proposal's report, and ``seen`` is its mark. None has either before statechart 13.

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
    report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    seen: str | None = None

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
RuleKind = Literal["guard", "effect", "choice", "condition", "inputs"]


class RuleTable[RuleT](dict[str, RuleT]):
    """Maps the names of today's rules of one kind to their code, and finds the rule that any statechart means."""

    def __init__(self) -> None:
        super().__init__()
        self.retired: dict[str, dict[int, RuleT]] = {}
        """For each name, the rules by the last statechart version that uses them, in ascending order."""

    def find(self, name: str, chart_version: int) -> RuleT:
        """Return the rule that the statechart of this version calls ``name``. Raise KeyError if there is none."""
        if (renaming := _FORMER_NAMES.get(name)) and chart_version <= renaming.until:
            name = renaming.name
        if name in self.retired:
            for until, rule in self.retired[name].items():
                if chart_version <= until:
                    return rule
        return self[name]

    def register(self, rule: Any, until: int | None = None) -> None:
        """Add a rule under its own name. ``until`` is the last statechart version that uses a retired rule."""
        name = rule.__name__
        if until is None:
            existing = self.setdefault(name, rule)
        else:
            versions = {until: rule} | self.retired.get(name, {})
            self.retired[name] = {version: versions[version] for version in sorted(versions)}
            existing = versions[until]
        if existing is not rule:
            raise ChartError(f"{name} is defined twice")


class _Renaming(NamedTuple):
    """Holds a rule's name today, and the last statechart version that calls the rule by its former name."""

    name: str
    until: int


_FORMER_NAMES: dict[str, _Renaming] = {}

GUARDS: RuleTable[Guard] = RuleTable()
EFFECTS: RuleTable[Effect] = RuleTable()
CHOICES: RuleTable[Choice] = RuleTable()
CONDITIONS: RuleTable[Condition] = RuleTable()
INPUTS: RuleTable[type[msgspec.Struct]] = RuleTable()
TABLES: Mapping[str, RuleTable[Any]] = {
    "guard": GUARDS,
    "effect": EFFECTS,
    "choice": CHOICES,
    "condition": CONDITIONS,
    "inputs": INPUTS,
}


def guard[GuardT: Guard](function: GuardT) -> GuardT:
    """Register a guard under its own name."""
    GUARDS.register(function)
    return function


def effect[EffectT: Effect](function: EffectT) -> EffectT:
    """Register an effect under its own name. It returns {region attribute: new region value}."""
    EFFECTS.register(function)
    return function


def choice[ChoiceT: Choice](function: ChoiceT) -> ChoiceT:
    """Register a pure function that picks a transition's target phase.

    The statechart refers to such a function with ``to: {choice: …}``.
    """
    CHOICES.register(function)
    return function


def condition[ConditionT: Condition](function: ConditionT) -> ConditionT:
    """Register a pure function that says whether a proposal passes a closed gate, for the gate's ``except_if``."""
    CONDITIONS.register(function)
    return function


def inputs[S: msgspec.Struct](kind: type[S]) -> type[S]:
    """Register the Struct of a transition's inputs under its class name."""
    INPUTS.register(kind)
    return kind


def retired[RuleT](kind: RuleKind, *, until: int) -> Callable[[RuleT], RuleT]:
    """Return a decorator that registers a rule under its own name, for the statecharts up to the version ``until``."""

    def register(rule: RuleT) -> RuleT:
        TABLES[kind].register(rule, until)
        return rule

    return register


def register_former_names(*, until: int, names: Mapping[str, str]) -> None:
    """Register that statecharts up to the version ``until`` use the keys of ``names`` for the rules in its values."""
    _FORMER_NAMES.update({former: _Renaming(name, until) for former, name in names.items()})


def find_inputs_type(chart: Chart, transition: Transition) -> type[msgspec.Struct]:
    """Return the Struct of the inputs that ``transition`` takes in ``chart``."""
    return INPUTS.find(transition.inputs, int(chart.version))


def is_exempt(gate: TransitionGate, context: Context) -> bool:
    """Return whether one of the gate's conditions lets the proposal pass while the gate is closed."""
    names = gate.exempt_if.get(context.transition.name, ())
    return any(CONDITIONS.find(name, context.chart_version)(context) for name in names)


def run_guard(name: str, context: Context) -> GuardOutcome:
    """Run the guard with this name and return its outcome."""
    verdict = GUARDS.find(name, context.chart_version)(context)
    return GuardOutcome(name, verdict.ok, verdict.reasons, verdict.facts)


def check_chart_names_registered(chart: Chart) -> None:
    """Check that every rule and type of inputs that ``chart`` names is registered.

    Raises:
        ChartError: a name is not registered. The message lists all such names.
    """
    problems: list[str] = []
    for kind, names in chart.collect_rule_names().items():
        for name in sorted(names):
            try:
                TABLES[kind].find(name, int(chart.version))
            except KeyError:
                problems.append(f"the chart names {kind} {name}, which no code defines")
    for transition in () if problems else chart.iter_transitions():
        inputs_type = find_inputs_type(chart, transition)
        problems += [
            f"{transition.name}: {transition.inputs} has no {path}"
            for path in transition.logged
            if path.partition(".")[0] not in inputs_type.__struct_fields__
        ]
        if transition.entry is not None:
            places = (REGION_TYPES[ProjectRegions][transition.region], inputs_type)
            problems += [
                f"{transition.name}: {place.__name__} has no {name}"
                for place, name in zip(places, transition.entry, strict=True)
                if name not in place.__struct_fields__
            ]
    if problems:
        raise ChartError("; ".join(problems))
