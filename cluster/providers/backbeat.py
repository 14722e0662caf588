"""BACKBEAT: records the newest beat and the newest bar report, and publishes the cluster's status once per beat.

Frames may arrive late, twice, out of order, in bursts, from another cluster, or not at all. One rule decides which are
recorded. It compares only with what is already recorded, so a new leader decides as the old one did:

    A frame counts if its phase is not over and it is later (beat, then phase) than the recorded one.
    An earlier frame counts once the recorded one has expired: then Pulse has started to count again.

A frame expires after the number of beats that makes a window unknown, at the frame's own tempo. While an entry is in
flight, only the newest frame is kept, so there is at most one fact per frame and never a queue. Reports follow the same
rule by their last beat, and expire like frames.

Nothing is sent without a valid license. An open connection answers pings, so it is closed shortly before the license's
grace period ends, and opened again when the license allows it.

Without beats there is no window. BACKBEAT's own SDK then continues with invented beats, but a window that only this
cluster sees would be useless.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import cycle
from urllib.parse import urlsplit

import msgspec
import structlog

from cluster.network.outbound import Blocked, Outside, Unreachable, address_of
from cluster.providers import beats
from cluster.providers.beats import AGENT_NAME, CLUSTER_NAME, PHASES, BarReport, BeatFrame, Legacy, StatusClaim
from cluster.providers.broker import Access, Broker, BrokerConnection
from cluster.providers.provider import Leadership, Provider
from cluster.providers.system import Host, System
from cluster.runtime.clock import done_by
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import NamedFile, SealedFile
from swoosh import facts, state
from swoosh.errors import Malformed
from swoosh.facts import Known
from swoosh.outcome import FactAccepted
from swoosh.regions.license import lapsed
from swoosh.state import Project, ProjectRegions
from swoosh.windows import BEAT_SUBJECT

LOOK_SECONDS = 0.1
"""How often the license gate and the connection are checked."""
CLEAR_SECONDS = 0.5
"""An open connection is closed this long before the license's grace period ends."""
CONNECTING_SECONDS = 15.0
"""No connection is started if the grace period ends sooner than this: connecting may take as long."""
PAUSE_SECONDS = 2.0
PACE_SECONDS = 0.02
"""The shortest possible phase, a third of a beat at 1,000 BPM. Faster senders cannot fill the log."""
FIRST_TEMPO_MBPM = 1_000
"""The tempo while no frame is recorded: Pulse's default, 1 BPM."""
MS_PER_BEAT_AT_1_MBPM = 60_000 * 1_000
PROJECTS_BETWEEN_PAUSES = 64
DROPPED = ("late", "repeated", "backward", "foreign", "legacy", "malformed", "refused")
_WORD_OF_PHASE = {"PLAN": "planning", "WORK": "executing", "REVIEW": "reviewing", "REVERB": "completed"}
WORDS = (*_WORD_OF_PHASE.values(), "blocked")
_log = structlog.get_logger(__name__)


class Settings(System, frozen=True):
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
            if self != Settings():
                yield "backbeat: url is missing; set it, or remove the section"
            return
        for url in self.urls:
            if "@" in url:
                yield "backbeat.url: put names and passwords into the file that backbeat.credentials names"
            elif not _is_nats_url(url):
                yield f"backbeat.url: expected nats://host:port or tls://host:port, got {url[:80]!r}"
        if not re.fullmatch(CLUSTER_NAME, self.cluster):
            yield f"backbeat.cluster: expected the cluster_id of the beats, got {self.cluster[:80]!r}"
        if self.agent and not re.fullmatch(AGENT_NAME, self.agent):
            yield f"backbeat.agent: expected 1 to 128 letters, digits, _ : or -, got {self.agent[:80]!r}"

    def subject(self, template: str) -> str:
        """A subject with the names in it."""
        return template.replace("{cluster}", self.cluster).replace("{agent}", self.agent)

    def providers(self, host: Host) -> Iterator[Provider]:
        if not self.url:
            return
        from cluster.providers.nats import Nats

        access = Access(
            login=self.credentials,
            authorities=self.authorities or host.authorities,
            certificate=self.certificate,
            certificate_key=self.certificate_key,
            handshake_first=self.handshake_first,
        )
        settings = msgspec.structs.replace(self, agent=self.agent or host.cluster_id)
        yield Backbeat(settings, Nats(access), host.outside, host.entropy)


def _is_nats_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("nats", "tls") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


