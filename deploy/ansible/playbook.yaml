# Brings a SWOOSH cluster under systemd up to date. `swoosh prepare` copies this into a cluster's directory, with its
# variables, and `apply` runs it. It never begins a cluster, accepts a store or deletes data.

- name: Install the release and the files, beside those in use
  hosts: cluster_machines
  become: true
  gather_facts: false
  tasks:
    - ansible.builtin.import_tasks: tasks/install.yaml

# One machine's tasks do all restarts. So they happen one at a time, and the first failure ends them.
- name: Restart what has changed
  hosts: cluster_machines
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

# The helper has no port to probe, and systemd restarts it whenever it exits.
- name: Check the helper
  hosts: finished_machines
  become: true
  gather_facts: false
  tasks:
    - name: Check that the helper keeps running; if it does not, remove the cause, and apply again
      ansible.builtin.shell: |
        identify_run() { systemctl show --property InvocationID swoosh-helper; }
        before=$(identify_run)
        sleep {{ (lookup('env', 'WAIT_SECONDS') or 300) | int // 30 }}
        systemctl is-active --quiet swoosh-helper && [ "$(identify_run)" = "$before" ] && exit 0
        journalctl --unit swoosh-helper --lines 20 --output cat
        exit 1
      changed_when: false
      when: inventory_hostname in swoosh.helpers
