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
from tests.helpers.agents.plan_sync import DONE, PlanCheckout, checkout, empty, item, plan_of
from tests.helpers.agents.transcripts import GITHUB_TOKEN

__all__ = ["checkout", "empty"]

BEGUN = ("CLAIMED", "DONE", "ACCEPTED", "MERGED")


def test_ticked_and_removed_items_are_dropped_until_they_come_back(checkout):
    checkout.sync("Walrus", "Heron", "Otter")
    checkout.story.does("op", "TASK_DROPPED", task="otter", reason="not now")
    checkout.sync(item("Walrus", state=DONE), "Otter")
    assert set(checkout.states.values()) == {"DROPPED"}
    assert checkout.tasks["walrus"].note == "it was ticked off in PLAN.md"
    checkout.sync("Walrus", "Heron", "Otter")
    assert checkout.states == {"walrus": "OPEN", "heron": "OPEN", "otter": "DROPPED"}


@pytest.mark.parametrize("is_merged", [False, True])
def test_a_person_may_retry_what_the_file_no_longer_asks_for(checkout, is_merged):
    checkout.sync("Walrus", "Heron")
    if is_merged:
        checkout.merge("walrus")
    checkout.sync("Heron")
    checkout.story.does("op", "TASK_REOPENED", task="walrus", reason="after all")
    checkout.sync("Heron")
    assert checkout.states["walrus"] == "OPEN"


def test_an_edit_stays_until_the_file_changes_the_same_field(checkout):
    checkout.sync(item("Paint it", id="paint", text="Red."))
    checkout.story.does("op", "TASK_EDITED", task="paint", title="Paint it well", text="Pink.")
    checkout.sync("Sand", item("Paint it", "sand", id="paint", text="Blue.", priority=0))
    paint = checkout.tasks["paint"]
    assert (paint.title, paint.text, paint.after, paint.priority) == ("Paint it well", "Blue.", ("sand",), 0)


def test_a_reworded_item_stays_its_task(checkout):
    checkout.sync("Write the parsr", item("Describe it", "write-the-parsr"))
    for title in ("Write the parser", "Write the parser for TOML"):
        sync = checkout.sync(title, item("Describe it", derive_task_id(title)))
        assert (
            sync.changes[SyncChangeKind.CHANGED] == ["write-the-parsr"]
            and checkout.tasks["write-the-parsr"].title == title
        )
    checkout.sync("Write the parser for TOML", "Write the parsr", "Describe it")
    assert list(checkout.states) == ["write-the-parsr", "describe-it", "write-the-parsr-2"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["Write the parser"], ["Describe the format"]),
        (["Implement endpoint number 1"], ["Implement endpoint number 2"]),
        (["Write the parser"], ["Write the parser for TOML", "Write the parser for YAML"]),
    ],
)
def test_what_is_not_clearly_a_rewording_is_another_task(checkout, old, new):
    checkout.sync(*old)
    sync = checkout.sync(*new)
    assert (len(sync.changes[SyncChangeKind.DROPPED]), len(sync.changes[SyncChangeKind.ADDED])) == (len(old), len(new))


def test_merged_work_is_not_repeated_for_a_typo_nor_taken_for_new_work(checkout):
    checkout.sync("Write the parsr", "Read JSON files")
    checkout.merge("write-the-parsr")
    checkout.merge("read-json-files")
    sync = checkout.sync("Write the parser", "Read JSON files with comments")
    assert sync.changes[SyncChangeKind.ADDED] == ["read-json-files-with-comments"]
    assert "write-the-parsr has another title in PLAN.md, but is merged already" in sync.notices[0].text


def test_a_renumbered_list_keeps_its_tasks(checkout):
    def numbered(*titles):
        return [item(title, *[f"t{n}"] * bool(n), id=f"t{n + 1}") for n, title in enumerate(titles)]

    checkout.sync(*numbered("Cart", "Checkout"))
    checkout.merge("t1")
    assert checkout.sync(*numbered("Cart", "Prices", "Checkout")).changes[SyncChangeKind.ADDED] == ["t2-2"]
    assert (checkout.tasks["t2"].title, checkout.tasks["t2"].after) == ("Checkout", ("t2-2",))
    sync = checkout.sync(*numbered("Checkout"))
    assert not sync.notices and checkout.states == {"t1": "MERGED", "t2": "OPEN", "t2-2": "DROPPED"}


def test_another_id_has_finished_work_done_again(checkout):
    checkout.sync("Update")
    checkout.merge("update")
    assert not checkout.sync("Update").remarks, "an unchanged plan asks for nothing"
    checkout.sync()
    assert "already on the board: update (MERGED); tick it." in checkout.sync("Update").remarks[0]
    assert checkout.sync(item("Update", id="again")).changes[SyncChangeKind.ADDED] == ["again"]


