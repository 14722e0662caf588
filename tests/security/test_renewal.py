"""A running node takes up a renewed certificate, and warns before one expires."""

import os
import ssl
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.runtime.clock import ManualClock, SystemClock
from cluster.security import certificates, tls
from cluster.security.renewal import NodeCertificateReloader, load_credentials_with_retry
from cluster.security.tls import NodeTlsCredentials, PeerName
from tests.helpers.common.tls_handshake import handshake
from tests.helpers.raft.peer_members import CLUSTER, VALIDITY, Papers, write_node_certificates

DAY_US = 86_400_000_000


@pytest.fixture(scope="module")
def papers(tmp_path_factory: pytest.TempPathFactory) -> Papers:
    return Papers(tmp_path_factory.mktemp("papers"))


class Home:
    """The files of n1, whose key may be replaced."""

    def __init__(self, papers: Papers, directory: Path) -> None:
        self.papers = papers
        self.clock = ManualClock(SystemClock().wall_us())
        directory.mkdir()
        self.now = datetime.fromtimestamp(self.clock.wall_us() / 1e6, UTC)
        self.credentials = write_node_certificates(directory, papers.authority.certificate, self.issue(days=100))
        self.file, self.key = directory / "node.crt", self.credentials.key
        os.utime(self.file, (0, 0))  # some file systems count time in steps
        self.renewal = NodeCertificateReloader(
            self.load, (self.file, directory / "ca.crt"), self.credentials, self.clock
        )

    def issue(self, *, days: int) -> certificates.CertificateAndKey:
        life = {"not_before": VALIDITY["not_before"], "not_after": self.now + timedelta(days=days, minutes=1)}
        return certificates.issue_node_certificate(self.papers.authority, PeerName("n1", CLUSTER), **life)

    def renew(self, *, days: int) -> None:
        made = self.issue(days=days)
        self.file.write_bytes(made.certificate)
        self.key = made.key

    def load(self) -> NodeTlsCredentials:
        return certificates.read_node_credentials(self.file.parent, self.key)

    def shown(self, server: ssl.SSLContext) -> bytes:
        """The certificate that another member sees."""
        dialling, _ = handshake(
            tls.create_client_context(self.papers.nodes["n2"], tls.RAFT_ALPN_PROTOCOL), server, f"n1.{CLUSTER}"
        )
        return ssl.DER_cert_to_PEM_cert(dialling.getpeercert(binary_form=True) or b"").encode()


