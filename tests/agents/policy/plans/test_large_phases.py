"""A large phase waits for all of the phase before it, with only a few dependencies for each task."""

import pytest
from msgspec.structs import replace

from cluster.agents.plans.markdown import MarkdownDocument
from cluster.agents.plans.notation import read_checklist
from cluster.agents.policy.plans.large_phases import replace_closing_task
from cluster.agents.policy.plans.summary import describe_parsed_plan
from cluster.agents.policy.plans.sync import PlanSourceCheckout, decide_add_only_sync, decide_plan_sync
from swoosh import limits
from swoosh.state import BoardTask


def read_plan(*sizes, marks=None):
    lines = []
    for phase, size in enumerate(sizes, 1):
        names = [f"p{phase}-{number}" for number in range(size)]
        lines += [
            f"## Phase {phase}",
            *(f"- [ ] Do {name} {{#{name} {(marks or {}).get(name, '')}}}" for name in names),
        ]
    return read_checklist(MarkdownDocument("\n".join(lines), "PLAN.md"))


def follow(plan, board):
    return {item.id: item.after for item in decide_plan_sync([plan], board, PlanSourceCheckout("ada")).items}


def build_board(graph, **states):
    board = {name: BoardTask(f"Do {name}", after=after) for name, after in graph.items()}
    return {name: replace(task, state=states.get(name, "OPEN")) for name, task in board.items()}


def list_awaited(graph, name, board=None):
    """List what must be finished before a task begins. A task that has begun makes nobody wait for others."""
    found = set(graph[name])
    waiting = list(found)
    while waiting:
        other = waiting.pop()
        new = set() if board and other in board and board[other].state != "OPEN" else set(graph[other]) - found
        found |= new
        waiting += new
    return found


@pytest.mark.parametrize(
    "sizes",
    [
        (40, 40, 2, 40),
        pytest.param((900, 2), marks=pytest.mark.slow),
        pytest.param((1_000,) * 10, marks=pytest.mark.extended),
    ],
)
def test_each_phase_waits_for_all_before_it(sizes):
    graph = follow(read_plan(*sizes), {})
    assert sum(map(len, graph.values())) <= 10 * sum(sizes)
    assert max(map(len, graph.values())) <= limits.DEPENDENCIES_MAX
    for phase in range(2, len(sizes) + 1):
        assert len(list_awaited(graph, f"p{phase}-0")) == sum(sizes[: phase - 1])


def test_small_phases_name_each_other_directly():
    graph = follow(read_plan(3, 2), {})
    assert (graph["p1-2"], graph["p2-0"]) == ((), ("p1-0", "p1-1", "p1-2"))


def test_the_summary_counts_what_can_begin_and_explains_the_order():
    first, *notes = describe_parsed_plan(read_plan(40, 40))
    assert "80 tasks in 2 phases, 37 of which can begin first" in first
    assert any("the last few items of a large phase wait" in each for each in notes)


def test_explicit_dependencies_take_precedence():
    graph = follow(read_plan(40, 40, marks={"p1-0": "after=p1-39", "p1-1": "after=p2-5"}), {})
    assert graph["p1-39"] == ()
    assert list_awaited(graph, "p2-5") == {f"p1-{number}" for number in range(40) if number != 1}


def test_progress_changes_no_dependencies():
    plan = read_plan(40, 40)
    graph = follow(plan, {})
    merged = {f"p1-{number}": "MERGED" for number in range(37)}
    for states in {"p1-0": "MERGED"}, merged | dict.fromkeys(("p1-37", "p1-38", "p1-39"), "CLAIMED"):
        assert follow(plan, build_board(graph, **states)) == graph


def test_tasks_that_have_ended_early_do_not_let_the_next_phase_begin():
    plan = read_plan(40, 40)
    board = build_board(follow(plan, {}), **{"p1-37": "MERGED", "p1-38": "DROPPED", "p1-39": "CLAIMED"})
    assert len(list_awaited(follow(plan, board), "p2-0", board)) == 40


def test_a_phase_that_is_only_added_waits_for_the_tasks_that_it_cannot_change():
    board = build_board(follow(read_plan(40), {}))
    added = {task["id"]: task for step in decide_add_only_sync([read_plan(40, 40)], board).steps for task in step.tasks}
    assert set(added["p2-0"]["after"]) == set(board)


def drop(board, name):
    for step in replace_closing_task(name, board):
        board |= {each["id"]: replace(board[each["id"]], after=tuple(each["after"])) for each in step.tasks}
    board[name] = replace(board[name], state="DROPPED")


@pytest.mark.parametrize("sizes", [(40, 26), pytest.param((705, 2), marks=pytest.mark.slow)])
def test_the_next_phase_waits_however_many_closing_tasks_are_dropped(sizes):
    plan = read_plan(*sizes)
    board = build_board(follow(plan, {}), **{"p1-0": "CLAIMED", "p1-1": "MERGED"})
    for number in reversed(range(sizes[0] - 7, sizes[0])):
        drop(board, f"p1-{number}")
        graph = {name: task.after for name, task in board.items()}
        assert list_awaited(graph, "p2-1", board) >= {f"p1-{each}" for each in range(number)}
    assert sum(map(len, graph.values())) <= 15 * sum(sizes)


def test_the_next_phase_waits_for_running_tasks_if_none_can_become_a_closing_task():
    states = {f"p1-{number}": "MERGED" if number else "CLAIMED" for number in range(37)}
    board = build_board(follow(read_plan(40, 40), {}), **states)
    for number in (37, 38, 39):
        drop(board, f"p1-{number}")
    assert board["p2-0"].waits_for(board) == ["p1-0"]


def test_dropping_any_other_task_changes_no_dependencies():
    large, small = (build_board(follow(read_plan(*sizes), {})) for sizes in ((40, 40), (3, 1, 3)))
    assert replace_closing_task("p1-0", large) == replace_closing_task("p1-39", large) == []
    assert replace_closing_task("p2-0", small) == []
