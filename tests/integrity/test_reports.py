"""A report stays as long as its record or a reference in the state, reaches the archive, and is verified."""

import gzip

import pytest

from chaos.workload import steer
from chaos.workload.solo import TERM
from cluster.integrity.archive_check import ArchiveCheck, list_cluster_and_ancestors
from cluster.integrity.chains import verify_all_hash_chains, verify_project_states
from cluster.integrity.scrubber import StoreScrubber
from cluster.integrity.stored import open_store_for_check
from cluster.providers import remover
from cluster.providers.archive import Archiver
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import ManualClock
from cluster.security.node_key import NodeKey
from cluster.storage import archive, layout
from cluster.storage.kv import ColumnFamily, KeyValueBatch
from cluster.storage.store import _put_with_checksum
from swoosh import limits, reports
from swoosh.errors import CorruptDataError
from swoosh.outcome import Code
from swoosh.schema import iter_field_paths
from swoosh.state import ProjectRegions
from tests.helpers.common.running import running, turns
from tests.helpers.node.stored_solo import PERIOD_MS, StoredSolo


@pytest.fixture
def solo():
    solo = StoredSolo(settings={"window_source": "always_open"})
    steer.drive(solo, lambda regions: regions.lifecycle.phase != "BOOT")
    solo.must("TASKS_ADDED", {"tasks": [{"id": "map", "title": "Draw the map"}]})
    return solo


def end_attempt(solo, transition, inputs, text):
    """Claim the task, and end the attempt with a report. Return its sequence number."""
    solo.must("TASK_CLAIMED", {"task": "map", "agent": "ada", "lease_ms": 60_000}, signer="op")
    return solo.must(transition, {"task": "map", **inputs, "report": {"text": text}}, signer="op").seq


def fail(solo, text):
    return end_attempt(solo, "TASK_RETURNED", {"reason": "It failed."}, text)


def remove_all_records(solo):
    solo.set_period()
    solo.remove(limits.REMOVED_RECORDS_MAX)


def list_stored_texts(solo):
    found = (solo.store.read_report("default", seq) for seq in range(solo.machine.project("default").seq + 1))
    return [reports.decode_report(data).text for data in found if data]


def list_findings(solo):
    subject = open_store_for_check(solo.kv, solo.chart)
    return [each.reason for each in (*verify_project_states(subject), *verify_all_hash_chains(subject))]


def scrub(solo):
    list(StoreScrubber(solo.stored, solo.store, solo.chart, solo.genesis, ManualClock(), 60).verify_whole_store())


def test_a_report_outlives_its_record_only_while_the_state_refers_to_it(solo):
    fail(solo, "first")
    fail(solo, "second")
    assert list_stored_texts(solo) == ["first", "second"]
    remove_all_records(solo)
    assert list_stored_texts(solo) == ["second"]
    fail(solo, "third")
    assert (list_stored_texts(solo), list_findings(solo)) == (["third"], [])


def test_a_report_stays_while_one_of_two_tasks_refers_to_it(solo):
    steer.drive(solo, lambda regions: regions.execution.phase == "REVIEW")
    first, second, *_ = solo.regions().execution.tasks

    def approve(*tasks, **more):
        inputs = {"verdict": "approve", "tasks": list(tasks), **more}
        solo.must("EXECUTION_APPROVAL_RECORDED", inputs, signer="op")

    approve(first, second, report={"text": "both"})
    remove_all_records(solo)
    approve(first)
    assert list_stored_texts(solo) == ["both"]
    approve(second)
    assert list_stored_texts(solo) == []


def test_the_reducer_refuses_a_report_above_the_limit(solo):
    inputs = {"task": "map", "reason": "It failed.", "report": {"text": "x" * limits.REPORT_BYTES_MAX}}
    refused = solo.propose("TASK_RETURNED", inputs, signer="op")
    assert refused.code is Code.INPUTS_INVALID and f"at most {limits.REPORT_BYTES_MAX}" in refused.reasons[0]


@pytest.mark.parametrize("has_record", [True, False])
@pytest.mark.parametrize("stored", [None, reports.encode(reports.StepReport("forged"))], ids=["missing", "altered"])
def test_a_missing_or_altered_report_is_found(solo, has_record, stored):
    key = layout.build_report_key("default", fail(solo, "true"))
    if not has_record:
        remove_all_records(solo)
    scrub(solo)
    batch = KeyValueBatch()
    batch.delete(ColumnFamily.SUBMISSION, key)
    if stored:
        _put_with_checksum(batch, ColumnFamily.SUBMISSION, key, stored)
    solo.kv.write(batch, sync=True)
    [finding] = list_findings(solo)
    assert "report: stored is" in finding
    with pytest.raises(CorruptDataError, match="report: stored is"):
        scrub(solo)


async def test_reports_move_to_the_archive_in_files_of_a_limited_size(solo, monkeypatch):
    monkeypatch.setattr(remover, "FILE_REPORT_BYTES", 1)
    fail(solo, "reason")
    end_attempt(solo, "TASK_DONE", {"evidence": "ucxl://map"}, "result")
    solo.must("TASK_DROPPED", {"task": "map", "reason": "It is not needed."}, signer="op")
    solo.set_period(archive=True)
    solo.tick(2 * PERIOD_MS)
    clock, folder = ManualClock(solo.now_ms * 1000), archive.MemoryArchiveFolder()

    async def submit(items, deadline):
        solo.now_ms = clock.wall_us() // 1000
        return list(solo.apply(*items).outcomes)

    provider = remover.ExpiredDataRemover(solo.store, Archiver("/archive", folder, solo.machine.cluster_id), [], list)
    key = NodeKey.from_private_key(solo.keys["n1"])
    async with running(provider.run(LeaderTermContext(TERM, solo.machine, clock, key, submit))):
        for _ in range(100):
            clock.advance(0.01)
            await turns(10)
    assert (list_stored_texts(solo), provider.problem) == ([], None)
    archived = archive.read_archived_steps(folder, list_cluster_and_ancestors(solo.genesis), "default")
    texts = {each.path: reports.decode_report(each.step.report).text for each in archived if each.step.report}
    assert list(texts.values()) == ["reason", "result"]

    def check_archive():
        check = ArchiveCheck(open_store_for_check(solo.kv, solo.chart), folder)
        check.run()
        return [each.reason for each in check.findings]

    assert check_archive() == []
    path = next(iter(texts))
    folder.files[path] = gzip.compress(gzip.decompress(folder.files[path]).replace(b'"text":"reason"', b'"text":"lie"'))
    assert "report: stored is" in check_archive()[0]


def test_retention_knows_every_field_that_refers_to_a_report():
    """After adding such a field, read it in swoosh/report_references.py, and list it here."""
    paths = {each.removesuffix(".Seq") for each in iter_field_paths(ProjectRegions) if each.endswith("Report.Seq")}
    tasks = ("Execution.Tasks", "Results.Entries.Task", "Tasks.Entries")
    of_tasks = {f"{task}.{field}" for task in tasks for field in ("ResultReport", "ReasonReport", "Verdicts.Report")}
    others = {"Council.Request.Report", "Execution.Submissions.Report", "Execution.MemberSubmissions.Report"}
    assert paths == of_tasks | others
