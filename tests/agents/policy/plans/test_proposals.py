"""A proposal is taken only if the board would take it, and each fault says how to correct it."""

import json

import pytest
from msgspec.structs import replace

from cluster.agents.plans.proposal_notation import format_proposal_checklist, parse_proposal_checklist
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.plans.proposal_text import format_proposed_tasks
from cluster.agents.policy.plans.proposals import (
    EXAMPLE_PROPOSED_TASK,
    PROPOSAL_FILE_BYTES_MAX,
    find_proposal_errors,
    format_proposal_json,
    parse_agent_proposal,
)
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board.fields import check_task_ids
from swoosh.state import BoardTask, ProposedTask, TaskRules
from tests.helpers.common.secrets import A20
from tests.helpers.core.board_council import SoloCouncil

BOARD = BoardSnapshot(TaskRules(), {"lexer": BoardTask("Lexer")})
SECRET = f"ghp_{A20}{A20[:16]}"


def task(name, **more):
    return {"id": name, "title": f"Write {name}", "acceptance": ["It works"], **more}


def read(*tasks, labels=()):
    return parse_agent_proposal(json.dumps({"tasks": tasks}).encode(), BOARD, labels)


def test_a_valid_proposal_is_tidied_and_gets_its_criteria_into_the_text():
    written = task("parser", title=" Cafe\u0301\n\x1b[1mparser", text="One\r\n\r\nTwo", acceptance=["a\nb", " ", "c"])
    written |= {"after": ["lexer", "lexer"], "files": ["./src/", "a.py", ""], "labels": ["rust"], "priority": 0}
    text = "One\n\nTwo\n\nAcceptance criteria:\n- a b\n- c"
    assert read(written, labels=[("web",), ("rust", "gpu")]) == (
        (ProposedTask("parser", "Café parser", text, ("lexer",), 0, ("rust",), ("src/", "a.py")),),
        [],
    )


def test_a_task_may_be_for_a_role_that_a_member_holds():
    def read_for(role, board):
        return parse_agent_proposal(json.dumps({"tasks": [task("parser", role=role)]}).encode(), board, ())

    board = SoloCouncil().board
    tasks, faults = read_for("build", board)
    assert (tasks[0].labels, faults) == (("role:build",), [])
    assert json.loads(format_proposal_json(tasks))["tasks"][0]["role"] == "build"
    assert "the role artist, which nobody holds; choose one of lead, build, test" in read_for("artist", board).faults[0]
    assert "leave it out" in read_for("build", BOARD).faults[0]
    for spelling in ("Build", " BUILD ", "`build`", "['build']"):
        assert read_for(spelling, board) == (tasks, [])


def test_projects_that_may_share_a_repository_get_different_ids_for_the_same_plan():
    council = replace(SoloCouncil().board.council, may_share_repository=True)
    board = BoardSnapshot(*BOARD, council)
    plan = json.dumps([task("parser", after=["lexer"]), task("x" * 64, after=["parser"])]).encode()
    first, second = (parse_agent_proposal(plan, board, (), project) for project in ("ada.atlas-1", "ada.atlas-2"))
    assert first.faults == second.faults == []
    assert not {each.id for each in first.tasks} & {each.id for each in second.tasks}
    assert [each.after for each in first.tasks] == [("lexer",), (first.tasks[0].id,)]
    assert parse_agent_proposal(format_proposal_json(first.tasks).encode(), board, (), "ada.atlas-1") == first


def test_the_example_in_the_prompt_is_valid():
    assert read(EXAMPLE_PROPOSED_TASK, task(*EXAMPLE_PROPOSED_TASK["after"])).faults == []


@pytest.mark.parametrize(
    ("data", "fault"),
    [
        (None, "there is no file swoosh-plan.json"),
        (b'{"tasks": [\n{"id": }]}', "cannot be read: line 2"),
        (b"\xff", "is not UTF-8"),
        (b"[" * 100_000, "cannot be read"),
        (b" " * (PROPOSAL_FILE_BYTES_MAX + 1), "shorten the texts"),
        (b'{"plan": []}', "one object with a list of tasks"),
        (b'{"tasks": []}', "the plan has no task"),
        (b'[{"id": "a", "title": "A", "depends_on": []}]', "task number 1: Object contains unknown field `depends_on`"),
        (b'[{"id": "a", "title": "A"}, "b"]', "task number 2: Expected `object`"),
    ],
    ids=lambda value: value[:20] if isinstance(value, str) else "",
)
def test_a_file_of_the_wrong_shape_is_explained(data, fault):
    assert fault in parse_agent_proposal(data, BOARD).faults[0]


