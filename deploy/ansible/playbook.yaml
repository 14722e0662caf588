# Brings a SWOOSH cluster under systemd up to date. `swoosh prepare` copies this into a cluster's directory, with its
# variables, and `apply` runs it. It never begins a cluster, accepts a store or deletes data.

# A machine that does not answer holds up no other. The last play says what that means.
- name: Find the machines that answer
  hosts: cluster_machines
  become: true
  gather_facts: false
  tasks:
    - name: Check that there is a wheel
      ansible.builtin.assert:
        that: cluster_wheel is not none
        fail_msg: This SWOOSH runs from a source tree. Install it with `make install`, or name a wheel in inventory.yaml.
        quiet: true
      run_once: true

    - name: Look for other clusters, and for ports that are taken
      vars:
        ports: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | map(attribute='ports') | flatten }}"
      ansible.builtin.command:
        cmd: sh -s {{ cluster_prefix }} {{ cluster_id }} {{ cluster_port }} {{ ports | join(' ') }}
        stdin: "{{ lookup('file', 'neighbours.sh') }}"
      register: collisions
      changed_when: false
      check_mode: false
      ignore_unreachable: true

    - name: Go on with those that have answered
      ansible.builtin.group_by:
        key: answering_machines
      changed_when: false
      when: collisions is not unreachable

- name: Install the release and the files, beside those in use
  hosts: answering_machines
  become: true
  gather_facts: false
  vars:
    release_users: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | map(attribute='release_user') | select | unique | list }}"
  tasks:
    - ansible.builtin.import_tasks: tasks/install.yaml

# One machine's tasks do all restarts. So they happen one at a time, and the first failure ends them.
- name: Restart what has changed
  hosts: answering_machines
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.include_tasks: tasks/rollout.yaml
      when: inventory_hostname == ansible_play_hosts[0]

- name: Remove what is no longer needed
  hosts: cluster_machines:finished_machines
  become: true
  gather_facts: false
  ignore_unreachable: "{{ 'uninstall' not in ansible_run_tags }}"
  tags: [uninstall]
  tasks:
    - ansible.builtin.import_tasks: tasks/remove.yaml
      when: inventory_hostname in groups.finished_machines or 'uninstall' in ansible_run_tags

- name: Check the result
  hosts: finished_machines
  become: true
  gather_facts: false
  tasks:
    - name: Check that the nodes answer through the load balancer
      vars:
        condition: reaches-{{ 'any' if lookup('env', 'ALLOW_OUTAGE') == '1' else 'all' }}
        arguments: ["{{ condition }}", "127.0.0.1:{{ cluster_port }}", "{{ lookup('env', 'WAIT_SECONDS') or '300' }}", "{{ cluster_id }}"]
        nodes: "{{ cluster_services | selectattr('node') | rejectattr('is_leaving') | selectattr('machine', 'in', groups.answering_machines) | list }}"
      ansible.builtin.command:
        argv: "{{ [cluster_release ~ '/bin/python', '-'] + arguments + nodes | map(attribute='address') | list }}"
        stdin: "{{ lookup('file', 'probe.py') }}"
      changed_when: false
      when: inventory_hostname in swoosh.balancers

    # systemd moves a dynamic user's folder into /var/lib/private, which it cannot do with a mounted disk.
    - name: Check that a backup can be written to /var/lib/{{ cluster_prefix }}-backup
      ansible.builtin.shell:
        cmd: |
          set -e
          folder=/var/lib/{{ cluster_prefix }}-backup drop_in=/etc/systemd/system/{{ cluster_prefix }}-backup.service.d/disk.conf
          if [ ! -e $drop_in ] && [ ! -L $folder ] && mountpoint -q $folder; then
            grep -q ^{{ cluster_prefix }}-backup: /etc/passwd || useradd --system --home-dir $folder --shell /usr/sbin/nologin {{ cluster_prefix }}-backup
            printf '%s\n' '[Service]' DynamicUser=no User={{ cluster_prefix }}-backup PrivateTmp=yes NoNewPrivileges=yes RestrictSUIDSGID=yes > $drop_in
            systemctl daemon-reload
          fi
          systemd-run --unit {{ cluster_prefix }}-backup-check --wait --pipe --collect \
            -p User={{ cluster_prefix }}-backup -p DynamicUser=$([ -e $drop_in ] && echo no || echo yes) \
            -p StateDirectory={{ cluster_prefix }}-backup -p StateDirectoryMode=0700 sh -s $folder/{{ cluster_id }} && exit
          journalctl --unit {{ cluster_prefix }}-backup-check --lines 5 --output cat
          exit 1
        stdin: "{{ lookup('file', 'check-folder.sh') }}"
      changed_when: false
      when: inventory_hostname in swoosh.backups

    # The helper has no port to probe, and systemd restarts it whenever it exits.
    - name: Check that the helper keeps running; if it does not, remove the cause, and apply again
      ansible.builtin.shell: |
        identify_run() { systemctl show --property InvocationID {{ cluster_prefix }}-helper; }
        age=$(ps -o etimes= -p "$(systemctl show --property MainPID --value {{ cluster_prefix }}-helper)" 2> /dev/null)
        [ "${age:-0}" -lt 60 ] || exit 0 # it has already shown that it keeps running
        before=$(identify_run)
        sleep {{ (lookup('env', 'WAIT_SECONDS') or 300) | int // 30 }}
        systemctl is-active --quiet {{ cluster_prefix }}-helper && [ "$(identify_run)" = "$before" ] && exit 0
        journalctl --unit {{ cluster_prefix }}-helper --lines 20 --output cat
        ! grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns ||
          echo 'AppArmor restricts user namespaces here, as on Ubuntu 24.04. For the sandbox, give bwrap a profile that allows them.'
        exit 1
      changed_when: false
      when: inventory_hostname in swoosh.helpers

- name: Report the machines that do not answer
  hosts: cluster_machines:!answering_machines
  gather_facts: false
  vars:
    services: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | rejectattr('is_leaving') | list }}"
    nodes: "{{ services | selectattr('node') | map(attribute='node') | join(' and ') }}"
    settings: "{{ services | rejectattr('node') | map(attribute='kind') | join('s, ') }}"
  tasks:
    - name: Check that the machine has no job any more
      ansible.builtin.assert:
        that: services | length == 0
        fail_msg: >-
          {{ inventory_hostname }} does not answer, so only the other machines are up to date. Start it, and apply again.
          {% if nodes %}If it is gone for good, replace {{ nodes }}: docs/operations.md#replace-a-dead-machine{% endif %}
          {% if settings %}If it is gone for good, name another machine in inventory.yaml under: {{ settings }}s.{% endif %}
        quiet: true
