"""Handles secrets on disk (Brief §9).

They are stored only as AGE-encrypted files, decrypted when the node starts, and never written out again.

A node has one identity, which is the private half of an X25519 key in the format of `age-keygen`. It is in a file that
only the node's user may read, or behind a descriptor (`/dev/fd/3`) that a supervisor opens. The descriptor must refer
to a file, since a node may restart itself and read it again. All other secrets (signing key, certificate key, tokens,
passwords) are encrypted to this identity and to a second one that is kept offline. The format is age-encryption.org/v1,
so the program `age` can read and write these files too.

An error must never contain a secret or a part of one. It names the file by its path.

The configuration file holds no secrets and is not encrypted, so it can be read, compared and kept in version control.
"""

import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

import pyrage
from pyrage import x25519

from cluster.security import owners
from swoosh import text as text_file

AGE_FILE_SUFFIX = ".age"
_AGE_FILE_HEADERS = (b"age-encryption.org/v1", b"-----BEGIN AGE ENCRYPTED FILE-----")
_GROUP_AND_OTHER_PERMISSIONS = stat.S_IRWXG | stat.S_IRWXO


class SecretError(Exception):
    """Reports that a secret cannot be read. The message names the file, the reason and the remedy."""


class SecretString(str):
    """Holds a string that is hidden in `repr`, so that it does not appear in logs or tracebacks by accident."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "[HIDDEN]"


@dataclass(frozen=True, slots=True)
class SecretFileDecryptor:
    """Decrypts secret files with the AGE identity (a private key) in the file at ``path``.

    The identity is read only when it is needed.

    ``handed_over`` is true if a supervisor such as systemd made the identity file for this process. The file's group
    permissions are then not checked, because systemd grants access with an access control list, whose mask appears as
    group permissions. The group permissions are also not checked if the file belongs to another user, because a
    container's supervisor mounts the file for a group, and this process cannot change that.
    """

    path: Path
    handed_over: bool = False

    def decrypt_file(self, path: Path) -> bytes:
        """Decrypt a file.

        Raises:
            SecretError: the file is missing, not encrypted, or not for this identity.
        """
        try:
            data = path.read_bytes()
        except PermissionError:
            raise SecretError(
                f"{path}: Permission denied; {owners.explain_permission_error(path, path.parent)}"
            ) from None
        except OSError as error:
            raise SecretError(f"{path}: {error.strerror}") from None
        if not data.startswith(_AGE_FILE_HEADERS):
            raise SecretError(f"{path} is not encrypted; encrypt it: swoosh keys seal {quote(str(path))}")
        try:
            return pyrage.decrypt(data, [self._load_age_identity()])
        except pyrage.DecryptError as error:
            advice = "If it was sealed for another node or cluster, seal the secret again with `swoosh keys seal`"
            if self.handed_over:
                advice += ". Restart the node if `swoosh keys rotate` has changed its identity"
            raise SecretError(f"{path} cannot be opened with the identity in {self.path}: {error}. {advice}") from None

    def decrypt_text_file(self, path: Path) -> SecretString:
        """Decrypt a file as text, without surrounding white space."""
        try:
            return SecretString(text_file.decode_text_file(self.decrypt_file(path)).strip())
        except ValueError as error:
            raise SecretError(f"{path}: {error}") from None

    def read_age_public_key(self) -> str:
        """Return the public key that belongs to this object's identity. AGE calls it the recipient.

        This object can decrypt only files that were encrypted for that key.

        Raise ``SecretError`` if the identity file holds no usable identity.
        """
        return str(self._load_age_identity().to_public())

    def _load_age_identity(self) -> x25519.Identity:
        try:
            with self.path.open("rb") as file:
                status = os.fstat(file.fileno())
                if file.seekable():  # on macOS, opening /dev/fd/N again does not rewind it
                    file.seek(0)
                lines = text_file.decode_text_file(file.read()).splitlines()
        except OSError as error:
            raise SecretError(
                f"{self.path}: {error.strerror}; it must hold the identity that decrypts secrets"
            ) from None
        except ValueError:
            raise SecretError(f"{self.path} holds no AGE identity") from None
        is_mounted = self.handed_over or status.st_uid != os.geteuid()
        if stat.S_ISREG(status.st_mode) and status.st_mode & (
            stat.S_IRWXO if is_mounted else _GROUP_AND_OTHER_PERMISSIONS
        ):
            raise SecretError(f"{self.path} is readable by others: chmod 600 {quote(str(self.path))}")
        keys = [line.strip() for line in lines if line.strip() and not line.startswith("#")]
        if len(keys) != 1:
            raise SecretError(f"{self.path} holds {len(keys)} AGE identities; one is needed")
        try:
            return x25519.Identity.from_str(keys[0])
        except pyrage.IdentityError:
            raise SecretError(f"{self.path} holds no AGE identity (AGE-SECRET-KEY-1…)") from None


def is_encrypted_file(path: Path) -> bool:
    """Return whether a file is AGE-encrypted."""
    return path.read_bytes().startswith(_AGE_FILE_HEADERS)


def generate_age_identity() -> tuple[bytes, str]:
    """Generate an AGE identity (a private key).

    Return the content for the identity file, and the matching recipient (the public key).
    """
    identity = x25519.Identity.generate()
    recipient = str(identity.to_public())
    return f"# public key: {recipient}\n{identity}\n".encode(), recipient


def encrypt_for_recipients(plain: bytes, recipients: Sequence[str]) -> bytes:
    """Encrypt ``plain`` with AGE, and return the result as ASCII text.

    Each of the ``recipients`` can decrypt the result alone.

    Raises:
        SecretError: there is no recipient, or a recipient is not valid.
    """
    try:
        return pyrage.encrypt(plain, [x25519.Recipient.from_str(each) for each in recipients], armored=True)
    except (pyrage.RecipientError, pyrage.EncryptError) as error:
        raise SecretError(f"recipients: {error}; expected age1…") from None


def read_recipients_file(path: Path) -> list[str]:
    """Read recipients from a file, one per line, as `age -R` does.

    Raises:
        SecretError: the file cannot be read, or has no recipient.
    """
    try:
        lines = [line.strip() for line in text_file.decode_text_file(path.read_bytes()).splitlines()]
    except (OSError, ValueError) as error:
        raise SecretError(f"{path}: {error}") from None
    found = [line for line in lines if line and not line.startswith("#")]
    if not found:
        raise SecretError(f"{path} names no recipient")
    return found


def write_private_file(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create a file that has the permissions ``mode`` from the start, so that other users can never read a secret in
    it. Remove the file again if ``data`` cannot be written.

    Raises:
        FileExistsError: the file exists.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(descriptor, "wb") as file:
            os.fchmod(descriptor, mode)
            file.write(data)
    except BaseException:
        path.unlink()
        raise
