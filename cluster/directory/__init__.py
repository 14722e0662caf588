"""Creates, reads and changes a cluster's directory, which `swoosh init` makes on the operator's workstation.

This package neither prints nor talks to nodes; the commands in cluster/cli/ do that.
"""
