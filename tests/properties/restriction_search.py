"""Reads the table of restrictions, and searches short sequences of all transitions for ways to lift one.

The moves come from the statechart and from the reference's example inputs, which every transition must have. So a new
transition is tried without an edit here. The examples are about the task `parser` and the key `ada` in `atlas`.
"""

import re
from collections.abc import Callable, Mapping
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import yaml
from msgspec.structs import asdict, replace

from chaos.workload.solo import the_chart
from swoosh import guards, principal
from swoosh.catalog import SharedRegistry, find_inputs_type
from swoosh.chart import Chart
from swoosh.hashing import compute_raw_sha256
from swoosh.hlc import HLC, compute_next_hlc
from swoosh.proposal import CLUSTER, NormalizedProposal
from swoosh.reducer import AppliedTransition, Place, explain_wrong_phase, reduce
from swoosh.state import Identity, Project

DOCS = Path(__file__).parents[2] / "docs"
PROJECT = "atlas"
TASK = "parser"
FORGE = "a node for a forge"


@cache
def read_examples():
    return yaml.load((DOCS / "generate/example_inputs.yaml").read_text(), yaml.CSafeLoader)


class Move(NamedTuple):
    transition: str
    role: str
    inputs: Mapping[str, Any]


def move(transition, role="operator", /, **inputs):
    """Return the transition's example with only its required inputs, and these."""
    row = the_chart().project.find_transition(transition) or the_chart().cluster.find_transition(transition)
    return Move(transition, role, _keep_required(find_inputs_type(the_chart(), row), _get_example(row)) | inputs)


# --- the table --------------------------------------------------------------------------------------------------------


class Way(NamedTuple):
    """Holds one way to lift a restriction, with the inputs that must be sent for it."""

    transition: str
    role: str
    inputs: tuple[str, ...]

    def covers(self, made):
        has_role = made.role == self.role or (made.role == FORGE and self.role.startswith("proposer"))
        return made.transition == self.transition and has_role and set(self.inputs) <= set(made.inputs)


class Row(NamedTuple):
    prevents: list[str]
    ways: list[Way]


@cache
def read_table():
    lines = re.findall(r"^\| (.+) \| (.+) \| (.+) \|$", (DOCS / "reference/restrictions.md").read_text(), re.MULTILINE)
    return {name: Row(_find_names(prevents), list(_parse_ways(ways))) for name, prevents, ways in lines[1:]}


def _find_names(text):
    return re.findall(r"`(.+?)`", text)


def _parse_ways(cell):
    for clause in cell.split(";"):
        steps, _, roles = clause.partition(" by ")
        transitions, _, inputs = steps.partition(" with ")
        for transition, role in product(_find_names(transitions), _find_names(roles)):
            yield Way(transition, role, tuple(_find_names(inputs)))


# --- states and moves -------------------------------------------------------------------------------------------------


@cache
def get_key(role):
    return principal.format_principal(compute_raw_sha256(role.encode()))


@cache
def _list_roles():
    """List every role that signs anything. A name with a space is a further key of the role before it."""
    named = {f"proposer:{t.region}" if by == "proposer" else by for t in the_chart().iter_transitions() for by in t.by}
    return [*sorted(named), "agent 2"]


