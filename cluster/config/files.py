"""Opens the files that configuration keys refer to. Each error message begins with the name of the key."""

from pathlib import Path
from typing import NamedTuple

from cluster.config.values import Misconfigured
from cluster.runtime.paths import read_user_bytes
from cluster.security.secret_files import SecretError, SecretFileDecryptor, SecretString
from swoosh import text as text_file


class ReferencedFiles(NamedTuple):
    """Opens the files that a node's configuration refers to.

    File names are relative to ``folder``, and ``vault`` decrypts the sealed (encrypted) files.
    """

    folder: Path
    vault: SecretFileDecryptor
    used: set[Path]
    """Holds the paths of the referenced files that have been read so far."""
    secret_keys: set[str]
    """Holds the names of the configuration keys whose sealed files have been decrypted."""

    def resolve_path(self, name: str) -> Path | None:
        """Return the path of the named file, or None if the name is empty."""
        return self.folder / name if name else None

    def decrypt_secret_file(self, key: str, name: str) -> SecretString:
        """Decrypt and return the secret in the sealed file ``name``, which the configuration key ``key`` refers to.

        Return an empty secret if ``name`` is empty.
        """
        if name:
            self.secret_keys.add(key)
        try:
            return self.vault.decrypt_text_file(self.resolve_and_mark_used(name)) if name else SecretString()
        except SecretError as error:
            raise Misconfigured(f"{key}: {error}") from None

    def read(self, key: str, name: str) -> bytes:
        """Read the unencrypted text file ``name``, which the configuration key ``key`` refers to.

        Raise Misconfigured if the file cannot be read.
        """
        try:
            return text_file.decode_text_file(read_user_bytes(self.resolve_and_mark_used(name))).encode()
        except (OSError, ValueError) as error:
            raise Misconfigured(f"{key}: {self.folder / name}: {text_file.describe_read_error(error)}") from None

    def resolve_and_mark_used(self, name: str) -> Path:
        """Return the path of the file ``name``, and record in ``used`` that the configuration depends on that file."""
        self.used.add(self.folder / name)
        return self.folder / name
