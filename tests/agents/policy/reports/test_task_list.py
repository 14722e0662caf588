"""Which tasks `swoosh tasks` lists."""

from cluster.agents.policy.reports import task_list
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, TaskRules


def board(**tasks):
    numbered = {name: BoardTask("", number, **members) for number, (name, members) in enumerate(tasks.items())}
    return BoardSnapshot(TaskRules(), numbered)


def test_what_needs_the_user_comes_first_and_what_cannot_begin_last():
    seen = board(
        merged={"state": "MERGED"},
        answered={"state": "ACCEPTED", "evidence": "a page"},
        later={"after": ("ready",)},
        ready={},
        queued={"state": "ACCEPTED", "commit": "1" * 40},
        claimed={"state": "CLAIMED"},
        done={"state": "DONE"},
        held={"state": "DONE", "holds": ("a secret",)},
        stuck={"state": "STUCK"},
    )
    shown = task_list.select_most_urgent_tasks(seen, seen.tasks)
    assert shown == ["stuck", "held", "done", "claimed", "queued", "ready", "later"]
    assert task_list.describe_hidden_tasks(seen, shown) == "2 more are finished; --all shows them"


def test_of_a_large_board_the_rest_is_counted():
    counts = {"OPEN": 1_200, "CLAIMED": 12, "STUCK": 20, "MERGED": 5, "ACCEPTED": 2}
    seen = board(**{f"{state}-{n}": {"state": state} for state, count in counts.items() for n in range(count)})
    shown = task_list.select_most_urgent_tasks(seen, seen.tasks)
    assert [name.partition("-")[0] for name in shown] == ["STUCK"] * 20 + ["CLAIMED"] * 10 + ["OPEN"] * 10
    assert (
        task_list.describe_hidden_tasks(seen, shown) == "Not shown: 2 CLAIMED, 1,190 OPEN, 7 finished; --all shows them"
    )


def test_one_finished_task_is_counted_in_the_singular():
    assert (
        task_list.describe_hidden_tasks(board(merged={"state": "MERGED"}), []) == "1 more is finished; --all shows it"
    )