class Backbeat:
    """The provider."""

    name = "backbeat"

    def __init__(self, settings: Settings, broker: Broker, outside: Outside, entropy: Entropy) -> None:
        self._settings, self._broker, self._outside, self._entropy = settings, broker, outside, entropy
        self.trouble: str | None = None
        self.counts: Counter[str] = Counter()

    async def run(self, leadership: Leadership) -> None:
        """Keep a connection to one of the brokers, trying them in turn, until cancelled."""
        for url in cycle(self._settings.urls):
            try:
                await self._listen(leadership, url)
            except (Blocked, Unreachable) as reason:
                self._complain(str(reason))
            await leadership.clock.sleep(PAUSE_SECONDS * (0.5 + self._entropy.random()))

    async def _listen(self, leadership: Leadership, url: str) -> None:
        """Listen until the connection is lost or must be closed.

        Raises:
            Blocked: nothing may leave.
            Unreachable: there is no connection.
        """
        self._permit(leadership, url, CONNECTING_SECONDS)
        inbox = _Inbox(self._settings.cluster, self.counts)
        told = self._settings
        subjects = (told.subject(told.beat_subject), told.subject(told.report_subject))
        connection = await self._broker.connect(url, subjects, inbox.hear)
        relay = asyncio.ensure_future(self._relay(leadership, url, connection, inbox))
        try:
            while not relay.done():
                self._permit(leadership, url, CLEAR_SECONDS)
                if connection.lost is not None:
                    raise Unreachable(connection.lost)
                self._complain(self._silence(leadership, url))
                await done_by(leadership.clock, leadership.clock.monotonic() + LOOK_SECONDS, relay)
            await relay
        finally:
            relay.cancel()
            await connection.close()

    def _permit(self, leadership: Leadership, url: str, ahead_s: float) -> None:
        """Return if traffic is permitted now and for the next ``ahead_s`` seconds.

        Raises:
            Blocked: it is not.
        """
        self._outside.permit("backbeat", url)
        registry = leadership.registry
        held, then = registry.fact("license", registry.cluster_id), leadership.now_ms + round(ahead_s * 1000)
        reason = held and lapsed(held, then, registry.setting("license_grace_ms"))
        if reason is not None:
            raise Blocked(f"backbeat: within {ahead_s:g} s, {reason}")

    def _silence(self, leadership: Leadership, url: str) -> str | None:
        held = leadership.registry.fact("beat", BEAT_SUBJECT)
        if held is not None and not _is_over(held, leadership.now_ms):
            return None
        dropped = ", ".join(f"{count} {what}" for what, count in sorted(self.counts.items()) if what in DROPPED)
        heard = f"; dropped so far: {dropped}" if dropped else ""
        return f"connected to {address_of(url)}, but no fresh beat of {self._settings.cluster} was heard{heard}"

    def _complain(self, reason: str | None) -> None:
        if reason != self.trouble and reason is not None and self.trouble is None:
            _log.warning("backbeat", reason=reason)
        self.trouble = reason

    # --- messages -----------------------------------------------------------------------------------------------------

    async def _relay(self, leadership: Leadership, url: str, connection: BrokerConnection, inbox: _Inbox) -> None:
        """Record the frames and reports that arrive, and answer each beat with a status claim."""
        claimed = None
        while True:
            await leadership.clock.sleep(PACE_SECONDS)
            frame, report = await inbox.newest()
            if report is not None:
                await self._record(leadership, "bar_report", report.body(), _life_ms(leadership, None))
            if frame is None or not await self._record(leadership, "beat", frame.body(), _life_ms(leadership, frame)):
                continue
            if frame.beat_index != claimed:
                claimed = frame.beat_index
                tally = await _tally(leadership)
                self._permit(leadership, url, CLEAR_SECONDS)
                await self._publish(
                    leadership, connection, claim(tally, frame, self._settings.agent, leadership.principal)
                )

    async def _record(
        self, leadership: Leadership, kind: str, body: facts.Beat | facts.BarReport, lives_ms: int
    ) -> bool:
        held, now_ms = leadership.registry.fact(kind, BEAT_SUBJECT), leadership.now_ms
        reason = refusal(body, held, now_ms)
        if reason is not None:
            self.counts[reason] += 1
            return False
        self.counts["missing"] += missing(body, held, now_ms)
        fact = leadership.fact(kind, BEAT_SUBJECT, msgspec.to_builtins(body), lives_ms=lives_ms)
        (answer,) = await leadership.submit([fact])
        self.counts[kind if isinstance(answer, FactAccepted) else "refused"] += 1
        if not isinstance(answer, FactAccepted):
            _log.warning("a fact was not taken", kind=kind, answer=str(answer)[:300])
        return isinstance(answer, FactAccepted)

    async def _publish(self, leadership: Leadership, connection: BrokerConnection, said: StatusClaim) -> None:
        """Publish a claim. The signature covers the bytes of the message."""
        told, data = self._settings, msgspec.json.encode(said)
        signed = {told.key_header: leadership.principal, told.signature_header: leadership.sign(data)}
        await connection.publish(told.subject(told.status_subject), data, signed)
        self.counts["claimed"] += 1


