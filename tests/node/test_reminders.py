"""What whole nodes know about the last backup and their limits, and how `swoosh status` words it."""

from types import SimpleNamespace

import msgspec
import pytest

from cluster.cli.operations.reminders import iter_limit_warnings, iter_reminder_lines
from cluster.config import packaged_chart
from cluster.node.reminders import BackupState, Reminders
from tests.helpers.raft.group import Group, accepted


def report(applied=1, **fields):
    return {"consensus": {"last_applied": applied}, **msgspec.to_builtins(fields)}


def test_all_nodes_know_the_age_of_the_last_backup_after_restarts():
    with Group(31) as group:
        leader = group.leading()
        leader.node.reminders.on_backup_sent()
        assert leader.node.reminders.describe_last_backup().state is BackupState.NEVER
        accepted(group.propose(leader.name, group.command(leader.name, "BACKUP_FINISHED", {"index": 1})))
        hosts = group.live()
        for host in hosts:
            host.kill()
        group.run(1_000.0)
        for host in hosts:
            host.start()
        node = group.leading().node
        group.converge()
        for host in hosts:
            backup = host.node.reminders.describe_last_backup()
            assert backup.state is BackupState.FINISHED and 999 <= backup.age_s < 1_060

        restored = SimpleNamespace(chart=node.chart, registry=node.machine.registry, cluster_id="swoosh-restored")
        assert Reminders(restored, None, node.clock, 0).describe_last_backup().state is BackupState.NEVER
        restored.chart = next(each for each in packaged_chart().list_all_charts() if each.version == "8")
        assert Reminders(restored, None, node.clock, 0).describe_last_backup().state is BackupState.UNKNOWN


def test_a_signer_is_warned_about_before_it_is_refused():
    with Group(32, nodes=1, projects_per_signer=5) as group:
        leader = group.leading()
        reminders = leader.node.reminders
        for number in range(4):
            assert reminders.list_near_limits(with_signers=True) == []
            accepted(group.propose(leader.name, group.create(f"p{number}")))
        for with_signers, text in ((True, "are used by pam;"), (False, "are used;")):
            [warning] = iter_limit_warnings([report(near_limits=reminders.list_near_limits(with_signers=with_signers))])
            assert warning.startswith(f"4 of 5 projects_per_signer {text}")


@pytest.mark.parametrize(
    ("state", "hours", "text"),
    [
        ("never", 9, "never"),
        ("unknown", 9, "not recorded before `swoosh upgrade activate`"),
        ("finished", 25, "25 h ago"),
        ("finished", 27, "27 h ago; see docs/troubleshooting.md#a-backup-is-overdue"),
    ],
)
def test_status_believes_the_newest_node_and_names_the_earliest_dates(state, hours, text):
    reports = [
        report(1, backup={"state": "never", "age_s": 1}, certificate_until=3 * 86_400),
        report(9, backup={"state": state, "age_s": hours * 3600}, certificate_until=9 * 86_400, license_until=86_400),
        report(10, caller_certificate_until=None),
    ]
    assert list(iter_reminder_lines(reports)) == [
        f"last backup: {text}",
        "expiry: license 1970-01-02, node certificates 1970-01-04",
    ]
