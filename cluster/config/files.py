"""Opens the files that keys name. An error message begins with the key."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from cluster.config.values import Misconfigured
from cluster.security.secret_files import Secret, SecretError, Vault
from swoosh import text as text_file


class Files(NamedTuple):
    """The files of one configuration. Names are relative to ``folder``; ``vault`` opens the sealed ones."""

    folder: Path
    vault: Vault
    used: set[Path]
    """What was read."""

    def path(self, name: str) -> Path | None:
        """Where a file is, if one is named."""
        return self.folder / name if name else None

    def secret(self, key: str, name: str) -> Secret:
        """What the sealed file holds that ``key`` names; nothing if it names none."""
        try:
            return self.vault.text(self.used_path(name)) if name else Secret()
        except SecretError as error:
            raise Misconfigured(f"{key}: {error}") from None

    def read(self, key: str, name: str) -> bytes:
        """What a file holds that is no secret."""
        try:
            return text_file.decode(self.used_path(name).read_bytes()).encode()
        except (OSError, ValueError) as error:
            raise Misconfigured(f"{key}: {self.folder / name}: {text_file.why(error)}") from None

    def used_path(self, name: str) -> Path:
        """Where a file is that will be read."""
        self.used.add(self.folder / name)
        return self.folder / name
