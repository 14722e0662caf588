"""Implements ``swoosh keys``, which manages signing keys and the age identities that decrypt secrets.

A private key never leaves its file.

A node's secrets are next to its ``swoosh.toml``, encrypted for the recipients in ``recipients.txt``: first the node's
own identity, then the offline identity. Rotating a node's identity encrypts every secret twice: first for both the old
and the new identity, and then without the old identity. So the node's current identity can decrypt every secret even if
the rotation is interrupted.
"""

from __future__ import annotations

import stat
import sys
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path

import click

from cluster import config
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.options import EXISTING_FILE, EXISTING_FOLDER
from cluster.cli.output import output_option, print_result
from cluster.config import Misconfigured
from cluster.runtime.durable import replace_file_atomically, sync_tree_to_disk
from cluster.runtime.paths import exists
from cluster.security import owners, secret_files
from cluster.security.secret_files import AGE_FILE_SUFFIX, SecretError, SecretFileDecryptor
from swoosh import text as text_file
from swoosh.client import Key

RECIPIENTS_FILE_NAME = "recipients.txt"
OWN_RECIPIENT_COMMENT = "# this node"

_node_directory_argument = click.argument("home", type=EXISTING_FOLDER)


@click.group()
def keys() -> None:
    """Create and show keys, and encrypt secrets."""


@keys.command(epilog="Example: swoosh keys new me.pem")
@click.argument("path", type=click.Path(dir_okay=False, path_type=Path))
@click.option(
    "--age", "is_age", is_flag=True, help="Create an age identity, which decrypts secrets, instead of a signing key."
)
@output_option
def new(path: Path, is_age: bool, output: str) -> None:
    """Create a key, and write it to PATH.

    Only you can read the file. An existing file is never overwritten.
    """
    key = Key.generate()
    identity, recipient = secret_files.generate_age_identity()
    try:
        secret_files.write_private_file(path, identity if is_age else key.pem())
        sync_tree_to_disk(path)
    except FileExistsError:
        exit_with_error(f"{path} exists; a key is never overwritten")
    except OSError as error:
        exit_with_error(str(error))
    if is_age:
        _print_fields(output, path=str(path), recipient=recipient)
        return
    _print_fields(output, path=str(path), principal=key.principal)
    print_message("To register it, an admin runs: swoosh identity add NAME PRINCIPAL --role ROLE --key admin.pem")


@keys.command("show", epilog="Example: swoosh keys show me.pem")
@click.argument("path", type=EXISTING_FILE)
@output_option
def show_key(path: Path, output: str) -> None:
    """Print the public key (the principal) of the key in PATH.

    If the output is not a terminal, nothing else is printed, so scripts can use it.
    """
    try:
        principal = Key.load(path).principal
    except ValueError as error:
        exit_with_error(str(error))
    if output == "table" and not sys.stdout.isatty():
        click.echo(principal)
    else:
        _print_fields(output, path=str(path), principal=principal)


@keys.command(epilog="Example: swoosh keys recipients my-cluster/node-1")
@_node_directory_argument
@output_option
def recipients(home: Path, output: str) -> None:
    """List who can decrypt a node's secrets.

    HOME is the node's directory. It also checks that the node's own age identity decrypts each secret.
    """
    try:
        vault, secrets = _load_secret_decryptor(home), list_encrypted_node_files(home)
        own = vault.read_age_public_key()
        listed = secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
        for path in secrets:
            vault.decrypt_file(path)
    except (SecretError, Misconfigured) as error:
        exit_with_error(str(error))
    document = {"recipients": listed, "own": own, "secrets": [path.name for path in secrets]}
    print_result(
        output, document, ("RECIPIENT", ""), [(each, "this node" if each == own else "offline") for each in listed]
    )
    print_message(f"This node can decrypt its {len(secrets)} secrets.")
    if own not in listed:
        exit_with_error(
            f"{home / RECIPIENTS_FILE_NAME} does not name this node's identity, {own}; "
            "run swoosh keys rotate to fix this"
        )


@keys.command(epilog="Example: swoosh keys seal gitea-secret --into my-cluster/node-1")
@click.argument("path", type=EXISTING_FILE)
@click.option("--into", type=EXISTING_FOLDER, help="The node's directory. Default: the directory that contains PATH.")
def seal(path: Path, into: Path | None) -> None:
    """Encrypt the file PATH for a node.

    The encrypted file has the same name, followed by .age. Delete the unencrypted file yourself.
    """
    home = into or path.parent
    target = home / (path.name + AGE_FILE_SUFFIX)
    try:
        secret_files.write_private_file(
            target,
            secret_files.encrypt_for_recipients(
                path.read_bytes(), secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
            ),
        )
        owners.copy_ownership(target, home.stat())
        sync_tree_to_disk(target)
    except FileExistsError:
        exit_with_error(f"{target} exists; remove it first if it is to be replaced")
    except (OSError, SecretError) as error:
        exit_with_error(str(error))
    print_message(f"Sealed into {target}. Name that file in swoosh.toml, and delete {path} once every node has it.")


