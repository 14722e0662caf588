"""Lists the commands with which an agent starts, migrates and calls a project's application."""

from collections.abc import Collection, Iterator

from cluster.agents.policy.ecosystems.model import prefix_subcommands_with_program
from cluster.agents.policy.ecosystems.table import TASK_RUNNER_FILES

_CLIENT_COMMANDS = ("curl", "sleep")
_START_TARGETS = "start dev serve run"
_PYTHON_SCRIPTS = ("manage.py", "app.py", "main.py", "server.py", "run.py")
_PYTHON_MODULES = ("uvicorn", "gunicorn", "flask", "fastapi", "alembic")
_PYTHONS = ("python", "python3", ".venv/bin/python")
_COMMANDS_BY_FILE_NAME = {
    "package.json": ("npm start",),
    "pnpm-lock.yaml": prefix_subcommands_with_program("pnpm", _START_TARGETS),
    "yarn.lock": prefix_subcommands_with_program("yarn", _START_TARGETS),
    **dict.fromkeys(("bun.lock", "bun.lockb"), prefix_subcommands_with_program("bun", _START_TARGETS)),
    "manage.py": ("./manage.py",),
    "config.ru": ("bin/rails",),
    "artisan": ("php artisan",),
    "composer.json": ("php -S",),
    "mix.exs": prefix_subcommands_with_program("mix", "run phx.server ecto.migrate ecto.gen.migration"),
    **{
        name: prefix_subcommands_with_program(program, _START_TARGETS)
        for program, names in TASK_RUNNER_FILES.items()
        for name in names
    },
}


def list_application_command_prefixes(paths: Collection[str]) -> Iterator[str]:
    """Yield these commands for a repository with the files ``paths``, apart from its tools such as `cargo run`."""
    yield from _CLIENT_COMMANDS
    names = {path.rpartition("/")[2] for path in paths}
    yield from (each for name, commands in _COMMANDS_BY_FILE_NAME.items() if name in names for each in commands)
    if any(name.endswith(".py") for name in names):
        starts = ("", ".venv/bin/", *(f"{python} -m " for python in _PYTHONS))
        yield from (start + module for start in starts for module in _PYTHON_MODULES)
        yield from (f"{python} {script}" for python in _PYTHONS for script in _PYTHON_SCRIPTS)
