"""Lists, for each fault, the verdict, the events and the alerts that must appear, and those that may.

Any other signal is false, and fails the drill. Alerts are named without `Swoosh`, and events by their codes.
The event `election` stands for an election with any cause. Slow parts and settings leave a cluster `healthy`.
"""

from dataclasses import dataclass, replace

from chaos.drills import faults
from chaos.live.nemesis import HOUR_MS
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget
from cluster.cli.operations.health_survey import ClusterHealth


@dataclass(frozen=True)
class Signals:
    """Says what a fault must cause, and what it may, depending on timing."""

    verdict: ClusterHealth
    events: tuple[str, ...] = ()
    alerts: tuple[str, ...] = ()
    possible_events: tuple[str, ...] = ()
    possible_alerts: tuple[str, ...] = ()

    @property
    def depends_on_election_timeout(self) -> bool:
        """Return whether the fault causes an election, or must show that it causes none."""
        timed = {"silent_leader", "election", "no_majority", "link_broken", "slow_link", "slow_disk"}
        return not timed.isdisjoint((*self.events, *self.possible_events))


@dataclass(frozen=True)
class Drill:
    """Pairs a fault with its signals. With ``has_real_waits``, the alerts' times are not shortened."""

    fault: FaultStep | faults.Fault
    signals: Signals
    has_real_waits: bool = False
    caller_seconds: float = 10.0
    """The caller gives up a step after this time."""


_HEALTHY = ClusterHealth.HEALTHY
_DEGRADED = ClusterHealth.DEGRADED
_LEADER = FaultTarget.LEADER
_FOLLOWER = FaultTarget.FOLLOWER
_FAILOVER = ("silent_leader", "no_leader", "catching_up")
_RESTART = ("started", "start", "unreachable", "no_majority", *_FAILOVER)
_GONE = ("NodeDown", "NoMajorityToLose")
_CUT_OFF = Signals(
    _DEGRADED, ("unreachable", "no_majority", "silent_leader"), ("NodeNotReady", "NoMajorityToLose"), _FAILOVER
)

