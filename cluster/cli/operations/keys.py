"""Implements ``swoosh keys``, which manages signing keys and the age identities that decrypt secrets.

A private key never leaves its file.
"""

import sys
from pathlib import Path

import click

from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_result
from cluster.cli.operations.directory_options import exit_on_directory_error, print_apply_advice
from cluster.common.text import format_count_with_noun
from cluster.directory.files import RECIPIENTS_FILE_NAME
from cluster.directory.node_folder import list_encrypted_node_files, load_secret_decryptor, rotate_identity
from cluster.directory.opening import find_platform_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.runtime.durable import sync_tree_to_disk
from cluster.runtime.paths import exists
from cluster.security import owners, secret_files
from cluster.security.secret_files import AGE_FILE_SUFFIX, SecretError
from swoosh.client import Key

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


@keys.command(epilog="Example: swoosh keys recipients my-cluster")
@_node_directory_argument
@output_option
def recipients(home: Path, output: str) -> None:
    """List who can decrypt the nodes' secrets.

    HOME is the cluster's directory. If the cluster was made without --for, HOME is one node's directory. The command
    also checks that each node can decrypt its secrets.
    """
    with exit_on_directory_error():
        if directory := find_platform_directory(home):
            _print_shared_recipients(directory, output)
            return
        vault = load_secret_decryptor(home)
        secrets = list_encrypted_node_files(home)
        own = vault.read_age_public_key()
        listed = secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
        for path in secrets:
            vault.decrypt_file(path)
    document = {"recipients": listed, "own": own, "secrets": [path.name for path in secrets]}
    print_result(
        output, document, ("RECIPIENT", ""), [(each, "this node" if each == own else "offline") for each in listed]
    )
    print_message(f"This node can decrypt its {format_count_with_noun(len(secrets), 'secret')}.")
    if own not in listed:
        exit_with_error(
            f"{home / RECIPIENTS_FILE_NAME} does not name this node's identity, {own}; "
            "run swoosh keys rotate to fix this"
        )


def _print_shared_recipients(directory: PlatformDirectory, output: str) -> None:
    secrets = directory.list_shared_secrets()
    holders = {}
    for node in directory.names:
        vault = directory.get_decryptor(node)
        holders[vault.read_age_public_key()] = node
        for path in (*secrets, *directory.list_own_secrets(node)):
            vault.decrypt_file(path)
    holders |= dict.fromkeys(directory.read_offline_recipients(), "offline")
    document = {"recipients": list(holders), "secrets": [path.name for path in secrets]}
    print_result(output, document, ("RECIPIENT", ""), holders.items())
    print_message("Each node can decrypt its own keys and all shared secrets.")


@keys.command(epilog="Example: swoosh keys seal gitea-secret --into my-cluster")
@click.argument("path", type=EXISTING_FILE)
@click.option(
    "--into",
    type=EXISTING_FOLDER,
    help="The cluster's directory. If the cluster was made without --for, name one node's directory. Default: the "
    "directory that PATH is in.",
)
def seal(path: Path, into: Path | None) -> None:
    """Encrypt the file PATH for the nodes.

    The encrypted file has the same name, followed by .age. Delete the unencrypted file yourself.
    """
    home = into or path.parent
    with exit_on_directory_error():
        if directory := find_platform_directory(home):
            name = path.name + AGE_FILE_SUFFIX
            verb = "Replaced" if exists(directory.config_folder / name) else "Made"
            directory.seal_secret(name, path.read_bytes())
            print_message(
                f'{verb} {directory.config_folder / name}. Name it in swoosh.toml as "{name}". '
                f"The nodes do not need {path}, so delete it, or keep it in a safe place."
            )
            print_apply_advice(directory)
            return
    if not exists(home / RECIPIENTS_FILE_NAME):
        exit_with_error(
            f"nothing was sealed, because {home} has no {RECIPIENTS_FILE_NAME}. Name the cluster's directory with "
            "--into. If the cluster was made without --for, seal the file once for each node, as in "
            "--into my-cluster/node-1"
        )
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
    print_message(
        f"Sealed into {target}. Name that file in swoosh.toml. "
        f"Once every node has it, delete {path}, or keep it in a safe place."
    )


@keys.command(epilog="Example: swoosh keys rotate my-cluster")
@_node_directory_argument
def rotate(home: Path) -> None:
    """Replace the keys that decrypt the nodes' secrets.

    Each node of the cluster in HOME gets a new age identity, and all secrets are encrypted again.

    If the cluster was made without --for, HOME is one node's directory. If HOME is only a copy of that directory, first
    copy the new *.age files to the node, and then the new identity. Then restart the node.
    """
    with exit_on_directory_error():
        if directory := find_platform_directory(home):
            directory.rotate_identities()
            print_message(f"The secrets of {', '.join(directory.names)} are sealed for new identities.")
            print_apply_advice(directory)
            return
        vault = load_secret_decryptor(home)
        sealed = rotate_identity(home)
        print_message(f"{len(sealed)} secrets of {home.name} are sealed for {vault.read_age_public_key()}.")
    for path in sealed:
        if home.resolve() not in path.parents:
            print_message(f"If other nodes use {path}, too, seal it for each of them before they restart.")
    if vault.path.resolve().parent == home.resolve():
        print_message(
            "A node that runs here needs no restart. One elsewhere needs the *.age files before the new identity."
        )
    else:
        print_message(
            f"A node that systemd or a container runs has a copy of the old one: systemctl restart swoosh@{home.name}"
        )


def _print_fields(output: str, **fields: str) -> None:
    print_result(output, fields, [name.upper() for name in fields], [tuple(fields.values())])
