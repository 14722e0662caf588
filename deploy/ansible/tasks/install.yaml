# Nothing here affects a running service: a release and a folder of files have names that depend on their content.
- name: Check that the cluster fits on all its machines
  vars:
    machines: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('collisions.stdout') | map(attribute='inventory_hostname') | list }}"
    reasons: "{{ machines | map('extract', hostvars, ['collisions', 'stdout_lines']) | flatten | unique | list }}"
  ansible.builtin.assert:
    that: machines | length == 0
    fail_msg: "Nothing was changed, since {{ cluster_id }} does not fit on {{ machines | join(', ') }}. {{ reasons | join(' ') }}"
    quiet: true
  run_once: true

- ansible.builtin.import_tasks: python.yaml

- name: List the users
  ansible.builtin.getent:
    database: passwd

- name: Create the users
  ansible.builtin.user:
    name: "{{ item }}"
    system: true
    home: /var/lib/{{ item }}
    create_home: false
    shell: /usr/sbin/nologin
  loop: "{{ cluster_users | reject('in', ansible_facts.getent_passwd) | list }}"

- name: Check the installation
  ansible.builtin.command:
    argv: "{{ [python, '-', 'check', cluster_release] + release_users }}"
    stdin: "{{ lookup('file', 'release.py') }}"
  register: installation
  changed_when: false
  check_mode: false

- name: Install the release
  when: installation.stdout | length > 0
  block:
    - name: Say why the release is installed
      ansible.builtin.debug:
        msg: "SWOOSH needs a new installation here, because {{ installation.stdout }}"

    - name: Check that systemd has version 251 or newer, in which units can name their credentials
      ansible.builtin.shell: systemctl --version | awk 'NR == 1 { print; exit $2 < 251 }'
      changed_when: false

    - name: Install Python's venv
      ansible.builtin.shell:
        cmd: "{{ python | quote }} -c 'import ensurepip' 2> /dev/null || sh -s python3.14-venv"
        stdin: "{{ lookup('file', 'packages.sh') }}"
      register: venv
      changed_when: venv.stdout | length > 0

    - name: Copy the wheel
      ansible.builtin.copy:
        src: release/
        dest: "{{ cluster_release }}.source/"
        mode: "0644"
        directory_mode: "0755"

    - name: Install the wheel, and try it as the services' users
      ansible.builtin.command:
        argv: "{{ [python, '-', 'build', cluster_release] + release_users }}"
        stdin: "{{ lookup('file', 'release.py') }}"
      any_errors_fatal: true

- name: Compare the machine with the directory
  vars:
    wanted:
      services: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | list }}"
  ansible.builtin.command:
    argv: ["{{ python }}", "-", "/etc/{{ cluster_prefix }}", /etc/systemd/system, "{{ cluster_release }}", "{{ wanted | to_json | b64encode }}"]
    stdin: "{{ lookup('file', 'survey.py') }}"
  register: comparison
  changed_when: false
  check_mode: false

- name: Find the services that are down or have changed
  vars:
    differences: "{{ comparison.stdout | from_json }}"
    services: "{{ cluster_services | selectattr('machine', '==', inventory_hostname) | list }}"
  ansible.builtin.set_fact:
    found: "{{ differences }}"
    outdated: "{{ services | selectattr('unit', 'in', differences.outdated) | list }}"
    down: "{{ services | selectattr('unit', 'in', differences.down) | list }}"

- name: Install what is missing or altered
  when: (found.outdated + found.packages) | length > 0
  ansible.builtin.include_tasks: files.yaml
