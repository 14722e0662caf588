"""Connects to BACKBEAT, the shared clock of CHORUS: records the newest beat and the newest bar report, and publishes
the cluster's status once per beat.

Beat frames may arrive late, twice, out of order, in bursts, from another cluster, or not at all. One rule decides which
frames are recorded. It compares only with what is already recorded, so a new leader decides as the old leader did. A
frame is recorded if its phase has not ended and it is later (by beat, then phase) than the recorded frame. An earlier
frame is recorded once the recorded frame has expired, because Pulse, the sender, has then restarted.

A frame expires after `beat_stale_after_beats` beats, at the frame's own tempo. While a log entry is in flight, only the
newest frame is kept, so there is at most one fact per frame and never a queue. Bar reports follow the same rule,
compared by their last beat, and expire like frames.

Nothing is sent without a valid license. An open connection answers pings, so it is closed shortly before the license's
grace period ends, and opened again when the license allows it.

Without beats, the cluster has no open window. BACKBEAT's own SDK continues with invented beats in that case, but a
window that only this cluster sees would be useless.
"""

import asyncio
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import cycle
from urllib.parse import urlsplit

import msgspec
import structlog

from cluster.network.outbound import OutboundBlocked, OutboundGateway, UnreachableError, extract_host_and_port
from cluster.providers import beats
from cluster.providers.beats import (
    AGENT_NAME_PATTERN,
    BEAT_PHASES,
    CLUSTER_NAME_PATTERN,
    BackbeatStatusMessage,
    BarReport,
    BeatFrame,
    LegacyBeatFormatError,
)
from cluster.providers.broker import BrokerConnection, BrokerConnector, BrokerCredentials
from cluster.providers.provider import LeaderTermContext, Provider
from cluster.providers.system import OutsideSystemSettings, ProviderContext
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import NamedFile, SealedFile
from cluster.storage.project_summaries import RegionSummaries
from swoosh import facts, state
from swoosh.errors import Malformed
from swoosh.facts import StoredFact
from swoosh.outcome import FactAccepted
from swoosh.regions.license import explain_lapsed_license
from swoosh.state import ProjectRegions
from swoosh.windows import BEAT_FACT_SUBJECT

POLL_SECONDS = 0.1
"""The license and the connection to the BACKBEAT broker are checked at this interval."""
CLOSE_AHEAD_SECONDS = 0.5
"""An open connection to the BACKBEAT broker is closed this many seconds before the license's grace period ends."""
CONNECT_SECONDS_MAX = 15.0
"""Connecting to the broker may take this many seconds.

So no connection is started if the license's grace period ends sooner.
"""
RECONNECT_SECONDS = 2.0
FRAME_PAUSE_SECONDS = 0.02
"""The provider pauses for this many seconds between two recorded beat frames, so that a fast sender cannot fill the
log.

The pause equals the shortest possible phase, which is a third of a beat at 1,000 BPM.
"""
DEFAULT_TEMPO_MBPM = 1_000
"""This tempo, in thousandths of a beat per minute, is assumed while no beat frame is recorded.

It is the default of Pulse, the service that sends the beats.
"""
MS_PER_BEAT_AT_1_MBPM = 60_000 * 1_000
PROJECTS_BETWEEN_PAUSES = 64
MESSAGE_DROP_REASONS = ("late", "repeated", "backward", "foreign", "legacy", "malformed", "refused")
_ACTIVITY_OF_PHASE = {"PLAN": "planning", "WORK": "executing", "REVIEW": "reviewing", "REVERB": "completed"}
ACTIVITIES = (*_ACTIVITY_OF_PHASE.values(), "blocked")
_log = structlog.get_logger(__name__)