@pytest.mark.parametrize(
    ("edited", "is_named"),
    [
        (["Use"], True),
        ([item("Parser", state=PlanItemState.CANCELLED), item("Use", "parser")], True),
        ([item("Parser", state=DONE), item("Use", "parser")], False),
        (["Walrus", item("Use", "walrus")], False),
    ],
)
def test_a_task_that_goes_on_without_the_work_of_a_dropped_one_is_named(checkout, edited, is_named):
    checkout.sync("Parser", item("Use", "parser"))
    assert ("The tasks after parser go on" in str(checkout.sync(*edited).remarks)) == is_named


def test_begun_work_follows_when_it_is_open_again(checkout):
    checkout.sync(item("Paint it red", id="paint"), "Walrus", "Stay")
    assert checkout.claim("paint") and checkout.claim("walrus")
    edited = item("Paint it blue", id="paint"), "Stay"
    sync = checkout.sync(*edited)
    assert [each.command for each in sync.notices] == ["swoosh task release paint", "swoosh task drop walrus"]
    assert checkout.tasks["paint"].title == "Paint it red" and checkout.states["walrus"] == "CLAIMED"
    for name in sync.waiting:
        checkout.story.does("alice", "TASK_RETURNED", task=name, reason="no")
    assert not checkout.sync(*edited).notices
    assert checkout.tasks["paint"].title == "Paint it blue" and checkout.states["walrus"] == "DROPPED"


def test_what_an_agent_needs_stays_unless_the_plan_says_the_opposite(checkout):
    checkout.sync("A", "B", "C")
    checkout.claim("a")
    checkout.block("a", "b")
    checkout.sync(item("A", "c"), "B", "C")
    assert checkout.tasks["a"].after == ("c", "b")
    checkout.sync("A", "B", "C")
    assert checkout.tasks["a"].after == ("b",)
    checkout.sync("A", item("B", "a"), "C")
    assert (checkout.tasks["a"].after, checkout.tasks["b"].after) == ((), ("a",))


def test_tasks_that_follow_no_file_are_adopted_but_never_dropped_unseen(checkout):
    for step in decide_add_only_sync(
        [plan_of(["Old form", "Ticked", "Removed", "Add a licence"])], checkout.tasks
    ).steps:
        checkout.take(step)
    sync = checkout.sync(item("New form", id="t001", former_id="old-form"), item("Ticked", state=DONE), "Add a license")
    assert set(checkout.states.values()) == {"OPEN"} and sync.changes[SyncChangeKind.ADDED] == ["add-a-license"]
    assert checkout.tasks["old-form"].title == "New form"
    assert "add-a-license looks like add-a-licence" in sync.remarks[0] and ": ticked." in sync.remarks[1]
    assert checkout.sync("Add a license").changes[SyncChangeKind.DROPPED] == ["old-form"]


def test_another_plan_takes_nothing_from_the_first(checkout):
    checkout.sync(item("Cart", id="t1"), "Heron")
    checkout.sync(item("Blog", id="t1"), item("Posts", "t1"), file="other.md")
    assert set(checkout.states.values()) == {"OPEN"}
    assert (checkout.tasks["t1"].title, checkout.tasks["t1-2"].title, checkout.tasks["posts"].after) == (
        "Cart",
        "Blog",
        ("t1-2",),
    )


def test_an_item_that_is_reworded_while_its_file_is_renamed_stays_its_task(checkout):
    checkout.sync("Otter", "Heron", item("Paint it red", id="paint"))
    sync = checkout.sync("Otter", "Heron", item("Use blue", id="paint"), file="NEXT.md")
    assert not sync.changes[SyncChangeKind.ADDED] and checkout.tasks["paint"].title == "Use blue"


def test_a_file_that_has_lost_its_end_drops_nothing_until_it_is_confirmed(checkout):
    checkout.sync("A", "B", "C", "D")
    (notice,) = checkout.sync("A", "B", unconfirmed=["PLAN.md"]).notices
    assert "may be cut off" in notice.text and set(checkout.states.values()) == {"OPEN"}
    assert checkout.decide("A", "B", "C", unconfirmed=["PLAN.md"]).changes[SyncChangeKind.DROPPED] == ["d"]
    assert checkout.decide("A", "D", unconfirmed=["PLAN.md"]).changes[SyncChangeKind.DROPPED] == ["b", "c"]
    assert checkout.sync("A", "B").changes[SyncChangeKind.DROPPED] == ["c", "d"]


def test_an_older_copy_changes_only_what_its_user_changes(checkout):
    colleague = PlanCheckout(checkout.story, "bo")
    old = [item("Paint it red", id="paint"), "Walrus", "Heron", "Stay"]
    checkout.sync(*old)
    new = ["Stay", "Otter", item("Paint it blue", id="paint"), item("Walrus", state=DONE), "Heron"]
    checkout.sync(*new)
    sync = colleague.sync(*old)
    assert not sync.steps and "another checkout, which differs from yours: paint, walrus, otter" in sync.remarks[-1]
    edited = [item("Paint it red", id="paint", priority=0), "Walrus", "Stay"]
    colleague.sync(*edited)
    assert (checkout.tasks["paint"].title, checkout.tasks["paint"].priority) == ("Paint it blue", 0)
    assert [name for name, state in checkout.states.items() if state == "OPEN"] == ["paint", "stay", "otter"]
    assert not checkout.sync(*new).steps and not colleague.sync(*edited).steps


