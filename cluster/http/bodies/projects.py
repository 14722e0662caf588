"""Builds the rows of `GET /projects`, and the fields of a project's status."""

from bisect import bisect_right

from swoosh import state
from swoosh.catalog import SharedRegistry
from swoosh.chart import Chart
from swoosh.proposal import CLUSTER
from swoosh.state import ProjectOutline
from swoosh.status.project_status import compute_project_status


def select_page(project_ids: list[str], search: str, after: str, limit: int) -> tuple[list[str], dict[str, object]]:
    """Return the ids of one page of the sorted projects, and the response fields ``next`` and ``total``."""
    matching = [name for name in project_ids if search in name] if search else project_ids
    ids = matching[bisect_right(matching, after) :]
    following = ids[limit - 1] if len(ids) > limit else None
    return ids[:limit], {"next": following, "total": len(matching) - (CLUSTER in matching)}


def build_status_fields(
    chart: Chart, project_id: str, regions: state.Regions, registry: SharedRegistry, now_ms: int
) -> dict[str, object]:
    """Return a project's fields ``condition`` and ``waiting_for``, or none for ``@cluster``, which has no status."""
    if not isinstance(regions, state.ProjectRegions):
        return {}
    status = compute_project_status(chart, project_id, regions, registry, now_ms)
    return {"condition": status.condition, "waiting_for": status.waiting_for}


def collect_phases(regions: state.Regions) -> dict[str, str]:
    """Return the phase of each region that is in use, by the region's served name."""
    names = state.SERVED_REGION_NAMES[type(regions)]
    in_use = state.get_regions_in_use(regions).items()
    return {names[name]: region.phase for name, region in in_use if isinstance(region, state.StateRegion)}


def build_project_row(
    chart: Chart, project: ProjectOutline, registry: SharedRegistry, now_ms: int
) -> dict[str, object]:
    """Describe a project by its hashes, phases and status."""
    return {
        "project": project.id,
        "state_hash": project.state_hash,
        "seq": project.seq,
        "record_hash": project.wal_head,
        "hlc_last": project.regions.hlc_last.hlc,
        "quarantined": project.quarantined,
        "phases": collect_phases(project.regions),
        **build_status_fields(chart, project.id, project.regions, registry, now_ms),
    }
