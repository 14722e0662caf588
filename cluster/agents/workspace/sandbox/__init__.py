"""Confines the commands of a workspace with bubblewrap. See docs/agents.md#the-sandbox.

A sandbox shares the machine's network, and so its ports and abstract sockets. It is made for careless code, and is no
defence against an attack on the kernel.
"""
