"""Ingestion with faults and changes: failures with reasons, versions, and content that the policy forbids."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import pytest

from chaos.workload import steer
from cluster.network.repositories import parse_repository_address
from cluster.worker.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait
from cluster.worker.corpus import ContentMissing, Corpus
from cluster.worker.ingest import IngestionWorker
from cluster.worker.repository import RepositoryLimits
from swoosh.client import State
from swoosh.commit_source import CommitSource
from swoosh.outcome import Accepted
from tests.helpers.agents.worker_world import World, sdk, seen
from tests.helpers.common.gits import Repository, git
from tests.helpers.core.restrictions import OWN_POLICY, OWN_SECRET


class Enough(Exception):
    """The worker waits for something that will not happen."""


@dataclass
class Desk:
    """An upstream repository, a worker, and a project that is only licensed so far."""

    path: Path
    world: World = field(default_factory=World)
    bounds: RepositoryLimits | None = None
    naps_left: int = 2

    def __post_init__(self) -> None:
        self.upstream = Repository(self.path / "upstream")
        self.corpus = Corpus(self.path / "work")
        self.url = parse_repository_address(str(self.upstream.path))
        self.upstream.commit({"README.md": "one\n"})
        while self.world.regions.boot.phase != "LICENSED":
            self.world.others_act()
        self.world.busy = False
        self.world.sleep = self._sleep  # type: ignore[method-assign]

    def worker(self, *, follow: bool = False, ref: str = "main") -> IngestionWorker:
        return IngestionWorker(
            sdk(self.world, "ivy"), git(self.bounds), self.corpus, repository=self.url, ref=ref, follow=follow
        )

    async def ingest(self, *, follow: bool = False, worker: IngestionWorker | None = None) -> WorkerDone | None:
        """Run the worker until it is done, or only waits; then return None."""
        self.naps_left = 2
        decider = worker or self.worker(follow=follow)
        try:
            return await self.world.run("ivy", lambda _: decider)
        except Enough:
            return None

    async def _sleep(self, seconds: float) -> None:
        self.naps_left -= 1
        if not self.naps_left:
            raise Enough

    @property
    def region(self) -> Any:
        return self.world.regions.ingestion

    def names(self) -> list[str]:
        return [name.removeprefix("INGESTION_") for name, _ in self.world.applied()]


@pytest.fixture
def desk(tmp_path: Path) -> Desk:
    return Desk(tmp_path)


@pytest.mark.slow
async def test_the_proposed_source_names_the_commit(desk: Desk) -> None:
    commit = desk.upstream.git("rev-parse", "HEAD")
    done = await desk.ingest()
    assert desk.region.source_set == (str(CommitSource(desk.url, commit)),)
    assert done is not None and done.what == f"{desk.region.content_hash} is version 1"
    assert desk.region.validation == {"documents": "ok", "names": "ok", "links": "ok", "scan": "ok"}
    assert desk.corpus.has_index(desk.region.content_hash)


@pytest.mark.extended
async def test_lost_content_is_fetched_again_by_its_hash(desk: Desk) -> None:
    """Also on a machine that never had it."""
    await desk.ingest()
    shutil.rmtree(desk.corpus.directory)
    desk.upstream.commit({"README.md": "two\n"})
    await desk.ingest()
    assert desk.corpus.read_document_by_name(desk.region.content_hash, "README.md") == b"one\n"
    assert len(desk.names()) == 4


@pytest.mark.extended
async def test_content_lost_during_a_build_is_fetched_again(desk: Desk) -> None:
    worker = desk.worker()
    for phase in ("FETCH", "VALIDATE", "INDEX", "READY"):
        await step(desk, worker)
        assert desk.region.phase == phase
        shutil.rmtree(desk.corpus.directory, ignore_errors=True)


async def step(desk: Desk, worker: IngestionWorker) -> None:
    """One decision of a worker, proposed."""
    due = await worker.decide(seen(desk.world))
    assert isinstance(due, WorkerStep)
    desk.world.solo.propose(due.transition, due.inputs, signer="ivy")


# --- failures ---------------------------------------------------------------------------------------------------------


async def test_forbidden_content_fails_with_a_reason(desk: Desk) -> None:
    desk.upstream.point(desk.upstream.tree(("120000", b"out", desk.upstream.blob(b"../../etc/passwd"))))
    with pytest.raises(WorkerGaveUp, match="may leave the tree"):
        await desk.ingest()
    assert desk.names() == ["SOURCES_RESOLVED", "FETCHED", "FAILED"]
    assert desk.region.phase == "DISCOVER" and "may leave the tree" in desk.region.last_error


async def test_a_missing_commit_fails_with_the_error_of_git(desk: Desk) -> None:
    desk.world.solo.propose(
        "INGESTION_SOURCES_RESOLVED", {"sources": [str(CommitSource(desk.url, "0" * 39 + "1"))]}, signer="ivy"
    )
    with pytest.raises(WorkerGaveUp, match="git fetch"):
        await desk.ingest()
    assert desk.names() == ["SOURCES_RESOLVED", "FAILED"]


@pytest.mark.extended
async def test_a_restarted_worker_tries_again(desk: Desk) -> None:
    good = desk.upstream.git("rev-parse", "HEAD")
    desk.upstream.point(desk.upstream.tree())
    with pytest.raises(WorkerGaveUp, match="the tree is empty"):
        await desk.ingest()
    desk.upstream.git("update-ref", "refs/heads/main", good)
    assert await desk.ingest() is not None
    assert desk.region.phase == "READY" and not desk.region.last_error


async def test_an_unreachable_repository_causes_no_proposal(desk: Desk) -> None:
    shutil.rmtree(desk.upstream.path)
    with pytest.raises(WorkerGaveUp, match="git ls-remote"):
        await desk.ingest()
    assert desk.names() == []


@pytest.mark.slow
async def test_a_follower_waits_for_a_commit_that_cannot_be_fetched_now(tmp_path: Path) -> None:
    desk = Desk(tmp_path, bounds=RepositoryLimits(total_bytes=50_000))
    desk.upstream.commit({"noise": Random(1).randbytes(100_000)})
    assert await desk.ingest(follow=True) is None
    assert desk.region.phase == "FETCH" and "the repository: git fetch" in desk.world.said[-1]


@pytest.mark.extended
async def test_a_follower_gives_up_a_missing_commit(desk: Desk) -> None:
    gone = CommitSource(desk.url, "0" * 39 + "1")
    desk.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": [str(gone)]}, signer="ivy")
    assert await desk.ingest(follow=True) is None
    assert desk.names()[1:3] == ["FAILED", "SOURCES_RESOLVED"] and desk.region.phase == "READY"


@pytest.mark.parametrize("source", ["ucxl://chorus:spec@demo/brief", f"git+https://example.org/a.git@{'a' * 40}"])
async def test_an_ingestion_by_another_worker_is_left_alone(desk: Desk, source: str) -> None:
    desk.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": [source]}, signer="ivy")
    with pytest.raises(WorkerGaveUp, match=r"ingesting .*, not file://"):
        await desk.ingest()


@pytest.mark.extended
@pytest.mark.parametrize("names_repository", [True, False])
async def test_the_repository_of_an_issue_is_ingested_once(desk: Desk, names_repository: bool) -> None:
    """WHOOSH's callers name an issue, perhaps the repository, and no commit."""
    sources = ["https://git.example/atlas/issues/12", *[desk.url] * names_repository]
    desk.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": sources}, signer="ivy")
    assert await desk.ingest(follow=True) is None
    assert await desk.ingest(follow=True) is None, "a second worker"
    assert desk.region.phase == "READY" and desk.names().count("INDEXED") == 1


