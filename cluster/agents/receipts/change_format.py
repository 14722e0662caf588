"""The receipt of a change: a copy of a merge's receipt, and a signed statement of which changes are that work. Pure.

It needs none of the merge's commits or files, so it outlives a rewritten history and keeps nothing of it alive.
Version 1 is in users' repositories for good: never change the members below or their order. Add a version instead.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, NamedTuple

import msgspec

from cluster.agents.git.change_id import ChangeFingerprint
from cluster.agents.policy.commits.change_trailer import ChangeName
from cluster.agents.receipts.format import Commit, Identity, are_consistent, parse_receipt
from swoosh import statements
from swoosh.errors import UNREADABLE, Malformed
from swoosh.hashing import is_commit, preimage

Sign = Callable[[bytes], str]
"""Returns the signature of a statement in hex."""
_KIND = "change-receipt"


class PassedCheck(NamedTuple):
    """A check command, without secrets, and the tree on which it has passed."""

    command: str
    tree: str


class ChangeReceipt(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The first of ``identities`` states that each of ``changes`` is the work of a merge, on one base or another.

    The first four members are those of the merge commit. ``check`` has passed with all tasks that were taken together.
    """

    commit: str
    tree: str
    parents: tuple[str, ...]
    message: bytes
    identities: tuple[Identity, ...]
    changes: tuple[ChangeFingerprint, ...]
    check: PassedCheck | None

    @property
    def merge(self) -> Commit:
        """The merge commit, as far as its receipt covers it."""
        return Commit(self.commit, self.tree, self.parents, "", self.message)


class StoredReceipt(NamedTuple):
    """The receipt of a change as it was read, and the name by which a commit's trailer refers to it."""

    name: ChangeName
    content: ChangeReceipt
    body: bytes
    signature: bytes

    @property
    def is_signed(self) -> bool:
        """Whether the signature is that of its first identity."""
        return statements.verify(self.content.identities[0].principal, preimage(_KIND, self.body), self.signature.hex())


_file_decoder = msgspec.msgpack.Decoder(tuple[Literal[1], bytes, bytes])
_body_decoder = msgspec.msgpack.Decoder(ChangeReceipt)


def signed_receipt(
    merge: Commit,
    changes: list[ChangeFingerprint],
    signer: tuple[Identity, ...],
    sign: Sign,
    check: PassedCheck | None = None,
) -> bytes:
    """The file for the receipt of a change. ``signer`` is the key of ``sign``, and the issuers of its certificates."""
    distinct = tuple(dict.fromkeys(changes))
    content = ChangeReceipt(merge.id, merge.tree, merge.parents, merge.message, signer, distinct, check)
    body = msgspec.msgpack.encode(content)
    return msgspec.msgpack.encode((1, body, bytes.fromhex(sign(preimage(_KIND, body)))))


def parse_stored(data: bytes) -> StoredReceipt:
    """Read such a file. No signature is verified here.

    Raises:
        Malformed: it is damaged, or has a newer format.
    """
    try:
        _, body, signature = _file_decoder.decode(data)
        content = _body_decoder.decode(body)
    except UNREADABLE:
        raise Malformed("the receipt is damaged, or has a newer format") from None
    objects = [content.commit, content.tree, *content.parents, *([content.check.tree] if content.check else [])]
    if not are_consistent(content.identities) or not all(map(is_commit, objects)):
        raise Malformed("the receipt is damaged")
    inner = parse_receipt(content.merge)
    return StoredReceipt(ChangeName.of(inner.receipt.task, inner.submission), content, body, signature)
