"""Writes the input of the tools that run a cluster: Helm, Docker Compose, Docker Swarm and Ansible."""
