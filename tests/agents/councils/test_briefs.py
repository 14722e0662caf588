"""A brief becomes a goal or tasks, and one that gives no work says why."""

import pytest

from cluster.agents.councils.briefs import build_steps_from_design_brief


def added_by(brief, project="ada.atlas-1"):
    return [task for _, tasks in build_steps_from_design_brief(brief, project) for task in tasks]


def test_plain_words_become_one_goal_of_a_stranger():
    (task,) = added_by("Parse dates.\n\nBoth ISO and British ones.")
    assert task["title"] == "Parse dates." and task["outside"] and "goal" in task


def test_the_open_items_of_a_checklist_become_tasks_that_quote_the_brief():
    tasks = added_by("Use ISO dates.\n\n- [x] Lex {#lex}\n- [ ] Parse {#parse label=role:lead}\n- [ ] Print {#print}\n")
    assert [task["id"].rpartition("-")[0] for task in tasks] == ["parse", "print"] and list(tasks[0]["labels"]) == [
        "role:lead"
    ]
    assert all(task["outside"] and "> Use ISO dates." in task["text"] for task in tasks)


def test_two_projects_get_different_ids_for_the_same_checklist():
    brief = "- [ ] Parse {#parse}\n- [ ] Print {#print after=parse}\n"
    first, second = added_by(brief), added_by(brief, "ada.atlas-2")
    assert not {task["id"] for task in first} & {task["id"] for task in second}
    assert first[1]["after"] == [first[0]["id"]]


@pytest.mark.parametrize(("brief", "reason"), [(" \n", "is empty. Describe what you want"), ("- [x] Lex\n", "ticked")])
def test_a_brief_without_work_is_refused(brief, reason):
    with pytest.raises(ValueError, match=reason):
        added_by(brief)
