# Builds a cluster on Debian or Ubuntu machines, and applies cluster.toml. A second run changes nothing.
#
#   ansible-playbook -i inventory.ini playbook.yml -e steadfast_package=/path/to/steadfast.deb
- name: Build a Steadfast cluster
  hosts: steadfast
  become: true
  gather_facts: false
  # Without the state of every host, the play could create a second cluster next to an existing one.
  any_errors_fatal: true
  vars:
    steadfast_cluster: shop # must match the name in cluster.toml
    steadfast_configuration: "{{ playbook_dir }}/cluster.toml"

  tasks:
    - name: Check that the play covers all hosts
      ansible.builtin.assert:
        that: ansible_play_hosts | sort == groups.steadfast | sort
        fail_msg: Run this playbook without --limit.
        quiet: true
      run_once: true

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ steadfast_package }}"
        dest: /var/cache/steadfast.deb
        mode: "0644"

    # A running daemon keeps its version until `steadfast cluster upgrade`.
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/steadfast.deb
        install_recommends: false

    - name: Write the node configuration
      ansible.builtin.copy:
        dest: /etc/steadfast/steadfast.toml
        mode: "0644"
        content: |
          node = "{{ inventory_hostname_short }}"
          listen = "{{ steadfast_address }}:7400"
      register: node_configuration

    - name: Start the daemon
      ansible.builtin.systemd:
        name: steadfast
        state: started
        enabled: true
      register: daemon

    - name: Report a pending restart
      ansible.builtin.debug:
        msg: The node configuration has changed. Run `systemctl restart steadfast` on one node at a time.
      when: node_configuration is changed and daemon is not changed

    - name: Read the membership
      ansible.builtin.command: steadfast status --json
      register: status
      changed_when: false

    - name: Record the membership
      ansible.builtin.set_fact:
        phase: "{{ (status.stdout | from_json).standing.phase }}"

    # A new cluster is created only if no host has ever joined one.
    - name: Select the node through which the others join
      ansible.builtin.set_fact:
        seed: >-
          {{ ((hosts | selectattr('phase', 'eq', 'member') | list)
              + (hosts | rejectattr('phase', 'eq', 'no-cluster') | list)
              + hosts)[0].inventory_hostname }}
      vars:
        hosts: "{{ ansible_play_hosts | map('extract', hostvars) | list }}"

    - name: Create the cluster
      ansible.builtin.command: steadfast init --name {{ steadfast_cluster }} --if-not-member --json
      when: inventory_hostname == seed
      register: init
      changed_when: init.rc == 0 and (init.stdout | from_json).changed
      no_log: true # the output contains a join token

    - name: Join the other nodes
      when: inventory_hostname != seed and phase == 'no-cluster'
      block:
        - name: Create a join token
          ansible.builtin.command: steadfast token create --node {{ inventory_hostname_short }} --ttl 15m --json
          delegate_to: "{{ seed }}"
          register: token
          no_log: true

        - name: Join the cluster
          ansible.builtin.command:
            cmd: steadfast join {{ (token.stdout | from_json).address }} --token - --if-not-member --json
            stdin: "{{ (token.stdout | from_json).token }}"
          throttle: 1
          register: join
          changed_when: join.rc == 0 and (join.stdout | from_json).changed
          no_log: true

    - name: Apply the cluster configuration
      ansible.builtin.command:
        cmd: steadfast apply --file - --json
        stdin: "{{ lookup('ansible.builtin.file', steadfast_configuration) }}"
      when: inventory_hostname == seed
      register: applied
      changed_when: applied.rc == 0 and (applied.stdout | from_json).changed
