# Installs the hypervisors' files from the directory of this play. `quorate deploy` and `quorate config render` replace
# that directory. To run a changed copy from elsewhere, add -e nodes=$PWD/site/nodes.
- name: Configure the hypervisors
  hosts: hypervisors
  become: true
  gather_facts: false
  # Stop at the first failure, before it reaches most hosts.
  serial: [1, 10%]
  max_fail_percentage: 0
  force_handlers: true
  vars:
    nodes: "{{ playbook_dir }}"
    own: "{{ nodes }}/{{ inventory_hostname }}"
    shared: "{{ nodes }}/all-hypervisors/files"
  tasks:
    # The services get their new transport_url only once the proxy works.
    - name: Run the proxy to RabbitMQ
      when: (shared ~ '/etc/quorate/amqp-proxy.cfg') is file
      block:
        # Debian's own haproxy.service has no listener, and is left alone.
        - name: Install HAProxy
          ansible.builtin.shell:
            cmd: apt-get -q update && DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get -q -y --no-remove install haproxy
            creates: /usr/sbin/haproxy

        - name: Install the proxy's files
          ansible.builtin.copy:
            src: "{{ shared }}{{ item }}"
            dest: "{{ item | dirname }}/"
            mode: "0644"
            directory_mode: "0755"
          loop: [/etc/quorate/amqp-proxy.cfg, /etc/systemd/system/quorate-amqp-proxy.service]
          register: proxy

        - name: Start the proxy
          ansible.builtin.shell: >-
            systemctl daemon-reload && systemctl enable quorate-amqp-proxy.service &&
            systemctl {{ 'restart' if proxy is changed else 'start' }} quorate-amqp-proxy.service
          changed_when: false

        # A broker that expects TLS answers too, with an alert.
        - name: Require an answer from a broker through the proxy
          ansible.builtin.shell:
            cmd: exec 3<>/dev/tcp/127.0.0.1/573 && printf 'AMQP\0\0\11\1' >&3 && read -r -N 1 -t 5 -u 3
            executable: /bin/bash
          when: not ansible_check_mode
          register: answer
          until: answer is succeeded
          retries: 3
          delay: 2
          changed_when: false

    # The consoles listen on the network only once the filter is loaded.
    - name: Admit only the controllers to the consoles
      when: (shared ~ '/etc/quorate/console-filter.nft') is file
      block:
        # The package does not enable nftables.service.
        - name: Install nftables
          ansible.builtin.shell:
            cmd: apt-get -q update && DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get -q -y --no-remove install nftables
            creates: /usr/sbin/nft

        - name: Install the filter's files
          ansible.builtin.copy:
            src: "{{ shared }}{{ item }}"
            dest: "{{ item | dirname }}/"
            mode: "0644"
            directory_mode: "0755"
          loop:
            - /etc/quorate/console-filter.nft
            - /etc/quorate/console-filter.py
            - /etc/systemd/system/quorate-console-filter.service

        # A restart replaces the rules without a gap.
        - name: Load the filter
          ansible.builtin.shell: >-
            systemctl daemon-reload && systemctl enable quorate-console-filter.service &&
            systemctl restart quorate-console-filter.service
          changed_when: false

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
        fail_msg: "{{ nodes }} has no files for this host"
        quiet: true

    - name: Run the compute agents now and from a timer
      ansible.builtin.shell: systemctl daemon-reload && systemctl enable --now quorate-compute.service quorate-compute.timer
      when: (own ~ '/files/etc/systemd/system/quorate-compute.timer') is file
      changed_when: false

    - name: Restart the services whose files have changed
      ansible.builtin.meta: flush_handlers

    # Without their settings, the services can fail until systemd gives up. One that was stopped cleanly stays stopped.
    - name: Start the enabled services that have failed
      ansible.builtin.shell: |
        for unit in $(systemctl list-units --failed --plain --no-legend 'nova-compute*' 'neutron-*-agent.service' | cut -d ' ' -f 1); do
            systemctl --quiet is-enabled "$unit" || continue
            systemctl reset-failed "$unit" && systemctl start "$unit" && echo "$unit" || exit
        done
      register: started
      changed_when: started.stdout != ''

    - name: Wait until Nova has discovered the hypervisor
      ansible.builtin.shell:
        cmd: >-
          [ "$(systemctl is-active nova-compute.service)" = inactive ] ||
          runuser -u nova -- python3 -I - {{ discovery_timeout | default(300) | int }}
        stdin: "{{ lookup('file', nodes ~ '/await_discovery.py') }}"
      when: (nodes ~ '/await_discovery.py') is file
      changed_when: false

  handlers:
    # The instances keep running.
    - name: Restart the OpenStack services
      ansible.builtin.command: systemctl try-restart nova-compute* neutron-*-agent.service
      changed_when: true
