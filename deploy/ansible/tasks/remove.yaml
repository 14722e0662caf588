- name: Remove other services, keys and releases, but no data
  vars:
    wanted: "{{ [] if 'uninstall' in ansible_run_tags else cluster_services | selectattr('machine', '==', inventory_hostname) | list }}"
    paths: "{{ wanted | map(attribute='bundles') | flatten | map(attribute='path') | list + [cluster_release] }}"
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
    done
    for path in /etc/{{ cluster_prefix }}/files/* /opt/{{ cluster_prefix }}/releases/*; do
      case " {{ paths | join(' ') }} " in *" $path "*) continue ;; esac
      [ ! -e "$path" ] || { rm -f "$path/installed"; rm -r "$path"; echo "$path"; }
    done
    printf 'machine %s\n' {{ groups.cluster_machines | map('quote') | join(' ') }} > /etc/{{ cluster_prefix }}/machines
  register: removed
  changed_when: removed.stdout | length > 0
