"""`swoosh retention show` names the time without a leader, but not the delay of a commit."""

import json

import pytest

from tests.cli.conftest import Operator


@pytest.mark.parametrize(("length_ms", "is_named"), [(32, False), (60_000, True)])
async def test_only_a_gap_as_long_as_an_outage_is_named(
    operator: Operator, monkeypatch: pytest.MonkeyPatch, length_ms: int, is_named: bool
) -> None:
    gaps = [{"start_ms": 1_000, "end_ms": 1_000 + length_ms}]
    monkeypatch.setattr(operator.node.time_observer, "build_status", lambda: gaps)
    shown = await operator.run("retention", "show")
    assert shown.exit_code == 0 and ("No leader has observed" in shown.output) == is_named
    assert json.loads((await operator.run("retention", "show", "-o", "json")).stdout)["time_gaps"] == gaps
