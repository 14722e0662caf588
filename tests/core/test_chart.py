"""The chart matches the brief's drawing and the registered functions, and broken charts are refused with a reason."""

from collections.abc import Callable
from copy import deepcopy
from typing import Any

import pytest
import yaml

from chaos.workload.solo import CHART, the_chart
from cluster.config import packaged_chart
from swoosh import catalog
from swoosh.catalog import check_chart_names_registered
from swoosh.chart import Statechart, Transition, find_removed_phases, load_chart, normalize_name
from swoosh.errors import ChartError

TEXT = CHART.read_text(encoding="utf-8")
BROKEN = yaml.safe_load(TEXT)

# --- the brief's drawing ----------------------------------------------------------------------------------------------

# Appendix A of the brief: (from, to, label) of every labelled edge. Where a node is a region's phase it is named so.
DRAWN = [
    ("boot.UNINITIALIZED", "boot.LICENSE_CHECK", "config_ok"),
    ("boot.LICENSE_CHECK", "lifecycle.PROJECT_LIFECYCLE", "licensed"),
    ("ingestion.DISCOVER", "ingestion.FETCH", "sources_resolved"),
    ("ingestion.FETCH", "ingestion.VALIDATE", "bytes_ok"),
    ("ingestion.VALIDATE", "ingestion.INDEX", "schema_ok"),
    ("ingestion.VALIDATE", "policy.QUARANTINED", "policy_violation"),
    ("ingestion.INDEX", "ingestion.READY", "corpus_built"),
    ("council.PLAN_ROLES", "council.ELECT", "profiles_loaded"),
    ("council.ELECT", "council.TOOLING_SYNC", "quorum_cert"),
    ("council.TOOLING_SYNC", "council.READY", "mcp_green"),
    ("environment.ALLOCATE", "environment.PROVISION", "capacity_ok"),
    ("environment.PROVISION", "environment.HEALTHCHECK", "installed"),
    ("environment.HEALTHCHECK", "environment.READY", "green"),
    ("environment.HEALTHCHECK", "environment.DEGRADED", "amber"),
    ("lifecycle.PROJECT_LIFECYCLE", "lifecycle.EXECUTION", "all_ready"),
    ("execution.PLAN", "execution.WORK", "plan_locked"),
    ("execution.WORK", "execution.REVIEW", "beat_review_gate"),
    ("execution.REVIEW", "execution.REVERB", "approvals_threshold"),
    ("execution.REVERB", "execution.PLAN", "next_window"),
    ("lifecycle.EXECUTION", "recovery.RECOVERY", "quorum_lost"),
    ("policy.QUARANTINED", "lifecycle.TERMINATED", "confirmed_block"),
]
# The edges from [*], and the transition that enters a node whose region rests elsewhere before.
BEGINNINGS = [
    ("boot.UNINITIALIZED", None),
    ("ingestion.DISCOVER", None),
    ("council.PLAN_ROLES", None),
    ("environment.ALLOCATE", None),
    ("execution.PLAN", "EXECUTION_BEGUN"),
]


def leaves(row: Transition, region: str, phase: str) -> bool:
    """Whether the transition requires this phase, of its own or of another region."""
    return phase in (row.sources if row.region == region else row.asks.get(region, ()))


def enters(row: Transition, region: str, phase: str) -> bool:
    return row.also.get(region) == phase or (row.region == region and phase in row.targets.values())


@pytest.mark.parametrize(("source", "target", "label"), DRAWN, ids=[label for _, _, label in DRAWN])
def test_every_labelled_edge_of_the_brief_is_in_the_chart(source: str, target: str, label: str) -> None:
    row = the_chart().project.find_transition(label)
    assert row is not None, f"{label} names no transition"
    assert leaves(row, *source.split("."))
    assert enters(row, *target.split("."))


@pytest.mark.parametrize(("node", "entered_by"), BEGINNINGS)
def test_every_region_starts_in_the_phase_the_brief_names(node: str, entered_by: str | None) -> None:
    chart = the_chart()
    (region, phase) = node.split(".")
    if entered_by is None:
        assert chart.project.regions[region].initial == phase
    else:
        assert chart.tree[region.upper()]["initial"] == phase
        assert enters(chart.project.transitions[entered_by], region, phase)


