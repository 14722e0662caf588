# Sets `python` to the path of a machine's Python 3.14, after bringing one from the workstation if the machine lacks it.
- name: Look for Python 3.14
  ansible.builtin.command:
    argv: [sh, -s, "{{ cluster_pythons }}", "{{ swoosh_python | default('') }}"]
    stdin: "{{ lookup('file', 'find-python.sh') }}"
  register: own_python
  changed_when: false
  failed_when: own_python.rc not in [0, 3]
  check_mode: false
  any_errors_fatal: true

- name: Download Python 3.14 to the workstation, for the machines that lack it
  vars:
    lacking: "{{ ansible_play_hosts | map('extract', hostvars, 'own_python') | selectattr('rc', '==', 3) | map(attribute='stdout_lines') | list }}"
    reasons: "{{ lacking | map('last') | unique | join(', and ') }}"
  run_once: true
  any_errors_fatal: true
  block:
    - name: Download Python for each processor
      vars:
        ansible_become: false
      ansible.builtin.command:
        argv: [sh, "{{ playbook_dir }}/download-python.sh", "{{ cluster_uv }}", "{{ lookup('env', 'DOWNLOADS') }}", "{{ item }}"]
      loop: "{{ lacking | map('first') | unique | list }}"
      delegate_to: localhost
      register: downloads
      failed_when: false

    - name: Stop, since the download has failed
      vars:
        errors: "{{ downloads.results | selectattr('rc', 'defined') | selectattr('rc') | map(attribute='stderr_lines') | flatten | list }}"
      ansible.builtin.fail:
        msg: >-
          A machine needs Python 3.14, because {{ reasons }}. This workstation could not download it, so nothing was restarted.
          Give the workstation access to GitHub, if need be with HTTPS_PROXY, or set UV_PYTHON_INSTALL_MIRROR to a mirror.
          Or install Python 3.14 on the machines for all users, and set swoosh_python in inventory.yaml to its path.
          Then apply again. The download ended with: {{ errors | map('trim') | join(' ') }}
      when: downloads.results | selectattr('rc', 'defined') | selectattr('rc') | list | length > 0

- name: Bring Python 3.14 to the machine
  when: own_python.rc == 3
  any_errors_fatal: true
  block:
    - name: Create the folder for Python
      ansible.builtin.file:
        path: "{{ cluster_pythons }}"
        state: directory
        mode: "0755"

    - name: Copy Python
      ansible.builtin.copy:
        src: "{{ lookup('env', 'DOWNLOADS') }}/{{ own_python.stdout_lines[0] }}.tar.gz"
        dest: "{{ cluster_pythons }}/download.tar.gz"
        mode: "0644"
      when: not ansible_check_mode

    - name: Unpack Python
      ansible.builtin.command:
        argv: [sh, -s, "{{ cluster_pythons }}"]
        stdin: "{{ lookup('file', 'unpack-python.sh') }}"
      register: brought_python

# With --check, nothing was brought, and any Python can say what else would change.
- name: Choose the Python
  ansible.builtin.set_fact:
    python: "{{ own_python.stdout if own_python.rc == 0 else brought_python.stdout | default('python3', true) }}"
