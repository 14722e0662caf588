"""The policy that keeps a board in sync with plans, against the real statechart."""

from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from cluster.agents.policy.plans.model import JointlyMergedItems, PlanError, PlanItemState
from cluster.agents.policy.plans.sync import PlanSourceCheckout, SyncChangeKind, decide_add_only_sync, decide_plan_sync
from cluster.agents.policy.plans.sync_steps import (
    build_sync_steps,
    compute_changed_order_values,
    find_cycle_closing_edges,
)
from swoosh import canonical, limits
from swoosh.state import TASK_ORDER_SPACING
from swoosh.task_ids import derive_task_id
from tests.helpers.agents.plan_sync import DONE, Desk, desk, empty, item, plan_of
from tests.helpers.agents.transcripts import GITHUB_TOKEN

__all__ = ["desk", "empty"]

BEGUN = ("CLAIMED", "DONE", "ACCEPTED", "MERGED")


def test_ticked_and_removed_items_are_dropped_until_they_come_back(desk):
    desk.sync("Walrus", "Heron", "Otter")
    desk.story.does("op", "TASK_DROPPED", task="otter", reason="not now")
    desk.sync(item("Walrus", state=DONE), "Otter")
    assert set(desk.states.values()) == {"DROPPED"}
    assert desk.tasks["walrus"].note == "it was ticked off in PLAN.md"
    desk.sync("Walrus", "Heron", "Otter")
    assert desk.states == {"walrus": "OPEN", "heron": "OPEN", "otter": "DROPPED"}


@pytest.mark.parametrize("is_merged", [False, True])
def test_a_person_may_retry_what_the_file_no_longer_asks_for(desk, is_merged):
    desk.sync("Walrus", "Heron")
    if is_merged:
        desk.merge("walrus")
    desk.sync("Heron")
    desk.story.does("op", "TASK_REOPENED", task="walrus", reason="after all")
    desk.sync("Heron")
    assert desk.states["walrus"] == "OPEN"


def test_an_edit_stays_until_the_file_changes_the_same_field(desk):
    desk.sync(item("Paint it", id="paint", text="Red."))
    desk.story.does("op", "TASK_EDITED", task="paint", title="Paint it well", text="Pink.")
    desk.sync("Sand", item("Paint it", "sand", id="paint", text="Blue.", priority=0))
    paint = desk.tasks["paint"]
    assert (paint.title, paint.text, paint.after, paint.priority) == ("Paint it well", "Blue.", ("sand",), 0)


def test_a_reworded_item_stays_its_task(desk):
    desk.sync("Write the parsr", item("Describe it", "write-the-parsr"))
    for title in ("Write the parser", "Write the parser for TOML"):
        sync = desk.sync(title, item("Describe it", derive_task_id(title)))
        assert (
            sync.changes[SyncChangeKind.CHANGED] == ["write-the-parsr"] and desk.tasks["write-the-parsr"].title == title
        )
    desk.sync("Write the parser for TOML", "Write the parsr", "Describe it")
    assert list(desk.states) == ["write-the-parsr", "describe-it", "write-the-parsr-2"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["Write the parser"], ["Describe the format"]),
        (["Implement endpoint number 1"], ["Implement endpoint number 2"]),
        (["Write the parser"], ["Write the parser for TOML", "Write the parser for YAML"]),
    ],
)
def test_what_is_not_clearly_a_rewording_is_another_task(desk, old, new):
    desk.sync(*old)
    sync = desk.sync(*new)
    assert (len(sync.changes[SyncChangeKind.DROPPED]), len(sync.changes[SyncChangeKind.ADDED])) == (len(old), len(new))


def test_merged_work_is_not_repeated_for_a_typo_nor_taken_for_new_work(desk):
    desk.sync("Write the parsr", "Read JSON files")
    desk.merge("write-the-parsr")
    desk.merge("read-json-files")
    sync = desk.sync("Write the parser", "Read JSON files with comments")
    assert sync.changes[SyncChangeKind.ADDED] == ["read-json-files-with-comments"]
    assert "write-the-parsr has another title in PLAN.md, but is merged already" in sync.notices[0].text


