"""What `swoosh up` owns on this machine: the nodes, the project, and the agents that it starts."""
