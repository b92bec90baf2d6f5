# Installs the files that `quorate config render` has written for the hypervisors.
- name: Configure the hypervisors
  hosts: hypervisors
  become: true
  gather_facts: false
  # Stop at the first failure, before it reaches most hosts.
  serial: [1, 10%]
  max_fail_percentage: 0
  force_handlers: true
  vars:
    nodes: "{{ site }}/nodes"
    own: "{{ nodes }}/{{ inventory_hostname }}"
  tasks:
    # The scripts contain secrets but print none. Unlike a module's arguments, a script's text is never logged.
    - name: Install the files for all hypervisors, and those of this one
      ansible.builtin.script:
        cmd: "{{ item | quote }} --any-host {{ '--dry-run' if ansible_check_mode else '' }} {{ options | default('') }}"
        executable: /bin/sh
      loop: "{{ [nodes ~ '/all-hypervisors/install.sh', own ~ '/install.sh'] | select('file') }}"
      check_mode: false
      register: install
      changed_when: install.stdout is search('(?m)^(installed|would install) /')
      notify: Restart the OpenStack services

    - name: Require a rendered site
      ansible.builtin.assert:
        that: install.results | length > 0
        fail_msg: "{{ nodes }} has no files for this host; site must be an absolute path"
        quiet: true

    - name: Run the compute agents now and from a timer
      ansible.builtin.shell: systemctl daemon-reload && systemctl enable --now quorate-compute.service quorate-compute.timer
      when: (own ~ '/files/etc/systemd/system/quorate-compute.timer') is file
      changed_when: false

  handlers:
    # The instances keep running.
    - name: Restart the OpenStack services
      ansible.builtin.command: systemctl try-restart nova-compute* neutron-*-agent.service
      changed_when: true
