"""The ingestion worker: it turns a git repository into one pinned, indexed version (Brief §4, ingestion).

    DISCOVER   find the commit of the ref                      INGESTION_SOURCES_RESOLVED
    FETCH      fetch that commit, store its files, hash them   INGESTION_FETCHED
    VALIDATE   check the names and scan for secrets            INGESTION_VALIDATED, or _REJECTED
    INDEX      write the index of exactly that content         INGESTION_INDEXED
    READY      follow the ref, if requested                    INGESTION_REINDEX_REQUESTED

The commit is part of the source, which is committed first. So every later step has only one possible result, however
often it is repeated and whatever happens in the repository. A failure is committed as INGESTION_FAILED with its reason.
With `follow`, the worker then returns to the previous version and waits until the ref moves.

A follower indexes each commit of its ref once. So it undoes neither a rollback nor the choice of another commit, and
followers of two refs come to rest.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Iterator
from typing import Any

import msgspec

from cluster.network.repositories import repository_of
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.report import breach, quarantining
from cluster.shhh.scanner import Finding, Scanner
from cluster.shhh.tree import text_of
from cluster.worker import validation
from cluster.worker.common import Done, GaveUp, Step, Wait, unless_held
from cluster.worker.content import SUBMODULE, Entry
from cluster.worker.corpus import Corpus, Missing
from cluster.worker.repository import Git, Source, Unfit, Unreachable
from swoosh.client import State
from swoosh.client.tasks import HOLDS
from swoosh.guards import was_released
from swoosh.state import Policy

FOLLOW_SECONDS = 30.0
_ISSUE = "/issues/"
"""Is in the address of an issue at GitHub, GitLab, Gitea and Forgejo."""
BUILT_IN_SCANNER = Scanner(BUILT_IN)


class Ingest:
    """Decides what is due in the ingestion of one project.

    Args:
        repository: what to ingest, in the form of ``repository_of``; None for the project's own repository.
        ref: the branch, tag, full ref name or commit.
        follow: whether to build a new version each time the ref moves.
        scanner: finds what policy forbids in a document.
    """

    regions: tuple[str, ...] = ("Meta", "Ingestion", "Execution", *HOLDS)

    def __init__(
        self,
        git: Git,
        corpus: Corpus,
        *,
        repository: str | None = None,
        ref: str = "HEAD",
        follow: bool = False,
        scanner: Scanner = BUILT_IN_SCANNER,
    ) -> None:
        self._git, self._corpus = git, corpus
        self._repository, self._ref = repository, ref
        self._follow, self._scanner = follow, scanner
        self._failed: tuple[Source, str] | None = None
        self._newest: Source | None = None
        self._followed: Source | None = None
        """The newest commit of the ref, and the newest that the project was given."""

    async def decide(self, seen: State | None) -> Step | Wait | Done:
        project = unless_held(seen)
        if isinstance(project, Wait):
            return project
        try:
            return await self._due(project.projection)
        except Unreachable as error:
            if not self._follow:
                raise GaveUp(str(error)) from None
            return Wait(f"the repository: {error}", FOLLOW_SECONDS)

    async def _due(self, regions: dict[str, Any]) -> Step | Wait | Done:
        ingestion, repository = regions["Ingestion"], self._repository_of(regions)
        if self._newest is not None and ingestion["SourceSet"] == [str(self._newest)]:
            self._followed = self._newest
        match ingestion["Phase"]:
            case "DISCOVER":
                return await self._discover(ingestion, repository)
            case "READY":
                return await self._ready(regions, repository)
            case phase:
                policy = msgspec.convert(regions["Policy"], Policy)
                return await self._build(phase, ingestion, await self._source(ingestion, repository), policy)

    async def _discover(self, ingestion: dict[str, Any], repository: str) -> Step | Wait:
        if self._failed is not None and not self._follow:
            raise GaveUp(self._failed[1])
        if self._follow and ingestion["ContentHash"] and ingestion["LastError"]:
            return Step("INGESTION_INDEX_ROLLED_BACK", {"reason": ingestion["LastError"]})
        source = await self._git.resolve(repository, self._ref)
        if self._failed is not None and self._failed[0] == source:
            return Wait(f"{self._ref} to move on from {source.commit}: {self._failed[1]}", FOLLOW_SECONDS)
        return Step("INGESTION_SOURCES_RESOLVED", {"sources": [str(source)]})

    async def _build(self, phase: str, ingestion: dict[str, Any], source: Source, policy: Policy) -> Step:
        """The next step of a build in progress. Content missing from the corpus is fetched again."""
        try:
            if phase == "FETCH":
                return Step("INGESTION_FETCHED", {"content_hash": await self._git.read(source, self._corpus)})
            candidate = ingestion["Candidate"]
            entries = await self._entries(candidate, source)
            if phase == "VALIDATE":
                return self._validate(entries, policy)
            self._corpus.keep_index(candidate)
            return Step("INGESTION_INDEXED", {"content_hash": candidate})
        except Unfit as error:
            return self._give_up(source, error)
        except Unreachable as error:
            if self._follow and await self._git.resolve(source.repository, self._ref) == source:
                raise  # the ref has not moved, so a later fetch may succeed
            return self._give_up(source, error)

    def _give_up(self, source: Source, error: Exception) -> Step:
        self._failed = (source, f"{source}: {error}")
        return Step("INGESTION_FAILED", {"reason": self._failed[1]})

    def _validate(self, entries: list[Entry], policy: Policy) -> Step:
        """Judge the content. What a policy signer has released before does not count again."""
        found = validation.faults(entries, lambda link: self._corpus.document(link.hash))
        fault = validation.reason(found)
        if fault is not None:
            raise Unfit(fault)
        findings = tuple(
            each
            for each in quarantining(tuple(self._findings(entries)))
            if not was_released(policy, each.rule, each.location, each.value_hash)
        )
        if findings:
            return Step("INGESTION_REJECTED", breach(findings, self._scanner.policy, "the content"))
        return Step("INGESTION_VALIDATED", {"outcomes": dict.fromkeys((*found, "scan"), "ok")})

    async def _ready(self, regions: dict[str, Any], repository: str) -> Step | Wait | Done:
        ingestion = regions["Ingestion"]
        await self._hold_index(ingestion)
        pinned = f"{ingestion['ContentHash']} is version {ingestion['ContentVersion']}"
        if not self._follow:
            return Done(f"{pinned}{await self._left_out(ingestion, repository)}")
        newest = self._newest = await self._git.resolve(repository, self._ref)
        was_rolled_back = repository in ingestion["SourceSet"] and ingestion["LastError"]
        if self._followed is None and await self._is_pinned(newest, ingestion):
            self._followed = newest
        if newest == self._followed or ingestion["SourceSet"] == [str(newest)] or was_rolled_back:
            self._followed = newest
            return Wait(f"{self._ref} to move on; {pinned}", FOLLOW_SECONDS)
        if regions["Execution"]["Phase"] not in ("IDLE", "PLAN"):
            return Wait(f"the running plan to end, before {newest.commit} is indexed", FOLLOW_SECONDS)
        reason = f"{self._ref} moved on to {newest.commit}"
        return Step("INGESTION_REINDEX_REQUESTED", {"reason": reason, "sources": [str(newest)]})

    async def _left_out(self, ingestion: dict[str, Any], repository: str) -> str:
        """What a run that does not follow the ref leaves as it is."""
        try:
            newest = await self._git.resolve(repository, self._ref)
        except (Unreachable, Unfit) as error:
            return f"; whether {self._ref} is another one is not known: {error}"
        if ingestion["SourceSet"] == [str(newest)]:
            return ""
        return f"; {self._ref} is now {newest.commit}, which is not indexed: --follow does that"

    # --- leaves -------------------------------------------------------------------------------------------------------

    async def _entries(self, content: str, source: Source) -> list[Entry]:
        """The tree with this content hash, from the corpus or from its source.

        Raises:
            Unfit: the source has other content.
        """
        try:
            return self._corpus.tree(content)
        except Missing:
            found = await self._git.read(source, self._corpus)
        if found != content:
            raise Unfit(f"its content is {found}, not {content}")
        return self._corpus.tree(content)

    async def _is_pinned(self, newest: Source, ingestion: dict[str, Any]) -> bool:
        """Whether another worker has indexed this commit, although the sources name none."""
        if any(map(Source.parse, ingestion["SourceSet"])):
            return False
        try:
            return bool(await self._git.read(newest, self._corpus) == ingestion["ContentHash"])
        except Unfit:
            return False

    async def _hold_index(self, ingestion: dict[str, Any]) -> None:
        """Make sure that the pinned version is stored here, also if another machine built it."""
        sources = [Source.parse(text) for text in ingestion["SourceSet"] if _ISSUE not in text]
        content = ingestion["ContentHash"]
        if not self._corpus.has_index(content) and len(sources) == 1 and sources[0] is not None:
            try:
                await self._entries(content, sources[0])
                self._corpus.keep_index(content)
            except Unfit:
                return  # after a rollback, the version has another source

    def _findings(self, entries: list[Entry]) -> Iterator[Finding]:
        """What policy forbids in the documents, each with its place: ``path:line``."""
        for entry in entries:
            if entry.kind != SUBMODULE:
                path = unicodedata.normalize("NFC", entry.path.decode("utf-8"))
                yield from self._scanner.scan_lines(text_of(self._corpus.document(entry.hash)), path)

    def _repository_of(self, regions: dict[str, Any]) -> str:
        try:
            return self._repository or repository_of(regions["Meta"]["Repository"])
        except ValueError as error:
            raise GaveUp(f"name a repository: the project's own cannot be used: {error}") from None

    async def _source(self, ingestion: dict[str, Any], repository: str) -> Source:
        """The source being ingested. If no commit was named, the ref says which one: WHOOSH's callers name the
        repository, or only issues, which are tasks and no content.

        Raises:
            GaveUp: it is from another repository.
        """
        named = [each for each in ingestion["SourceSet"] if _ISSUE not in each]
        source = Source.parse(named[0]) if len(named) == 1 else None
        if source is not None and source.repository == repository:
            return source
        if repository in named or not named:
            self._followed = await self._git.resolve(repository, self._ref)
            return self._followed
        raise GaveUp(f"the project is ingesting {', '.join(named)}, not {repository}")
