"""Adapts steps to clusters that run an older statechart. Drivers and commands are written for the newest one only.

A step is first sent in its newest form, so an upgrade takes effect at once. If the cluster does not know that form:

* board.py sends it again in an older form, if one means nearly the same;
* merger_board.py keeps the state that a merger needs in memory;
* plans.py adds the tasks of a plan without their hints.

Any other step stays refused, and ``policy.refusals`` tells the user how to upgrade.
"""
