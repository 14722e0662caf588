"""Stores the receipts of changes on a git ref, and exchanges them with remotes.

Each receipt is a file that is named after its hash. So two copies of the ref never conflict, and their merge has the
files of both. A receipt is not trusted merely because the ref stores it.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.change_id import compute_change_fingerprints
from cluster.agents.git.remote import RefUpdate
from cluster.agents.receipts.change_format import Sign, StoredReceipt, parse_change_receipt, sign_change_receipt
from cluster.agents.receipts.format import parse_receipt
from cluster.agents.receipts.history import read_raw_commits
from cluster.git.command import AGENT_EMAIL_SUFFIX, MERGER_NAME, Git, GitError, build_author_variables
from swoosh.errors import Malformed
from swoosh.hashing import compute_raw_sha256

RECEIPTS_REF = "refs/swoosh/receipts"
_REF_UPDATE_TRIES = 5
_RECEIPT_FILE_BYTES_MAX = 1 << 20


class ReceiptStore:
    """Stores the receipts of changes in one repository. Every method may raise ``GitError``."""

    def __init__(self, repository: Path) -> None:
        self._repository = repository
        self._git: Git = SharedBranches(repository).git.with_variables(**build_author_variables(MERGER_NAME))

    async def read(self) -> list[StoredReceipt]:
        """Return all stored receipts.

        Skip a receipt file that cannot be parsed, so that an audit reports its change as not verified.
        """
        tip = await self._git.resolve_revision(RECEIPTS_REF)
        receipts = []
        for data in await self._git.read_blobs(await self._list_receipt_blobs(tip)) if tip else ():
            with suppress(Malformed):
                receipts.append(parse_change_receipt(data))
        return receipts

    async def add_receipts(self, receipts: Sequence[bytes], merged: str | None = None) -> None:
        """Store the receipt files in ``receipts``.

        If they come from another clone, ``merged`` is the commit of that clone's receipts ref, which becomes a second
        parent.
        """
        files = "".join(map(_format_fast_import_command, receipts))
        for tries_left in reversed(range(_REF_UPDATE_TRIES)):
            tip = await self._git.resolve_revision(RECEIPTS_REF)
            parents = (f"from {tip}\n" if tip else "") + (f"merge {merged}\n" if merged else "")
            committer = f"{MERGER_NAME} <{MERGER_NAME}{AGENT_EMAIL_SUFFIX}>"
            head = f"commit {RECEIPTS_REF}\ncommitter {committer} now\ndata <<END\nAdd receipts\nEND\n"
            try:  # git refuses to move the ref if another process has added to it meanwhile
                await self._git("fast-import", "--quiet", "--date-format=now", send=head + parents + files)
            except GitError:
                if not tries_left:
                    raise
            else:
                return

    async def add_receipts_for_merges(self, commits: Sequence[str], sign: Sign) -> None:
        """Store a receipt for each of a merger's merge ``commits``.

        Each receipt covers two forms of the task's change: as it was submitted, and as it was merged.
        """
        read = await read_raw_commits(self._git, commits)
        merges = [each for each in read.values() if each.has_receipt and len(each.parents) > 1]
        branches = SharedBranches(self._repository)
        pairs = []
        for merge in merges:
            onto, work = merge.parents
            pairs += [(onto, merge.id), (await branches.find_merge_base(onto, work), work)]
        fingerprints = await compute_change_fingerprints(self._git, pairs)
        receipts = [
            sign_change_receipt(merge, changes, parse_receipt(merge).receipt.identities, sign)
            for merge, *changes in zip(merges, fingerprints[::2], fingerprints[1::2], strict=True)
        ]
        if receipts:
            await self.add_receipts(receipts)

    async def count_receipts(self) -> int:
        """Return the number of stored receipts."""
        return len(await self._list_receipt_blobs(await self._git.resolve_revision(RECEIPTS_REF)))

    async def fetch_from_remote(self, remote: str) -> None:
        """Fetch a remote's receipts, and add them to the local ones."""
        branches = SharedBranches(self._repository, remote)
        theirs = (await branches.shared.fetch_ref_tips(RECEIPTS_REF)).get(RECEIPTS_REF)
        ours = await self._git.resolve_revision(RECEIPTS_REF)
        if theirs is None or (ours and await branches.has_ancestor(ours, theirs)):
            return
        own_files = await self._list_receipt_blobs(ours)
        their_files = await self._list_receipt_blobs(theirs)
        if own_files <= their_files:
            await self._git("update-ref", RECEIPTS_REF, theirs, ours or "")
        else:
            await self.add_receipts(await self._git.read_blobs(their_files - own_files), theirs)

    async def push_to_remote(self, remote: str) -> None:
        """Push the local receipts to a remote. If the remote has other receipts, fetch those first."""
        shared = SharedBranches(self._repository, remote).shared
        await shared.fetch_ref_tips(RECEIPTS_REF)  # so that only the new ones are scanned
        for tries_left in reversed(range(_REF_UPDATE_TRIES)):
            if not (tip := await self._git.resolve_revision(RECEIPTS_REF)):
                return
            try:
                await shared.push([RefUpdate(RECEIPTS_REF, tip)])
            except GitError:
                await self.fetch_from_remote(remote)
                if not tries_left or await self._git.resolve_revision(RECEIPTS_REF) == tip:
                    raise
            else:
                return

    async def _list_receipt_blobs(self, commit: str | None) -> set[str]:
        listed = await self._git.read_nul_terminated_entries("ls-tree", "-r", "-z", "--long", commit) if commit else []
        rows = (each.partition("\t")[0].split() for each in listed)
        return {blob for _, _, blob, size in rows if size.isdigit() and int(size) <= _RECEIPT_FILE_BYTES_MAX}


def _format_fast_import_command(data: bytes) -> str:
    name = compute_raw_sha256(data).hex()
    return f"M 100644 inline {name[:2]}/{name[2:]}\ndata {len(data)}\n{data.decode(errors='surrogateescape')}\n"
