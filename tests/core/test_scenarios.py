"""Runs the stories in tests/scenarios, and checks that together they cover all transitions, guards, gates and codes.

If you change the printed text on purpose, run `make scenarios`, and read and understand the whole diff before you
commit it. scenario.py explains the language of the stories.
"""

import os
from collections.abc import Iterable
from functools import cache
from pathlib import Path

import pytest

from chaos.workload.solo import the_chart
from swoosh.outcome import CLOSED_GATE_REASONS, Accepted, Code, ItemOutcome, Refused
from tests.helpers.core.scenario import Scenario, blocks, rewritten

FOLDER = Path(__file__).parent.parent / "scenarios"
STORIES = sorted(FOLDER.glob("*.txt"))
# The reducer's codes come first in the list. It returns two more for entries that should never have been in the log.
DECIDED_BY_THE_REDUCER = {*list(Code)[: list(Code).index(Code.MALFORMED)], Code.MALFORMED, Code.INPUTS_HASH_MISMATCH}


@cache
def told(path: Path) -> tuple[list[str], list[ItemOutcome]]:
    """What each block of a story prints, and the outcome of each of its proposals and facts."""
    scenario = Scenario(the_chart())
    return [scenario.tell(block) for block in blocks(path.read_text(encoding="utf-8"))], scenario.outcomes


@cache
def outcomes() -> list[ItemOutcome]:
    return [outcome for path in STORIES for outcome in told(path)[1]]


def refusals() -> Iterable[Refused]:
    return (outcome for outcome in outcomes() if isinstance(outcome, Refused))


def demand(missing: set[str] | set[Code], what: str) -> None:
    assert not missing, f"{what}: {', '.join(sorted(missing))}; write a story in {FOLDER.name}/"


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_story(path: Path) -> None:
    text = path.read_text(encoding="utf-8")
    (outputs, _) = told(path)
    if os.environ.get("REWRITE"):
        path.write_text(rewritten(text, outputs), encoding="utf-8")
        return
    for block, output in zip(blocks(text), outputs, strict=True):
        assert output == block.expected, f"{path.name}:{block.line}: {' / '.join(block.head)}"


def test_every_transition_is_accepted_in_a_story() -> None:
    accepted = {outcome.transition for outcome in outcomes() if isinstance(outcome, Accepted)}
    demand({row.name for row in the_chart().iter_transitions()} - accepted, "transitions no story sees accepted")


def test_every_transition_is_refused_in_a_wrong_phase() -> None:
    """Except transitions of regions with a single phase, and PROJECT_CLOSED, which only the last phase refuses."""
    refused = {outcome.transition for outcome in refusals() if outcome.code is Code.WRONG_PHASE}
    open_everywhere = {"PROJECT_CLOSED", "POLICY_UPDATED", "PROJECT_ERASED", "ENVIRONMENT_TRIAL_RECORDED"}
    open_everywhere |= {"EXECUTION_SUBMISSION_RECEIVED", "POLICY_BREACHED"}
    chart = the_chart().project
    phased = {row.name for row in chart.transitions.values() if len(chart.regions[row.region].phases) > 1}
    demand(phased - refused - open_everywhere, "transitions never tried in a wrong phase")


def test_every_guard_refuses_and_passes_in_a_story() -> None:
    guards = the_chart().collect_rule_names()["guard"]
    judged = [guard for outcome in outcomes() for guard in getattr(outcome, "guard_outcomes", ())]
    demand(guards - {guard.name for guard in judged if guard.ok}, "guards that never pass")
    failing = {outcome.failing_guard or "" for outcome in refusals()}
    demand(guards - failing, "guards that are never the first to refuse")


def test_every_gate_refuses_in_a_story() -> None:
    told = {reason for outcome in refusals() for reason in outcome.reasons}
    closed = {
        gate.name
        for gate in the_chart().gates
        if any(
            CLOSED_GATE_REASONS[region, phase] in told
            for region, phases in gate.closed_while.items()
            for phase in phases
        )
    }
    demand({gate.name for gate in the_chart().gates} - closed, "gates never met closed")


def test_every_code_of_the_reducer_is_in_a_story() -> None:
    demand(DECIDED_BY_THE_REDUCER - {outcome.code for outcome in refusals()}, "codes no story meets")


def test_a_guard_that_refuses_says_what_it_found() -> None:
    silent = {
        guard.name
        for outcome in refusals()
        for guard in outcome.guard_outcomes
        if not guard.ok and not all(len(reason) > 12 for reason in guard.reasons or ("",))
    }
    demand(silent, "guards that refuse without saying what they saw")
