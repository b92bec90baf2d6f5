# The agents of heartbeat.yaml, which explains their settings, with the networks and virtual IPs of vip.yaml:
#
#   make chaos-compare SCENARIOS=comparison VIP=1
#
# The APIs listen only on their node's own address, because HAProxy has their ports on the virtual IPs.
cluster:
  name: quorate
  options:
    dc-deadtime: 2s
    load-threshold: 9000%

nodes:
  - {name: n1, address: 172.30.77.11, ring1-address: 172.28.77.11}
  - {name: n2, address: 172.30.77.12, ring1-address: 172.28.77.12}
  - {name: n3, address: 172.30.77.13, ring1-address: 172.28.77.13}

fencing:
  - name: power
    agent: fence_quorate_lab
    parameters:
      ip: gateway
      secret_file: /etc/quorate/fencing.secret

# The commands of these agents start and check the services without TLS.
tls: sst

services: {}

config:
  other-services: [galera, rabbitmq, keystone, nova-api, dashboard]

frontend:
  kind: virtual-ip
  addresses:
    internal: {address: 172.30.77.250/24, interface: eth0}
    public: {address: 172.29.77.250/24, interface: eth1}
  ports: {keystone: 5000, nova-api: 8774}
  haproxy:
    agent: "systemd:haproxy"
    operations: {monitor: {interval: 5s}}

resources:
  memcached: {agent: "systemd:memcached", clone: {}}
  # The link monitor from "Moving Resources Due to Connectivity Changes" in Pacemaker Explained, with shorter times than
  # its defaults. The lab's host stands for the router of the public network.
  ping:
    agent: "ocf:pacemaker:ping"
    clone: {}
    parameters: {host_list: 172.29.77.1, attempts: 2, timeout: 1, dampen: 3s}
    operations: {monitor: {interval: 2s, timeout: 60s}, start: {timeout: 60s}, stop: {timeout: 20s}}

