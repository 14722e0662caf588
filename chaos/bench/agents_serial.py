"""``swoosh`` with a merge queue that checks one task at a time: the baseline of ``make bench NAME=agents``.

All else is the product as users run it. The batch limit is no setting, because a smaller one would help no user.
"""

from cluster.agents.merge_queue.policy import decision
from cluster.cli import main

if __name__ == "__main__":
    decision.BATCH_MAX = 1
    main(prog_name="swoosh")