class BackbeatSettings(OutsideSystemSettings, frozen=True):
    """BACKBEAT, CHORUS's shared clock: the NATS servers that carry its beats, and the subjects and headers to use."""

    url: str = ""
    """NATS servers (`nats://host:port` or `tls://host:port`), separated by commas and tried in turn."""
    cluster: str = ""
    """The `cluster_id` of the beats to follow; beats of other clusters are ignored."""
    agent: str = ""
    """The `agent_id` under which this cluster reports its status; by default its cluster id."""
    credentials: SealedFile = ""
    """Sealed file with `user:password`, a token, an nkey seed or a `.creds` file."""
    authorities: NamedFile = ""
    """Certificates to trust with `tls://`; by default those of `[outbound]`."""
    certificate: NamedFile = ""
    """Client certificate, if the server asks for one."""
    certificate_key: SealedFile = ""
    """Sealed file with the key to the client certificate."""
    handshake_first: bool = False
    """Start TLS before the server's greeting. Set this if the NATS server has `handshake_first` turned on."""
    beat_subject: str = "backbeat.{cluster}.beat"
    """Subject on which beats arrive."""
    report_subject: str = "backbeat.{cluster}.report"
    """Subject on which bar reports arrive."""
    status_subject: str = "backbeat.status.{agent}"
    """Subject on which this cluster reports its status."""
    key_header: str = "X-Backbeat-Key"
    """Header of a status report that names the signing key."""
    signature_header: str = "X-Backbeat-Signature"
    """Header of a status report that holds its signature."""

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(url.strip() for url in self.url.split(",") if url.strip())

    def faults(self) -> Iterator[str]:
        if not self.url:
            if self != BackbeatSettings():
                yield "backbeat: url is missing; set it, or remove the section"
            return
        for url in self.urls:
            if "@" in url:
                yield "backbeat.url: put names and passwords into the file that backbeat.credentials names"
            elif not _is_nats_url(url):
                yield f"backbeat.url: expected nats://host:port or tls://host:port, got {url[:80]!r}"
        if not re.fullmatch(CLUSTER_NAME_PATTERN, self.cluster):
            yield f"backbeat.cluster: expected the cluster_id of the beats, got {self.cluster[:80]!r}"
        if self.agent and not re.fullmatch(AGENT_NAME_PATTERN, self.agent):
            yield f"backbeat.agent: expected 1 to 128 letters, digits, _ : or -, got {self.agent[:80]!r}"

    def expand_subject(self, template: str) -> str:
        """Return the NATS subject that results from filling `{cluster}` and `{agent}` into the template."""
        return template.replace("{cluster}", self.cluster).replace("{agent}", self.agent)

    def create_providers(self, host: ProviderContext) -> Iterator[Provider]:
        if not self.url:
            return
        from cluster.providers.nats import NatsBroker

        access = BrokerCredentials(
            login=self.credentials,
            authorities=self.authorities or host.authorities,
            certificate=self.certificate,
            certificate_key=self.certificate_key,
            handshake_first=self.handshake_first,
        )
        settings = msgspec.structs.replace(self, agent=self.agent or host.cluster_id)
        yield BackbeatProvider(settings, NatsBroker(access), host.outside, host.entropy)


def _is_nats_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("nats", "tls") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


