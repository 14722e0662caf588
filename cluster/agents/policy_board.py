"""Provides the board that all drivers read, which keeps this process's policy for secrets current."""

from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh.client import Board
from swoosh.client.tasks import BoardExcerpt, FullBoardSnapshot


class PolicyAdoptingBoard(Board):
    """Gives this process the cluster's policy for secrets at each read.

    So a driver never scans with an older policy than that of the board it acts on.
    """

    async def snapshot(self) -> FullBoardSnapshot:
        snapshot = await super().snapshot()
        await PROCESS_SCANNER.adopt_cluster_policy(self.client, snapshot.board.policy_hash)
        return snapshot

    async def excerpt(self, *names: str, each: int = 0) -> BoardExcerpt:
        excerpt = await super().excerpt(*names, each=each)
        await PROCESS_SCANNER.adopt_cluster_policy(self.client, excerpt.board.policy_hash)
        return excerpt
