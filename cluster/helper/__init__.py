"""Contains the workers, which are small SDK programs that move a project from one step to the next.

They run outside the nodes, since git, large downloads and minutes of waiting do not belong next to consensus. A worker
stores no progress: the next step follows from committed state, so it can be killed and restarted at any time. A source
is committed as repository *and commit*, so fetching it always gives the same result.
"""