class BackbeatProvider:
    """Records BACKBEAT's beats and bar reports as facts, and publishes the cluster's status once per beat."""

    name = "backbeat"

    def __init__(
        self, settings: BackbeatSettings, broker: BrokerConnector, outside: OutboundGateway, entropy: Entropy
    ) -> None:
        self._settings = settings
        self._broker = broker
        self._outside = outside
        self._entropy = entropy
        self.problem: str | None = None
        self._activities = RegionSummaries(_derive_project_activity)
        self.counts: Counter[str] = Counter()

    async def run(self, leadership: LeaderTermContext) -> None:
        """Keep a connection to one of the brokers, trying them in turn, until cancelled."""
        for url in cycle(self._settings.urls):
            try:
                await self._connect_and_handle_messages(leadership, url)
            except (OutboundBlocked, UnreachableError) as reason:
                self._set_problem(str(reason))
            await leadership.clock.sleep(RECONNECT_SECONDS * (0.5 + self._entropy.random()))

    async def _connect_and_handle_messages(self, leadership: LeaderTermContext, url: str) -> None:
        """Connect to a broker and handle its messages, until the connection is lost or must be closed.

        Raises:
            OutboundBlocked: the license or the outbound rules forbid the traffic.
            UnreachableError: the connection could not be opened, or was lost.
        """
        self._require_traffic_allowed(leadership, url, CONNECT_SECONDS_MAX)
        inbox = _BeatInbox(self._settings.cluster, self.counts)
        settings = self._settings
        subjects = (settings.expand_subject(settings.beat_subject), settings.expand_subject(settings.report_subject))
        connection = await self._broker.connect(url, subjects, inbox.receive_message)
        relay = asyncio.ensure_future(self._record_beats_and_publish_status(leadership, url, connection, inbox))
        try:
            while not relay.done():
                self._require_traffic_allowed(leadership, url, CLOSE_AHEAD_SECONDS)
                if connection.disconnect_reason is not None:
                    raise UnreachableError(connection.disconnect_reason)
                self._set_problem(self._describe_missing_beats(leadership, url))
                await wait_for_future_or_deadline(leadership.clock, leadership.clock.monotonic() + POLL_SECONDS, relay)
            await relay
        finally:
            relay.cancel()
            await connection.close()

    def _require_traffic_allowed(self, leadership: LeaderTermContext, url: str, ahead_s: float) -> None:
        """Raise ``OutboundBlocked`` unless the license and the outbound rules permit traffic to the broker at
        ``url``, both now and for the next ``ahead_s`` seconds.
        """
        self._outside.raise_if_blocked("backbeat", url)
        registry = leadership.registry
        license_fact = registry.get_newest_fact("license", registry.cluster_id)
        until_ms = leadership.now_ms + round(ahead_s * 1000)
        reason = license_fact and explain_lapsed_license(license_fact, until_ms, registry.setting("license_grace_ms"))
        if reason is not None:
            raise OutboundBlocked(f"backbeat: within {ahead_s:g} s, {reason}")

    def _describe_missing_beats(self, leadership: LeaderTermContext, url: str) -> str | None:
        recorded = leadership.registry.get_newest_fact("beat", BEAT_FACT_SUBJECT)
        if recorded is not None and not _is_expired(recorded, leadership.now_ms):
            return None
        dropped = ", ".join(
            f"{count} {what}" for what, count in sorted(self.counts.items()) if what in MESSAGE_DROP_REASONS
        )
        detail = f"; dropped so far: {dropped}" if dropped else ""
        return (
            f"connected to {extract_host_and_port(url)}, "
            f"but no fresh beat of {self._settings.cluster} was received{detail}"
        )

    def _set_problem(self, reason: str | None) -> None:
        if reason != self.problem and reason is not None and self.problem is None:
            _log.warning("backbeat", reason=reason)
        self.problem = reason

    # --- messages -----------------------------------------------------------------------------------------------------

    async def _record_beats_and_publish_status(
        self, leadership: LeaderTermContext, url: str, connection: BrokerConnection, inbox: _BeatInbox
    ) -> None:
        """Record the beat frames and bar reports that arrive in ``inbox`` as facts, and publish the cluster's
        status once for each beat.
        """
        claimed = None
        while True:
            await leadership.clock.sleep(FRAME_PAUSE_SECONDS)
            frame, report = await inbox.wait_for_newest_messages()
            if report is not None:
                await self._record_fact(
                    leadership, "bar_report", report.to_fact_body(), _compute_fact_lifetime_ms(leadership, None)
                )
            if frame is None or not await self._record_fact(
                leadership, "beat", frame.to_fact_body(), _compute_fact_lifetime_ms(leadership, frame)
            ):
                continue
            if frame.beat_index != claimed:
                claimed = frame.beat_index
                tally = await _count_projects_by_activity(leadership, self._activities)
                self._require_traffic_allowed(leadership, url, CLOSE_AHEAD_SECONDS)
                await self._publish_status(
                    leadership,
                    connection,
                    build_backbeat_status(tally, frame, self._settings.agent, leadership.principal),
                )

    async def _record_fact(
        self, leadership: LeaderTermContext, kind: str, body: facts.BeatFact | facts.BarReportFact, lives_ms: int
    ) -> bool:
        recorded = leadership.registry.get_newest_fact(kind, BEAT_FACT_SUBJECT)
        now_ms = leadership.now_ms
        reason = explain_why_message_is_dropped(body, recorded, now_ms)
        if reason is not None:
            self.counts[reason] += 1
            return False
        self.counts["missing"] += count_missed_beats(body, recorded, now_ms)
        fact = leadership.sign_fact(kind, BEAT_FACT_SUBJECT, msgspec.to_builtins(body), lives_ms=lives_ms)
        (answer,) = await leadership.submit([fact])
        self.counts[kind if isinstance(answer, FactAccepted) else "refused"] += 1
        if not isinstance(answer, FactAccepted):
            _log.warning("a fact was not taken", kind=kind, answer=str(answer)[:300])
        return isinstance(answer, FactAccepted)

    async def _publish_status(
        self, leadership: LeaderTermContext, connection: BrokerConnection, status: BackbeatStatusMessage
    ) -> None:
        """Publish the cluster's status, with a header that holds the node's signature over the message's bytes."""
        settings = self._settings
        data = msgspec.json.encode(status)
        signed = {
            settings.key_header: leadership.principal,
            settings.signature_header: leadership.sign_json_message(data),
        }
        await connection.publish(settings.expand_subject(settings.status_subject), data, signed)
        self.counts["claimed"] += 1


