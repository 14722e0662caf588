"""Which tasks `swoosh take` chooses, and which messages it proposes."""

import pytest

from cluster.agents.policy.commits.change_trailer import SubmissionReference, parse_change_trailers
from cluster.agents.policy.commits.user_messages import build_candidate_commit_messages
from cluster.agents.policy.inert_text import undo_escapes
from cluster.agents.policy.submissions.gate_rules import build_gate_commit_message
from cluster.agents.take.policy.selection import MergeCandidate, has_tree_passed_check, select_merges_to_take
from swoosh.state import BoardTask, Check, MergeQueue, TaskRules

TASKS = {
    "a": BoardTask("A", state="MERGED"),
    "empty": BoardTask("Empty", state="MERGED", after=("a",)),
    "b": BoardTask("B", state="MERGED", after=("empty",)),
    "c": BoardTask("C", state="MERGED"),
    "undo": BoardTask("Revert A", state="MERGED", source="revert:a:1"),
    "open": BoardTask("Open"),
}
NAME = SubmissionReference.from_commit("a", "1" * 40)


@pytest.mark.parametrize(
    ("offered", "named", "positions", "note"),
    [
        ("a c b", "b", [0, 2], "depends on them: a."),
        ("c b", "b a", [1], "without any change: a."),
        ("a c undo", "a", [0], "These reverts are left out: undo."),
        ("a c b undo", "b", [0, 2, 3], "depends on them: a, undo."),
        ("a c undo", "undo", [0, 2], "depends on them: a."),
        ("a c undo a", "a", [0, 2, 3], "depends on them: undo."),
        ("a? c b", "", [1], "depend on those: b."),
        ("a? c b", "b", [2], "because it was removed: a."),
        ("a? c b", "a b", [0, 2], ""),
        ("a? a", "a", [1], ""),
    ],
)
def test_the_choice(offered, named, positions, note):
    offers = [MergeCandidate(each.rstrip("?"), "it was removed" if "?" in each else None) for each in offered.split()]
    choice = select_merges_to_take(offers, TASKS, named.split())
    assert choice.positions == positions and note in " ".join(choice.notes) and bool(note) == bool(choice.notes)


@pytest.mark.parametrize(("name", "error"), [("open", "is OPEN, not merged"), ("x", "there is no task x")])
def test_only_merged_tasks_can_be_named(name, error):
    with pytest.raises(ValueError, match=error):
        select_merges_to_take([], TASKS, [name])


def test_a_check_counts_only_for_its_files_and_its_command():
    rules = TaskRules(check="make")
    queue = MergeQueue(checks=(Check(1, "batch", "tree", rules.check_hash, "passed", output="sha256-1"),))
    assert has_tree_passed_check("tree", rules, queue, {})
    assert not has_tree_passed_check("other", rules, queue, {}) and not has_tree_passed_check(
        "tree", TaskRules(check="tox"), queue, {}
    )


@pytest.mark.parametrize(
    ("submitted", "conventional", "subject"),
    [
        ("wip", False, "Fix the parser"),
        ("parser: accept tabs\n\nTask: a", False, "parser: accept tabs"),
        ("wip", True, "fix: fix the parser"),
        ("fix(parser): accept tabs", True, "fix(parser): accept tabs"),
    ],
)
def test_the_subject(submitted, conventional, subject):
    messages = build_candidate_commit_messages(
        NAME, BoardTask("Fix the parser"), submitted, "", conventional=conventional
    )
    assert messages[0].splitlines()[0] == subject


@pytest.mark.parametrize("title", ["Fix #12, the crash at start", "Upgrade @types/node to 26"])
def test_a_subject_that_the_gate_has_escaped_is_not_escaped_again(title):
    submitted = build_gate_commit_message(title, NAME.task)
    messages = build_candidate_commit_messages(NAME, BoardTask(title), submitted, "", conventional=False)
    assert messages[0].splitlines()[0] == submitted.splitlines()[0]
    assert undo_escapes(messages[0]).splitlines()[0] == title
    assert not [each for each in messages if "\N{REPLACEMENT CHARACTER}" in each]


@pytest.mark.parametrize(
    "text", ["Fixes #1 [skip ci]", SubmissionReference.from_commit("b", "2" * 40).change_trailer, "."]
)
def test_an_agents_text_closes_no_issue_and_names_no_other_task(text):
    for message in build_candidate_commit_messages(
        NAME, BoardTask(text, text=text, note=text), text, "Closes: a/b#2", conventional=False
    ):
        assert parse_change_trailers(message) == [NAME] and "Closes: a/b#2" in message
        assert "fixes #1" not in message.lower() and "[skip ci]" not in message
