"""Starts and supervises what `swoosh up` and `swoosh dev` run on this machine: nodes, project and agents."""
