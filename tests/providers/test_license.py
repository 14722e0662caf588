"""The built-in license provider reports the license in a file, renews the fact, and never overrules an authority."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from chaos.workload.solo import TERM
from cluster.providers.license import FACT_LIFETIME_MS, POLL_SECONDS, LicenseFileProvider
from swoosh import canonical, signing
from swoosh.outcome import Code, Refused
from tests.helpers.node.leading import Leading

YEAR_MS = 365 * 24 * 3_600_000


class Shop(Leading):
    """A file, and the provider that reads it."""

    step = POLL_SECONDS

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.path, self.provider = path, LicenseFileProvider(path)

    def write(self, *, by: str = "probe", subject: str | None = None, lasts_ms: int = YEAR_MS, **change: Any) -> None:
        until = self.solo.now_ms + lasts_ms
        body = {"license_id": "l", "status": "active", "valid_until": until}
        sent = self.solo.fact_item(
            "license", subject or self.solo.machine.cluster_id, body, by=by, expires_at=until
        ).sent
        self.path.write_bytes(canonical.encode({**canonical.parse(sent), **change}))


@pytest.fixture
def shop(tmp_path: Path) -> Shop:
    return Shop(tmp_path / "license.json")


@pytest.mark.extended
async def test_a_file_becomes_a_fact_and_stays_fresh(shop: Shop) -> None:
    shop.write()
    await shop.run(FACT_LIFETIME_MS / 1000 * 2)
    assert len(shop.facts) == 4, "at the start, and at each two thirds of an hour"
    assert all(
        fact.expires_at <= fact.observed_at + FACT_LIFETIME_MS and fact.gathered_term == TERM for fact in shop.facts
    )
    held = shop.solo.machine.registry.get_newest_fact("license", shop.solo.machine.cluster_id)
    assert held is not None and held.expires_at > shop.solo.now_ms


async def test_a_file_created_later_is_found(shop: Shop) -> None:
    await shop.run(10)
    assert not shop.facts
    shop.write()
    await shop.run(POLL_SECONDS)
    assert len(shop.facts) == 1


@pytest.mark.parametrize(
    "change",
    [
        {"by": "alice"},
        {"subject": "swoosh-another"},
        {"signature": "AAAA"},
        {"seq": 99},
        {"lasts_ms": 0},
        {"kind": "capacity"},
    ],
)
async def test_a_file_with_another_signer_or_subject_gives_no_fact(shop: Shop, change: dict[str, Any]) -> None:
    shop.write(**change)
    await shop.run(10)
    assert not shop.facts


async def test_the_end_of_a_license_is_announced_a_month_before(shop: Shop) -> None:
    shop.write(lasts_ms=40 * 24 * 3_600_000)
    await shop.run(POLL_SECONDS)
    assert shop.provider.problem is None
    shop.write(lasts_ms=20 * 24 * 3_600_000 + 60_000)
    await shop.run(POLL_SECONDS)
    assert shop.provider.problem == "the license ends in 20 days: swoosh license new"


async def test_a_signature_is_verified_again_only_when_the_file_changes(shop, monkeypatch):
    shop.write()
    await shop.run(POLL_SECONDS)
    verify = Mock(wraps=signing.is_signature_valid)
    monkeypatch.setattr(signing, "is_signature_valid", verify)
    await shop.run(5 * POLL_SECONDS)
    assert verify.call_count == 0
    shop.write(seq=99)
    await shop.run(5 * POLL_SECONDS)
    assert verify.call_count == 1
    assert shop.provider.problem == "its signature does not verify"


async def test_a_missing_file_is_reported_once(shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
    await shop.run(20)
    assert capsys.readouterr().out.count("license file gives no fact") == 1


async def test_a_fact_that_the_cluster_refuses_is_reported_once(shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
    shop.write()
    shop.instead = Refused(Code.UNKNOWN_SIGNER, ("n1 is not registered",), "@cluster")
    await shop.run(20)
    assert shop.provider.problem == "the cluster refuses the license fact: n1 is not registered"
    assert capsys.readouterr().out.count("license file gives no fact") == 1
    shop.instead = None
    await shop.run(POLL_SECONDS)
    assert shop.provider.problem is None


async def test_a_file_does_not_replace_a_denial_by_an_authority(shop: Shop) -> None:
    shop.write()
    body = {"license_id": "l", "status": "denied", "valid_until": 0}
    shop.solo.fact("license", shop.solo.machine.cluster_id, body)
    await shop.run(10)
    assert not shop.facts and "said denied" in shop.provider.problem


async def test_the_fact_expires_with_the_license(shop: Shop) -> None:
    shop.write(lasts_ms=60_000)
    await shop.run(300)
    assert shop.facts and max(fact.expires_at for fact in shop.facts) <= shop.solo.genesis.created_ms + 60_000
