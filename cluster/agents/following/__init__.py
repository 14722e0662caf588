"""Makes the target follow the user's branch, also after they have squashed, rebased or removed work there.

driver.py merges the user's commits or rebuilds the target. comparison.py reads the facts from git, and policy/ decides.
rebuild_request.py and prune.py carry out `swoosh target rebuild` and `swoosh target prune`.
"""
