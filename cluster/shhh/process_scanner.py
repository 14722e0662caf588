"""Holds the one scanner of this process, and gives it the policy of the cluster that the process works for.

Nearly every text that leaves an agent's machine is scanned. With one scanner for all of them, none is scanned with
another policy than the cluster's. Until the cluster has responded, the built-in policy applies.
"""

from cluster.shhh.policy import BUILT_IN, decode_policy
from cluster.shhh.scanner import Scanner
from swoosh.client import Client, ClientError
from swoosh.errors import Malformed


class ProcessScanner:
    """Holds the scanner. A node puts its own here, which follows the node's configuration."""

    def __init__(self) -> None:
        self.scanner = Scanner(BUILT_IN)
        self._own_hashes: dict[str, str] = {}
        """Maps the nodes' hash of a policy to its hash here, which differs if the built-in rules of the releases do."""

    async def adopt_cluster_policy(self, client: Client, policy_hash: str | None = None) -> None:
        """Scan with the cluster's policy from now on. If the caller knows its hash, fetch it only after a change.

        Raises:
            ClientError: the policy cannot be read. Nothing that needs a scan may then go ahead.
        """
        if policy_hash and self._own_hashes.get(policy_hash, policy_hash) == self.scanner.policy.hash:
            return
        response = await client.get("/policy")
        try:
            policy = decode_policy(response["policy"])
        except Malformed as error:
            raise ClientError(f"the cluster's policy cannot be used ({error}); upgrade SWOOSH here") from None
        self._own_hashes[response["policy_hash"]] = policy.hash
        self.scanner.use(policy)


PROCESS_SCANNER = ProcessScanner()