async def test_content_missing_in_its_source_fails(desk: Desk) -> None:
    """Another worker reported other content as fetched."""
    other = "sha256-" + "0" * 64
    await step(desk, desk.worker())
    desk.world.solo.propose("INGESTION_FETCHED", {"content_hash": other}, signer="ivy")
    with pytest.raises(WorkerGaveUp, match=rf"its content is sha256-.*, not {other}"):
        await desk.ingest()


async def test_a_project_without_a_repository_needs_one_as_an_argument(desk: Desk) -> None:
    desk.url = ""
    with pytest.raises(WorkerGaveUp, match="name a repository"):
        await desk.ingest()


@pytest.mark.extended
async def test_a_second_run_says_what_it_leaves_as_it_is(desk: Desk) -> None:
    await desk.ingest()
    pinned = f"{desk.region.content_hash} is version 1"
    assert await desk.ingest() == WorkerDone(pinned)
    newest = desk.upstream.commit({"README.md": "two\n"})
    assert await desk.ingest() == WorkerDone(
        f"{pinned}; main is now {newest}, which is not indexed: --follow does that"
    )
    shutil.rmtree(desk.upstream.path)
    found = await desk.ingest()
    assert found is not None and found.what.startswith(f"{pinned}; whether main is another one is not known: ")


