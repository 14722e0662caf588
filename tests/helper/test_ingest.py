"""Ingestion with faults and changes: failures with reasons, versions, and content that the policy forbids."""

import shutil
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import pytest

from chaos.workload import steer
from cluster.helper.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait
from cluster.helper.corpus import ContentMissing, Corpus
from cluster.helper.ingest import IngestionWorker
from cluster.helper.repository import RepositoryLimits
from cluster.network.repositories import parse_repository_address
from swoosh.client import State
from swoosh.commit_source import CommitSource
from swoosh.outcome import Accepted
from tests.helpers.agents.worker_world import World, sdk, seen
from tests.helpers.common.gits import Repository, git
from tests.helpers.core.restrictions import OWN_POLICY, OWN_SECRET


class Enough(Exception):
    """The worker waits for something that will not happen."""


@dataclass
class IngestionProject:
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
def ingestion(tmp_path: Path) -> IngestionProject:
    return IngestionProject(tmp_path)


@pytest.mark.slow
async def test_the_proposed_source_names_the_commit(ingestion: IngestionProject) -> None:
    commit = ingestion.upstream.git("rev-parse", "HEAD")
    done = await ingestion.ingest()
    assert ingestion.region.source_set == (str(CommitSource(ingestion.url, commit)),)
    assert done is not None and done.what == f"{ingestion.region.content_hash} is version 1"
    assert ingestion.region.validation == {"documents": "ok", "names": "ok", "links": "ok", "scan": "ok"}
    assert ingestion.corpus.has_index(ingestion.region.content_hash)


@pytest.mark.extended
async def test_lost_content_is_fetched_again_by_its_hash(ingestion: IngestionProject) -> None:
    """Also on a machine that never had it."""
    await ingestion.ingest()
    shutil.rmtree(ingestion.corpus.directory)
    ingestion.upstream.commit({"README.md": "two\n"})
    await ingestion.ingest()
    assert ingestion.corpus.read_document_by_name(ingestion.region.content_hash, "README.md") == b"one\n"
    assert len(ingestion.names()) == 4


@pytest.mark.extended
async def test_content_lost_during_a_build_is_fetched_again(ingestion: IngestionProject) -> None:
    worker = ingestion.worker()
    for phase in ("FETCH", "VALIDATE", "INDEX", "READY"):
        await step(ingestion, worker)
        assert ingestion.region.phase == phase
        shutil.rmtree(ingestion.corpus.directory, ignore_errors=True)


async def step(ingestion: IngestionProject, worker: IngestionWorker) -> None:
    """One decision of a worker, proposed."""
    due = await worker.decide(seen(ingestion.world))
    assert isinstance(due, WorkerStep)
    ingestion.world.solo.propose(due.transition, due.inputs, signer="ivy")


# --- failures ---------------------------------------------------------------------------------------------------------


async def test_forbidden_content_fails_with_a_reason(ingestion: IngestionProject) -> None:
    ingestion.upstream.point(ingestion.upstream.tree(("120000", b"out", ingestion.upstream.blob(b"../../etc/passwd"))))
    with pytest.raises(WorkerGaveUp, match="may leave the tree"):
        await ingestion.ingest()
    assert ingestion.names() == ["SOURCES_RESOLVED", "FETCHED", "FAILED"]
    assert ingestion.region.phase == "DISCOVER" and "may leave the tree" in ingestion.region.last_error


async def test_a_missing_commit_fails_with_the_error_of_git(ingestion: IngestionProject) -> None:
    ingestion.world.solo.propose(
        "INGESTION_SOURCES_RESOLVED", {"sources": [str(CommitSource(ingestion.url, "0" * 39 + "1"))]}, signer="ivy"
    )
    with pytest.raises(WorkerGaveUp, match="git fetch"):
        await ingestion.ingest()
    assert ingestion.names() == ["SOURCES_RESOLVED", "FAILED"]


