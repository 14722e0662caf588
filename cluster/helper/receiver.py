"""Implements the logic of a provisioner, which provisions assets outside the cluster.

It follows the rules for all receivers (docs/reference/effect-hooks.md), and is short enough to serve as an example:

* A request is on disk before it is carried out. After a crash, the last request of each asset is carried out again,
  which changes nothing if it had been completed.
* A request with an older term or index than the last one for its asset is refused. So a former leader or a delayed call
  changes nothing.
* If the last request is repeated, it gets the same receipt, and no new line in the ledger.

It must never use a name as a path, because the name of an asset does not say where it is stored.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated, Any, Literal, NamedTuple, Protocol

import msgspec
from msgspec import Meta

from cluster.runtime import exits
from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.hashing import digest
from swoosh.inputs import Count, Word, check_names
from swoosh.proposal import project_id

NonNegativeInt = Annotated[int, Meta(ge=0)]


class AssetEffectRequest(msgspec.Struct, frozen=True):
    """Holds the leader's request to provision or revert an asset. Unknown fields are ignored."""

    cluster_id: Word
    project: str
    asset: str
    kind: Word
    units: Count
    effect: Word
    action: Literal["provision", "revert"]
    term: NonNegativeInt
    index: NonNegativeInt

    def __post_init__(self) -> None:
        check_names("asset", self.asset)

    @property
    def receipt(self) -> str:
        """Return the receipt for this request, which is a hash of its cluster, project, asset, effect and action.

        A repeated request therefore gets the same receipt.
        """
        names = {"cluster_id": self.cluster_id, "project": self.project, "asset": self.asset}
        return digest("receipt", {**names, "effect": self.effect, "action": self.action})


class RequestLedger(Protocol):
    """Declares a store for the provisioner's requests, one per line. A line is durable once `append` has
    returned.
    """

    def __iter__(self) -> Iterator[bytes]: ...

    def append(self, line: bytes) -> None: ...


class AssetStore(Protocol):
    """Creates and removes assets. Both operations may be repeated."""

    def create_asset(self, project: str, asset: str) -> None: ...

    def clear(self, project: str, asset: str) -> None: ...

    def find_asset_problem(self, project: str, asset: str) -> tuple[Literal["amber", "red"], str] | None:
        """Return the severity and description of a problem with a provisioned asset, or None if the asset is
        healthy.
        """
        ...


class ReceiverResponse(NamedTuple):
    """Holds an HTTP status and the JSON body that goes with it."""

    status: int
    document: dict[str, Any]


class EffectReceiver:
    """Handles requests to provision and revert assets.

    The receiver serves only one cluster: the first cluster that sends it a request.
    """

    def __init__(self, ledger: RequestLedger, ground: AssetStore, units: int) -> None:
        """Restore the state from the ledger. ``units`` is the total capacity.

        Raises:
            ValueError: A line of the ledger is not a request.
        """
        self._ledger = ledger
        self._ground = ground
        self._units = units
        self._last: dict[tuple[str, str], AssetEffectRequest] = {}
        for number, line in enumerate(ledger, 1):
            try:
                self._remember_request(msgspec.json.decode(line, type=AssetEffectRequest))
            except DECODE_OR_DEPTH_ERRORS as error:
                raise ValueError(f"line {number} of the ledger: {error}") from None
        for request in self._last.values():
            self._create_or_remove_asset(request)

    def handle_effect_request(self, body: bytes) -> ReceiverResponse:
        """Handle ``POST /effects``."""
        try:
            request = msgspec.json.decode(body, type=AssetEffectRequest)
            project_id(request.project)
        except (*DECODE_OR_DEPTH_ERRORS, Malformed) as error:
            return ReceiverResponse(400, {"error": str(error)})
        refusal = self._build_refusal_if_not_allowed(request)
        if refusal is not None:
            return refusal
        if not self._is_repeated_request(request):
            self._ledger.append(canonical.encode(msgspec.to_builtins(request)))
        self._remember_request(request)
        exits.failpoint("receiver.written")
        self._create_or_remove_asset(request)
        exits.failpoint("receiver.done")
        return ReceiverResponse(200, {"receipt": request.receipt})

    def report_capacity(self) -> ReceiverResponse:
        """Handle ``GET /capacity``."""
        return ReceiverResponse(200, {"units_free": max(0, self._units - self._count_used_units())})

    def report_health(self, project: str) -> ReceiverResponse:
        """Handle ``GET /health/{project}``, by reporting the health of the project's worst asset."""
        assets = sorted(name for (owner, name) in self._iter_provisioned_assets() if owner == project)
        faults_seen = [
            seen for seen in (self._ground.find_asset_problem(project, name) for name in assets) if seen is not None
        ]
        if not assets:
            return ReceiverResponse(200, {"status": "red", "detail": f"nothing is provisioned for {project[:80]}"})
        if faults_seen:
            status = "red" if any(status == "red" for status, _ in faults_seen) else "amber"
            return ReceiverResponse(200, {"status": status, "detail": "; ".join(detail for _, detail in faults_seen)})
        return ReceiverResponse(200, {"status": "green", "detail": ""})

    # --- requests -----------------------------------------------------------------------------------------------------

    def _build_refusal_if_not_allowed(self, request: AssetEffectRequest) -> ReceiverResponse | None:
        owner = next(iter(self._last.values()), request).cluster_id
        if request.cluster_id != owner:
            return ReceiverResponse(403, {"error": f"this provisioner belongs to cluster {owner}"})
        previous = self._last.get((request.project, request.asset))
        if previous is not None and _is_outdated_request(request, previous):
            return ReceiverResponse(
                409, {"error": f"this asset has a later request: term {previous.term}, index {previous.index}"}
            )
        if request.action == "provision" and not self._is_repeated_request(request):
            free = self._units - self._count_used_units()
            if request.units > free:
                return ReceiverResponse(503, {"error": f"{request.units} units are needed; {free} are free"})
        return None

    def _is_repeated_request(self, request: AssetEffectRequest) -> bool:
        previous = self._last.get((request.project, request.asset))
        return previous is not None and previous.effect == request.effect

    def _remember_request(self, request: AssetEffectRequest) -> None:
        """Remember ``request`` in memory as the latest request for its asset.

        A leader may repeat a request in a later Raft term. The repeat is remembered here, but is not written to the
        ledger, so a restarted receiver knows only the older term. That is safe, because the older term admits only the
        same request again.
        """
        self._last[request.project, request.asset] = request

    def _create_or_remove_asset(self, request: AssetEffectRequest) -> None:
        change = self._ground.create_asset if request.action == "provision" else self._ground.clear
        change(request.project, request.asset)

    def _iter_provisioned_assets(self) -> Iterable[tuple[str, str]]:
        return (place for place, request in self._last.items() if request.action == "provision")

    def _count_used_units(self) -> int:
        return sum(self._last[place].units for place in self._iter_provisioned_assets())


def _is_outdated_request(request: AssetEffectRequest, seen: AssetEffectRequest) -> bool:
    """Return whether ``request`` is older than ``seen``, the latest request for the same asset.

    A request with the same log index but another effect also counts as outdated, because each log index belongs to one
    effect.
    """
    if request.index == seen.index and request.effect != seen.effect:
        return True
    return request.term < seen.term or request.index < seen.index
