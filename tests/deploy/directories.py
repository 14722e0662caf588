"""Makes clusters' directories for Compose, Swarm and systemd with the real commands."""

import trustme
import yaml

from tests.helpers.node.terminal import swoosh


def succeed(*words):
    result = swoosh(*words)
    assert result.exit_code == 0, result.output


def make_directory(path, platform, machines=()):
    succeed("init", path, "--for", platform, *(word for machine in machines for word in ("--at", machine)))
    return path


def prepare(directory):
    succeed("prepare", directory)
    return directory / "generated"


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new, 1))


def read_yaml(path):
    return yaml.safe_load(path.read_text())


def add_tls(directory, plain_http="nobody"):
    """The certificate is like a public one: it comes with an intermediate authority, and without the root."""
    certificate = trustme.CA().create_child_ca().issue_cert("swoosh.example")
    (directory / "config/tls.crt").write_bytes(b"".join(each.bytes() for each in certificate.cert_chain_pems))
    certificate.private_key_pem.write_to_path(directory.parent / "tls.key")
    succeed("keys", "seal", directory.parent / "tls.key", "--into", directory)
    edit(directory / "config/swoosh.toml", "\n[http]\n", f'\n[http]\nplain_http = "{plain_http}"\n')
    return certificate
