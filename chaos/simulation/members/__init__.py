"""The simulation of nodes, with an operator who changes the members while faults strike."""
