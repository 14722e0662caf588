"""The manual's commands replace the keys of a cluster's directory."""

import pytest

from cluster.directory.platform_creation import STANDARD_KEYS
from cluster.identities import read_identities
from swoosh.client import Key
from tests.docs.sections import read_section_blocks
from tests.helpers.system.machines import machine

__all__ = ["machine"]


@pytest.mark.extended
async def test_each_key_is_revoked_and_has_a_successor_with_its_roles(found, machine):
    cluster = found(nodes=1)
    ada = machine("ada")
    cluster.start()
    await cluster.wait_until_ready()
    for job, name in (("helper", "proposer"), ("backup", "agent-1")):  # only `init --for` makes these folders
        (cluster.directory / job).mkdir()
        (cluster.keys / f"{name}.pem").rename(cluster.directory / job / f"{job}.pem")
    (cluster.keys / "agent-2.pem").rename(cluster.keys / "prometheus.pem")
    leaked = {each: Key.load(cluster.directory / each.file) for each in STANDARD_KEYS}
    old_license = (cluster.directory / "license.json").read_text()
    (ada.home / "my-cluster").symlink_to(cluster.directory)

    ada.sh("set -e\n" + "".join(read_section_blocks("security.md", "If a key leaks")), ada.home)

    async with cluster.open_client("admin") as client:
        identities = await read_identities(client)
    for each, old in leaked.items():
        new = identities[Key.load(cluster.directory / each.file).principal]
        assert identities[old.principal].revoked and not new.revoked
        assert (new.name, set(new.roles)) == (each.name, set(each.roles))
    assert (cluster.directory / "license.json").read_text() != old_license