# --- following --------------------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_a_follower_builds_the_next_version_while_the_pinned_one_stays(desk: Desk) -> None:
    await desk.ingest()
    first = desk.region.content_hash
    desk.upstream.commit({"README.md": "two\n"})
    assert await desk.ingest(follow=True) is None
    assert desk.region.content_version == 2 and desk.region.phase == "READY"
    assert desk.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "VALIDATED", "INDEXED"]
    assert desk.corpus.read_document_by_name(first, "README.md") == b"one\n"
    assert "waiting for main to move on" in desk.world.said[-1]


@pytest.mark.extended
async def test_a_follower_keeps_the_pinned_version_if_the_new_commit_is_unusable(desk: Desk) -> None:
    await desk.ingest()
    first = desk.region.content_hash
    bad = desk.upstream.point(desk.upstream.tree())
    assert await desk.ingest(follow=True) is None
    assert desk.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "FAILED", "INDEX_ROLLED_BACK"]
    assert (desk.region.phase, desk.region.content_hash) == ("READY", first)
    assert bad in desk.region.last_error
    assert await desk.ingest(follow=True) is None
    assert len(desk.names()) == 8, "the same commit is not tried twice"
    desk.upstream.commit({"README.md": "three\n"})
    await desk.ingest(follow=True)
    assert desk.region.content_version == 2


@pytest.mark.parametrize("undo", ["INGESTION_INDEX_ROLLED_BACK", "INGESTION_REINDEX_REQUESTED"])
@pytest.mark.extended
async def test_a_follower_leaves_the_version_that_an_operator_chose(desk: Desk, undo: str) -> None:
    await desk.ingest()
    first, sources = desk.region.content_hash, list(desk.region.source_set)
    desk.upstream.commit({"README.md": "two\n"})
    worker = desk.worker(follow=True)
    await desk.ingest(worker=worker)
    assert desk.region.content_hash != first
    inputs = {"reason": "the old one was better"} | ({"sources": sources} if "REINDEX" in undo else {})
    assert isinstance(desk.world.solo.propose(undo, inputs, signer="op"), Accepted)
    await desk.ingest(worker=worker)
    assert (desk.region.phase, desk.region.content_hash) == ("READY", first)
    desk.upstream.commit({"README.md": "three\n"})
    await desk.ingest(worker=worker)
    assert desk.region.content_hash != first


@pytest.mark.extended
async def test_followers_of_two_refs_come_to_rest(desk: Desk) -> None:
    desk.upstream.git("branch", "old")
    desk.upstream.commit({"README.md": "two\n"})
    followers = desk.worker(follow=True), desk.worker(follow=True, ref="old")
    versions = []
    for _ in range(6):
        for worker in followers:
            await desk.ingest(worker=worker)
        versions.append(desk.region.latest_version)
    assert versions[-1] == versions[1] <= 4


@pytest.mark.extended
async def test_a_follower_without_a_version_waits_for_another_commit(desk: Desk) -> None:
    desk.upstream.point(desk.upstream.tree())
    assert await desk.ingest(follow=True) is None
    assert desk.names() == ["SOURCES_RESOLVED", "FETCHED", "FAILED"]
    assert "to move on from" in desk.world.said[-1]


@pytest.mark.extended
async def test_nothing_is_indexed_under_a_running_plan(desk: Desk) -> None:
    await desk.ingest()
    while desk.world.regions.execution.phase != "WORK":
        steer.step(desk.world.solo)
    desk.upstream.commit({"README.md": "two\n"})
    assert await desk.ingest(follow=True) is None
    assert "the running plan to end" in desk.world.said[-1]
    assert len([name for name in desk.names() if name == "REINDEX_REQUESTED"]) == 0


