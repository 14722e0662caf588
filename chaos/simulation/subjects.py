"""The two things that can be simulated: nodes with their callers, and agents on those nodes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from chaos.simulation import mutants, plan, run
from chaos.simulation.agents import mutants as agent_mutants
from chaos.simulation.agents import plan as agent_plan
from chaos.simulation.agents import run as agent_run


class Subject(NamedTuple):
    """What is simulated. ``flag`` chooses it on the command line, and ``prefix`` begins its files in out/."""

    flag: str
    prefix: str
    make: Callable[[int, int], plan.Plan]
    run: Callable[[plan.Plan], run.Result]
    mutants: Mapping[str, mutants.Mutant]


NODES = Subject("", "", plan.make, run.run, mutants.MUTANTS)
AGENTS = Subject("--agents", "agent-", agent_plan.make, agent_run.run, agent_mutants.MUTANTS)


def plant(name: str) -> None:
    """Put a bug of either kind into this process, for good."""
    {**NODES.mutants, **AGENTS.mutants}[name].plant()
