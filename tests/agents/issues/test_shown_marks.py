"""A comment on an issue has the marks that the status comment had when it was posted."""

from unittest.mock import Mock

import pytest

from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy import shown_marks
from swoosh.state import BoardTask
from swoosh.subjects import Subject

STUCK = BoardTask("Write the parser", 1, state="STUCK", since_ms=1)
TEXT = add_comment_marker("status", "It waits.")
MARKS = shown_marks.list_marks_to_show([STUCK], is_brief=False)


def build_status(text, edited_ms):
    return ForgeComment("status", "bot", 0, text, edited_ms=edited_ms)


@pytest.mark.parametrize(("posted_ms", "is_seen"), [(4_999, False), (5_000, True), (7_000, True)])
def test_a_mark_keeps_its_time_when_the_status_is_edited_for_another_reason(posted_ms, is_seen):
    first = build_status(shown_marks.add_marks(TEXT, MARKS, {}), 5_000)
    second = build_status(shown_marks.add_marks(f"{TEXT} Still.", MARKS, shown_marks.read_marks(first)), 9_000)
    comment = ForgeComment("retry", "grace", posted_ms, "/swoosh retry")
    for status in first, second:
        assert shown_marks.could_have_seen(Mock(status_comments=[status]), comment, Subject.ATTEMPT, STUCK) == is_seen


def test_marks_survive_other_line_ends_and_count_only_in_their_place():
    marked = shown_marks.add_marks(TEXT, MARKS, {}).replace("\n", "\r\n")
    assert list(shown_marks.read_marks(build_status(marked, 0))) == MARKS
    assert shown_marks.remove_marks(marked).split() == TEXT.split()
    assert not shown_marks.read_marks(build_status(f"{TEXT}\n{marked}", 0))