def test_a_renumbered_list_keeps_its_tasks(desk):
    def numbered(*titles):
        return [item(title, *[f"t{n}"] * bool(n), id=f"t{n + 1}") for n, title in enumerate(titles)]

    desk.sync(*numbered("Cart", "Checkout"))
    desk.merge("t1")
    assert desk.sync(*numbered("Cart", "Prices", "Checkout")).changes[SyncChangeKind.ADDED] == ["t2-2"]
    assert (desk.tasks["t2"].title, desk.tasks["t2"].after) == ("Checkout", ("t2-2",))
    sync = desk.sync(*numbered("Checkout"))
    assert not sync.notices and desk.states == {"t1": "MERGED", "t2": "OPEN", "t2-2": "DROPPED"}


def test_another_id_has_finished_work_done_again(desk):
    desk.sync("Update")
    desk.merge("update")
    assert "already on the board: update (MERGED)" in desk.sync("Update").remarks[0]
    assert desk.sync(item("Update", id="again")).changes[SyncChangeKind.ADDED] == ["again"]


@pytest.mark.parametrize(
    ("edited", "is_named"),
    [
        (["Use"], True),
        ([item("Parser", state=PlanItemState.CANCELLED), item("Use", "parser")], True),
        ([item("Parser", state=DONE), item("Use", "parser")], False),
        (["Walrus", item("Use", "walrus")], False),
    ],
)
def test_a_task_that_goes_on_without_the_work_of_a_dropped_one_is_named(desk, edited, is_named):
    desk.sync("Parser", item("Use", "parser"))
    assert ("The tasks after parser go on" in str(desk.sync(*edited).remarks)) == is_named


def test_begun_work_follows_when_it_is_open_again(desk):
    desk.sync(item("Paint it red", id="paint"), "Walrus", "Stay")
    assert desk.claim("paint") and desk.claim("walrus")
    edited = item("Paint it blue", id="paint"), "Stay"
    sync = desk.sync(*edited)
    assert [each.command for each in sync.notices] == ["swoosh task release paint", "swoosh task drop walrus"]
    assert desk.tasks["paint"].title == "Paint it red" and desk.states["walrus"] == "CLAIMED"
    for name in sync.waiting:
        desk.story.does("alice", "TASK_RETURNED", task=name, reason="no")
    assert not desk.sync(*edited).notices
    assert desk.tasks["paint"].title == "Paint it blue" and desk.states["walrus"] == "DROPPED"


def test_what_an_agent_needs_stays_unless_the_plan_says_the_opposite(desk):
    desk.sync("A", "B", "C")
    desk.claim("a")
    desk.block("a", "b")
    desk.sync(item("A", "c"), "B", "C")
    assert desk.tasks["a"].after == ("c", "b")
    desk.sync("A", "B", "C")
    assert desk.tasks["a"].after == ("b",)
    desk.sync("A", item("B", "a"), "C")
    assert (desk.tasks["a"].after, desk.tasks["b"].after) == ((), ("a",))


def test_tasks_that_follow_no_file_are_adopted_but_never_dropped_unseen(desk):
    for step in decide_add_only_sync([plan_of(["Old form", "Ticked", "Removed", "Add a licence"])], desk.tasks).steps:
        desk.take(step)
    sync = desk.sync(item("New form", id="t001", former_id="old-form"), item("Ticked", state=DONE), "Add a license")
    assert set(desk.states.values()) == {"OPEN"} and sync.changes[SyncChangeKind.ADDED] == ["add-a-license"]
    assert desk.tasks["old-form"].title == "New form"
    assert "add-a-license looks like add-a-licence" in sync.remarks[0] and ": ticked." in sync.remarks[1]
    assert desk.sync("Add a license").changes[SyncChangeKind.DROPPED] == ["old-form"]


def test_another_plan_takes_nothing_from_the_first(desk):
    desk.sync(item("Cart", id="t1"), "Heron")
    desk.sync(item("Blog", id="t1"), item("Posts", "t1"), file="other.md")
    assert set(desk.states.values()) == {"OPEN"}
    assert (desk.tasks["t1"].title, desk.tasks["t1-2"].title, desk.tasks["posts"].after) == ("Cart", "Blog", ("t1-2",))


def test_an_item_that_is_reworded_while_its_file_is_renamed_stays_its_task(desk):
    desk.sync("Otter", "Heron", item("Paint it red", id="paint"))
    sync = desk.sync("Otter", "Heron", item("Use blue", id="paint"), file="NEXT.md")
    assert not sync.changes[SyncChangeKind.ADDED] and desk.tasks["paint"].title == "Use blue"


