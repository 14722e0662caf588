- name: Remove other services, keys, releases and Pythons, but no data
  vars:
    wanted: "{{ [] if 'uninstall' in ansible_run_tags else cluster_services | selectattr('machine', '==', inventory_hostname) | list }}"
    paths: "{{ wanted | map(attribute='bundles') | flatten | map(attribute='path') | list }}"
  ansible.builtin.shell: |
    set -e
    [ -d /etc/{{ cluster_prefix }}/applied ] || exit 0
    {% if inventory_hostname not in groups.cluster_machines %}
    grep -q '^{{ cluster_id }} ' /etc/{{ cluster_prefix }}/revision || exit 0
    {% else %}
    running=$(cut -d ' ' -f 1 /etc/{{ cluster_prefix }}/revision)
    if [ "$running" != {{ old_cluster | default(cluster_id) | quote }} ] && [ "$running" != {{ cluster_id }} ] && [ -n "$(ls /etc/{{ cluster_prefix }}/applied)" ]; then
      echo "This machine runs $running, but this directory describes {{ cluster_id }}. To uninstall it anyway, add: -e old_cluster=$running" >&2
      exit 1
    fi
    {% endif %}
    for unit in $(ls /etc/{{ cluster_prefix }}/applied); do
      case " {{ wanted | map(attribute='unit') | join(' ') }} " in *" $unit "*) continue ;; esac
      systemctl disable --now "$unit" "${unit%.*}.service"
      rm -fv "/etc/systemd/system/${unit%.*}.service.d/cluster.conf" "/etc/{{ cluster_prefix }}/applied/$unit"
      rmdir "/etc/systemd/system/${unit%.*}.service.d" 2> /dev/null || true
    done
    release={{ cluster_release if wanted else "''" }}
    environment=$(dirname "$release")/$(readlink "$release" || true)
    for path in /etc/{{ cluster_prefix }}/files/* /opt/{{ cluster_prefix }}/releases/*; do
      case " {{ paths | join(' ') }} $release $environment " in *" $path "*) continue ;; esac
      [ -e "$path" ] || [ -L "$path" ] || continue
      rm -r "$path"
      echo "$path"
    done
    python=$(readlink -f "$release/bin/python" || true)
    for path in {{ cluster_pythons }}/*; do
      [ -e "$path" ] || [ -L "$path" ] || continue
      case $python in "$(readlink -f "$path")"/*) continue ;; esac
      rm -r "$path"
      echo "$path"
    done
    printf 'machine %s\n' {{ groups.cluster_machines | map('quote') | join(' ') }} > /etc/{{ cluster_prefix }}/machines
  register: removed
  changed_when: removed.stdout | length > 0

- name: Finish with the machines that have no job left
  when: "'uninstall' in ansible_run_tags or inventory_hostname not in groups.cluster_machines"
  block:
    - name: Remove the units, and the users that own no data
      ansible.builtin.command:
        argv: [sh, -s, "{{ cluster_prefix }}", "{{ cluster_units | join(' ') }}", "{{ cluster_users | join(' ') }}"]
        stdin: "{{ lookup('file', 'uninstall.sh') }}"
      register: uninstalled
      when: removed is not unreachable

    - name: Say what stays
      vars:
        silent: >-
          {{ inventory_hostname }} has no job any more, and does not answer, so apply forgets it.
          If it ever runs again, stop and disable the cluster's units there, and delete the keys in /etc/{{ cluster_prefix }}.
      ansible.builtin.debug:
        msg: "{{ silent if removed is unreachable else uninstalled.stdout_lines | default([]) }}"
