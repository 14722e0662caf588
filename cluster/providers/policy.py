"""Records the version and hash of the leader's policy for secrets as a fact.

The fact lets every node and every auditor see which policy applies to requests, and whether all nodes have that policy
during a roll-out.
"""

from cluster.providers.provider import LeaderTermContext, describe_fact_refusal
from cluster.shhh.scanner import Scanner

POLL_SECONDS = 60.0
FACT_LIFETIME_MS = 24 * 3_600_000


class PolicyFactProvider:
    """Keeps the `policy` fact up to date, which names the version and hash of the leader's policy for secrets."""

    name = "policy"

    def __init__(self, scanner: Scanner) -> None:
        """Create the provider. It reads the scanner's policy anew each time, because the node may reload it."""
        self.scanner = scanner
        self.problem: str | None = None

    async def run(self, leadership: LeaderTermContext) -> None:
        """Record the policy fact whenever it has changed or is due for renewal, until cancelled."""
        while True:
            policy = self.scanner.policy
            body = {"version": policy.version, "policy_hash": policy.hash}
            answer = await leadership.record_fact_if_changed_or_due("policy", "policy", body, lives_ms=FACT_LIFETIME_MS)
            self.problem = describe_fact_refusal("policy", answer)
            await leadership.clock.sleep(POLL_SECONDS)