@pytest.mark.parametrize(
    ("tasks", "fault"),
    [
        ([task("Parser_1")], "task Parser_1: id: expected 1 to 64 of a-z"),
        ([task("a"), task("a")], "several tasks have the id a"),
        ([task("lexer")], "there already is a task lexer"),
        ([task("a", after=["b"]), task("b", after=["a"])], "tasks wait for each other: a, b"),
        ([task("a", after=["a"])], "tasks wait for each other: a"),
        ([task("a", after=["grammar"])], "task a waits for grammar, which is not on the board"),
        ([task("a", acceptance=[" "])], "task a has no acceptance criteria"),
        ([task("a", title=" ")], "task a: it has no title"),
        ([task("a", priority=5)], "$.priority"),
        ([task("a", files=["/etc/hosts"])], "from the top of the repository, and not /etc/hosts"),
        ([task("a", files=["src/../../x"])], "from the top of the repository"),
        ([task("a", files=[".git/config"])], "from the top of the repository"),
        ([task("a", files=[f"{n}.py" for n in range(33)])], "$.files"),
        ([task("a", labels=["rust", "web"])], "the labels rust, web, which no agent has"),
        ([task("a", text=f"Use {SECRET}")], "task a: it seems to contain a secret"),
        ([task(f"t{n}") for n in range(51)], "has 51 tasks, and may have 50"),
        ([task(f"t{n}", files=[f"{m}.py" for m in range(30)]) for n in range(30)], "name folders"),
        ([task(f"t{n}", text="word " * 10_000) for n in range(4)], "shorten the texts"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_each_fault_is_named(tasks, fault):
    (found,) = read(*tasks, labels=[("rust",), ("web",)]).faults
    assert fault in found and SECRET not in found


def test_all_faults_are_named_at_once():
    assert len(read(task("lexer", acceptance=[]), task("b", after=["c"], files=["../x"])).faults) == 4


def test_a_proposal_comes_back_unchanged_from_a_prompt_and_from_an_editor():
    text = "First line.\n\n- [ ] no task\n\n```\n{#code} after: x\n```"
    first = task("a", text=text, after=["lexer"], priority=1, labels=["rust"], files=["my file.py", "src/"])
    tasks, found = read(first, task("b", title="Use {braces} #1", after=["a"]), labels=[("rust",)])
    assert (
        parse_agent_proposal(format_proposal_json(tasks).encode(), BOARD, [("rust",)]) == (tasks, found) == (tasks, [])
    )
    assert parse_proposal_checklist(format_proposal_checklist(tasks), BOARD) == ((tasks, []), [])


def test_a_fault_in_an_edit_has_its_line_and_a_person_needs_no_criteria():
    text = format_proposal_checklist([ProposedTask("a", "A"), ProposedTask("b", "B", after=("a",))])
    lines = [line for line in text.splitlines() if "{#a" not in line]
    (fault,) = parse_proposal_checklist("\n".join(lines), BOARD)[0].faults
    number = next(number for number, line in enumerate(lines, 1) if "{#b" in line)
    assert fault.startswith(f"plan.md:{number}: b waits for a, which is neither")
    assert parse_proposal_checklist(text.replace("[ ]", "[x]", 1), BOARD)[0] == ((ProposedTask("b", "B"),), [])
    assert parse_proposal_checklist("", BOARD)[0].faults


def test_the_terminal_gets_a_list_and_layers():
    tasks = [
        ProposedTask("docs", "Describe it", after=("api", "ui")),
        ProposedTask("api", "Serve it", "Why.\n\nHow \x1b[8m.", ("lexer",), 0, ("rust",), ("api.rs",)),
        ProposedTask("ui", "Show it"),
    ]
    assert find_proposal_errors(tasks, BOARD) == []
    assert format_proposed_tasks(tasks).splitlines() == [
        " 1. docs: Describe it",
        "    after: api, ui",
        "",
        " 2. api: Serve it",
        "    after: lexer",
        "    priority: 0 (urgent)",
        "    labels: rust",
        "    files: api.rs",
        "    │ Why.",
        "    │",
        "    │ How \ufffd[8m.",
        "",
        " 3. ui: Show it",
        "",
        "3 tasks in 2 layers. Those of one layer can run at the same time.",
        " 1 ─┬─ api   ◀ lexer",
        "    └─ ui",
        " 2 ─── docs  ◀ api, ui",
    ]


def test_the_id_of_a_goal_depends_on_its_whole_text_alone():
    goal = NewGoal.from_text("# Let readers search all of their notes\r\n\r\nBy title.\n")
    assert (goal.title, goal.text) == ("Let readers search all of their notes", "By title.")
    assert goal.id.startswith("let-readers-search-all-of-") and len(goal.id) == 30
    assert (
        goal.id
        == NewGoal.from_text(f"{goal.title}\n\nBy title.", auto_accept=True).id
        != NewGoal.from_text(goal.title).id
    )
    for text in ("検索", "x" * 300, "a " * 300, "#"):
        check_task_ids("id", NewGoal.from_text(text).id)
    assert NewGoal.from_text("a " * 300).text == ("a " * 300).strip()


@pytest.mark.parametrize(("text", "why"), [(" \n", "empty"), ("x" * 70_000, "commit it as a")], ids=range(2))
def test_a_goal_that_the_board_cannot_take_is_refused(text, why):
    with pytest.raises(ValueError, match=why):
        NewGoal.from_text(text)
