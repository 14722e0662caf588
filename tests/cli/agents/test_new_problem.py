"""A new kind of problem takes one row of the table and the line that raises it, and then appears everywhere."""

import inspect

import pytest

from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.views.routes import select_view_builder
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import run_without_pauses
from swoosh.client import Board
from swoosh.state import MergeQueue
from swoosh.status import problem_codes
from swoosh.status.problems import Problem
from tests.cli.boards import home, step
from tests.helpers.agents.issue_project import site
from tests.helpers.node.terminal import typed

__all__ = ["home", "site", "step"]

ROW = 'QUOTA_SPENT = "quota_spent", Traits(Heading("Quota", "The forge is full"), stops_all_work=True)'
TEXT = "The repository has reached its quota. Delete old files"
COMMAND = "git lfs prune"


@pytest.fixture
def problem(monkeypatch):
    """Add the row to the table's source, and return a problem of the new kind."""
    names = {"__name__": problem_codes.__name__}
    exec(inspect.getsource(problem_codes).replace("    BASE_MISSING =", f"    {ROW}\n    BASE_MISSING ="), names)
    monkeypatch.setattr(problem_codes, "ProblemCode", names["ProblemCode"])
    code = problem_codes.ProblemCode.QUOTA_SPENT
    return Problem(code, "the repository has reached its quota", "Delete old files.", command=COMMAND)


async def test_it_appears_on_the_page_and_in_tasks_and_explain(operator, step, home, problem):
    async with home.read_membership().open_client(home.load_signing_key()) as client:
        board = Board(client, "default")
        warnings = MergerWarnings(board, print)
        warnings.raise_warning_once(problem)
        await warnings.record_warning_changes(MergeQueue())
        source = BoardViewInputs("default", await board.snapshot(), 0)
    (need,) = run_without_pauses(select_view_builder("board", {})(source)).needs
    assert (need.label, need.title, need.sentence, need.command) == ("Quota", "The forge is full", f"{TEXT}.", COMMAND)
    for command in ("tasks", "explain"):
        output = " ".join((await typed(command)).output.split())
        assert TEXT in output and COMMAND in output, output


def test_it_gets_one_comment_on_the_issue_also_across_a_restart(site, problem):
    site.queue = MergeQueue(warnings=(problem.to_warning(),))
    site.labelled()
    site.start()
    site.wait(200)
    (comment,) = site.comments("obstacle")
    assert "The forge is full" in comment and TEXT in comment and COMMAND in comment
    site.kill()
    site.start()
    site.wait(200)
    assert site.comments("obstacle") == [comment]


@pytest.mark.parametrize(("code", "detail"), [("base_missing", "1 failed"), ("commits", None), ("commits", "$ make")])
def test_the_board_loses_neither_a_command_nor_an_output(code, detail):
    stored = Problem(code, "it fails", "Fix it.", detail, command=COMMAND).to_warning()
    problem = Problem.from_warning(stored)
    assert (problem.advice, problem.detail, problem.command) == (f"Fix it. Run `{COMMAND}`.", detail, None)
