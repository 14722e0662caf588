"""Signs a batch of proposals."""

from typing import Any

from swoosh import signing
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode


def signed_batch(node: UnreplicatedNode, proposals: list[Any], by: str = "proposer") -> dict[str, Any]:
    signature = KEYS[by].sign(signing.build_batch_bytes_to_sign(proposals, node.cluster_id))
    return {"proposals": proposals, "signer": KEYS[by].principal, "signature": signature}
