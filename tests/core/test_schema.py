"""A member that a later chart adds to the state changes no hash while it is unset."""

from typing import Any

import msgspec
import pytest
from msgspec import UNSET, UnsetType

from swoosh import diff, state
from swoosh.schema import describe_type_shape
from swoosh.state import EnvironmentRegion, PauseRegion, ProjectRegions


class LaterPause(PauseRegion, frozen=True):
    """A region without collections, and a member that came later."""

    ticket: str | UnsetType = UNSET


class LaterEnvironment(EnvironmentRegion, frozen=True):
    """The same with a collection."""

    ticket: str | UnsetType = UNSET


@pytest.mark.parametrize(("now", "later"), [(PauseRegion, LaterPause), (EnvironmentRegion, LaterEnvironment)])
def test_an_unset_member_is_in_no_hash_and_in_no_answer(now: type[Any], later: type[Any]) -> None:
    assert state.compute_region_hash(later(phase="X")) == state.compute_region_hash(now(phase="X"))
    assert state.compute_region_hash(later(phase="X", ticket="t")) != state.compute_region_hash(now(phase="X"))
    assert describe_type_shape(later) == describe_type_shape(now)
    title = now.__name__.removesuffix("Region")
    both = [msgspec.structs.replace(ProjectRegions(), **{title.lower(): kind(phase="X")}) for kind in (now, later)]
    answers = {b"".join(state.iter_region_json_chunks(regions, title)) for regions in both}
    assert len(answers) == 1


def test_a_difference_shows_an_unset_member_as_null() -> None:
    before, after = (ProjectRegions(pause=LaterPause(ticket=ticket)) for ticket in (UNSET, "t"))
    [change] = diff.diff_regions(before, after)
    assert (change.path, change.before, change.after) == ("Pause.Ticket", None, "t")
    assert msgspec.json.encode(change)