def test_a_secret_is_refused_before_it_can_quarantine_the_project(checkout):
    with pytest.raises(PlanError, match=r"PLAN.md:1: deploy seems to contain a secret") as refused:
        checkout.decide("Stay", item("Deploy", text=f"Use {GITHUB_TOKEN}"))
    assert GITHUB_TOKEN not in str(refused.value)


def test_moving_one_item_revises_one_task(checkout):
    checkout.sync(*"ABCDEF")
    assert checkout.sync(*"FABCDE").changes[SyncChangeKind.MOVED] == ["f"]
    assert checkout.sync(*"FBCDAE").changes[SyncChangeKind.MOVED] == ["a"]


@pytest.mark.slow
@given(st.lists(st.none() | st.integers(1, 6) | st.integers(1, 4 * TASK_ORDER_SPACING), max_size=12))
def test_there_is_always_room_for_the_order(places):
    names = [str(each) for each in range(len(places))]
    old = {str(n): at for n, at in enumerate(places) if at}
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
    names = draw(st.lists(NAMES, min_size=1, unique=True))
    items = []
    for position, name in enumerate(names):
        after = draw(st.lists(st.sampled_from(names[:position]), unique=True)) if position else []
        state = draw(st.sampled_from([PlanItemState.OPEN, PlanItemState.OPEN, DONE]))
        items.append(item(name + draw(st.sampled_from("12")), *after, id=name, state=state))
    return draw(st.permutations(items))


EVENTS = st.lists(st.tuples(st.sampled_from(["claim", "block", "merge", "release", "drop"]), NAMES, NAMES), max_size=4)


def happen(checkout, what, name, other):
    if what in ("claim", "block"):
        checkout.claim(name)
    if what == "block":
        checkout.block(name, other)
    elif what == "merge":
        checkout.merge(name)
    elif what in ("release", "drop"):
        checkout.story.tries("op", "TASK_RETURNED" if what == "release" else "TASK_DROPPED", name, reason="by hand")


@pytest.mark.extended
@settings(max_examples=max(40, settings().max_examples // 3))
@given(st.lists(st.tuples(plans(), st.none() | st.integers(0, 2), EVENTS), min_size=2, max_size=5))
def test_any_edits_and_interruptions_converge_and_lose_no_work(empty, rounds):
    checkout = PlanCheckout(empty.fork())
    for items, interrupted_after, events in rounds:
        before = checkout.tasks
        if interrupted_after is None:
            check_follows(checkout, items, checkout.sync(*items))
        else:
            for step in checkout.decide(*items).steps[:interrupted_after]:
                checkout.take(step)
        for name, old in before.items():
            new = checkout.tasks[name]
            if name == "foreign" or old.state in BEGUN or old.note == "by hand":
                assert replace(new, origin=old.origin, order=old.order) == old
        for event in events:
            happen(checkout, *event)


def check_follows(checkout, items, sync):
    tasks = checkout.tasks
    still_open = {each.id: each for each in items if each.is_open}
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


def test_an_acceptance_command_follows_the_file_until_work_begins(checkout):
    checkout.sync("Otter")
    checkout.before = {
        name: tuple(filter(None, hashes)) for name, hashes in checkout.before.items()
    }  # as 0.7.0 stored them
    assert not checkout.decide("Otter").steps
    checkout.sync(item("Otter", acceptance="make otter"))
    assert checkout.tasks["otter"].acceptance == "make otter"
    checkout.sync("Otter")
    assert not checkout.tasks["otter"].acceptance
    checkout.claim("otter")
    assert checkout.sync(item("Otter", acceptance="true")).waiting == ["otter"]
    assert not checkout.tasks["otter"].acceptance


def test_tasks_that_wait_for_their_failing_tests_are_joined_with_them(checkout):
    items = item("Test"), item("Code", "test"), item("Docs", "test", "code")
    checkout.sync(*items)
    plan = replace(plan_of(items), groups=(JointlyMergedItems(("test", "code"), ("test",)),))
    sync = decide_plan_sync([plan], checkout.tasks, PlanSourceCheckout(checkout.name, checkout.before))
    for step in sync.steps:
        checkout.take(step)
    assert checkout.states == {"test": "DROPPED", "code": "OPEN", "docs": "OPEN"} and not sync.remarks
    assert (checkout.tasks["code"].title, checkout.tasks["docs"].after) == ("Code, with its tests", ("code",))
    assert not decide_plan_sync([plan], checkout.tasks, PlanSourceCheckout(checkout.name, sync.versions)).steps
