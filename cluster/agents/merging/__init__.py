"""Provides the code that the merge queue, the following of the user's branch, and pull requests share: a merger's
access to git and to the board.

interfaces.py defines what those three need from a repository, and repository.py implements that with git. log.py reads
the board and records steps. messages.py writes the messages of merge commits, and notes.py and warnings.py tell the
user why a task waits. The loop that runs the drivers is in cluster/agents/merger.py.
"""
