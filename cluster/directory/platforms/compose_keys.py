"""Finds the keys and sizes in a user's `overrides` that Docker would refuse.

The workstation may have no Docker to ask. A test compares these keys with the Compose Specification.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from cluster.directory.platforms.yaml_files import describe_unknown_key

KEYS_BY_PATH = {
    (): """
        annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs container_name
        cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec
        depends_on deploy develop device_cgroup_rules devices dns dns_opt dns_search domainname entrypoint env_file
        environment expose extends external_links extra_hosts gpus group_add healthcheck hostname image init ipc
        isolation label_file labels links logging mac_address mem_limit mem_reservation mem_swappiness memswap_limit
        models network_mode networks oom_kill_disable oom_score_adj pid pids_limit platform ports post_start pre_start
        pre_stop privileged profiles provider pull_policy pull_refresh_after read_only restart runtime scale secrets
        security_opt shm_size stdin_open stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits umask
        use_api_socket user userns_mode uts volumes volumes_from working_dir
    """,
    ("deploy",): "endpoint_mode labels mode placement replicas resources restart_policy rollback_config update_config",
    ("deploy", "placement"): "constraints max_replicas_per_node preferences",
    ("deploy", "resources"): "limits reservations",
    ("deploy", "resources", "limits"): "cpus memory pids",
    ("deploy", "resources", "reservations"): "cpus devices generic_resources memory",
    ("deploy", "restart_policy"): "condition delay max_attempts window",
    ("deploy", "update_config"): "delay failure_action max_failure_ratio monitor order parallelism",
    ("healthcheck",): "disable interval retries start_interval start_period test timeout",
    ("logging",): "driver options",
}
"""Lists the keys of a service, and of its tables that have fixed keys."""
_SIZE_KEYS = ("memory", "mem_limit", "mem_reservation", "shm_size")
_LIST_KEYS = ("volumes", "ports", "constraints", "cap_add", "cap_drop")
_SIZE_PATTERN = re.compile(r"[\d.]+ ?(b|[kmgtp](i?b)?)?|.*\$.*", re.IGNORECASE)


def find_service_mistakes(table: Mapping[str, Any], name: str, path: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the mistakes in the ``table`` at ``path`` of a service. The user's file has it under ``name``."""
    known = KEYS_BY_PATH[path].split()
    for key, value in table.items():
        if key not in known and not str(key).startswith("x-"):
            yield describe_unknown_key(name, key, known)
        elif key in _SIZE_KEYS and not _SIZE_PATTERN.fullmatch(str(value)):
            yield f"{name}.{key}: expected a size such as 512m or 2g, not {value!r}"
        elif key in _LIST_KEYS and not isinstance(value, list):
            yield f"{name}.{key}: expected a list"
        elif (*path, key) in KEYS_BY_PATH and isinstance(value, dict):
            yield from find_service_mistakes(value, f"{name}.{key}", (*path, key))
        elif (*path, key) in KEYS_BY_PATH:
            yield f"{name}.{key}: expected a table of keys and values"
