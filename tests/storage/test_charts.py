"""The statecharts that a build brings with it."""

import pytest

from cluster.storage.charts import packaged_chart
from swoosh.chart import load_chart
from tests.helpers.common.source_tree import ROOT


@pytest.mark.parametrize("path", sorted((ROOT / "swoosh/charts").iterdir()), ids=lambda path: path.stem)
def test_a_released_statechart_is_packaged(path):
    expected = load_chart(path.read_text("utf-8"))
    packaged = packaged_chart()
    assert expected.hash == packaged.hash or expected in packaged.others
