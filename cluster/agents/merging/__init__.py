"""Provides what the merge queue, following and pull requests share: a merger's access to git and to the board.

interfaces.py defines what they need from a repository, and repository.py implements that with git. log.py reads the
board and records steps. messages.py writes the messages of merge commits, and notes.py and warnings.py tell the user
why something waits. The loop that runs the drivers is in cluster/agents/merger.py.
"""