class _BeatInbox:
    """Holds the newest frame and the newest bar report that a connection has received, until they are recorded."""

    def __init__(self, cluster: str, counts: Counter[str]) -> None:
        self._cluster = cluster
        self._counts = counts
        self._frame: BeatFrame | None = None
        self._report: BarReport | None = None
        self._arrival: asyncio.Future[None] | None = None
        self._logged_kinds: set[str] = set()

    def receive_message(self, data: bytes) -> None:
        """Decode a BACKBEAT message, and keep it if it is the newest of its kind.

        This method never raises. Unusable messages are counted, and the first unusable message of each kind is logged.
        """
        try:
            message = beats.decode_backbeat_message(data)
        except LegacyBeatFormatError as error:
            self._drop_message("legacy", error.reason)
        except Malformed as error:
            self._drop_message("malformed", error.reason)
        else:
            self._keep_if_newest(message)

    def _keep_if_newest(self, message: BeatFrame | BarReport) -> None:
        if isinstance(message, BarReport):
            if self._report is None or message.to_beat >= self._report.to_beat:
                self._report = message
        elif message.cluster_id != self._cluster:
            return self._drop_message("foreign", f"a frame of cluster {message.cluster_id}")
        elif self._frame is None:
            self._frame = message
        else:
            self._counts["collapsed"] += 1
            self._frame = max(self._frame, message, key=compute_beat_sort_key)
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)

    def _drop_message(self, kind: str, reason: str) -> None:
        self._counts[kind] += 1
        if kind not in self._logged_kinds:
            self._logged_kinds.add(kind)
            _log.warning("backbeat: messages are ignored", what=kind, reason=reason)

    async def wait_for_newest_messages(self) -> tuple[BeatFrame | None, BarReport | None]:
        """Wait until a frame or a bar report has arrived, and then remove and return the newest of each."""
        while self._frame is None and self._report is None:
            self._arrival = asyncio.get_running_loop().create_future()
            await self._arrival
        newest = self._frame, self._report
        self._frame = self._report = None
        return newest


# --- deciding which messages are recorded -----------------------------------------------------------------------------


def compute_beat_sort_key(message: BeatFrame | facts.BeatFact | BarReport | facts.BarReportFact) -> tuple[int, int]:
    """Return a key that orders frames by beat and phase, and bar reports by their last beat."""
    if isinstance(message, BeatFrame | facts.BeatFact):
        # The phases of other providers are not checked.
        rank = BEAT_PHASES.index(message.phase) if message.phase in BEAT_PHASES else -1
        return message.beat_index, rank
    return message.to_beat, 0


