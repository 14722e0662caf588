# Nothing here affects a running service: a release and a folder of files have names that depend on their content.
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

- name: Check that the cluster fits on all its machines
  vars:
    machines: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('collisions.stdout') | map(attribute='inventory_hostname') | list }}"
    reasons: "{{ machines | map('extract', hostvars, ['collisions', 'stdout_lines']) | flatten | unique | list }}"
  ansible.builtin.assert:
    that: machines | length == 0
    fail_msg: "Nothing was changed, since {{ cluster_id }} does not fit on {{ machines | join(', ') }}. {{ reasons | join(' ') }}"
    quiet: true
  run_once: true

- name: Look at the machine
  ansible.builtin.shell: |
    ls -d /etc/{{ cluster_prefix }}/files/* {{ cluster_release }}/installed
    for unit in {{ cluster_services | map(attribute='unit') | unique | join(' ') }}; do
      systemctl is-active --quiet "$unit" && echo "$unit" && cat "/etc/{{ cluster_prefix }}/applied/$unit"
    done
    cat /etc/{{ cluster_prefix }}/machines /etc/{{ cluster_prefix }}/revision
    exit 0
  register: present
  changed_when: false
  check_mode: false

- name: Find the services that are down or have changed
  ansible.builtin.set_fact:
    outdated: "{{ changed | list }}"
    down: "{{ changed | rejectattr('unit', 'in', present.stdout_lines) | list }}"
    kinds: "{{ changed | map(attribute='kind') | list }}"
  vars:
    changed: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | rejectattr('digest', 'in', present.stdout_lines) | list }}"

- name: Install the release
  when: cluster_release ~ '/installed' not in present.stdout_lines
  block:
    - name: Check that systemd has version 251 or newer, in which units can name their credentials
      ansible.builtin.shell: systemctl --version | awk 'NR == 1 { print; exit $2 < 251 }'
      changed_when: false

    - name: Find the package manager
      ansible.builtin.setup:
        gather_subset: ["!all", "!min", pkg_mgr]

    - name: Install Python's venv
      ansible.builtin.apt:
        name: python3-venv
        cache_valid_time: 86400
      when: ansible_facts.pkg_mgr == 'apt'

    - name: Create the users
      ansible.builtin.user:
        name: "{{ item }}"
        system: true
        home: /var/lib/{{ item }}
        create_home: false
        shell: /usr/sbin/nologin
      loop: "{{ cluster_users }}"

    - name: Copy the wheel
      ansible.builtin.copy:
        src: release/
        dest: "{{ cluster_release }}/"
        mode: "0644"
        directory_mode: "0755"

    - name: Install the wheel, with swoosh_python (3.11 to 3.14)
      ansible.builtin.shell: |
        set -e
        umask 022
        cd {{ cluster_release }}
        {{ swoosh_python | default('python3') }} -m venv .
        bin/pip install --quiet --constraint constraints.txt './{{ cluster_wheel }}[otel]'
        touch installed

- name: Install packages
  ansible.builtin.package:
    name: "{{ packages }}"
  vars:
    packages: "{{ (['haproxy'] if 'balancer' in kinds else []) + (['git', 'bubblewrap'] if 'helper' in kinds else []) }}"
  when: packages | length > 0

- name: Copy the units
  ansible.builtin.copy:
    src: units/{{ item }}
    dest: /etc/systemd/system/
    mode: "0644"
  loop: "{{ outdated | map(attribute='unit_files') | flatten | unique }}"

- name: Copy configuration and keys
  ansible.builtin.shell:
    cmd: |
      set -e
      install -d -m 0711 /etc/{{ cluster_prefix }} /etc/{{ cluster_prefix }}/files
      install -d -m 0750 {{ item.path }}.new
      base64 -d | tar -xmf - -C {{ item.path }}.new
      chgrp -R {{ item.group }} {{ item.path }}.new
      sync -f {{ item.path }}.new
      mv -T {{ item.path }}.new {{ item.path }}
    stdin: "{{ lookup('pipe', 'cd ' ~ (playbook_dir | dirname | quote) ~ ' && ' ~ item.pack ~ ' | base64') }}"
  loop: "{{ outdated | map(attribute='bundles') | flatten | unique | rejectattr('path', 'in', present.stdout_lines) | list }}"
  no_log: true