@pytest.mark.extended
async def test_a_restarted_worker_tries_again(ingestion: IngestionProject) -> None:
    good = ingestion.upstream.git("rev-parse", "HEAD")
    ingestion.upstream.point(ingestion.upstream.tree())
    with pytest.raises(WorkerGaveUp, match="the tree is empty"):
        await ingestion.ingest()
    ingestion.upstream.git("update-ref", "refs/heads/main", good)
    assert await ingestion.ingest() is not None
    assert ingestion.region.phase == "READY" and not ingestion.region.last_error


async def test_an_unreachable_repository_causes_no_proposal(ingestion: IngestionProject) -> None:
    shutil.rmtree(ingestion.upstream.path)
    with pytest.raises(WorkerGaveUp, match="git ls-remote"):
        await ingestion.ingest()
    assert ingestion.names() == []


@pytest.mark.slow
async def test_a_follower_waits_for_a_commit_that_cannot_be_fetched_now(tmp_path: Path) -> None:
    ingestion = IngestionProject(tmp_path, bounds=RepositoryLimits(total_bytes=50_000))
    ingestion.upstream.commit({"noise": Random(1).randbytes(100_000)})
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.region.phase == "FETCH" and "the repository: git fetch" in ingestion.world.said[-1]


@pytest.mark.extended
async def test_a_follower_gives_up_a_missing_commit(ingestion: IngestionProject) -> None:
    gone = CommitSource(ingestion.url, "0" * 39 + "1")
    ingestion.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": [str(gone)]}, signer="ivy")
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.names()[1:3] == ["FAILED", "SOURCES_RESOLVED"] and ingestion.region.phase == "READY"


@pytest.mark.parametrize("source", ["ucxl://chorus:spec@demo/brief", f"git+https://example.org/a.git@{'a' * 40}"])
async def test_an_ingestion_by_another_worker_is_left_alone(ingestion: IngestionProject, source: str) -> None:
    ingestion.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": [source]}, signer="ivy")
    with pytest.raises(WorkerGaveUp, match=r"ingesting .*, not file://"):
        await ingestion.ingest()


@pytest.mark.extended
@pytest.mark.parametrize("names_repository", [True, False])
async def test_the_repository_of_an_issue_is_ingested_once(ingestion: IngestionProject, names_repository: bool) -> None:
    """WHOOSH's callers name an issue, perhaps the repository, and no commit."""
    sources = ["https://git.example/atlas/issues/12", *[ingestion.url] * names_repository]
    ingestion.world.solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": sources}, signer="ivy")
    assert await ingestion.ingest(follow=True) is None
    assert await ingestion.ingest(follow=True) is None, "a second worker"
    assert ingestion.region.phase == "READY" and ingestion.names().count("INDEXED") == 1


async def test_content_missing_in_its_source_fails(ingestion: IngestionProject) -> None:
    """Another worker reported other content as fetched."""
    other = "sha256-" + "0" * 64
    await step(ingestion, ingestion.worker())
    ingestion.world.solo.propose("INGESTION_FETCHED", {"content_hash": other}, signer="ivy")
    with pytest.raises(WorkerGaveUp, match=rf"its content is sha256-.*, not {other}"):
        await ingestion.ingest()


async def test_a_project_without_a_repository_needs_one_as_an_argument(ingestion: IngestionProject) -> None:
    ingestion.url = ""
    with pytest.raises(WorkerGaveUp, match="name a repository"):
        await ingestion.ingest()


@pytest.mark.extended
async def test_a_second_run_says_what_it_leaves_as_it_is(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    pinned = f"{ingestion.region.content_hash} is version 1"
    assert await ingestion.ingest() == WorkerDone(pinned)
    newest = ingestion.upstream.commit({"README.md": "two\n"})
    assert await ingestion.ingest() == WorkerDone(
        f"{pinned}; main is now {newest}, which is not indexed: --follow does that"
    )
    shutil.rmtree(ingestion.upstream.path)
    found = await ingestion.ingest()
    assert found is not None and found.what.startswith(f"{pinned}; whether main is another one is not known: ")


# --- following --------------------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_a_follower_builds_the_next_version_while_the_pinned_one_stays(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    first = ingestion.region.content_hash
    ingestion.upstream.commit({"README.md": "two\n"})
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.region.content_version == 2 and ingestion.region.phase == "READY"
    assert ingestion.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "VALIDATED", "INDEXED"]
    assert ingestion.corpus.read_document_by_name(first, "README.md") == b"one\n"
    assert "waiting for main to move on" in ingestion.world.said[-1]


