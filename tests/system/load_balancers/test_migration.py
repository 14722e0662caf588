"""A whole migration from a large WHOOSH runs through faults of real nodes, behind each shipped load balancer.

`make load-balancer-migration` runs this, and prints the share of failed calls.
"""

import asyncio
from contextlib import closing

import pytest

from chaos.live.load_balancers import LOAD_BALANCERS
from cluster.chaos.migration.live import start_migration_site
from cluster.chaos.migration.story import WhooshSize
from cluster.chaos.migration.summary import format_migration_summary
from tests.helpers.needs import needs

pytestmark = [pytest.mark.extended, pytest.mark.timeout(3_600)]


@pytest.mark.parametrize("name", [pytest.param(name, marks=needs(name)) for name in LOAD_BALANCERS])
async def test_nothing_is_doubled_the_rollout_goes_on_and_no_election_lacks_a_fault(name, tmp_path):
    async with start_migration_site(seed=0, size=WhooshSize(projects=2_000, tasks=10_000)) as site:
        with closing(LOAD_BALANCERS[name](tmp_path, site.cluster.endpoints)) as balancer:
            await asyncio.to_thread(balancer.start)
            site.via = balancer.url
            outcome = await site.migrate()
    print(f"\n{name}:", *format_migration_summary(outcome), sep="\n")
    assert (outcome.violations, outcome.elections_without_fault) == ([], 0)
