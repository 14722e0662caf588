"""What `swoosh up` and `swoosh dev` run on this machine: the nodes, the project, and the agents."""