def explain_why_message_is_dropped(
    body: facts.BeatFact | facts.BarReportFact, recorded: StoredFact | None, now_ms: int
) -> str | None:
    """Return why a frame or bar report must not replace the recorded fact, or None if it may.

    The reason is ``late``, ``repeated`` or ``backward``.
    """
    if isinstance(body, facts.BeatFact) and body.deadline_at <= now_ms:
        return "late"
    if recorded is None or _is_expired(recorded, now_ms):
        return None
    last = compute_beat_sort_key(msgspec.convert(recorded.body, type(body)))
    if compute_beat_sort_key(body) > last:
        return None
    return "repeated" if compute_beat_sort_key(body) == last else "backward"


def count_missed_beats(body: facts.BeatFact | facts.BarReportFact, recorded: StoredFact | None, now_ms: int) -> int:
    """Return the number of beats that were skipped between the recorded frame and the frame in ``body``."""
    if not isinstance(body, facts.BeatFact) or recorded is None or _is_expired(recorded, now_ms):
        return 0
    return max(0, body.beat_index - int(recorded.body["beat_index"]) - 1)


def _is_expired(recorded: StoredFact, now_ms: int) -> bool:
    return recorded.expires_at <= now_ms


def _compute_fact_lifetime_ms(leadership: LeaderTermContext, frame: BeatFrame | None) -> int:
    """Return how many milliseconds a beat or bar report stays valid.

    The setting `beat_stale_after_beats` gives that time in beats. The tempo is taken from ``frame``, or from the newest
    recorded frame if ``frame`` is None.
    """
    registry = leadership.registry
    recorded = registry.get_newest_fact("beat", BEAT_FACT_SUBJECT)
    if frame is not None:
        tempo_mbpm = frame.to_fact_body().tempo_mbpm
    else:
        tempo_mbpm = DEFAULT_TEMPO_MBPM if recorded is None else int(recorded.body["tempo_mbpm"])
    return int(registry.setting("beat_stale_after_beats")) * MS_PER_BEAT_AT_1_MBPM // max(tempo_mbpm, 1)


# --- the status claim -------------------------------------------------------------------------------------------------


def build_backbeat_status(
    tally: Mapping[str, int], frame: BeatFrame, agent: str, principal: str
) -> BackbeatStatusMessage:
    """Build the status that the cluster publishes to BACKBEAT for the beat in ``frame``.

    ``tally`` counts the projects by activity. The status's state is the most frequent activity among the projects in
    execution, and its notes list all counts. Its hybrid logical clock value directly follows the frame's value. The
    wall-clock part of that value is copied from the frame.
    """
    busy = [activity for activity in ACTIVITIES if tally.get(activity)]
    main_activity = max(busy, key=lambda activity: tally[activity]) if busy else "idle"
    wall, logical, _ = frame.hlc.split(":")
    return BackbeatStatusMessage(
        agent_id=agent,
        beat_index=frame.beat_index,
        state=main_activity,
        notes=", ".join(f"{tally[activity]} {activity}" for activity in (*ACTIVITIES, "idle") if tally.get(activity)),
        hlc=f"{wall}:{(int(logical, 16) + 1) & 0xFFFF:04x}:{principal[-4:]}",
    )


async def _count_projects_by_activity(leadership: LeaderTermContext, activities: RegionSummaries[str]) -> Counter[str]:
    """Count the projects by activity, such as `planning` or `idle`, as a status claim names them."""
    tally: Counter[str] = Counter()
    for number, project_id in enumerate(leadership.machine.project_ids(), 1):
        if (activity := activities.read(leadership.machine, project_id)) is not None:
            tally[activity] += 1
        if number % PROJECTS_BETWEEN_PAUSES == 0:
            await leadership.clock.sleep(0)  # let callers go first
    return tally


def _derive_project_activity(regions: ProjectRegions) -> str:
    if regions.lifecycle.phase != "EXECUTION":
        return "idle"
    control = state.derive_control_flags(regions)
    is_blocked = regions.policy.phase == "QUARANTINED" or control["Paused"] or control["Recovering"]
    return "blocked" if is_blocked else _ACTIVITY_OF_PHASE[regions.execution.phase]
