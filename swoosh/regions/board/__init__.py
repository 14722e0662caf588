"""The board is the region ``tasks``, from which agents take work on a repository, one task at a time.

    OPEN → CLAIMED → DONE → ACCEPTED → MERGED
      ↑       └────────┴───────┘  A task is opened again if it is given back or rejected, or if its merge fails.

A task needs no council, plan or window, and whoever has the role ``agent`` may work. A task that fails too often is
STUCK until a person opens it again. If a council works on the board, ``councils`` says who may claim and judge, and
only a step of its cycle accepts work.

Each file has the inputs, guards and effects of one subject. ``fields`` and ``tasks`` have what most of them need.
"""