def test_new_connections_use_the_renewed_certificate(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    server = tls.create_server_context(home.credentials)
    home.renewal.watch.reload_if_changed()
    assert home.shown(server) == home.credentials.certificate
    home.renew(days=200)
    home.renewal.watch.reload_if_changed()
    assert home.shown(server) == home.file.read_bytes() and home.renewal.days_until_expiry == 200


def test_a_renewal_while_a_node_starts_is_taken_up(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    read = home.load()
    home.renew(days=200)
    renewal = NodeCertificateReloader(home.load, (home.file,), read, home.clock)
    server = tls.create_server_context(read)
    assert home.shown(server) == read.certificate and renewal.days_until_expiry == 100
    renewal.watch.reload_if_changed()
    assert home.shown(server) == home.file.read_bytes() and renewal.days_until_expiry == 200


async def test_a_start_between_the_two_files_of_a_renewal_waits_for_the_second(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    made = home.issue(days=200)
    home.key = made.key
    with pytest.raises(ValueError, match="does not belong to the key"):
        await load_credentials_with_retry(home.load, Mock(sleep=AsyncMock()))
    meanwhile = AsyncMock(side_effect=lambda seconds: home.file.write_bytes(made.certificate))
    assert (await load_credentials_with_retry(home.load, Mock(sleep=meanwhile))).certificate == made.certificate


def test_a_certificate_without_its_key_is_not_taken_until_the_key_follows(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    home.renew(days=200)
    key = home.key
    home.key = home.credentials.key
    home.renewal.watch.reload_if_changed()
    assert home.renewal.days_until_expiry == 100
    home.key = key
    home.renewal.watch.reload_if_changed()
    assert home.renewal.days_until_expiry == 200


def test_a_certificate_of_another_authority_is_not_taken_and_is_reported(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    other = Papers(tmp_path / "other")
    file = home.file
    kept = file.rename(file.with_name("kept"))
    made = certificates.issue_node_certificate(other.authority, PeerName("n1", CLUSTER), **VALIDITY)
    file.write_bytes(made.certificate)
    home.key = made.key
    home.renewal.watch.reload_if_changed()
    assert home.renewal.days_until_expiry == 100
    assert "with another key" in (home.renewal.describe_certificate_problem() or "")
    kept.rename(file)
    home.key = home.credentials.key
    home.renewal.watch.reload_if_changed()
    assert home.renewal.describe_certificate_problem() is None, "the file in use is back"


def test_a_withdrawn_authority_is_refused_in_both_directions(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    new = Papers(tmp_path / "new")
    server = tls.create_server_context(home.credentials)
    client = tls.create_client_context(home.credentials, tls.RAFT_ALPN_PROTOCOL)
    closings = []
    trusted = home.file.with_name("ca.crt")
    both = new.authority.certificate + papers.authority.certificate
    server.on_withdrawal.append(lambda: closings.append("closed"))
    old_peer, new_peer = (replace(each.nodes["n2"], authority=both) for each in (papers, new))

    def connect(peer):
        handshake(client, tls.create_server_context(peer), f"n2.{CLUSTER}")
        return accept(peer)

    def accept(peer):
        return handshake(tls.create_client_context(peer, tls.RAFT_ALPN_PROTOCOL), server, f"n1.{CLUSTER}")[1]

    def take(authorities):
        trusted.with_name("draft").write_bytes(authorities)
        trusted.with_name("draft").replace(trusted)
        home.renewal.watch.reload_if_changed()

    take(both)
    earlier = connect(old_peer)
    take(new.authority.certificate)
    assert home.renewal.describe_certificate_problem() and connect(old_peer), (
        "not while its own certificate is from the old one"
    )
    made = certificates.issue_node_certificate(new.authority, PeerName("n1", CLUSTER), **VALIDITY)
    home.file.write_bytes(made.certificate)
    home.key = made.key
    take(both)
    assert not closings and not server.is_connection_outdated(earlier)
    take(new.authority.certificate)
    assert (
        closings == ["closed"]
        and server.is_connection_outdated(earlier)
        and not server.is_connection_outdated(connect(new_peer))
    )
    for attempt in (connect, accept):
        with pytest.raises(ssl.SSLCertVerificationError):
            attempt(old_peer)
    only = certificates.compute_authority_id(new.authority.certificate)
    assert home.renewal.trust == certificates.TrustedAuthorities((only,), only)


def test_a_certificate_ends_with_the_first_of_its_chain(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    home.renew(days=20)
    with home.file.open("ab") as file:
        file.write(papers.authority.certificate)
    home.renewal.watch.reload_if_changed()
    assert home.renewal.days_until_expiry == 20


def test_a_warning_comes_thirty_days_before_the_end(papers: Papers, tmp_path: Path) -> None:
    home = Home(papers, tmp_path / "n1")
    assert home.renewal.describe_certificate_problem() is None
    assert not home.renewal.is_expiring
    home.clock.set_wall_time_us(home.clock.wall_us() + 80 * DAY_US)
    assert home.renewal.is_expiring
    assert home.renewal.describe_certificate_problem() == "its certificate expires in 20 days: swoosh certs renew"
    home.clock.set_wall_time_us(home.clock.wall_us() + 30 * DAY_US)
    assert "has expired" in (home.renewal.describe_certificate_problem() or "")
