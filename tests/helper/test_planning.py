"""A project's brief gives the tasks that it lists, or else one task for each role."""

import pytest

from cluster.helper.planning import plan_project_brief

FOR_ROLES = ["role-lead", "role-tester"]


@pytest.mark.parametrize(
    ("brief", "tasks"),
    [
        ("Draw an atlas.", FOR_ROLES),
        ("- [ ] Draw\n- [x] Survey", ["draw"]),
        ("## 3. Acceptance criteria\n### Maps\n- [ ] Legible\n## **Open questions:**\n- [ ] Colour?", FOR_ROLES),
        ("# Tasks\n- [ ] Draw\n# Non-goals\n- [ ] Globe\n- [ ] List them {#list}", ["draw", "list"]),
        ("# A form for questions\n- [ ] Draw", ["draw"]),
        ("- [ ] Draw\n- [ ] Draw", FOR_ROLES),
    ],
)
def test_only_checkboxes_that_are_tasks_are_planned(brief, tasks):
    assert list(plan_project_brief(brief, ["lead", "tester"]).plan.tasks) == tasks
