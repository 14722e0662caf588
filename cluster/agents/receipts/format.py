"""A receipt, and how it is written into a commit message and read back. Pure.

The last line of the message is ``Swoosh-Receipt: v1 BODY SIGNATURE``. The signature covers the commit's tree, its
parents and the whole message before the signature, so the body repeats none of these. The body is MessagePack with
arrays in a fixed order, which takes half the room of JSON in `git log`.

In version 1, the submitted commit is the last parent. Version 2 is written only for a change that was carried to
another base, and its body also names the submitted commit.

Both are in users' histories for good: never change the members below or their order. Add a version instead.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Sequence
from typing import Annotated, NamedTuple

import msgspec

from swoosh import principal
from swoosh.errors import UNREADABLE, Malformed
from swoosh.hashing import preimage
from swoosh.signing import SIGNATURE_BYTES

TRAILER, VERSION, CARRIED_VERSION = "Swoosh-Receipt", "v1", "v2"
KEY_BYTES = 32
_ANY_RECEIPT = re.compile(rb"^%b[ \t]*:" % TRAILER.encode(), re.IGNORECASE | re.MULTILINE)
_LINE = re.compile(rb"%b: (\w{1,8}) ([A-Za-z0-9+/=]+) ([A-Za-z0-9+/=]+)\n" % TRAILER.encode())

Count = Annotated[int, msgspec.Meta(ge=0)]
Index = Count
"""A position in ``Receipt.identities``."""


class _Part(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Base of the parts of a receipt."""


class Certificate(_Part, frozen=True):
    """The issuer's signature on a key's name, roles and projects: ``swoosh.statements.identity``."""

    issuer: Index
    signature: bytes


class Identity(_Part, frozen=True):
    """Somebody whom a receipt names. ``key`` is empty for an agent without one, which a node has reported."""

    key: bytes
    name: str
    roles: tuple[str, ...]
    projects: tuple[str, ...]
    certificates: tuple[Certificate, ...] = ()

    @property
    def principal(self) -> str:
        """What the cluster calls it."""
        return principal.name_of(self.key) if self.key else self.name


class Submission(_Part, frozen=True):
    """Who submitted the commit. Without a ``signature``, only the merger vouches for that."""

    identity: Index
    signature: bytes


class Approval(_Part, frozen=True):
    """Who approved the submission, and the hash of their reason. ``signature`` is as in ``Submission``."""

    identity: Index
    reason_hash: bytes
    signature: bytes


class BatchCheck(_Part, frozen=True):
    """The check of a batch of ``size`` merges. It ran on ``tree``, which the last of them has.

    ``number`` is its number in the project's log. The commands have no secrets; ``command`` is empty if the project has
    no check.
    """

    number: Count
    setup: str
    command: str
    outcome: str
    tree: bytes
    output_hash: bytes
    size: Count


class Receipt(_Part, frozen=True):
    """What a merger states about one merge. The first of ``identities`` is the merger.

    ``position`` is the merge's place in its batch, from 1. ``required`` approvals were needed to accept the task.
    ``required_at_merge`` is the rule when it was merged, which is higher if it was raised in between.
    """

    project: str
    task: str
    identities: tuple[Identity, ...]
    authors: tuple[Index, ...]
    submission: Submission
    approvals: tuple[Approval, ...]
    required: Count
    required_at_merge: Count
    check: BatchCheck
    position: Count


class Commit(NamedTuple):
    """A git commit as it is stored, whatever grafts and replace refs say."""

    id: str
    tree: str
    parents: tuple[str, ...]
    committer_email: str
    message: bytes
    author_email: str = ""

    @property
    def has_receipt(self) -> bool:
        """Whether any line of its message looks like a receipt."""
        return _ANY_RECEIPT.search(self.message) is not None


class Signed(NamedTuple):
    """A receipt as it was read, with the bytes that its signature must cover, and the commit that was submitted."""

    receipt: Receipt
    covered: bytes
    signature: bytes
    submission: str


_decoder = msgspec.msgpack.Decoder(Receipt)
_carried_decoder = msgspec.msgpack.Decoder(tuple[Receipt, bytes])


