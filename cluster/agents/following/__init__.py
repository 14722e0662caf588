"""Makes the target branch follow the user's branch, even after the user has squashed, rebased or removed work on their
branch.

driver.py merges the user's commits or rebuilds the target branch. comparison.py reads the facts from git, and policy/
decides. rebuild_request.py and prune.py carry out `swoosh target rebuild` and `swoosh target prune`.
"""
