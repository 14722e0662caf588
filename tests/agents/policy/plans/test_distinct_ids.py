"""Items whose titles suggest the same id are different tasks, and each keeps its task while the plan changes."""

import json

import pytest
from msgspec.structs import replace

from cluster.agents.councils import briefs
from cluster.agents.plans.brief import parse_brief_plan
from cluster.agents.plans.reading import parse_plan, read_plan
from cluster.agents.policy.plans.sync import SyncChangeKind, decide_add_only_sync
from cluster.agents.policy.plans.validation import validate_plans
from cluster.helper.planning import plan_project_brief
from swoosh.state import BoardTask
from tests.helpers.agents.plan_sync import checkout, empty, item, plan_of

__all__ = ["checkout", "empty"]

PAIRS = [
    ("support-c", "Support C++", "Support C#"),
    ("support-c", "Support C++", "Support C"),
    ("support-c", "Support C", "Support C#"),
    ("bug", "修复登录页面的 bug", "修复支付模块的 bug"),
    ("api", "Добавить API заказов", "Удалить API платежей"),
    ("add-support-for-the-language-c", "Add support for the language C++", "Add support for the language C#"),
]
"""Each row has the id that 0.14.0 derives from both of its titles."""
every_pair = pytest.mark.parametrize(("usual", "one", "other"), PAIRS)


def read(*lines):
    """Parse a checklist. A line that begins with x is ticked."""
    text = "".join(f"- [x] {each[2:]}\n" if each.startswith("x ") else f"- [ ] {each}\n" for each in lines)
    return parse_plan(text, "PLAN.md").items


def list_tasks(checkout):
    return [(task.title, task.state) for name, task in checkout.tasks.items() if name != "foreign"]


@every_pair
def test_each_item_keeps_its_task_while_the_other_comes_and_goes(checkout, usual, one, other):
    checkout.sync(item(one, id=usual))  # as 0.14.0 has read it
    assert not checkout.sync(*read(one)).steps
    checkout.merge(usual)
    [second] = checkout.sync(*read(other, one)).changes[SyncChangeKind.ADDED]
    assert list_tasks(checkout) == [(one, "MERGED"), (other, "OPEN")]
    for lines in [one, other], [f"x {one}", other], [other]:
        sync = checkout.sync(*read(*lines))
        assert (list_tasks(checkout), sync.notices, sync.remarks) == ([(one, "MERGED"), (other, "OPEN")], [], [])
    checkout.merge(second)
    for lines in [other], [one, other], [one], [f"x {other}", one]:
        checkout.sync(*read(*lines))
        assert list_tasks(checkout) == [(one, "MERGED"), (other, "MERGED")]


@every_pair
@pytest.mark.parametrize("begin", ["claim", "merge"])
def test_an_item_that_replaces_one_whose_work_has_begun_is_another_task(checkout, usual, one, other, begin):
    checkout.sync(*read(one))
    getattr(checkout, begin)(usual)
    checkout.sync(*read(other))
    assert [title for title, _ in list_tasks(checkout)] == [one, other]


def test_an_edited_item_stays_its_task(checkout):
    checkout.sync(*read("修复登录页面的 bug"))
    checkout.sync(*read("彻底解决注册时的 bug"))
    checkout.sync(*read("彻底解决注册时的 bug", "修复支付模块的 bug"))
    checkout.sync(*read("彻底解决注册时的那个 bug", "修复新支付模块的 bug"))
    assert list_tasks(checkout) == [("彻底解决注册时的那个 bug", "OPEN"), ("修复新支付模块的 bug", "OPEN")]


def test_an_item_that_was_edited_after_its_merge_under_the_last_release_is_not_added_again(checkout):
    checkout.sync(item("修复登录页面的 bug", id="bug"))
    checkout.merge("bug")
    [edited] = read("彻底解决注册时的 bug")
    checkout.sync(replace(edited, spare_id=None))
    assert "has another title" in checkout.sync(edited).notices[0].text
    assert len(list_tasks(checkout)) == 1


@every_pair
def test_a_plan_that_is_read_once_adds_each_item_once(checkout, usual, one, other):
    for lines in [one], [other], [other, one], [other], [f"x {one}", other], [one]:
        for step in decide_add_only_sync([plan_of(read(*lines))], checkout.tasks).steps:
            checkout.take(step)
    assert [title for title, _ in list_tasks(checkout)] == [one, other]
    assert checkout.tasks[usual].title == one
    assert not checkout.sync(*read(one, other)).changes[SyncChangeKind.ADDED]


def test_a_plan_does_not_take_over_a_persons_task_with_the_same_id(checkout):
    checkout.story.solo.propose("TASKS_ADDED", {"tasks": [{"id": "support-c", "title": "Support C++"}]}, signer="op")
    checkout.sync(*read("Support C#"))
    assert [title for title, _ in list_tasks(checkout)] == ["Support C++", "Support C#"]


def test_implied_dependencies_name_the_right_item():
    text = "## Phase 1\n- [ ] Support C++\n## Phase 2\n- [ ] Support C#\n"
    first, second = validate_plans([parse_plan(text, "PLAN.md")])
    assert (first.after, second.after) == ((), (first.id,))


def test_task_files_and_their_dependencies_differ_by_their_whole_names(tmp_path):
    (tmp_path / "登录-bug.md").write_text("Mend it")
    (tmp_path / "支付-bug.md").write_text("---\nafter: [登录-bug.md]\n---\nMend it")
    items = {each.file: each for each in validate_plans([read_plan(tmp_path, tmp_path)])}
    assert items["支付-bug.md"].after == (items["登录-bug.md"].id,)


def test_the_lists_of_features_differ_by_their_whole_names(tmp_path):
    for feature in "用户-api", "订单-api":
        (folder := tmp_path / ".kiro" / "specs" / feature).mkdir(parents=True)
        (folder / "tasks.md").write_text("- [ ] 1. Begin\n  - _Requirements: 1.1_\n- [ ] 2. End\n")
    items = validate_plans([read_plan(tmp_path / ".kiro" / "specs", tmp_path)])
    assert [each.after for each in items] == [(), (items[0].id,), (), (items[2].id,)]


def test_the_tags_of_task_master_differ_by_their_whole_names():
    tags = {tag: {"tasks": [{"id": 1, "title": tag, "status": "pending"}]} for tag in ("前端-v1", "后端-v1")}
    first, second = validate_plans([parse_plan(json.dumps(tags), "tasks.json")])
    assert first.id == "v1-1" != second.id


def test_an_edited_brief_adds_only_its_new_item():
    def list_new(text, tasks):
        listed = briefs._list_issue_items(text, "atlas", "https://git.example/issues/1", tasks)
        return {each["id"]: BoardTask(each["title"]) for each in listed if each["id"] not in tasks}

    tasks = list_new("- [ ] Support C++", {})
    for text in "- [ ] Support C#", "- [x] Support C++\n- [ ] Support C#", "- [ ] Support C#\n- [ ] Support C++":
        assert [each.title for each in list_new(text, tasks).values()] == ["Support C#"]
    assert len(list_new("".join(f"- [ ] {'word ' * 14}{end}\n" for end in "ab"), {})) == 2


def test_a_councils_plan_has_a_task_for_each_item_or_role():
    assert list(parse_brief_plan("- [ ] Support C++\n- [ ] Support C#").tasks.values()) == ["Support C++", "Support C#"]
    assert len(plan_project_brief("No list", ["c++", "c#", "lead"]).plan.tasks) == 3