class _Inbox:
    """Holds what one connection received and `_relay` has not taken yet: the newest frame and the newest report."""

    def __init__(self, cluster: str, counts: Counter[str]) -> None:
        self._cluster, self._counts = cluster, counts
        self._frame: BeatFrame | None = None
        self._report: BarReport | None = None
        self._woken: asyncio.Future[None] | None = None
        self._noticed: set[str] = set()

    def hear(self, data: bytes) -> None:
        """Receive a message. Never raises: unusable messages are counted, and the first of each kind is logged."""
        try:
            message = beats.decode(data)
        except Legacy as error:
            self._drop("legacy", error.reason)
        except Malformed as error:
            self._drop("malformed", error.reason)
        else:
            self._keep(message)

    def _keep(self, message: BeatFrame | BarReport) -> None:
        if isinstance(message, BarReport):
            if self._report is None or message.to_beat >= self._report.to_beat:
                self._report = message
        elif message.cluster_id != self._cluster:
            return self._drop("foreign", f"a frame of cluster {message.cluster_id}")
        elif self._frame is None:
            self._frame = message
        else:
            self._counts["collapsed"] += 1
            self._frame = max(self._frame, message, key=position)
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)

    def _drop(self, what: str, reason: str) -> None:
        self._counts[what] += 1
        if what not in self._noticed:
            self._noticed.add(what)
            _log.warning("backbeat: messages are ignored", what=what, reason=reason)

    async def newest(self) -> tuple[BeatFrame | None, BarReport | None]:
        """Wait until something arrives, and take it."""
        while self._frame is None and self._report is None:
            self._woken = asyncio.get_running_loop().create_future()
            await self._woken
        heard = self._frame, self._report
        self._frame = self._report = None
        return heard


# --- the rule ---------------------------------------------------------------------------------------------------------


def position(said: BeatFrame | facts.Beat | BarReport | facts.BarReport) -> tuple[int, int]:
    """The place of a frame or a report in the count of beats."""
    if isinstance(said, BeatFrame | facts.Beat):
        rank = PHASES.index(said.phase) if said.phase in PHASES else -1  # the phases of other providers are not checked
        return said.beat_index, rank
    return said.to_beat, 0


def refusal(body: facts.Beat | facts.BarReport, held: Known | None, now_ms: int) -> str | None:
    """Why this must not replace the recorded fact: ``late``, ``repeated`` or ``backward``. None if it may."""
    if isinstance(body, facts.Beat) and body.deadline_at <= now_ms:
        return "late"
    if held is None or _is_over(held, now_ms):
        return None
    last = position(msgspec.convert(held.body, type(body)))
    if position(body) > last:
        return None
    return "repeated" if position(body) == last else "backward"


def missing(body: facts.Beat | facts.BarReport, held: Known | None, now_ms: int) -> int:
    """The number of beats between the recorded frame and this one that were not recorded."""
    if not isinstance(body, facts.Beat) or held is None or _is_over(held, now_ms):
        return 0
    return max(0, body.beat_index - int(held.body["beat_index"]) - 1)


def _is_over(held: Known, now_ms: int) -> bool:
    return held.expires_at <= now_ms


def _life_ms(leadership: Leadership, frame: BeatFrame | None) -> int:
    """How long a fact lives: the beats that make a window unknown, at the tempo of this frame or of the newest
    recorded one."""
    registry = leadership.registry
    held = registry.fact("beat", BEAT_SUBJECT)
    if frame is not None:
        tempo_mbpm = frame.body().tempo_mbpm
    else:
        tempo_mbpm = FIRST_TEMPO_MBPM if held is None else int(held.body["tempo_mbpm"])
    return int(registry.setting("beat_stale_after_beats")) * MS_PER_BEAT_AT_1_MBPM // max(tempo_mbpm, 1)


# --- the status claim -------------------------------------------------------------------------------------------------


def claim(tally: Mapping[str, int], frame: BeatFrame, agent: str, principal: str) -> StatusClaim:
    """The cluster's status for this beat: the most frequent activity of the projects in execution, with all counts in
    the notes.

    The clock value follows the frame's, as in an answer. Its wall part, 16 bits of undocumented meaning, is copied.
    """
    busy = [word for word in WORDS if tally.get(word)]
    state_word = max(busy, key=lambda word: tally[word]) if busy else "idle"
    wall, logical, _ = frame.hlc.split(":")
    return StatusClaim(
        agent_id=agent,
        beat_index=frame.beat_index,
        state=state_word,
        notes=", ".join(f"{tally[word]} {word}" for word in (*WORDS, "idle") if tally.get(word)),
        hlc=f"{wall}:{(int(logical, 16) + 1) & 0xFFFF:04x}:{principal[-4:]}",
    )


async def _tally(leadership: Leadership) -> Counter[str]:
    """The number of projects per activity, in the words of a claim."""
    tally: Counter[str] = Counter()
    for number, project_id in enumerate(leadership.machine.project_ids(), 1):
        project = leadership.machine.project(project_id)
        if project is not None and isinstance(project.regions, ProjectRegions):
            tally[_word(project, project.regions)] += 1
        if number % PROJECTS_BETWEEN_PAUSES == 0:
            await leadership.clock.sleep(0)  # let callers go first
    return tally


def _word(project: Project, regions: ProjectRegions) -> str:
    if regions.lifecycle.phase != "EXECUTION":
        return "idle"
    control = state.control(regions)
    held = project.quarantined or control["Paused"] or control["Recovering"]
    return "blocked" if held else _WORD_OF_PHASE[regions.execution.phase]