DRILLS = {
    "rolling-restart": Drill(
        faults.restart_in_turn,
        Signals(
            _HEALTHY, ("signal", "started", "handover"), (), ("unreachable", "catching_up", "stopping"), ("NodeDown",)
        ),
        has_real_waits=True,
    ),
    "killed-follower": Drill(
        FaultStep(do=FaultKind.KILL, to=_FOLLOWER),
        Signals(_DEGRADED, ("unreachable", "unknown", "started"), _GONE, ("catching_up",)),
    ),
    "killed-leader": Drill(
        FaultStep(do=FaultKind.KILL, to=_LEADER),
        Signals(_DEGRADED, ("unreachable", "silent_leader", "unknown", "started"), _GONE, _FAILOVER),
    ),
    "crash-loop": Drill(
        faults.keep_killing_follower,
        Signals(_HEALTHY, ("unknown", "started"), ("NodeRestarts",), ("unreachable", "catching_up"), _GONE),
    ),
    "killed-majority": Drill(
        FaultStep(do=FaultKind.KILL, to=FaultTarget.MAJORITY),
        Signals(
            ClusterHealth.NO_LEADER,
            ("unknown", "no_majority", "outage"),
            ("NoLeader", "NodeDown", "NodeNotReady", "Outages"),
            _RESTART,
        ),
    ),
    "stopped-leader": Drill(
        FaultStep(do=FaultKind.STOP, to=_LEADER),
        Signals(_DEGRADED, ("signal", "handover", "unreachable", "started"), _GONE, ("catching_up", "stopping")),
    ),
    "paused-leader": Drill(
        FaultStep(do=FaultKind.PAUSE, to=_LEADER),
        Signals(_DEGRADED, ("unreachable", "frozen", "silent_leader"), _GONE, _FAILOVER),
    ),
    "paused-majority": Drill(
        FaultStep(do=FaultKind.PAUSE, to=FaultTarget.MAJORITY),
        Signals(
            ClusterHealth.NO_LEADER,
            ("frozen", "no_majority", "outage"),
            ("NoLeader", "NodeDown", "NodeNotReady", "Outages"),
            ("unreachable", *_FAILOVER),
        ),
    ),
    "all-paused": Drill(
        FaultStep(do=FaultKind.PAUSE, to=FaultTarget.ALL),
        Signals(
            ClusterHealth.UNREACHABLE,
            ("frozen", "outage"),
            ("Unreachable", "Outages"),
            ("unreachable", "no_majority", *_FAILOVER),
        ),
    ),
    "isolated-leader": Drill(FaultStep(do=FaultKind.ISOLATE, to=_LEADER), _CUT_OFF),
    "mute-leader": Drill(FaultStep(do=FaultKind.MUTE, to=_LEADER), _CUT_OFF),
    "deaf-leader": Drill(FaultStep(do=FaultKind.DEAFEN, to=_LEADER), _CUT_OFF),
    "halves": Drill(
        FaultStep(do=FaultKind.HALVE, to=_FOLLOWER), replace(_CUT_OFF, events=("unreachable", "no_majority"))
    ),
    "bridge": Drill(
        FaultStep(do=FaultKind.BRIDGE, to=_LEADER),
        Signals(_DEGRADED, ("link_broken",), ("LinkBroken", "NoMajorityToLose")),
    ),
    "flapping-link": Drill(
        FaultStep(do=FaultKind.FLAP, to=_FOLLOWER, period=6),
        Signals(_DEGRADED, ("unreachable",), (), ("no_majority", "no_leader", "catching_up")),
    ),
    "slow-link": Drill(
        FaultStep(do=FaultKind.SLOW, to=_FOLLOWER, delay_ms=300, rate_kbit=10_000),
        Signals(_HEALTHY, ("slow_link",), ("NodeSlow",), ("catching_up",)),
    ),
    "full-disk": Drill(
        FaultStep(do=FaultKind.LOW_DISK, to=_FOLLOWER),
        Signals(_DEGRADED, ("disk_low",), ("DiskLow",), ("unknown", *_RESTART)),
    ),
    "all-disks-full": Drill(
        FaultStep(do=FaultKind.LOW_DISK, to=FaultTarget.ALL),
        Signals(
            ClusterHealth.REFUSING, ("disk_low", "work_refused"), ("RefusesWork", "Outages"), ("unknown", *_RESTART)
        ),
    ),
    "wrong-clock": Drill(
        FaultStep(do=FaultKind.CLOCK, to=_FOLLOWER, offset_ms=HOUR_MS), Signals(_DEGRADED, ("clock",), ("ClockWrong",))
    ),
    "slow-disk": Drill(
        FaultStep(do=FaultKind.SLOW_DISK, to=_FOLLOWER, delay_ms=700),
        Signals(_DEGRADED, ("slow_disk",), ("DiskSlow", "NodeSlow"), ("disk_stalled", "catching_up")),
    ),
    "all-disks-slow": Drill(
        FaultStep(do=FaultKind.SLOW_DISK, to=FaultTarget.ALL, delay_ms=1_100),
        Signals(
            _DEGRADED, ("slow_disk",), ("DiskSlow", "NodeSlow", "Slow", "VerySlow"), ("disk_stalled", "catching_up")
        ),
    ),
    "disks-slower-than-callers": Drill(
        FaultStep(do=FaultKind.SLOW_DISK, to=FaultTarget.ALL, delay_ms=1_500),
        Signals(_DEGRADED, ("slow_disk",), ("DiskSlow", "NodeSlow", "Unavailable"), ("disk_stalled", "catching_up")),
        caller_seconds=1.5,
    ),
    "freezing-leader": Drill(
        faults.keep_freezing_leader,
        Signals(_HEALTHY, ("slow_processor", "election"), ("NodeSlow",), ("handover", *_FAILOVER)),
    ),
    "many-elections": Drill(faults.keep_changing_leader, Signals(_HEALTHY, ("handover",), ("ElectionStorm",))),
    "dead-sink": Drill(
        FaultStep(do=FaultKind.STOP_SINK), Signals(_HEALTHY, ("provider",), ("OutsideSystem", "RecordsNotDelivered"))
    ),
    "denied-license": Drill(
        FaultStep(do=FaultKind.DENY_LICENSE),
        Signals(
            ClusterHealth.REFUSING,
            ("license", "work_refused"),
            ("LicenseNotActive", "LicenseEnds", "Outages"),
            ("provider", "handover"),
            ("OutsideSystem", "LicenseExpires"),  # the repair grants a license for one hour
        ),
    ),
    "old-license": Drill(
        faults.install_short_license, Signals(_HEALTHY, ("provider",), ("LicenseExpires", "OutsideSystem"))
    ),
    "old-certificate": Drill(
        FaultStep(do=FaultKind.CERTIFICATE),
        Signals(_DEGRADED, ("certificate",), ("CertificateExpires",), ("configuration",)),
    ),
    "dead-balancer": Drill(faults.kill_balancer, Signals(ClusterHealth.UNREACHABLE, (), ("Unreachable", "Outages"))),
    "dead-helper": Drill(faults.kill_helper, Signals(_HEALTHY, (), ("HelperGone",))),
    "stuck-project": Drill(faults.add_task_without_agents, Signals(_HEALTHY, (), ("ProjectWaiting",))),
    "dead-runner": Drill(faults.let_runner_lease_end, Signals(_HEALTHY, (), ("ProjectWithoutRunner",))),
    "revoked-key": Drill(faults.use_revoked_key, Signals(_HEALTHY, ("revoked_key",))),
    "secret": Drill(faults.send_secret, Signals(_HEALTHY, (), ("Quarantine",))),
    "failed-backup": Drill(
        faults.report_failed_backup, Signals(_HEALTHY, ("backup_failed",), ("BackupFailed",), ("backup",))
    ),
    "restart-due": Drill(
        faults.edit_configuration('[traces]\nurl = "http://collector.invalid"'),
        Signals(_HEALTHY, ("restart_due",), ("RestartDue",), ("configuration",)),
    ),
    "differing-settings": Drill(
        faults.edit_configuration('[bubble]\npath = "records.jsonl"'),
        Signals(_HEALTHY, ("settings_differ", "configuration"), ("SettingsDiffer",)),
    ),
}

