"""Holds the guards, effects and inputs of each region, under the names that statechart.yaml uses.

``swoosh.all_rules`` registers all of them. Regions never import each other: a rule about two regions reads the other
one's state, not its code. Most regions have one file, and the board has the package ``board``. The rules that only
older statecharts name are in ``retired``.
"""
