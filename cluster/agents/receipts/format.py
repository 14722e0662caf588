"""Defines the receipt of a merge, writes it into a commit message, and reads it back. This module is pure.

The last line of the message is ``Swoosh-Receipt: v1 BODY SIGNATURE``. The signature covers the commit's tree, its
parents and the whole message before the signature, so the body repeats none of these. The body is MessagePack with
arrays in a fixed order, which takes half as much space in `git log` as JSON would.

In version 1, the submitted commit is the last parent. Version 2 is written only for a change that was rebased, and its
body also names the submitted commit.

Both versions are stored permanently in users' histories: never change the fields below or their order. Add a version
instead.
"""

import base64
import re
from collections.abc import Callable, Sequence
from typing import Annotated, NamedTuple

import msgspec

from swoosh import principal
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.hashing import prefix_with_type_tag
from swoosh.signing import SIGNATURE_BYTES

TRAILER = "Swoosh-Receipt"
VERSION = "v1"
REBASED_VERSION = "v2"
PUBLIC_KEY_BYTES = 32
_RECEIPT_TRAILER_START_PATTERN = re.compile(rb"^%b[ \t]*:" % TRAILER.encode(), re.IGNORECASE | re.MULTILINE)
_RECEIPT_LINE_PATTERN = re.compile(rb"%b: (\w{1,8}) ([A-Za-z0-9+/=]+) ([A-Za-z0-9+/=]+)\n" % TRAILER.encode())

Count = Annotated[int, msgspec.Meta(ge=0)]
Index = Count
"""This is the type of a position in ``Receipt.identities``."""