extra:
  resources: |
    <clone id="galera-clone">
      <meta_attributes id="galera-clone-meta_attributes">
        <nvpair id="galera-clone-meta_attributes-promotable" name="promotable" value="true"/>
        <nvpair id="galera-clone-meta_attributes-promoted-max" name="promoted-max" value="3"/>
        <nvpair id="galera-clone-meta_attributes-ordered" name="ordered" value="true"/>
        <nvpair id="galera-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="galera" class="ocf" provider="heartbeat" type="galera">
        <instance_attributes id="galera-instance_attributes">
          <nvpair id="galera-instance_attributes-wsrep_cluster_address" name="wsrep_cluster_address" value="gcomm://n1,n2,n3"/>
          <nvpair id="galera-instance_attributes-config" name="config" value="/etc/mysql/my.cnf"/>
          <nvpair id="galera-instance_attributes-datadir" name="datadir" value="/var/lib/mysql"/>
          <nvpair id="galera-instance_attributes-pid" name="pid" value="/run/mysqld/mysqld.pid"/>
          <nvpair id="galera-instance_attributes-socket" name="socket" value="/run/mysqld/mysqld.sock"/>
          <nvpair id="galera-instance_attributes-log" name="log" value="/var/log/mysql/error.log"/>
          <nvpair id="galera-instance_attributes-additional_parameters" name="additional_parameters" value="--open-files-limit=16384 --table-open-cache-instances=4"/>
        </instance_attributes>
        <operations>
          <op id="galera-monitor-10s" name="monitor" role="Promoted" interval="10s" timeout="30s"/>
          <op id="galera-monitor-11s" name="monitor" role="Unpromoted" interval="11s" timeout="30s"/>
          <op id="galera-start-0s" name="start" interval="0s" timeout="120s"/>
          <op id="galera-stop-0s" name="stop" interval="0s" timeout="120s"/>
          <op id="galera-promote-0s" name="promote" interval="0s" timeout="300s"/>
          <op id="galera-demote-0s" name="demote" interval="0s" timeout="120s"/>
        </operations>
      </primitive>
    </clone>
    <clone id="rabbitmq-clone">
      <meta_attributes id="rabbitmq-clone-meta_attributes">
        <nvpair id="rabbitmq-clone-meta_attributes-ordered" name="ordered" value="true"/>
        <nvpair id="rabbitmq-clone-meta_attributes-interleave" name="interleave" value="true"/>
        <nvpair id="rabbitmq-clone-meta_attributes-notify" name="notify" value="true"/>
      </meta_attributes>
      <primitive id="rabbitmq" class="ocf" provider="heartbeat" type="rabbitmq-cluster">
        <instance_attributes id="rabbitmq-instance_attributes">
          <nvpair id="rabbitmq-instance_attributes-set_policy" name="set_policy" value='ha-all ^(?!amq\.).* {"ha-mode":"all","ha-sync-mode":"automatic"}'/>
        </instance_attributes>
        <operations>
          <op id="rabbitmq-monitor-10s" name="monitor" interval="10s" timeout="40s"/>
          <op id="rabbitmq-start-0s" name="start" interval="0s" timeout="200s"/>
          <op id="rabbitmq-stop-0s" name="stop" interval="0s" timeout="200s"/>
          <op id="rabbitmq-notify-0s" name="notify" interval="0s" timeout="60s"/>
        </operations>
      </primitive>
    </clone>
    <clone id="keystone-clone">
      <meta_attributes id="keystone-clone-meta_attributes">
        <nvpair id="keystone-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="keystone" class="ocf" provider="heartbeat" type="anything">
        <instance_attributes id="keystone-instance_attributes">
          <nvpair id="keystone-instance_attributes-binfile" name="binfile" value="/usr/bin/uwsgi_python3"/>
          <nvpair id="keystone-instance_attributes-cmdline_options" name="cmdline_options" value="--http-socket $(uname -n):5000 --ini /etc/keystone/keystone-uwsgi.ini --processes 2 --threads 1"/>
          <nvpair id="keystone-instance_attributes-user" name="user" value="keystone"/>
          <nvpair id="keystone-instance_attributes-pidfile" name="pidfile" value="/run/keystone/keystone.pid"/>
          <nvpair id="keystone-instance_attributes-logfile" name="logfile" value="/var/log/keystone/uwsgi.log"/>
          <nvpair id="keystone-instance_attributes-errlogfile" name="errlogfile" value="/var/log/keystone/uwsgi.log"/>
          <nvpair id="keystone-instance_attributes-monitor_hook" name="monitor_hook" value="curl -sf -o /dev/null -m 5 $([ $__OCF_ACTION = start ] &amp;&amp; echo --retry 80 --retry-delay 1 --retry-connrefused) http://$(uname -n):5000/v3"/>
        </instance_attributes>
        <operations>
          <op id="keystone-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
          <op id="keystone-start-0s" name="start" interval="0s" timeout="90s"/>
          <op id="keystone-stop-0s" name="stop" interval="0s" timeout="30s"/>
        </operations>
      </primitive>
    </clone>
    <clone id="nova-api-clone">
      <meta_attributes id="nova-api-clone-meta_attributes">
        <nvpair id="nova-api-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="nova-api" class="ocf" provider="heartbeat" type="anything">
        <instance_attributes id="nova-api-instance_attributes">
          <nvpair id="nova-api-instance_attributes-binfile" name="binfile" value="/usr/bin/uwsgi_python3"/>
          <nvpair id="nova-api-instance_attributes-cmdline_options" name="cmdline_options" value="--http-socket $(uname -n):8774 --ini /etc/nova/nova-api-uwsgi.ini --processes 2 --threads 1 --need-app"/>
          <nvpair id="nova-api-instance_attributes-user" name="user" value="nova"/>
          <nvpair id="nova-api-instance_attributes-pidfile" name="pidfile" value="/run/nova/nova-api.pid"/>
          <nvpair id="nova-api-instance_attributes-logfile" name="logfile" value="/var/log/nova/uwsgi.log"/>
          <nvpair id="nova-api-instance_attributes-errlogfile" name="errlogfile" value="/var/log/nova/uwsgi.log"/>
          <nvpair id="nova-api-instance_attributes-monitor_hook" name="monitor_hook" value="curl -sf -o /dev/null -m 5 $([ $__OCF_ACTION = start ] &amp;&amp; echo --retry 100 --retry-delay 1 --retry-connrefused) http://$(uname -n):8774/"/>
        </instance_attributes>
        <operations>
          <op id="nova-api-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
          <op id="nova-api-start-0s" name="start" interval="0s" timeout="120s"/>
          <op id="nova-api-stop-0s" name="stop" interval="0s" timeout="30s"/>
        </operations>
      </primitive>
    </clone>
    <clone id="dashboard-clone">
      <meta_attributes id="dashboard-clone-meta_attributes">
        <nvpair id="dashboard-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="dashboard" class="ocf" provider="heartbeat" type="apache">
        <instance_attributes id="dashboard-instance_attributes">
          <nvpair id="dashboard-instance_attributes-httpd" name="httpd" value="/usr/sbin/apache2"/>
          <nvpair id="dashboard-instance_attributes-configfile" name="configfile" value="/etc/apache2/apache2.conf"/>
          <nvpair id="dashboard-instance_attributes-statusurl" name="statusurl" value="http://127.0.0.1/horizon/auth/login/"/>
        </instance_attributes>
        <operations>
          <op id="dashboard-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
          <op id="dashboard-start-0s" name="start" interval="0s" timeout="90s"/>
          <op id="dashboard-stop-0s" name="stop" interval="0s" timeout="60s"/>
        </operations>
      </primitive>
    </clone>
  constraints: |
    <rsc_order id="galera-then-keystone" first="galera-clone" first-action="promote" then="keystone-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
    <rsc_order id="galera-then-nova-api" first="galera-clone" first-action="promote" then="nova-api-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
    <rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>
    <rsc_order id="rabbitmq-then-keystone" first="rabbitmq-clone" then="keystone-clone" kind="Optional"/>
    <rsc_order id="keystone-then-nova-api" first="keystone-clone" then="nova-api-clone" kind="Optional"/>
    <rsc_order id="nova-api-then-dashboard" first="nova-api-clone" then="dashboard-clone" kind="Optional"/>
    <rsc_location id="vip-public-needs-router" rsc="vip-public">
      <rule id="vip-public-needs-router-rule" score="-INFINITY" boolean-op="or">
        <expression id="vip-public-needs-router-unknown" attribute="pingd" operation="not_defined"/>
        <expression id="vip-public-needs-router-lost" attribute="pingd" operation="lt" type="number" value="1"/>
      </rule>
    </rsc_location>