def test_a_file_that_has_lost_its_end_drops_nothing_until_it_is_confirmed(desk):
    desk.sync("A", "B", "C", "D")
    (notice,) = desk.sync("A", "B", unconfirmed=["PLAN.md"]).notices
    assert "may be cut off" in notice.text and set(desk.states.values()) == {"OPEN"}
    assert desk.decide("A", "B", "C", unconfirmed=["PLAN.md"]).changes[SyncChangeKind.DROPPED] == ["d"]
    assert desk.decide("A", "D", unconfirmed=["PLAN.md"]).changes[SyncChangeKind.DROPPED] == ["b", "c"]
    assert desk.sync("A", "B").changes[SyncChangeKind.DROPPED] == ["c", "d"]


def test_an_older_copy_changes_only_what_its_user_changes(desk):
    colleague, old = Desk(desk.story, "bo"), [item("Paint it red", id="paint"), "Walrus", "Heron", "Stay"]
    desk.sync(*old)
    new = ["Stay", "Otter", item("Paint it blue", id="paint"), item("Walrus", state=DONE), "Heron"]
    desk.sync(*new)
    sync = colleague.sync(*old)
    assert not sync.steps and "another checkout, which differs from yours: paint, walrus, otter" in sync.remarks[-1]
    edited = [item("Paint it red", id="paint", priority=0), "Walrus", "Stay"]
    colleague.sync(*edited)
    assert (desk.tasks["paint"].title, desk.tasks["paint"].priority) == ("Paint it blue", 0)
    assert [name for name, state in desk.states.items() if state == "OPEN"] == ["paint", "stay", "otter"]
    assert not desk.sync(*new).steps and not colleague.sync(*edited).steps


def test_a_secret_is_refused_before_it_can_quarantine_the_project(desk):
    with pytest.raises(PlanError, match=r"PLAN.md:1: deploy seems to contain a secret") as refused:
        desk.decide("Stay", item("Deploy", text=f"Use {GITHUB_TOKEN}"))
    assert GITHUB_TOKEN not in str(refused.value)


def test_moving_one_item_revises_one_task(desk):
    desk.sync(*"ABCDEF")
    assert desk.sync(*"FABCDE").changes[SyncChangeKind.MOVED] == ["f"]
    assert desk.sync(*"FBCDAE").changes[SyncChangeKind.MOVED] == ["a"]


@pytest.mark.slow
@given(st.lists(st.none() | st.integers(1, 6) | st.integers(1, 4 * TASK_ORDER_SPACING), max_size=12))
def test_there_is_always_room_for_the_order(places):
    names, old = [str(each) for each in range(len(places))], {str(n): at for n, at in enumerate(places) if at}
    orders = old | compute_changed_order_values(names, old, TASK_ORDER_SPACING)
    assert all(low < high for low, high in pairwise([0, *(orders[name] for name in names)]))


def test_only_the_dependency_that_closes_a_circle_is_left_out():
    graph = {"a": ["b"], "b": ["c"], "c": ["a"], "d": ["a"]}
    assert find_cycle_closing_edges(graph, [("d", "a"), ("b", "c"), ("c", "a")]) == {("c", "a")}


def test_a_long_plan_comes_in_requests_that_fit_and_behind_what_it_waits_for():
    chain = [{"id": f"t{n}", "title": "ü" * (n % 7 * 500), "after": [f"t{n + 1}"]} for n in range(400)]
    phase = [{"id": f"p{n}", "title": "P"} for n in range(limits.DEPENDENCIES_MAX)]
    last = {"id": "t400", "title": "T", "after": [each["id"] for each in phase]}
    added = set()
    for step in build_sync_steps([*chain, last, *phase]):
        request = {"inputs": {"tasks": step.tasks}, **dict.fromkeys("abcdefghijklmnopqrst", "envelope")}
        canonical.check(request)
        assert len(canonical.encode(request)) < limits.BODY_BYTES_MAX
        added.update(task["id"] for task in step.tasks)
        assert all(added.issuperset(task.get("after", ())) for task in step.tasks)
    assert len(added) == 401 + len(phase)


# --- whatever happens -------------------------------------------------------------------------------------------------

