"""Secrets for nodes in tests, sealed as an operator would."""

from pathlib import Path

from cluster.directory.files import RECIPIENTS_FILE_NAME
from cluster.security import secret_files
from cluster.security.secret_files import write_private_file


def seal_for(home: Path, name: str, text: str) -> None:
    """Put ``text`` into the sealed file ``name`` of a node, which gets an identity if it has none."""
    if not (home / RECIPIENTS_FILE_NAME).exists():
        identity, recipient = secret_files.generate_age_identity()
        write_private_file(home / "age.key", identity)
        (home / RECIPIENTS_FILE_NAME).write_text(f"{recipient}\n")
    (home / name).write_bytes(
        secret_files.encrypt_for_recipients(
            text.encode(), secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
        )
    )
