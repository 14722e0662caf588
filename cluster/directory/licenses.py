"""Issues the license that a cluster's owner gives to themselves, if the cluster uses no license authority."""

from pathlib import Path

from cluster.directory.files import LICENSE_FILE_NAME
from cluster.network.license_gate import LICENSE_NO_END_MS
from cluster.runtime.clock import Clock
from swoosh import canonical, facts, text
from swoosh.client import Key
from swoosh.facts import SubmittedFact
from swoosh.proposal import encode_for_log

PROVIDER_KEY_FILE = "keys/provider.pem"
OWN_LICENSE_ID = "development"


def sign_license(provider: Key, cluster_id: str, clock: Clock, until_ms: int = LICENSE_NO_END_MS) -> bytes:
    """Return the content of a license file, signed with the key ``provider``.

    The license has the form of a signed fact, which each node's built-in license provider reports to the cluster.
    """
    fact = {
        "kind": "license",
        "subject": cluster_id,
        "observed_at": clock.wall_us() // 1000,
        "seq": 0,
        "expires_at": until_ms,
        "body": {"license_id": OWN_LICENSE_ID, "status": "active", "valid_until": until_ms},
        "provider": provider.principal,
    }
    return canonical.encode(provider.sign_fact(fact, cluster_id))


def read_license(path: Path) -> SubmittedFact:
    """Read a license file, without verifying its signature. Raise OSError, ValueError or Malformed."""
    return facts.decode_fact(encode_for_log(canonical.parse(text.decode_text_file(path.read_bytes()).encode())))


def renew_license(directory: Path, cluster_id: str, clock: Clock) -> None:
    """Write a new license for the local cluster in ``directory``, since those of earlier releases end after a year."""
    (directory / LICENSE_FILE_NAME).write_bytes(
        sign_license(Key.load(directory / PROVIDER_KEY_FILE), cluster_id, clock)
    )