@pytest.mark.extended
async def test_a_follower_keeps_the_pinned_version_if_the_new_commit_is_unusable(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    first = ingestion.region.content_hash
    bad = ingestion.upstream.point(ingestion.upstream.tree())
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "FAILED", "INDEX_ROLLED_BACK"]
    assert (ingestion.region.phase, ingestion.region.content_hash) == ("READY", first)
    assert bad in ingestion.region.last_error
    assert await ingestion.ingest(follow=True) is None
    assert len(ingestion.names()) == 8, "the same commit is not tried twice"
    ingestion.upstream.commit({"README.md": "three\n"})
    await ingestion.ingest(follow=True)
    assert ingestion.region.content_version == 2


@pytest.mark.parametrize("undo", ["INGESTION_INDEX_ROLLED_BACK", "INGESTION_REINDEX_REQUESTED"])
@pytest.mark.extended
async def test_a_follower_leaves_the_version_that_an_operator_chose(ingestion: IngestionProject, undo: str) -> None:
    await ingestion.ingest()
    first = ingestion.region.content_hash
    sources = list(ingestion.region.source_set)
    ingestion.upstream.commit({"README.md": "two\n"})
    worker = ingestion.worker(follow=True)
    await ingestion.ingest(worker=worker)
    assert ingestion.region.content_hash != first
    inputs = {"reason": "the old one was better"} | ({"sources": sources} if "REINDEX" in undo else {})
    assert isinstance(ingestion.world.solo.propose(undo, inputs, signer="op"), Accepted)
    await ingestion.ingest(worker=worker)
    assert (ingestion.region.phase, ingestion.region.content_hash) == ("READY", first)
    ingestion.upstream.commit({"README.md": "three\n"})
    await ingestion.ingest(worker=worker)
    assert ingestion.region.content_hash != first


@pytest.mark.extended
async def test_followers_of_two_refs_come_to_rest(ingestion: IngestionProject) -> None:
    ingestion.upstream.git("branch", "old")
    ingestion.upstream.commit({"README.md": "two\n"})
    followers = ingestion.worker(follow=True), ingestion.worker(follow=True, ref="old")
    versions = []
    for _ in range(6):
        for worker in followers:
            await ingestion.ingest(worker=worker)
        versions.append(ingestion.region.latest_version)
    assert versions[-1] == versions[1] <= 4


@pytest.mark.extended
async def test_a_follower_without_a_version_waits_for_another_commit(ingestion: IngestionProject) -> None:
    ingestion.upstream.point(ingestion.upstream.tree())
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.names() == ["SOURCES_RESOLVED", "FETCHED", "FAILED"]
    assert "to move on from" in ingestion.world.said[-1]


