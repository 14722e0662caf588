"""Talks to GitHub, GitLab and Gitea through their REST interfaces.

interface.py defines what SWOOSH reads and writes at a forge, and each kind of forge implements that in its own file.
discovery.py finds the forge and the token for a repository. The packages issues/ and pull_requests/ use these clients.
webhooks.py reads what a forge sends to a node.
"""