NAMES = st.sampled_from("abcde")


@st.composite
def plans(draw):
    """The same few items in any order, state and wording, with dependencies in any direction."""
    names, items = draw(st.lists(NAMES, min_size=1, unique=True)), []
    for position, name in enumerate(names):
        after = draw(st.lists(st.sampled_from(names[:position]), unique=True)) if position else []
        state = draw(st.sampled_from([PlanItemState.OPEN, PlanItemState.OPEN, DONE]))
        items.append(item(name + draw(st.sampled_from("12")), *after, id=name, state=state))
    return draw(st.permutations(items))


EVENTS = st.lists(st.tuples(st.sampled_from(["claim", "block", "merge", "release", "drop"]), NAMES, NAMES), max_size=4)


def happen(desk, what, name, other):
    if what in ("claim", "block"):
        desk.claim(name)
    if what == "block":
        desk.block(name, other)
    elif what == "merge":
        desk.merge(name)
    elif what in ("release", "drop"):
        desk.story.tries("op", "TASK_RETURNED" if what == "release" else "TASK_DROPPED", name, reason="by hand")


@pytest.mark.extended
@settings(max_examples=max(40, settings().max_examples // 3))
@given(st.lists(st.tuples(plans(), st.none() | st.integers(0, 2), EVENTS), min_size=2, max_size=5))
def test_any_edits_and_interruptions_converge_and_lose_no_work(empty, rounds):
    desk = Desk(empty.fork())
    for items, interrupted_after, events in rounds:
        before = desk.tasks
        if interrupted_after is None:
            check_follows(desk, items, desk.sync(*items))
        else:
            for step in desk.decide(*items).steps[:interrupted_after]:
                desk.take(step)
        for name, old in before.items():
            new = desk.tasks[name]
            if name == "foreign" or old.state in BEGUN or old.note == "by hand":
                assert replace(new, origin=old.origin, order=old.order) == old
        for event in events:
            happen(desk, *event)


def check_follows(desk, items, sync):
    tasks, still_open = desk.tasks, {each.id: each for each in items if each.is_open}
    named = {each.task for each in sync.notices}
    for name, task in tasks.items():
        if name in still_open and task.state == "OPEN":
            unmet = [each for each in still_open[name].after if each in still_open and not tasks[each].is_finished]
            is_told = any(each.text.startswith(f"{name} cannot wait") for each in sync.notices)
            assert task.title == still_open[name].title and (set(unmet) <= set(task.after) or is_told)
        elif name in still_open and task.state == "CLAIMED":
            assert task.title == still_open[name].title or name in named
        elif name in still_open:
            assert task.state == "MERGED" or task.note == "by hand"
        elif name != "foreign":
            assert task.is_finished or name in named
    orders = [tasks[name].effective_order for name in still_open if not tasks[name].is_finished]
    assert orders == sorted(set(orders))


def test_an_acceptance_command_follows_the_file_until_work_begins(desk):
    desk.sync("Otter")
    desk.before = {name: tuple(filter(None, hashes)) for name, hashes in desk.before.items()}  # as 0.7.0 stored them
    assert not desk.decide("Otter").steps
    desk.sync(item("Otter", acceptance="make otter"))
    assert desk.tasks["otter"].acceptance == "make otter"
    desk.sync("Otter")
    assert not desk.tasks["otter"].acceptance
    desk.claim("otter")
    assert desk.sync(item("Otter", acceptance="true")).waiting == ["otter"]
    assert not desk.tasks["otter"].acceptance


def test_tasks_that_wait_for_their_failing_tests_are_joined_with_them(desk):
    items = item("Test"), item("Code", "test"), item("Docs", "test", "code")
    desk.sync(*items)
    plan = replace(plan_of(items), groups=(JointlyMergedItems(("test", "code"), ("test",)),))
    sync = decide_plan_sync([plan], desk.tasks, PlanSourceCheckout(desk.name, desk.before))
    for step in sync.steps:
        desk.take(step)
    assert desk.states == {"test": "DROPPED", "code": "OPEN", "docs": "OPEN"} and not sync.remarks
    assert (desk.tasks["code"].title, desk.tasks["docs"].after) == ("Code, with its tests", ("code",))
    assert not decide_plan_sync([plan], desk.tasks, PlanSourceCheckout(desk.name, sync.versions)).steps
