"""Reads what the user allows in the sandbox. The settings are git's, which no sandboxed command can change."""

from dataclasses import dataclass
from pathlib import Path

from cluster.agents.workspace.source import SourceRepository

READABLE_SETTING = "swoosh.readable"
WRITABLE_SETTING = "swoosh.writable"
VARIABLE_SETTING = "swoosh.variable"
DOCKER_SETTING = "swoosh.docker"
PRIVATE_DEPENDENCIES_SETTING = "swoosh.privateDependencies"


@dataclass(frozen=True, slots=True)
class SandboxExceptions:
    """Holds the user's exceptions for one repository. ``variables`` are names, which may have the wildcard ``*``."""

    readable: tuple[Path, ...]
    writable: tuple[Path, ...]
    variables: tuple[str, ...]
    allows_docker: bool
    allows_private_dependencies: bool

    @classmethod
    def read(cls, source: SourceRepository) -> SandboxExceptions:
        """Read the exceptions from the repository's and the user's git settings."""

        def read_paths(key: str) -> tuple[Path, ...]:
            return tuple(source.resolve_setting_path(each) for each in source.get_setting_values(key) if each)

        def is_on(key: str) -> bool:
            return (source.get_setting(key.lower()) or "").lower() in ("true", "yes", "on", "1")

        return cls(
            read_paths(READABLE_SETTING),
            read_paths(WRITABLE_SETTING),
            tuple(source.get_setting_values(VARIABLE_SETTING)),
            is_on(DOCKER_SETTING),
            is_on(PRIVATE_DEPENDENCIES_SETTING),
        )
