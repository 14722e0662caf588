"""Implements ``CouncilRepository`` with the repository in which a project's work is merged.

Files are read from git's objects, and nothing is checked out or copied. Each file is hashed and scanned once for each
policy, so a new version costs as much as the files that have changed. Workspaces are made by git, so links and LFS
pointers are content like any other here.
"""

import unicodedata
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from cluster.agents.councils.interfaces import CommitMissing
from cluster.agents.git.branches import SharedBranches
from cluster.agents.local.project import read_repository_address
from cluster.agents.local.trial import TrialRuns
from cluster.agents.merger import LOCAL_BRANCH_POLL_SECONDS
from cluster.agents.merging.interfaces import REMOTE_POLL_SECONDS
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.common.text import get_secret_scanner
from cluster.git.errors import RepositoryError
from cluster.helper.content import SUBMODULE, ContentTreeEntry, compute_content_hash, encode_tree
from cluster.helper.repository import KINDS_BY_GIT_MODE
from cluster.shhh.scanner import SecretFinding
from cluster.shhh.tree import decode_for_scanning
from swoosh.commit_source import CommitSource
from swoosh.hashing import HASH_PREFIX, compute_file_digest
from swoosh.state import TaskRules
from swoosh.text import replace_unprintable

_READ_BATCH_BYTES = 8 << 20
"""Sets the approximate total size of the files that are read from git in one batch."""


class _GitTreeEntry(NamedTuple):
    path: str
    kind: str
    object: str
    size: int


class _ScannedFile(NamedTuple):
    entry: ContentTreeEntry
    findings: tuple[SecretFinding, ...]
    policy_hash: str


class GitContent:
    """Implements ``CouncilRepository`` by reading the project's git repository.

    ``check_seconds`` limits the duration of a check, and ``say`` gets progress messages about a trial run.
    """

    def __init__(self, workspaces: WorkspaceFactory, check_seconds: float, say: Callable[[str], None]) -> None:
        self._workspaces = workspaces
        self._home = workspaces.home
        self._say = say
        self._branches = SharedBranches(self._home.git_folder, self._home.remote)
        self._trials = TrialRuns(workspaces, check_seconds, say)
        self._files: dict[_GitTreeEntry, _ScannedFile] = {}
        """The files of the commit that was read last."""

    @property
    def poll_seconds(self) -> float:
        return REMOTE_POLL_SECONDS if self._home.remote else LOCAL_BRANCH_POLL_SECONDS

    async def find_default_branch(self) -> str:
        if branch := await self._branches.find_default_branch():
            return branch
        raise RepositoryError(f"{await read_repository_address(self._home)} has no default branch; push a first commit")

    async def find_start_commit_address(self, rules: TaskRules) -> str:
        return str(
            CommitSource(
                await read_repository_address(self._home),
                await GitRepository(self._workspaces).find_start_commit(rules),
            )
        )

    async def fetch_and_hash_commit_files(self, source: str) -> str:
        return compute_content_hash(encode_tree(each.entry for each in await self._hash_and_scan_commit_files(source)))

    async def scan_for_secrets(self, source: str) -> Sequence[SecretFinding]:
        return [finding for each in await self._hash_and_scan_commit_files(source) for finding in each.findings]

    async def run_setup_trial(self, rules: TaskRules) -> None:
        commit = await GitRepository(self._workspaces).find_start_commit(rules)
        if not await self._trials.has_same_trial_passed(commit, rules):
            for warning in (await self._trials.run_trial_unless_passed_before(commit, rules)).warnings:
                self._say(f"Warning: {warning}")

    async def _hash_and_scan_commit_files(self, source: str) -> list[_ScannedFile]:
        parsed = CommitSource.parse(source)
        if parsed is None or not await self._branches.fetch_commit_if_missing(parsed.commit):
            raise CommitMissing(f"{source} is not a commit of the project's repository")
        listed = await self._branches.git.read_nul_terminated_entries(
            "ls-tree", "-r", "-z", "-l", "--full-tree", parsed.commit
        )
        entries = list(map(_parse_ls_tree_line, listed))
        policy_hash = get_secret_scanner().policy.hash
        files = {each: file for each in entries if (file := self._files.get(each)) and file.policy_hash == policy_hash}
        files |= {each: _hash_and_scan_file(each, each.object.encode()) for each in entries if each.kind == SUBMODULE}
        for batch in _split_into_batches([each for each in entries if each not in files]):
            contents = await self._branches.git.read_blobs(each.object for each in batch)
            for each, data in zip(batch, contents, strict=True):
                files[each] = _hash_and_scan_file(each, data)
                await self._workspaces.clock.sleep(0)  # the agents of this process must send their heartbeats
        self._files = files
        return [files[each] for each in entries]


def _parse_ls_tree_line(line: str) -> _GitTreeEntry:
    """Parse a line of ``ls-tree -l``, which is ``<mode> <type> <object> <size>\\t<path>``."""
    head, _, path = line.partition("\t")
    mode, _, name, size = head.split()
    return _GitTreeEntry(path, KINDS_BY_GIT_MODE[mode.encode()], name, int(size) if size.isdigit() else 0)


def _split_into_batches(entries: Sequence[_GitTreeEntry]) -> Iterator[list[_GitTreeEntry]]:
    batch = list[_GitTreeEntry]()
    size = 0
    for each in entries:
        batch.append(each)
        size += each.size
        if size >= _READ_BATCH_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def _hash_and_scan_file(listed: _GitTreeEntry, data: bytes) -> _ScannedFile:
    entry = ContentTreeEntry(
        listed.path.encode(errors="surrogateescape"), listed.kind, compute_file_digest([data]).removeprefix(HASH_PREFIX)
    )
    scanner = get_secret_scanner()
    if listed.kind == SUBMODULE:
        return _ScannedFile(entry, (), scanner.policy.hash)
    location = unicodedata.normalize("NFC", replace_unprintable(listed.path))
    return _ScannedFile(entry, scanner.scan_lines(decode_for_scanning(data), location), scanner.policy.hash)