# --- spellings --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("COUNCIL_QUORUM_CERT", "COUNCIL_QUORUM_CERT"),
        ("Council_QuorumCert", "COUNCIL_QUORUM_CERT"),
        ("quorum-cert", "COUNCIL_QUORUM_CERT"),
        ("RE-ELECT", "COUNCIL_REELECTION_CALLED"),
        ("Transition_Quarantine_Release", "POLICY_QUARANTINE_RELEASED"),
        ("next window", None),
        ("", None),
        ("QUORUM_CERTS", None),
    ],
)
def test_all_spellings_of_a_name_give_the_same_transition(text: str, name: str | None) -> None:
    row = the_chart().project.find_transition(text)
    assert (row.name if row else None) == name


def test_commands_and_transitions_have_different_names() -> None:
    chart = the_chart()
    assert not chart.project.spellings.keys() & chart.cluster.spellings.keys()
    assert normalize_name("a-B_c") == "ABC"


@pytest.mark.slow
def test_the_hash_depends_on_the_content_and_not_on_the_layout() -> None:
    chart = the_chart()
    assert load_chart("# another comment\n" + TEXT).hash == chart.hash
    assert load_chart(yaml.safe_dump(BROKEN, sort_keys=True)).hash == chart.hash
    assert load_chart(TEXT.replace('version: "', 'version: "1')).hash != chart.hash


@pytest.mark.extended
def test_words_that_decide_nothing_make_no_new_chart() -> None:
    document = deepcopy(BROKEN)
    transition(document, "CONTROL_PAUSED")["why"] = "Said in other words."
    document["tree"]["POLICY"]["initial"] = "CLEAR"
    assert load_chart(yaml.safe_dump(document)).hash == the_chart().hash
    transition(document, "CONTROL_PAUSED")["by"].append("proposer")
    assert load_chart(yaml.safe_dump(document)).hash != the_chart().hash


def test_a_changed_chart_has_a_new_version_and_keeps_every_phase() -> None:
    """`make golden` copies a chart to swoosh/charts when it is released."""
    build = packaged_chart()
    for released in build.others:
        assert released.version != build.version, f"statechart.yaml differs from released chart {released.version}"
        assert find_removed_phases(released, build) == [], "projects may be in a phase of a released chart"


# --- broken charts ----------------------------------------------------------------------------------------------------


def transition(document: Any, name: str) -> Any:
    return document["project"]["transitions"][name]


def _set(name: str, member: str, value: Any) -> Callable[[Any], None]:
    return lambda document: transition(document, name).__setitem__(member, value)


def _drop(name: str) -> Callable[[Any], None]:
    return lambda document: document["project"]["transitions"].pop(name)


def _gate(member: str, value: Any) -> Callable[[Any], None]:
    return lambda document: document["gates"][0].__setitem__(member, value)


FAULTS: dict[str, tuple[Callable[[Any], None], str]] = {
    "no cluster": (lambda d: d.pop("cluster"), "exactly"),
    "something more at the top": (lambda d: d.update(extra=1), "exactly"),
    "unknown member": (_set("CONTROL_PAUSED", "colour", "red"), r"CONTROL_PAUSED: unknown members \['colour'\]"),
    "no target": (lambda d: transition(d, "CONTROL_PAUSED").pop("to"), "misshapen: KeyError 'to'"),
    "no why": (lambda d: transition(d, "CONTROL_PAUSED").pop("why"), "misshapen"),
    "unknown region": (_set("CONTROL_PAUSED", "region", "weather"), "CONTROL_PAUSED: unknown region weather"),
    "unknown target": (_set("CONTROL_PAUSED", "to", "ASLEEP"), r"pause has no phase \['ASLEEP'\]"),
    "unknown source": (_set("CONTROL_PAUSED", "from", ["ASLEEP"]), r"pause has no phase \['ASLEEP'\]"),
    "unknown phase asked for": (_set("CONTROL_PAUSED", "asks", {"boot": ["ASLEEP"]}), "boot has no phase"),
    "unknown region moved": (_set("CONTROL_PAUSED", "also", {"weather": "RAIN"}), "unknown region weather"),
    "unknown choice": (_set("POLICY_UPDATED", "to", {"choice": "policy_verdict", "of": ["MAYBE"]}), "no phase"),
    "a source without a target": (
        _set("ENVIRONMENT_EFFECT_REVERTED", "to", {"PROVISION": "PROVISION"}),
        "must name a target for every phase",
    ),
    "unknown time class": (_set("CONTROL_PAUSED", "window", "tea"), "unknown time class tea"),
    "a guard twice": (_set("CONTROL_PAUSED", "guards", ["not_default", "not_default"]), "a guard is listed twice"),
    "one spelling for two": (_set("CONTROL_PAUSED", "aliases", ["Quorum-Cert"]), "spells both"),
    "a phase nobody reaches": (_drop("CONTROL_PAUSED"), "pause: phase PAUSED cannot be reached"),
    "a phase nobody leaves": (_drop("CONTROL_RESUMED"), "pause: phase PAUSED cannot be left"),
    "a gate on an unknown phase": (_gate("closed_while", {"pause": ["ASLEEP"]}), "gate terminated: unknown phase"),
    "a gate over an unknown region": (_gate("blocks", ["weather"]), "gate terminated: unknown regions"),
    "a gate that spares nobody known": (_gate("except", ["RAIN"]), "gate terminated: unknown transitions"),
    "a gate with an unknown code": (_gate("code", "CLOSED"), "misshapen: ValueError"),
    "a tree of unknown regions": (lambda d: d["tree"]["BOOT"].update(region="weather"), "tree node BOOT"),
    "a tree that lacks a top-level phase": (lambda d: d["tree"].pop("EXECUTION"), r"the tree lacks \['EXECUTION'\]"),
}


