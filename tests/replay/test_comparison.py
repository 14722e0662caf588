"""Replays a sample of generated logs, which must have the results that the last release has recorded for them.

If this fails, a released statechart no longer decides as it did. `make compare-rules` shows both outcomes in full.
"""

import pytest
from msgspec.structs import replace

from swoosh import catalog
from tests.replay.comparison.logs import SAMPLE, Result, first_difference, read_logs

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def logs():
    return read_logs(SAMPLE)


def test_the_sample_has_its_recorded_results(logs):
    assert logs
    differences = [str(difference) for log in logs if (difference := first_difference(log))]
    assert not differences, "\n".join(differences)


def test_a_changed_effect_is_noticed(logs, monkeypatch):
    monkeypatch.setitem(catalog.EFFECTS.retired, "judge_task_v4", {6: catalog.EFFECTS.find("judge_task_v2", 4)})
    difference = next(filter(None, map(first_difference, logs)))
    assert b"TASK_JUDGED" in difference.entry


def test_other_words_are_noticed_if_the_outcomes_are_recorded(logs):
    log = logs[0]
    reworded = [Result(log.results[0].digest, "other words"), *log.results[1:]]
    assert "the wording of a refusal differs" in str(first_difference(replace(log, results=reworded)))
