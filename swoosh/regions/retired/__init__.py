"""Holds the rules that only older statecharts name. Nodes need them to replay old log entries.

A file's name gives its region, and the last statechart that names any of its rules. A released file is never edited.
Each has its own copies of the helpers that it needs, so that no change to a current rule can reach it.

A statechart finds a rule by its name and its own version. So a retired effect may get inputs whose type is still
current, and a current guard may get retired ones, although neither imports the other. Importing this package registers
all retired rules.
"""

from swoosh.regions.retired import (  # noqa: F401
    board_adding_until_12,
    board_guards_until_5,
    board_until_4,
    board_until_5,
    board_until_6,
    board_until_8,
    board_until_9,
    board_until_10,
    board_until_12,
    control_until_2,
    council_until_6,
    cycles_until_7,
    environment_until_3,
    environment_until_9,
    execution_until_6,
    execution_until_7,
    execution_until_12,
    ingestion_until_2,
    ingestion_until_8,
    lifecycle_until_5,
    lifecycle_until_9,
    names_until_12,
    policy_until_3,
    policy_until_7,
    policy_until_9,
    registry_until_5,
    registry_until_8,
    registry_until_9,
)