@pytest.mark.slow
@pytest.mark.parametrize(("breaks", "reason"), FAULTS.values(), ids=FAULTS)
def test_a_broken_chart_is_refused_with_the_name_of_the_fault(breaks: Callable[[Any], None], reason: str) -> None:
    document = deepcopy(BROKEN)
    breaks(document)
    with pytest.raises(ChartError, match=reason):
        load_chart(yaml.safe_dump(document, sort_keys=False))


@pytest.mark.slow
def test_all_faults_are_reported_at_once() -> None:
    document = deepcopy(BROKEN)
    _drop("CONTROL_PAUSED")(document)
    _set("EXECUTION_BEGUN", "window", "tea")(document)
    with pytest.raises(ChartError, match=r"(?s)tea.*PAUSED cannot be reached"):
        load_chart(yaml.safe_dump(document, sort_keys=False))


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is empty"),
        ("- a list", "exactly"),
        ("a: [", "does not parse"),
        (TEXT.replace("    CONTROL_RESUMED:", "    CONTROL_PAUSED:"), "is there twice"),
        ("machine: !!python/object/apply:os.getcwd []", "does not parse"),
    ],
)
def test_text_that_is_not_a_chart_is_refused(text: str, reason: str) -> None:
    with pytest.raises(ChartError, match=reason):
        load_chart(text)


# --- chart and code ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", catalog.TABLES)
def test_a_chart_of_this_build_names_every_function(kind: str) -> None:
    table = catalog.TABLES[kind]
    charts = packaged_chart().list_all_charts()
    named = {table.find(name, int(chart.version)) for chart in charts for name in chart.collect_rule_names()[kind]}
    assert {*table.values(), *(rule for each in table.retired.values() for rule in each.values())} == named


def test_the_version_of_the_chart_selects_the_rule_of_a_name():
    def locate(name, version):
        rule = catalog.GUARDS.find(name, version)
        return rule.__module__.rpartition(".")[2]

    assert [locate("tasks_fit", version) for version in (4, 13)] == ["board_until_4", "adding"]
    assert [locate("tasks_fit_v2", version) for version in (5, 6, 12)] == ["board_guards_until_5", "adding", "adding"]
    with pytest.raises(KeyError):
        locate("tasks_fit_v2", 13)


@pytest.mark.parametrize(
    ("table", "name"),
    [
        (catalog.GUARDS, "quorum_certificate"),
        (catalog.EFFECTS, "seat_members"),
        (catalog.CHOICES, "policy_verdict"),
        (catalog.INPUTS, "QuorumCertificate"),
    ],
)
def test_a_name_without_code_is_refused(table: dict[str, Any], name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(table, name)
    with pytest.raises(ChartError, match=f"names .* {name}, which no code defines"):
        check_chart_names_registered(the_chart())


def test_a_name_cannot_be_registered_twice() -> None:
    def authorised(context: Any) -> Any:
        return context

    with pytest.raises(ChartError, match="authorised is defined twice"):
        catalog.guard(authorised)


def test_every_phase_of_the_state_is_a_phase_of_the_chart() -> None:
    """The default phases of the state are the initial phases of the chart."""
    from swoosh.state import ClusterRegions, ProjectRegions

    chart = the_chart()
    pairs: list[tuple[Statechart, Any]] = [(chart.project, ProjectRegions()), (chart.cluster, ClusterRegions())]
    for statechart, regions in pairs:
        begins = {name: getattr(regions, name).phase for name in statechart.regions}
        assert begins == {name: shape.initial for name, shape in statechart.regions.items()}