ALERTS_THAT_LOOK_BACK = ("Outages", "Unavailable", "Slow", "VerySlow", "NodeRestarts")
"""These outlast their causes by more than a drill can wait. Every other alert must end after the drill's remedy."""

ALERTS_WITHOUT_DRILL = {
    "NodesDisagree": "Only a damaged memory or a bug makes all nodes disagree. It is tested on virtual time.",
    "NodeBehind": "A reachable node catches up long before it lacks 10,000 entries. It is tested on virtual time.",
    "BackupOld": "It needs 26 hours. It is tested on virtual time.",
    "PolicyDiffers": "It needs a cluster with policy files. It is tested on virtual time.",
    "PeerUnreachable": "It needs a node with a new address, and the drills' proxies have fixed ones.",
    "DiskFillsUp": "It needs an hour of growth, on a disk that no other program uses.",
    "SnapshotCheckBehind": "It needs half an hour without any idle processor time.",
    "CallerCertificateExpires": "It needs TLS for callers, which the drills' cluster lacks.",
    "ProjectRecovering": "It needs an elected council, which the drills' cluster lacks.",
    "ProjectDegraded": "It needs a provisioned environment, which the drills' cluster lacks.",
    "ProjectCacheTooSmall": "It needs minutes of load on more projects than fit into memory.",
    "LimitNear": "It needs thousands of identities or projects.",
    "RemovalHeldUp": "It needs an archive, and records that are older than a retention period.",
}
"""Says why these alerts have no drill. tests/deploy/alerts.yml and promises.yml test the rules of all alerts."""
