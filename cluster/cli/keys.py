"""``swoosh keys``: manages signing keys, and the identities that decrypt secrets. A private key never leaves its file.

A node's secrets are next to its ``swoosh.toml``, encrypted to the recipients in ``recipients.txt``: first the node's
own, then the offline one. Rotation rewrites every file in two steps. If it is interrupted, the current identity can
still decrypt everything.
"""

from __future__ import annotations

import stat
import sys
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path

import click

from cluster import config
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE, FOLDER
from cluster.cli.output import output_option, show
from cluster.config import Misconfigured
from cluster.runtime.durable import new_file, sync_tree
from cluster.security import owners, secret_files
from cluster.security.secret_files import SUFFIX, SecretError, Vault
from swoosh import text as text_file
from swoosh.client import Key

RECIPIENTS = "recipients.txt"
THIS_NODE = "# this node"

_home = click.argument("home", type=FOLDER)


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
    identity, recipient = secret_files.new_identity()
    try:
        secret_files.write_private(path, identity if is_age else key.pem())
        sync_tree(path)
    except FileExistsError:
        fail(f"{path} exists; a key is never overwritten")
    except OSError as error:
        fail(str(error))
    if is_age:
        _print(output, path=str(path), recipient=recipient)
        return
    _print(output, path=str(path), principal=key.principal)
    say("To register it, an admin runs: swoosh identity add NAME PRINCIPAL --role ROLE --key admin.pem")


@keys.command("show", epilog="Example: swoosh keys show me.pem")
@click.argument("path", type=FILE)
@output_option
def show_key(path: Path, output: str) -> None:
    """Print the public key (the principal) of the key in PATH.

    If the output is not a terminal, nothing else is printed, so scripts can use it.
    """
    try:
        principal = Key.load(path).principal
    except ValueError as error:
        fail(str(error))
    if output == "table" and not sys.stdout.isatty():
        click.echo(principal)
    else:
        _print(output, path=str(path), principal=principal)


@keys.command(epilog="Example: swoosh keys recipients my-cluster/node-1")
@_home
@output_option
def recipients(home: Path, output: str) -> None:
    """List who can decrypt a node's secrets.

    HOME is the node's directory. It also checks that the node's own age identity decrypts each secret.
    """
    try:
        vault, secrets = _vault(home), sealed(home)
        own = vault.recipient()
        listed = secret_files.recipients_in(home / RECIPIENTS)
        for path in secrets:
            vault.open(path)
    except (SecretError, Misconfigured) as error:
        fail(str(error))
    document = {"recipients": listed, "own": own, "secrets": [path.name for path in secrets]}
    show(output, document, ("RECIPIENT", ""), [(each, "this node" if each == own else "offline") for each in listed])
    say(f"This node opens its {len(secrets)} secrets.")
    if own not in listed:
        fail(f"{home / RECIPIENTS} does not name this node's identity, {own}; run swoosh keys rotate to fix this")


@keys.command(epilog="Example: swoosh keys seal gitea-secret --into my-cluster/node-1")
@click.argument("path", type=FILE)
@click.option("--into", type=FOLDER, help="The node's directory. Default: the directory that contains PATH.")
def seal(path: Path, into: Path | None) -> None:
    """Encrypt the file PATH for a node.

    The encrypted file has the same name, followed by .age. Delete the unencrypted file yourself.
    """
    home = into or path.parent
    target = home / (path.name + SUFFIX)
    try:
        secret_files.write_private(
            target, secret_files.seal(path.read_bytes(), secret_files.recipients_in(home / RECIPIENTS))
        )
        owners.give(target, home.stat())
        sync_tree(target)
    except FileExistsError:
        fail(f"{target} exists; remove it first if it is to be replaced")
    except (OSError, SecretError) as error:
        fail(str(error))
    say(f"Sealed into {target}. Name that file in swoosh.toml, and delete {path}.")


@keys.command(epilog="Example: swoosh keys rotate my-cluster/node-1")
@_home
def rotate(home: Path) -> None:
    """Replace the key that decrypts a node's secrets.

    The node in the directory HOME gets a new age identity. Its secrets are encrypted again, for that identity and for
    the other recipients.
    """
    try:
        held = _vault(home)
        own = held.recipient()
        others = _others(home / RECIPIENTS, own)
        identity, recipient = secret_files.new_identity()
        plain = {path: held.open(path) for path in sealed(home)}
        _seal_all(plain, [own, recipient, *others])
        replace(held.path, identity)
        _seal_all(plain, [recipient, *others])
        lines = [THIS_NODE, recipient, "# offline", *others]
        replace(home / RECIPIENTS, "\n".join([*lines, ""]).encode())
    except (OSError, SecretError, Misconfigured) as error:
        fail(str(error))
    say(f"{len(plain)} secrets of {home.name} are sealed for {recipient}.")
    for path in plain:
        if home.resolve() not in path.parents:
            say(f"If other nodes use {path}, too, seal it for each of them before they restart.")
    if held.path.resolve().parent == home.resolve():
        say("A node that runs here needs no restart. One elsewhere needs the *.age files before the new identity.")
    else:
        say(f"A node that systemd or a container runs has a copy of the old one: systemctl restart swoosh@{home.name}")


def _others(path: Path, own: str) -> list[str]:
    """The recipients beside the node: after an interrupted rotation, the file still names its last identity."""
    listed, lines = secret_files.recipients_in(path), text_file.decode(path.read_bytes()).splitlines()
    last = [below.strip() for line, below in pairwise(lines) if line.strip() == THIS_NODE]
    return [each for each in listed if each not in (own, *last)]


def sealed(home: Path) -> list[Path]:
    """The encrypted files of a node: those in its directory, and those that its configuration names elsewhere."""
    settings = config.load(home / "swoosh.toml")
    used = filter(secret_files.is_sealed, (*settings.used, *(settings.caller_tls or ())))
    found = (*home.glob(f"*{SUFFIX}"), settings.key_path, settings.certificates / config.TLS_KEY, *used)
    return sorted({path.resolve() for path in found})


def _vault(home: Path) -> Vault:
    return config.load(home / "swoosh.toml").vault


def _seal_all(plain: dict[Path, bytes], recipients: Iterable[str]) -> None:
    for path, content in plain.items():
        replace(path, secret_files.seal(content, list(recipients)))


def replace(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Replace a file in one step, that of a link where it lies. The new content is on the disk when this returns.

    The file keeps its owner, group and mode, so that the node can still read it when root replaces it. A file that did
    not exist gets ``mode``, and the owner of its directory.
    """
    path = path.resolve()
    with new_file(path) as draft:
        draft.unlink(missing_ok=True)
        secret_files.write_private(draft, data)
        if path.exists():
            like = path.stat()
            mode = stat.S_IMODE(like.st_mode)
        else:
            like = path.parent.stat()
        owners.give(draft, like)
        draft.chmod(mode)


def _print(output: str, **fields: str) -> None:
    show(output, fields, [name.upper() for name in fields], [tuple(fields.values())])
