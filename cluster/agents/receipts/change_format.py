"""Defines the receipt of a change.

Such a receipt holds a copy of a merge's receipt, and a signed list of fingerprints. Each fingerprint identifies a diff
that counts as that merge's work.

The receipt needs none of the merge's commits or files. So it survives a rewrite of history, and keeps no old commit
from being pruned. This module is pure.

Version 1 is stored permanently in users' repositories: never change the fields below or their order. Add a version
instead.
"""

from collections.abc import Callable
from typing import Literal, NamedTuple

import msgspec

from cluster.agents.git.change_id import ChangeFingerprint
from cluster.agents.policy.commits.change_trailer import SubmissionReference
from cluster.agents.receipts.format import RawCommit, ReceiptIdentity, is_identity_list_well_formed, parse_receipt
from swoosh import statements
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.hashing import is_commit, prefix_with_type_tag

Sign = Callable[[bytes], str]
"""This is the type of a function that signs the bytes of a statement, and returns the signature in hex."""
_CHANGE_RECEIPT_PREIMAGE_KIND = "change-receipt"


class PassedCheck(NamedTuple):
    """Holds a check command with its secrets removed, and the git tree on which the command has passed."""

    command: str
    tree: str


class ChangeReceipt(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Holds a signed statement that each diff in ``changes`` is the work of one merge commit, applied to some base.

    The first of ``identities`` is the signer. ``commit``, ``tree``, ``parents`` and ``message`` describe the merge
    commit. ``check`` is a check that has passed on all tasks that the user took into their branch together.
    """

    commit: str
    tree: str
    parents: tuple[str, ...]
    message: bytes
    identities: tuple[ReceiptIdentity, ...]
    changes: tuple[ChangeFingerprint, ...]
    check: PassedCheck | None

    @property
    def merge(self) -> RawCommit:
        """This is the merge commit that the receipt describes, with only the fields that the merge's signature
        covers.
        """
        return RawCommit(self.commit, self.tree, self.parents, "", self.message)


class StoredReceipt(NamedTuple):
    """Holds the receipt of a change as it was read from its file.

    ``name`` is the reference by which a commit's trailer names the receipt.
    """

    name: SubmissionReference
    content: ChangeReceipt
    body: bytes
    signature: bytes

    @property
    def has_valid_signature(self) -> bool:
        """Return whether the receipt is validly signed by the first of its identities."""
        return statements.is_statement_signed_by(
            self.content.identities[0].principal,
            prefix_with_type_tag(_CHANGE_RECEIPT_PREIMAGE_KIND, self.body),
            self.signature.hex(),
        )


_file_decoder = msgspec.msgpack.Decoder(tuple[Literal[1], bytes, bytes])
_body_decoder = msgspec.msgpack.Decoder(ChangeReceipt)


def sign_change_receipt(
    merge: RawCommit,
    changes: list[ChangeFingerprint],
    signer: tuple[ReceiptIdentity, ...],
    sign: Sign,
    check: PassedCheck | None = None,
) -> bytes:
    """Sign the receipt of a change, and return the content of its file.

    ``signer`` lists the key that ``sign`` uses, followed by the issuers of its certificates.
    """
    distinct = tuple(dict.fromkeys(changes))
    content = ChangeReceipt(merge.id, merge.tree, merge.parents, merge.message, signer, distinct, check)
    body = msgspec.msgpack.encode(content)
    return msgspec.msgpack.encode(
        (1, body, bytes.fromhex(sign(prefix_with_type_tag(_CHANGE_RECEIPT_PREIMAGE_KIND, body))))
    )


def parse_change_receipt(data: bytes) -> StoredReceipt:
    """Parse the file of a change's receipt, without verifying any signature.

    Raises:
        Malformed: the file is damaged, or has a newer format.
    """
    try:
        _, body, signature = _file_decoder.decode(data)
        content = _body_decoder.decode(body)
    except DECODE_OR_DEPTH_ERRORS:
        raise Malformed("the receipt is damaged, or has a newer format") from None
    objects = [content.commit, content.tree, *content.parents, *([content.check.tree] if content.check else [])]
    if not is_identity_list_well_formed(content.identities) or not all(map(is_commit, objects)):
        raise Malformed("the receipt is damaged")
    inner = parse_receipt(content.merge)
    return StoredReceipt(
        SubmissionReference.from_commit(inner.receipt.task, inner.submission), content, body, signature
    )