class World(NamedTuple):
    """Holds one state of the project and the cluster. It is the reducer's view, and never changes."""

    chart: Chart
    projects: Mapping[str, Project]
    registry: SharedRegistry
    now_ms: int

    @classmethod
    def from_solo(cls, solo):
        """Take the state of ``solo``, and add a key for each role."""
        cluster = solo.machine.project(CLUSTER)
        keys = [(get_key(role), Identity(role, (role.split()[0],))) for role in _list_roles()]
        identities = replace(cluster.regions.identities, entries=cluster.regions.identities.entries.update(keys))
        world = cls(solo.chart, {PROJECT: solo.machine.project(PROJECT)}, solo.machine.registry, solo.now_ms)
        return world._store(replace(cluster, regions=replace(cluster.regions, identities=identities)))

    def project(self, project_id):
        return self.projects[project_id]

    def ledger(self, project_id, idem_key):
        return None

    @property
    def regions(self):
        return self.projects[PROJECT].regions

    @property
    def rules(self):
        return self.regions.tasks.rules

    @property
    def task(self):
        return self.regions.tasks.entries.get(TASK)

    @property
    def ada(self):
        return self.registry.cluster.identities.entries[read_examples()["values"]["ada"]]

    def attempt(self, made):
        """Return the world after the move, or the refusal."""
        project = self.projects[CLUSTER if made.transition in self.chart.cluster.transitions else PROJECT]
        signer = get_key("node" if made.role == FORGE else made.role)
        behalf = "whoosh:gitea:grace" if made.role == FORGE else signer
        hlc = compute_next_hlc(self.now_ms, HLC.parse(project.regions.hlc_last.hlc))
        sent = NormalizedProposal(
            project.id, made.transition, project.state_hash, made.inputs, "", signer, behalf, "key", hlc, "w1", ()
        )
        result = reduce(self.chart, self, Place(1_000, 1, self.now_ms * 1000), sent)
        return self._store(result.project) if isinstance(result, AppliedTransition) else result

    def after(self, *moves):
        world = self
        for made in moves:
            world = world.attempt(made)
            assert isinstance(world, World), (made, world)
        return world

    def _store(self, project):
        registry = self.registry._replace(cluster=project.regions) if project.id == CLUSTER else self.registry
        return self._replace(projects={**self.projects, project.id: project}, registry=registry)


def _get_example(row):
    example = read_examples()[row.name]
    return example | {"task": TASK} if "task" in example and isinstance(example["task"], str) else example


def _keep_required(kind, inputs):
    return {each.name: inputs[each.name] for each in msgspec.structs.fields(kind) if each.required}


def _vary(kind, inputs):
    """Yield the inputs whole, without any optional one, without each optional one, and with each flag set each way."""
    required = _keep_required(kind, inputs)
    yield from (inputs, required)
    for name in inputs:
        yield {other: value for other, value in inputs.items() if other != name} | required
    for field in msgspec.structs.fields(kind):
        if field.type is bool:
            yield from (required | {field.name: value} for value in (True, False))


def _list_moves(chart, row, further):
    """List the transition's moves, in each role that the guard `authorised` lets sign it."""
    kind = find_inputs_type(chart, row)
    samples = (_get_example(row), *(each.inputs for each in further if each.transition == row.name))
    variants = {repr(sorted(each.items())): each for sample in samples for each in _vary(kind, sample)}
    roles = [
        by for by in _list_roles() if not guards.explain_missing_permission(row, (by.split()[0],), on_behalf=False)
    ]
    roles += [] if guards.explain_missing_permission(row, ("node",), on_behalf=True) else [FORGE]
    return [Move(row.name, role, inputs) for role, inputs in product(roles, variants.values())]


# --- the search -------------------------------------------------------------------------------------------------------


class Case(NamedTuple):
    """Describes one state with a restriction.

    Attributes:
        setup: has the moves that impose it, on the project that ``prepare`` has made of a Solo.
        further: has inputs that are tried beside the examples, and like them in all roles and variants.
        subject: selects the part of the state that has the restriction. A sequence goes on if that part has changed.
        is_meant: says whether a move that the table lists is about this very restriction.
    """

    setup: list[Move]
    is_in_force: Callable[[World], object]
    subject: Callable[[World], msgspec.Struct]
    further: tuple[Move, ...] = ()
    prepare: Callable[..., object] = lambda _: None
    is_meant: Callable[[Move], object] = lambda _: True


def _outline(value):
    """Reduce a part of the state to its phase and to which fields it has, so that similar states are searched once."""
    return tuple(each if name in ("state", "phase") else bool(each) for name, each in asdict(value).items())


def search(start, case, prevented, length):
    """Yield each sequence of up to ``length`` moves whose last move lifts the restriction, or is a prevented one."""
    moves = [(row, _list_moves(start.chart, row, case.further)) for row in start.chart.iter_transitions()]
    queue = [(start, ())]
    known = {_outline(case.subject(start))}
    for world, path in queue:  # the list grows while it is walked
        for row, candidates in moves:
            if explain_wrong_phase(
                row, world.projects[CLUSTER if row.name in world.chart.cluster.transitions else PROJECT]
            ):
                continue
            for made in candidates:
                if not isinstance(after := world.attempt(made), World):
                    continue
                if made.transition in prevented or not case.is_in_force(after):
                    yield (*path, made)
                elif len(path) + 1 < length and (outline := _outline(case.subject(after))) not in known:
                    known.add(outline)
                    queue.append((after, (*path, made)))