def with_receipt(
    text: str,
    receipt: Receipt,
    tree: str,
    parents: Sequence[str],
    sign: Callable[[bytes], str],
    *,
    submission: str | None = None,
) -> str:
    """The message of a merge commit: ``text``, which ends with trailers, and the receipt. ``sign`` returns hex.

    ``submission`` is the submitted commit; by default, the last parent.
    """
    version, body = VERSION, msgspec.msgpack.encode(receipt)
    if submission and submission != parents[-1]:
        version, body = CARRIED_VERSION, msgspec.msgpack.encode((receipt, bytes.fromhex(submission)))
    start = f"{text}\n{TRAILER}: {version} {base64.b64encode(body).decode()} "
    signature = bytes.fromhex(sign(_covered(tree, parents, start.encode())))
    return f"{start}{base64.b64encode(signature).decode()}\n"


def parse_commit(commit_id: str, data: bytes) -> Commit:
    """The commit whose object is ``data``, as `git cat-file commit` prints it.

    Git takes the tree from the first line, and the parents from the lines directly after it. So does this function,
    since a line further down could otherwise show it another commit than git sees.

    Raises:
        Malformed: it is no commit.
    """
    head, _, message = data.partition(b"\n\n")
    first, *lines = head.decode(errors="replace").split("\n")
    if not first.startswith("tree "):
        raise Malformed(f"{commit_id} is no commit")
    parents = []
    for line in lines:
        if not line.startswith("parent "):
            break
        parents.append(line.removeprefix("parent ").lower())
    committer, author = (
        next((line for line in lines if line.startswith(role)), "").partition("<")[2].partition(">")[0]
        for role in ("committer ", "author ")
    )
    return Commit(commit_id, first.removeprefix("tree "), tuple(parents), committer, message, author)


def receipt_line(message: bytes) -> bytes | None:
    """The first receipt in a message, wherever it stands."""
    found = _LINE.search(message)
    return found[0] if found else None


def parse_receipt(commit: Commit) -> Signed:
    """The receipt of a commit. No signature is verified here.

    Raises:
        Malformed: it has none in the right form; the text says what is wrong.
    """
    found = _ANY_RECEIPT.search(commit.message)
    line = found and _LINE.fullmatch(commit.message, found.start())
    if not line:
        raise Malformed("the receipt is damaged, or is not the last line of the message")
    if (version := line[1].decode()) not in (VERSION, CARRIED_VERSION):
        raise Malformed(f"the receipt has the format {version}, which needs a newer version of SWOOSH")
    try:
        body, signature = (base64.b64decode(each, validate=True) for each in (line[2], line[3]))
        receipt, named = (_decoder.decode(body), b"") if version == VERSION else _carried_decoder.decode(body)
    except (*UNREADABLE, ValueError):
        raise Malformed("the receipt is damaged") from None
    if len(signature) != SIGNATURE_BYTES or base64.b64encode(signature) != line[3] or not _is_consistent(receipt):
        raise Malformed("the receipt is damaged")
    if len(commit.parents) not in (1, 2):
        raise Malformed(f"a merge with a receipt has one or two parents, and this commit has {len(commit.parents)}")
    covered = _covered(commit.tree, commit.parents, commit.message[: line.start(3)])
    return Signed(receipt, covered, signature, named.hex() or commit.parents[-1])


def _covered(tree: str, parents: Sequence[str], message: bytes) -> bytes:
    head = "".join([f"tree {tree}\n", *(f"parent {each}\n" for each in parents), "\n"])
    return preimage("receipt", head.encode() + message)


def are_consistent(identities: Sequence[Identity]) -> bool:
    """Whether there is a signer, every issuer and key is valid, and no key is listed twice."""
    issuers = [certificate.issuer for each in identities for certificate in each.certificates]
    return (
        max(issuers, default=0) < len(identities)
        and all(len(each.key) == KEY_BYTES or not (each.key or principal.key_of(each.name)) for each in identities)
        and len({each.principal for each in identities}) == len(identities)
    )


def _is_consistent(receipt: Receipt) -> bool:
    """Whether every index is valid, and nobody is listed twice, which would let them count twice."""
    approvers = [each.identity for each in receipt.approvals]
    return (
        are_consistent(receipt.identities)
        and max(0, *receipt.authors, *approvers, receipt.submission.identity) < len(receipt.identities)
        and len(set(approvers)) == len(approvers)
        and receipt.submission.identity in receipt.authors
        and 1 <= receipt.position <= receipt.check.size
    )