@keys.command(epilog="Example: swoosh keys rotate my-cluster/node-1")
@_node_directory_argument
def rotate(home: Path) -> None:
    """Replace the key that decrypts a node's secrets.

    The node in the directory HOME gets a new age identity. Its secrets are encrypted again, for that identity and for
    the other recipients.

    If HOME is a copy, as with Kubernetes, give the node the new *.age files before the new identity. Then restart it.
    """
    try:
        held = _load_secret_decryptor(home)
        own = held.read_age_public_key()
        others = _list_other_recipients(home / RECIPIENTS_FILE_NAME, own)
        identity, recipient = secret_files.generate_age_identity()
        plain = {path: held.decrypt_file(path) for path in list_encrypted_node_files(home)}
        _write_encrypted_files(plain, [own, recipient, *others])
        replace_file_keeping_owner(held.path, identity)
        _write_encrypted_files(plain, [recipient, *others])
        lines = [OWN_RECIPIENT_COMMENT, recipient, "# offline", *others]
        replace_file_keeping_owner(home / RECIPIENTS_FILE_NAME, "\n".join([*lines, ""]).encode())
    except (OSError, SecretError, Misconfigured) as error:
        exit_with_error(str(error))
    print_message(f"{len(plain)} secrets of {home.name} are sealed for {recipient}.")
    for path in plain:
        if home.resolve() not in path.parents:
            print_message(f"If other nodes use {path}, too, seal it for each of them before they restart.")
    if held.path.resolve().parent == home.resolve():
        print_message(
            "A node that runs here needs no restart. One elsewhere needs the *.age files before the new identity."
        )
    else:
        print_message(
            f"A node that systemd or a container runs has a copy of the old one: systemctl restart swoosh@{home.name}"
        )


def _list_other_recipients(path: Path, own: str) -> list[str]:
    """List the recipients in the file ``path`` other than the node's own recipient ``own``.

    Also leave out the node's previous identity, which the file still names after an interrupted key rotation.
    """
    listed, lines = secret_files.read_recipients_file(path), text_file.decode_text_file(path.read_bytes()).splitlines()
    last = [below.strip() for line, below in pairwise(lines) if line.strip() == OWN_RECIPIENT_COMMENT]
    return [each for each in listed if each not in (own, *last)]


def list_encrypted_node_files(home: Path) -> list[Path]:
    """List the encrypted files of the node in the directory ``home``: the files in that directory, and files
    elsewhere that the node's configuration names.
    """
    settings = config.load_config(home / "swoosh.toml")
    used = filter(secret_files.is_encrypted_file, (*settings.used, *(settings.caller_tls or ())))
    found = (
        *home.glob(f"*{AGE_FILE_SUFFIX}"),
        settings.key_path,
        settings.certificates / config.TLS_KEY_FILE_NAME,
        *used,
    )
    return sorted({path.resolve() for path in found})


def _load_secret_decryptor(home: Path) -> SecretFileDecryptor:
    return config.load_config(home / "swoosh.toml").vault


def _write_encrypted_files(plain: dict[Path, bytes], recipients: Iterable[str]) -> None:
    for path, content in plain.items():
        replace_file_keeping_owner(path, secret_files.encrypt_for_recipients(content, list(recipients)))


def replace_file_keeping_owner(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Atomically replace the content of the file ``path`` with ``data``, and sync it to disk.

    If ``path`` is a link, replace the link's target.

    The file keeps its owner, group and mode, so that a node can still read the file after root has replaced it. A new
    file gets ``mode``, and the owner of its directory.
    """
    path = path.resolve()
    with replace_file_atomically(path) as draft:
        draft.unlink(missing_ok=True)
        secret_files.write_private_file(draft, data)
        if exists(path):
            like = path.stat()
            mode = stat.S_IMODE(like.st_mode)
        else:
            like = path.parent.stat()
        owners.copy_ownership(draft, like)
        draft.chmod(mode)


def _print_fields(output: str, **fields: str) -> None:
    print_result(output, fields, [name.upper() for name in fields], [tuple(fields.values())])
