# Restarts `service`. Its digest is recorded only afterwards, so the next run finishes an interrupted one.
- name: Wait for all members (unless ALLOW_OUTAGE=1), before restarting {{ service.name }}
  ansible.builtin.command:
    argv: "{{ probe + ['dispensable', service.node, seconds | string] + cluster }}"
    stdin: "{{ lookup('file', 'probe.py') }}"
  delegate_to: "{{ prober }}"
  changed_when: false
  when: service in ready and lookup('env', 'ALLOW_OUTAGE') != '1'

- name: Restart {{ service.name }}
  ansible.builtin.shell:
    cmd: |
      set -e
      : > /etc/{{ cluster_prefix }}/applied/{{ service.unit }}
      {% if service.kind == 'helper' %}
      systemctl stop {{ service.unit }} # only the old drop-in knows which files to remove from the home
      {% endif %}
      mkdir -p /etc/systemd/system/{{ service.name }}.service.d
      cat > /etc/systemd/system/{{ service.name }}.service.d/cluster.conf
      systemctl enable --no-reload {{ service.unit }}
      systemctl daemon-reload
      systemctl reset-failed {{ service.unit }} || true
      if ! systemctl reload-or-restart {{ service.unit }}; then
        {% if service.node in swoosh.disks | default({}) %}
        echo 'If a dependency has failed, the disk of {{ swoosh.disks[service.node] }} cannot be mounted.'
        {% endif %}
        exit 3
      fi
      {
        echo {{ service.digest }}
        {% if service.release_user %}
        basename "$(readlink -f {{ cluster_release }})"
        {% endif %}
      } > /etc/{{ cluster_prefix }}/applied/{{ service.unit }}
    stdin: "{{ lookup('file', 'drop-ins/' ~ service.name ~ '.conf') }}"
  delegate_to: "{{ service.machine }}"
  register: restarted
  failed_when: restarted.rc not in [0, 3]

# The first wait is short, so that a node which has exited does not hold apply up for minutes.
- name: Wait until it is back
  ansible.builtin.command:
    argv: "{{ probe + ['ready' if service in ready else 'live', service.node, (seconds | int // 20) | string] + cluster }}"
    stdin: "{{ lookup('file', 'probe.py') }}"
  delegate_to: "{{ prober }}"
  register: first_wait
  changed_when: false
  failed_when: first_wait.rc not in [0, 3]
  when: service.node is not none and restarted.rc | default(0) == 0

- name: Ask systemd whether it has exited
  ansible.builtin.command: systemctl show --property ActiveState,NRestarts {{ service.unit }}
  delegate_to: "{{ service.machine }}"
  register: unit_state
  changed_when: false
  when: first_wait.rc | default(0) == 3

- name: Wait longer, since it is still running
  ansible.builtin.command:
    argv: "{{ probe + ['ready' if service in ready else 'live', service.node, seconds | string] + cluster }}"
    stdin: "{{ lookup('file', 'probe.py') }}"
  delegate_to: "{{ prober }}"
  register: second_wait
  changed_when: false
  failed_when: second_wait.rc not in [0, 3]
  when: unit_state is not skipped and unit_state.stdout is not search('ActiveState=failed|NRestarts=([2-9]|[0-9][0-9])')

- name: Stop at a service that has not come up
  vars:
    outcome: "{{ [restarted, first_wait, second_wait] | selectattr('rc', 'defined') | list | last | default({}) }}"
  when: outcome.rc | default(0) == 3
  block:
    - name: Read its log
      ansible.builtin.command: journalctl --unit {{ service.unit }} --lines 8 --output cat
      delegate_to: "{{ service.machine }}"
      register: journal
      changed_when: false
      failed_when: false

    - name: Say why apply stops
      vars:
        summary: "{{ service.name }} has not come up on {{ service.machine }}. Remove the cause, and apply again. Its log ends with:"
      ansible.builtin.debug:
        msg: "{{ outcome.stderr_lines + outcome.stdout_lines + [summary] + journal.stdout_lines | default([]) }}"
      failed_when: true