@pytest.mark.extended
async def test_nothing_is_indexed_under_a_running_plan(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    while ingestion.world.regions.execution.phase != "WORK":
        steer.step(ingestion.world.solo)
    ingestion.upstream.commit({"README.md": "two\n"})
    assert await ingestion.ingest(follow=True) is None
    assert "the running plan to end" in ingestion.world.said[-1]
    assert len([name for name in ingestion.names() if name == "REINDEX_REQUESTED"]) == 0


# --- policy -----------------------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_quarantined_content_is_rejected_with_rule_and_line_and_not_quoted(ingestion: IngestionProject) -> None:
    token = "sk-" + "proj-" + "a1B2" * 10
    await ingestion.ingest()
    assert ingestion.region.validation["scan"] == "ok"
    ingestion.upstream.commit({"notes/setup.md": f"first\nexport OPENAI_API_KEY={token}\n"})
    assert await ingestion.ingest(follow=True) is None
    assert ingestion.names()[4:] == ["REINDEX_REQUESTED", "FETCHED", "REJECTED"]
    policy = ingestion.world.regions.policy
    assert policy.phase == "QUARANTINED" and policy.rationale.startswith("the content holds ")
    assert {each.location for each in policy.findings} == {"notes/setup.md:2"}
    assert token not in repr(policy)
    assert ingestion.world.said[-1].startswith("waiting for a policy signer")


async def test_a_follower_waits_if_the_project_is_quarantined_while_it_fetches(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    ingestion.upstream.commit({"README.md": "two\n"})
    worker = ingestion.worker(follow=True)
    breach = {"rule": "a-key", "severity": "high", "location": "a:1"}
    decide = worker.decide

    async def slowly(seen: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        due = await decide(seen)
        ingestion.world.solo.propose("POLICY_BREACHED", {"rationale": "a key", "findings": [breach]})
        return due

    worker.decide = slowly  # type: ignore[method-assign]
    assert await ingestion.ingest(worker=worker) is None
    assert ingestion.world.said[-1].startswith("waiting for a policy signer")


@pytest.mark.extended
async def test_content_that_a_policy_signer_released_is_indexed(ingestion: IngestionProject) -> None:
    """The next version has the same key at another place; one with another key is rejected."""
    key = "sk-" + "proj-" + "a1B2" * 10
    ingestion.upstream.commit({"setup.md": f"OPENAI_API_KEY={key}\n"})
    assert await ingestion.ingest() is None
    findings = [{"rule": each.rule, "location": each.location} for each in ingestion.world.regions.policy.findings]
    released = {"reason": "a test key", "findings": findings}
    assert isinstance(ingestion.world.solo.propose("POLICY_QUARANTINE_RELEASED", released), Accepted)
    assert await ingestion.ingest() is not None and ingestion.region.phase == "READY"
    ingestion.upstream.commit({"setup.md": f"moved\nOPENAI_API_KEY={key}\n"})
    await ingestion.ingest(follow=True)
    assert ingestion.region.content_version == 2
    ingestion.upstream.commit({"setup.md": f"OPENAI_API_KEY={key[::-1]}\nOTHER_API_KEY=sk-proj-{'c3D4' * 10}\n"})
    await ingestion.ingest(follow=True)
    assert ingestion.world.regions.policy.phase == "QUARANTINED"


async def test_nothing_is_fetched_while_a_project_is_on_hold(ingestion: IngestionProject) -> None:
    ingestion.world.solo.propose("CONTROL_PAUSED", {"reason": "a story"})
    assert await ingestion.ingest() is None
    assert ingestion.names() == [] and ingestion.world.said[-1].startswith("waiting for an operator")
    with pytest.raises(ContentMissing):
        ingestion.corpus.read_tree("sha256-" + "0" * 64)


@pytest.mark.slow
async def test_a_new_worker_fetches_the_version_that_a_rollback_has_restored(ingestion: IngestionProject) -> None:
    await ingestion.ingest()
    ingestion.upstream.commit({"README.md": "a mistake\n"})
    await ingestion.ingest(follow=True)
    ingestion.world.solo.propose("INGESTION_INDEX_ROLLED_BACK", {"reason": "bad"}, signer="op")
    shutil.rmtree(ingestion.corpus.directory)
    await ingestion.ingest(follow=True)
    assert ingestion.corpus.read_document_by_name(ingestion.region.content_hash, "README.md") == b"one\n"
    ingestion.upstream.commit({"README.md": "mended\n"})
    await ingestion.ingest(follow=True)
    assert ingestion.corpus.read_document_by_name(ingestion.region.content_hash, "README.md") == b"mended\n"


@pytest.mark.slow
async def test_content_is_scanned_with_the_clusters_policy(ingestion: IngestionProject) -> None:
    ingestion.world.policy = OWN_POLICY
    ingestion.upstream.commit({"client.py": OWN_SECRET})
    await ingestion.ingest()
    assert [each.rule for each in ingestion.world.regions.policy.findings] == ["acme-key"]
