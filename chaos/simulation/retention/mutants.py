"""Plants bugs in retention and erasure. chaos/simulation/mutants.py says how they are used."""

from functools import partial
from typing import Any

from msgspec.structs import replace

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute, wrap_attribute, wrap_rule
from chaos.simulation.process import CURRENT
from cluster.integrity.replay import LogReplay
from cluster.node.cleanup import ErasureCleanup
from cluster.providers.remover import ExpiredDataRemover
from cluster.storage.store import Store
from swoosh import limits, reducer, retention
from swoosh.hlc import ZERO_HLC


def _is_faulty_node() -> bool:
    process = CURRENT.get()
    return process is not None and process.name == "n1"


def _remove_less_on_one_node() -> None:
    def make_patch(original: Any) -> Any:
        def remove(self: Any, batch: Any, removal: Any, applied: Any) -> None:
            original(self, batch, removal._replace(upto=removal.upto - _is_faulty_node()), applied)

        return remove

    wrap_attribute(Store, "_delete_expired_records", make_patch)


def _erase_less_on_one_node() -> None:
    def make_patch(original: Any) -> Any:
        return lambda c: {**original(c), **({"meta": c.regions.meta} if _is_faulty_node() else {})}

    wrap_rule("erase_project", make_patch)


def _replay_without_the_period() -> None:
    def make_patch(original: Any) -> Any:
        def apply(self: Any, *entry: Any) -> Any:
            policy_of = retention.get_retention_policy
            retention.get_retention_policy = lambda cluster, regions: retention.KEEP_EVERYTHING
            try:
                return original(self, *entry)
            finally:
                retention.get_retention_policy = policy_of

        return apply

    wrap_attribute(LogReplay, "apply", make_patch)


def _forget_all_keys_with_a_removal() -> None:
    substitute(
        reducer,
        "_is_idem_key_retained",
        lambda entry, project, registry: retention.get_removed_records_summary(project.regions) is None,
    )


def _take_old_bytes() -> None:
    def remove_records(original: Any, c: Any) -> Any:
        kept = original(c)["retention"]
        return {"retention": replace(kept, removed=replace(kept.removed, hlc=str(ZERO_HLC)))}

    wrap_rule("remove_records", lambda original: partial(remove_records, original))


def _halve_the_period() -> None:
    def make_patch(original: Any) -> Any:
        def policy_of(*regions: Any) -> Any:
            policy = original(*regions)
            return replace(policy, period_ms=policy.period_ms // 2)

        return policy_of

    wrap_attribute(retention, "get_retention_policy", make_patch)


def _remove_before_the_archive() -> None:
    async def archive(self: Any, leadership: Any, file: Any) -> None:
        await self._archiver.write(file, leadership.clock)

    substitute(ExpiredDataRemover, "_write_archive_file", archive)


def _remove_before_the_sinks() -> None:
    substitute(ExpiredDataRemover, "_find_last_delivered_seq", lambda self, project_id, first: limits.INTEGER_MAX)


def _skip_the_cleanup_on_one_node() -> None:
    def make_patch(original: Any) -> Any:
        async def clean_up(self: Any, erased_at: int) -> None:
            if _is_faulty_node():
                await self._purger.mark_erasure_cleaned(erased_at)
                self._cleaned = erased_at
            else:
                await original(self, erased_at)

        return clean_up

    wrap_attribute(ErasureCleanup, "_remove_erased_data", make_patch)


MUTANTS: dict[str, Mutant] = {
    "remove-less-on-one-node": Mutant(
        "one node keeps a removed record", _remove_less_on_one_node, kind="divergence", seed=0
    ),
    "erase-less-on-one-node": Mutant(
        "one node keeps an erased brief", _erase_less_on_one_node, kind="divergence", seed=0
    ),
    "replay-without-the-period": Mutant(
        "a replay refuses the removals that the nodes have applied",
        _replay_without_the_period,
        kind="replay differs",
        seed=0,
    ),
    "forget-all-keys-with-a-removal": Mutant(
        "a key is forgotten before its own record is removed",
        _forget_all_keys_with_a_removal,
        kind="applied twice",
        seed=0,
    ),
    "take-old-bytes": Mutant(
        "a request is applied again once its key is forgotten", _take_old_bytes, kind="old bytes applied again", seed=3
    ),
    "halve-the-period": Mutant("records and keys leave too early", _halve_the_period, kind="removed early", seed=0),
    "remove-before-the-archive": Mutant(
        "records leave although the archive has failed",
        _remove_before_the_archive,
        kind="removed before archived",
        seed=2,
    ),
    "remove-before-the-sinks": Mutant(
        "records leave although a sink lacks them", _remove_before_the_sinks, kind="removed before delivered", seed=3
    ),
    "skip-the-cleanup-on-one-node": Mutant(
        "one node keeps its log and snapshots after an erasure",
        _skip_the_cleanup_on_one_node,
        kind="not erased",
        seed=0,
    ),
}
