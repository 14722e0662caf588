"""Where `swoosh up` keeps its own files, inside the folder that ``cluster.agents.home`` describes."""

from __future__ import annotations

from pathlib import Path

from cluster.agents.home import Home


def commands_lock(home: Home) -> Path:
    """The file that commands share while they need temporary nodes."""
    return home.folder / "commands.lock"


def former_nodes_folder(home: Home) -> Path:
    """The repository's own nodes, as they were before `swoosh move`."""
    return home.folder / "cluster-before-move"


def log_file(home: Home) -> Path:
    """All that `swoosh up` has said, with times."""
    return home.folder / "up.log"


def record_file(home: Home) -> Path:
    """The ``RunRecord`` of the latest run."""
    return home.folder / "up.json"


def no_check_file(home: Home) -> Path:
    """It exists after ``--check ''``. The board cannot tell that from a check that was never set."""
    return home.folder / "no-check"


def trial_file(home: Home) -> Path:
    """The last trial run that passed."""
    return home.folder / "trial.json"


def listen_file(home: Home) -> Path:
    """The address of ``--listen``, while the repository's own nodes listen for other machines."""
    return home.folder / "listen"


def plans_file(home: Home) -> Path:
    """The plans as they were when the board last followed them."""
    return home.folder / "plans.json"


def forge_file(home: Home) -> Path:
    """Where this clone's forge and token file are. It exists once the clone has used a forge, and holds no token."""
    return home.folder / "forge.json"
