"""The outlook agrees with the reducer: what it shows as open can be accepted, and what it shows as closed cannot."""

from collections.abc import Mapping
from typing import Any

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from swoosh import state
from swoosh.outcome import Accepted, Refused
from swoosh.proposal import CLUSTER
from swoosh.status.outlook import GuardPreview, PossibleTransition, iter_possible_transitions


def outlook(solo: Solo, project: str = "") -> dict[str, PossibleTransition]:
    """The next steps of a project by name."""
    held = solo.machine.project(project or solo.project) or state.build_uncreated_project_state(solo.project)
    steps = iter_possible_transitions(solo.chart, held, solo.machine.registry, solo.now_ms * 1000)
    return {step.transition.name: step for step in steps}


class Foreseeing(Solo):
    """Compares the outlook with the outcome of every proposal."""

    def __init__(self) -> None:
        super().__init__(the_chart(), settings={"window_source": "always_open"})
        self.project, self.accepted = "alpha", set[str]()

    def propose(self, transition: str, inputs: Mapping[str, Any] | None = None, **how: Any) -> Accepted | Refused:
        before = outlook(self)
        outcome = super().propose(transition, inputs, **how)
        if isinstance(outcome, Accepted):
            assert before[outcome.transition].is_unblocked, before[outcome.transition]
            self.accepted.add(outcome.transition)
        return outcome


def test_every_accepted_step_was_open() -> None:
    solo = Foreseeing()
    steer.drive(solo, lambda regions: regions.execution.phase == "REVERB")
    assert len(solo.accepted) > 15


def test_a_closed_step_is_refused_and_says_why() -> None:
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.ingestion.phase == "FETCH")
    closed = {name: step for name, step in outlook(solo).items() if not step.is_unblocked}
    assert {"PROJECT_CLOSED", "EXECUTION_BEGUN", "LICENSE_EXPIRED"} <= set(closed)
    for name, step in closed.items():
        assert step.held or any(guard.ok is False and guard.reasons for guard in step.guards)
        assert isinstance(solo.propose(name, {"reason": "r"} if step.inputs == ("reason",) else {}), Refused)
    waiting = next(guard for guard in closed["EXECUTION_BEGUN"].guards if guard.name == "regions_ready")
    assert "ingestion is in phase FETCH, not yet READY" in waiting.reasons


def test_guards_that_need_a_proposal_say_on_what_they_depend() -> None:
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.ingestion.phase == "READY")
    assert outlook(solo)["EXECUTION_BEGUN"].guards[-1] == GuardPreview(
        "hashes_match", None, ("depends on the input content_hash",)
    )


def test_a_hold_closes_what_it_blocks() -> None:
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.boot.phase == "LICENSED")
    assert outlook(solo)["INGESTION_SOURCES_RESOLVED"].is_unblocked
    solo.propose("CONTROL_PAUSED", {"reason": "r"})
    steps = outlook(solo)
    assert steps["INGESTION_SOURCES_RESOLVED"].held and steps["CONTROL_RESUMED"].is_unblocked


def test_a_step_that_may_pass_a_hold_is_open_and_names_its_condition() -> None:
    solo = Foreseeing()
    steer.drive(solo, lambda regions: regions.boot.phase == "LICENSED")
    solo.propose("TASKS_ADDED", {"tasks": [{"id": "a", "title": "A"}]})
    assert "hold" not in [guard.name for guard in outlook(solo)["TASK_DROPPED"].guards]
    solo.propose("CONTROL_PAUSED", {"reason": "r"})
    hold = outlook(solo)["TASK_DROPPED"].guards[0]
    assert (hold.name, hold.ok) == ("hold", None) and "An operator signs." in hold.reasons[0]
    assert outlook(solo)["TASK_CLAIMED"].held
    assert isinstance(solo.propose("TASK_DROPPED", {"task": "a", "reason": "r"}), Accepted)


def test_the_cluster_has_an_outlook_too() -> None:
    steps = outlook(Solo(the_chart()), CLUSTER)
    assert steps["SETTING_SET"].is_unblocked and steps["SETTING_SET"].inputs == ("name", "value")