class _ReceiptPart(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Is the base class of a receipt's parts, which are encoded as arrays."""


class ReceiptCertificate(_ReceiptPart, frozen=True):
    """Holds an issuer's signature on a key's name, roles and projects.

    See ``swoosh.statements.build_identity_statement``.
    """

    issuer: Index
    signature: bytes


class ReceiptIdentity(_ReceiptPart, frozen=True):
    """Describes a person, agent or merger that a receipt names.

    ``key`` is empty for an agent that has no key, and whose work a node has reported.
    """

    key: bytes
    name: str
    roles: tuple[str, ...]
    projects: tuple[str, ...]
    certificates: tuple[ReceiptCertificate, ...] = ()

    @property
    def principal(self) -> str:
        """This is the name by which the cluster knows this identity: its public key, or its name if it has no key."""
        return principal.format_principal(self.key) if self.key else self.name


class ReceiptSubmission(_ReceiptPart, frozen=True):
    """Names the identity that submitted a commit, with that identity's ``signature`` on the submission.

    If the signature is empty, only the merger vouches for who submitted the commit.
    """

    identity: Index
    signature: bytes


class ReceiptApproval(_ReceiptPart, frozen=True):
    """Names an identity that approved a submission, with the hash of the approval's reason.

    If ``signature`` is empty, only the merger vouches for the approval.
    """

    identity: Index
    reason_hash: bytes
    signature: bytes


class BatchCheck(_ReceiptPart, frozen=True):
    """Describes the check of a batch of ``size`` merges.

    The check ran on ``tree``, which is the tree of the batch's last merge.

    ``number`` is the check's number in the project's log. Secrets are removed from the commands. ``command`` is empty
    if the project has no check.
    """

    number: Count
    setup: str
    command: str
    outcome: str
    tree: bytes
    output_hash: bytes
    size: Count


class Receipt(_ReceiptPart, frozen=True):
    """Holds a merger's statement about one merge: who wrote, approved and checked the work.

    The first of ``identities`` is the merger. ``position`` is the merge's position in its batch, counted from 1.
    ``required`` is the number of approvals that were needed to accept the task. ``required_at_merge`` is the number
    that the rules required at the time of the merge, which is higher if the rule was raised after the task was
    accepted.
    """

    project: str
    task: str
    identities: tuple[ReceiptIdentity, ...]
    authors: tuple[Index, ...]
    submission: ReceiptSubmission
    approvals: tuple[ReceiptApproval, ...]
    required: Count
    required_at_merge: Count
    check: BatchCheck
    position: Count


class RawCommit(NamedTuple):
    """Holds a git commit as it is stored, unaffected by grafts and replace refs."""

    id: str
    tree: str
    parents: tuple[str, ...]
    committer_email: str
    message: bytes
    author_email: str = ""

    @property
    def has_receipt(self) -> bool:
        """Return whether any line of the commit's message looks like a receipt."""
        return _RECEIPT_TRAILER_START_PATTERN.search(self.message) is not None


class ParsedReceipt(NamedTuple):
    """Holds a parsed receipt, with its signature, the bytes that the signature must cover, and the submitted commit."""

    receipt: Receipt
    covered: bytes
    signature: bytes
    submission: str


_receipt_decoder = msgspec.msgpack.Decoder(Receipt)
_rebased_receipt_decoder = msgspec.msgpack.Decoder(tuple[Receipt, bytes])


def sign_and_append_receipt(
    text: str,
    receipt: Receipt,
    tree: str,
    parents: Sequence[str],
    sign: Callable[[bytes], str],
    *,
    submission: str | None = None,
) -> str:
    """Sign a receipt, append it to ``text``, and return the whole commit message.

    The caller must pass a ``text`` that ends with trailers. ``sign`` returns the signature in hex. ``submission`` is
    the submitted commit, which defaults to the last parent.
    """
    version = VERSION
    body = msgspec.msgpack.encode(receipt)
    if submission and submission != parents[-1]:
        version = REBASED_VERSION
        body = msgspec.msgpack.encode((receipt, bytes.fromhex(submission)))
    start = f"{text}\n{TRAILER}: {version} {base64.b64encode(body).decode()} "
    signature = bytes.fromhex(sign(_build_signed_bytes(tree, parents, start.encode())))
    return f"{start}{base64.b64encode(signature).decode()}\n"


def parse_commit(commit_id: str, data: bytes) -> RawCommit:
    """Parse a commit object, as `git cat-file commit` prints it.

    Like git, take the tree only from the first line, and the parents only from the lines directly after it. Otherwise a
    forged header further down could make the audit see a different commit than git does.

    Raises:
        Malformed: The data is not a commit.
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
    return RawCommit(commit_id, first.removeprefix("tree "), tuple(parents), committer, message, author)


def find_receipt_line(message: bytes) -> bytes | None:
    """Return the first receipt line in a commit message, wherever it is, or None if there is none."""
    match = _RECEIPT_LINE_PATTERN.search(message)
    return match[0] if match else None


def parse_receipt(commit: RawCommit) -> ParsedReceipt:
    """Parse the receipt in a commit's message, without verifying any signature.

    Raises:
        Malformed: the commit has no well-formed receipt. The message says what is wrong.
    """
    match = _RECEIPT_TRAILER_START_PATTERN.search(commit.message)
    line = match and _RECEIPT_LINE_PATTERN.fullmatch(commit.message, match.start())
    if not line:
        raise Malformed("the receipt is damaged, or is not the last line of the message")
    if (version := line[1].decode()) not in (VERSION, REBASED_VERSION):
        raise Malformed(f"the receipt has the format {version}, which needs a newer version of SWOOSH")
    try:
        body, signature = (base64.b64decode(each, validate=True) for each in (line[2], line[3]))
        receipt, named = (
            (_receipt_decoder.decode(body), b"") if version == VERSION else _rebased_receipt_decoder.decode(body)
        )
    except (*DECODE_OR_DEPTH_ERRORS, ValueError):
        raise Malformed("the receipt is damaged") from None
    if (
        len(signature) != SIGNATURE_BYTES
        or base64.b64encode(signature) != line[3]
        or not _is_receipt_well_formed(receipt)
    ):
        raise Malformed("the receipt is damaged")
    if len(commit.parents) not in (1, 2):
        raise Malformed(f"a merge with a receipt has one or two parents, and this commit has {len(commit.parents)}")
    covered = _build_signed_bytes(commit.tree, commit.parents, commit.message[: line.start(3)])
    return ParsedReceipt(receipt, covered, signature, named.hex() or commit.parents[-1])


def _build_signed_bytes(tree: str, parents: Sequence[str], message: bytes) -> bytes:
    head = "".join([f"tree {tree}\n", *(f"parent {each}\n" for each in parents), "\n"])
    return prefix_with_type_tag("receipt", head.encode() + message)


def is_identity_list_well_formed(identities: Sequence[ReceiptIdentity]) -> bool:
    """Return whether a receipt's list of ``identities`` is well formed: it is not empty, every issuer index and key
    is valid, and no key is listed twice.
    """
    issuers = [certificate.issuer for each in identities for certificate in each.certificates]
    return (
        max(issuers, default=0) < len(identities)
        and all(
            len(each.key) == PUBLIC_KEY_BYTES or not (each.key or principal.parse_public_key(each.name))
            for each in identities
        )
        and len({each.principal for each in identities}) == len(identities)
    )


def _is_receipt_well_formed(receipt: Receipt) -> bool:
    """Return whether every index in ``receipt`` is valid, and no identity or approver is listed twice.

    A duplicate could make an approval count twice.
    """
    approvers = [each.identity for each in receipt.approvals]
    return (
        is_identity_list_well_formed(receipt.identities)
        and max(0, *receipt.authors, *approvers, receipt.submission.identity) < len(receipt.identities)
        and len(set(approvers)) == len(approvers)
        and receipt.submission.identity in receipt.authors
        and 1 <= receipt.position <= receipt.check.size
    )
