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

import unicodedata
from collections.abc import Iterator
from typing import Any

import msgspec

from cluster.helper import validation
from cluster.helper.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait, get_state_or_wait_reason
from cluster.helper.content import SUBMODULE, ContentTreeEntry
from cluster.helper.corpus import ContentMissing, Corpus
from cluster.helper.repository import GitRepositoryReader, RepositoryUnreachable, UnacceptableContent
from cluster.network.repositories import parse_repository_address
from cluster.shhh.process_scanner import PROCESS_SCANNER
from cluster.shhh.report import breach, select_quarantining_findings
from cluster.shhh.scanner import Scanner, SecretFinding
from cluster.shhh.tree import decode_for_scanning
from swoosh.client import Client, State
from swoosh.client.tasks import HOLD_REGIONS
from swoosh.commit_source import CommitSource
from swoosh.guards import is_finding_released_or_allowed
from swoosh.state import Policy

REF_POLL_SECONDS = 30.0
_ISSUE_URL_MARKER = "/issues/"
"""Recognises the URL of an issue, which contains this text at GitHub, GitLab, Gitea and Forgejo."""


class IngestionWorker:
    """Decides which step is due in the ingestion of one project.

    Args:
        repository: Names the repository to ingest, in the form that ``parse_repository_address`` returns. None means
            the project's own repository.
        ref: Names the branch, tag, full ref name or commit.
        follow: Says whether to ingest a new version each time the ref moves.
        scanner: Finds secrets in the documents. Without it, the cluster's policy applies.
    """

    regions: tuple[str, ...] = ("Meta", "Ingestion", "Execution", *HOLD_REGIONS)

    def __init__(
        self,
        client: Client,
        git: GitRepositoryReader,
        corpus: Corpus,
        *,
        repository: str | None = None,
        ref: str = "HEAD",
        follow: bool = False,
        scanner: Scanner | None = None,
    ) -> None:
        self._client = client
        self._git = git
        self._corpus = corpus
        self._repository = repository
        self._ref = ref
        self._follow = follow
        self._scanner = scanner or PROCESS_SCANNER.scanner
        self._failed: tuple[CommitSource, str] | None = None
        self._newest: CommitSource | None = None
        self._followed: CommitSource | None = None
        """The newest commit of the ref, and the newest that the project was given."""

    async def decide(self, seen: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        project = get_state_or_wait_reason(seen)
        if isinstance(project, WorkerWait):
            return project
        try:
            return await self._decide_step_for_phase(project.projection)
        except RepositoryUnreachable as error:
            if not self._follow:
                raise WorkerGaveUp(str(error)) from None
            return WorkerWait(f"the repository: {error}", REF_POLL_SECONDS)

    async def _decide_step_for_phase(self, regions: dict[str, Any]) -> WorkerStep | WorkerWait | WorkerDone:
        ingestion = regions["Ingestion"]
        repository = self._choose_repository(regions)
        if self._newest is not None and ingestion["SourceSet"] == [str(self._newest)]:
            self._followed = self._newest
        match ingestion["Phase"]:
            case "DISCOVER":
                return await self._decide_step_in_discover_phase(ingestion, repository)
            case "READY":
                return await self._decide_step_in_ready_phase(regions, repository)
            case phase:
                policy = msgspec.convert(regions["Policy"], Policy)
                return await self._decide_fetch_validate_or_index_step(
                    phase, ingestion, await self._resolve_current_source(ingestion, repository), policy
                )

    async def _decide_step_in_discover_phase(
        self, ingestion: dict[str, Any], repository: str
    ) -> WorkerStep | WorkerWait:
        if self._failed is not None and not self._follow:
            raise WorkerGaveUp(self._failed[1])
        if self._follow and ingestion["ContentHash"] and ingestion["LastError"]:
            return WorkerStep("INGESTION_INDEX_ROLLED_BACK", {"reason": ingestion["LastError"]})
        source = await self._git.resolve_ref(repository, self._ref)
        if self._failed is not None and self._failed[0] == source:
            return WorkerWait(f"{self._ref} to move on from {source.commit}: {self._failed[1]}", REF_POLL_SECONDS)
        return WorkerStep("INGESTION_SOURCES_RESOLVED", {"sources": [str(source)]})

    async def _decide_fetch_validate_or_index_step(
        self, phase: str, ingestion: dict[str, Any], source: CommitSource, policy: Policy
    ) -> WorkerStep:
        """Return the next step for an ingestion in the phase FETCH, VALIDATE or INDEX.

        Fetch the content again if it is missing from the corpus.
        """
        try:
            if phase == "FETCH":
                return WorkerStep(
                    "INGESTION_FETCHED", {"content_hash": await self._git.fetch_into_corpus(source, self._corpus)}
                )
            candidate = ingestion["Candidate"]
            entries = await self._load_or_fetch_tree(candidate, source)
            if phase == "VALIDATE":
                await PROCESS_SCANNER.adopt_cluster_policy(self._client)
                return self._decide_validation_step(entries, policy)
            self._corpus.store_index(candidate)
            return WorkerStep("INGESTION_INDEXED", {"content_hash": candidate})
        except UnacceptableContent as error:
            return self._build_failure_step(source, error)
        except RepositoryUnreachable as error:
            if self._follow and await self._git.resolve_ref(source.repository, self._ref) == source:
                raise  # the ref has not moved, so a later fetch may succeed
            return self._build_failure_step(source, error)

    def _build_failure_step(self, source: CommitSource, error: Exception) -> WorkerStep:
        self._failed = (source, f"{source}: {error}")
        return WorkerStep("INGESTION_FAILED", {"reason": self._failed[1]})

    def _decide_validation_step(self, entries: list[ContentTreeEntry], policy: Policy) -> WorkerStep:
        """Validate the ingested files and scan them for secrets. Return the step that accepts or rejects the content.

        Findings that a policy signer has already released from quarantine are ignored.
        """
        found = validation.find_tree_problems(entries, lambda link: self._corpus.read_document(link.hash))
        fault = validation.summarize_problems(found)
        if fault is not None:
            raise UnacceptableContent(fault)
        findings = tuple(
            each
            for each in select_quarantining_findings(tuple(self._scan_documents_for_secrets(entries)))
            if not is_finding_released_or_allowed(policy, each.rule, each.location, each.value_hash)
        )
        if findings:
            return WorkerStep("INGESTION_REJECTED", breach(findings, self._scanner.policy, "the content"))
        return WorkerStep("INGESTION_VALIDATED", {"outcomes": dict.fromkeys((*found, "scan"), "ok")})

    async def _decide_step_in_ready_phase(
        self, regions: dict[str, Any], repository: str
    ) -> WorkerStep | WorkerWait | WorkerDone:
        ingestion = regions["Ingestion"]
        await self._ensure_index_stored(ingestion)
        pinned = f"{ingestion['ContentHash']} is version {ingestion['ContentVersion']}"
        if not self._follow:
            return WorkerDone(f"{pinned}{await self._describe_unindexed_commit(ingestion, repository)}")
        newest = self._newest = await self._git.resolve_ref(repository, self._ref)
        rolled_back = ingestion.get("RolledBackSources", ingestion["SourceSet"] if ingestion["LastError"] else ())
        was_rolled_back = str(newest) in rolled_back or repository in rolled_back
        if self._followed is None and await self._is_already_indexed(newest, ingestion):
            self._followed = newest
        if newest == self._followed or ingestion["SourceSet"] == [str(newest)] or was_rolled_back:
            self._followed = newest
            return WorkerWait(f"{self._ref} to move on; {pinned}", REF_POLL_SECONDS)
        if regions["Execution"]["Phase"] not in ("IDLE", "PLAN"):
            return WorkerWait(f"the running plan to end, before {newest.commit} is indexed", REF_POLL_SECONDS)
        reason = f"{self._ref} moved on to {newest.commit}"
        return WorkerStep("INGESTION_REINDEX_REQUESTED", {"reason": reason, "sources": [str(newest)]})

    async def _describe_unindexed_commit(self, ingestion: dict[str, Any], repository: str) -> str:
        """Return a note for the user if the git ref may now point to a commit that is not indexed, and otherwise an
        empty string. The note is for a run without ``--follow``.
        """
        try:
            newest = await self._git.resolve_ref(repository, self._ref)
        except (RepositoryUnreachable, UnacceptableContent) as error:
            return f"; whether {self._ref} is another one is not known: {error}"
        if ingestion["SourceSet"] == [str(newest)]:
            return ""
        return f"; {self._ref} is now {newest.commit}, which is not indexed: --follow does that"

    # --- leaves -------------------------------------------------------------------------------------------------------

    async def _load_or_fetch_tree(self, content: str, source: CommitSource) -> list[ContentTreeEntry]:
        """Return the entries of the tree with the content hash ``content``.

        Read them from the corpus, or fetch the commit ``source`` if the corpus lacks them.

        Raises:
            UnacceptableContent: The commit has different content.
        """
        try:
            return self._corpus.read_tree(content)
        except ContentMissing:
            found = await self._git.fetch_into_corpus(source, self._corpus)
        if found != content:
            raise UnacceptableContent(f"its content is {found}, not {content}")
        return self._corpus.read_tree(content)

    async def _is_already_indexed(self, newest: CommitSource, ingestion: dict[str, Any]) -> bool:
        """Return whether the project has already ingested the same content as the commit ``newest`` has.

        This detects an ingestion by another worker that did not record a commit. Return False if the project's sources
        do name a commit.
        """
        if any(map(CommitSource.parse, ingestion["SourceSet"])):
            return False
        try:
            return bool(await self._git.fetch_into_corpus(newest, self._corpus) == ingestion["ContentHash"])
        except UnacceptableContent:
            return False

    async def _ensure_index_stored(self, ingestion: dict[str, Any]) -> None:
        """Make sure that the local corpus has the files and index of the project's pinned content version, even if
        another machine has ingested that version.
        """
        sources = [CommitSource.parse(text) for text in ingestion["SourceSet"] if _ISSUE_URL_MARKER not in text]
        content = ingestion["ContentHash"]
        if not self._corpus.has_index(content) and len(sources) == 1 and sources[0] is not None:
            try:
                await self._load_or_fetch_tree(content, sources[0])
                self._corpus.store_index(content)
            except UnacceptableContent:
                return  # a rollback under statechart 8 or earlier has left the wrong source

    def _scan_documents_for_secrets(self, entries: list[ContentTreeEntry]) -> Iterator[SecretFinding]:
        """Yield the policy's findings in the documents, each with its location as ``path:line``."""
        for entry in entries:
            if entry.kind != SUBMODULE:
                path = unicodedata.normalize("NFC", entry.path.decode("utf-8"))
                yield from self._scanner.scan_lines(decode_for_scanning(self._corpus.read_document(entry.hash)), path)

    def _choose_repository(self, regions: dict[str, Any]) -> str:
        try:
            return self._repository or parse_repository_address(regions["Meta"]["Repository"])
        except ValueError as error:
            raise WorkerGaveUp(f"name a repository: the project's own cannot be used: {error}") from None

    async def _resolve_current_source(self, ingestion: dict[str, Any], repository: str) -> CommitSource:
        """Return the repository and commit that the project is ingesting.

        If the project's sources name no commit, resolve the worker's git ref instead. WHOOSH's callers give such
        sources: they name only the repository, or only issues. Issues are tasks, and not content.

        Raises:
            WorkerGaveUp: The project is ingesting another repository.
        """
        named = [each for each in ingestion["SourceSet"] if _ISSUE_URL_MARKER not in each]
        source = CommitSource.parse(named[0]) if len(named) == 1 else None
        if source is not None and source.repository == repository:
            return source
        if repository in named or not named:
            self._followed = await self._git.resolve_ref(repository, self._ref)
            return self._followed
        raise WorkerGaveUp(f"the project is ingesting {', '.join(named)}, not {repository}")
