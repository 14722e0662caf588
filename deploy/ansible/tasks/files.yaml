# Installs what survey.py has `found` missing or altered.
- name: Install packages
  ansible.builtin.command:
    cmd: sh -s {{ found.packages | join(' ') }}
    stdin: "{{ lookup('file', 'packages.sh') }}"
  when: found.packages | length > 0

# Otherwise an apply that ends before the restart would leave the service running with the altered files.
- name: Note which services need a restart, since their files were altered
  ansible.builtin.command: truncate --size 0 /etc/{{ cluster_prefix }}/applied/{{ item }}
  loop: "{{ found.altered }}"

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
      rm -rf {{ item.path }}
      mv -T {{ item.path }}.new {{ item.path }}
    stdin: "{{ lookup('pipe', 'cd ' ~ (playbook_dir | dirname | quote) ~ ' && ' ~ item.pack ~ ' | base64') }}"
  loop: "{{ outdated | map(attribute='bundles') | flatten | unique | selectattr('path', 'in', found.bundles) | list }}"
  no_log: true