# --- policy -----------------------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_quarantined_content_is_rejected_with_rule_and_line_and_not_quoted(desk: Desk) -> None:
    token = "sk-" + "proj-" + "a1B2" * 10
    await desk.ingest()
    assert desk.region.validation["scan"] == "ok"
    desk.upstream.commit({"notes/setup.md": f"first\nexport OPENAI_API_KEY={token}\n"})
    assert await desk.ingest(follow=True) is None
    assert desk.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "REJECTED"]
    policy = desk.world.regions.policy
    assert policy.phase == "QUARANTINED" and policy.rationale.startswith("the content holds ")
    assert {each.location for each in policy.findings} == {"notes/setup.md:2"}
    assert token not in repr(policy)
    assert desk.world.said[-1].startswith("waiting for a policy signer")


async def test_a_follower_waits_if_the_project_is_quarantined_while_it_fetches(desk: Desk) -> None:
    await desk.ingest()
    desk.upstream.commit({"README.md": "two\n"})
    worker, breach = desk.worker(follow=True), {"rule": "a-key", "severity": "high", "location": "a:1"}
    decide = worker.decide

    async def slowly(seen: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        due = await decide(seen)
        desk.world.solo.propose("POLICY_BREACHED", {"rationale": "a key", "findings": [breach]})
        return due

    worker.decide = slowly  # type: ignore[method-assign]
    assert await desk.ingest(worker=worker) is None
    assert desk.world.said[-1].startswith("waiting for a policy signer")


@pytest.mark.extended
async def test_content_that_a_policy_signer_released_is_indexed(desk: Desk) -> None:
    """The next version has the same key at another place; one with another key is rejected."""
    key = "sk-" + "proj-" + "a1B2" * 10
    desk.upstream.commit({"setup.md": f"OPENAI_API_KEY={key}\n"})
    assert await desk.ingest() is None
    findings = [{"rule": each.rule, "location": each.location} for each in desk.world.regions.policy.findings]
    released = {"reason": "a test key", "findings": findings}
    assert isinstance(desk.world.solo.propose("POLICY_QUARANTINE_RELEASED", released), Accepted)
    assert await desk.ingest() is not None and desk.region.phase == "READY"
    desk.upstream.commit({"setup.md": f"moved\nOPENAI_API_KEY={key}\n"})
    await desk.ingest(follow=True)
    assert desk.region.content_version == 2
    desk.upstream.commit({"setup.md": f"OPENAI_API_KEY={key[::-1]}\nOTHER_API_KEY=sk-proj-{'c3D4' * 10}\n"})
    await desk.ingest(follow=True)
    assert desk.world.regions.policy.phase == "QUARANTINED"


async def test_nothing_is_fetched_while_a_project_is_on_hold(desk: Desk) -> None:
    desk.world.solo.propose("CONTROL_PAUSED", {"reason": "a story"})
    assert await desk.ingest() is None
    assert desk.names() == [] and desk.world.said[-1].startswith("waiting for an operator")
    with pytest.raises(ContentMissing):
        desk.corpus.read_tree("sha256-" + "0" * 64)


@pytest.mark.slow
async def test_a_new_worker_fetches_the_version_that_a_rollback_has_restored(desk: Desk) -> None:
    await desk.ingest()
    desk.upstream.commit({"README.md": "a mistake\n"})
    await desk.ingest(follow=True)
    desk.world.solo.propose("INGESTION_INDEX_ROLLED_BACK", {"reason": "bad"}, signer="op")
    shutil.rmtree(desk.corpus.directory)
    await desk.ingest(follow=True)
    assert desk.corpus.read_document_by_name(desk.region.content_hash, "README.md") == b"one\n"
    desk.upstream.commit({"README.md": "mended\n"})
    await desk.ingest(follow=True)
    assert desk.corpus.read_document_by_name(desk.region.content_hash, "README.md") == b"mended\n"


@pytest.mark.slow
async def test_content_is_scanned_with_the_clusters_policy(desk: Desk) -> None:
    desk.world.policy = OWN_POLICY
    desk.upstream.commit({"client.py": OWN_SECRET})
    await desk.ingest()
    assert [each.rule for each in desk.world.regions.policy.findings] == ["acme-key"]
