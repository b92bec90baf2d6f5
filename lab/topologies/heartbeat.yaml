# The default lab's services under the ocf:heartbeat agents of the resource-agents package, for comparison:
#
#   quorate chaos run all --seed 1 --report out/quorate
#   quorate lab down
#   quorate chaos run all --seed 1 --report out/heartbeat \
#       --name heartbeat --subnet 172.30.80.0/24 --topology lab/topologies/heartbeat.yaml
#   quorate chaos compare out/quorate out/heartbeat
#
# Nodes, fencing, cluster options and the service configuration match polling.yaml, except that the services connect to
# the brokers directly, as OpenStack's HA guide advises. The agents' settings
# follow their documentation and TripleO: ordered clones for Galera and RabbitMQ, notifications for
# RabbitMQ, and at least the timeouts that their metadata advises. Two settings are changed in their favor: monitors run
# every 10 s, and a failed promote is recovered instead of blocked.
cluster:
  name: quorate
  options:
    dc-deadtime: 2s
    load-threshold: 9000%

nodes:
  - {name: n1, address: 172.30.77.11}
  - {name: n2, address: 172.30.77.12}
  - {name: n3, address: 172.30.77.13}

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

# The services reach the database, Keystone and nova-api through HAProxy on their own node's loopback address.
frontend:
  kind: local
  haproxy:
    agent: "systemd:haproxy"
    operations: {monitor: {interval: 5s}}

resources:
  memcached: {agent: "systemd:memcached", clone: {}}

extra:
  resources: |
    <!-- The galera agent needs Pacemaker node names in the cluster address. Its default binary, mysqld_safe, recovers
         the position after a crash before each start. With Galera, it does not restart the server by itself. -->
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
          <!-- Stay within the open files limit of a login session of the mysql user. -->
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
    <!-- set_policy is split into rabbitmqctl arguments, so the JSON must not contain spaces or extra quotes. -->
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
    <!-- The APIs run under uWSGI without systemd, using the "anything" agent. Its monitor checks only the pid, so
         monitor_hook adds an HTTP request that detects a hung API. The start action calls the hook once, immediately,
         so curl retries in that case until the API is up. It uses the node's name, because an API that is taken over
         from its systemd unit does not listen on the loopback address. -->
    <clone id="keystone-clone">
      <meta_attributes id="keystone-clone-meta_attributes">
        <nvpair id="keystone-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="keystone" class="ocf" provider="heartbeat" type="anything">
        <instance_attributes id="keystone-instance_attributes">
          <nvpair id="keystone-instance_attributes-binfile" name="binfile" value="/usr/bin/uwsgi_python3"/>
          <nvpair id="keystone-instance_attributes-cmdline_options" name="cmdline_options" value="--http-socket 0.0.0.0:5000 --ini /etc/keystone/keystone-uwsgi.ini --processes 2 --threads 1"/>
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
          <nvpair id="nova-api-instance_attributes-cmdline_options" name="cmdline_options" value="--http-socket 0.0.0.0:8774 --ini /etc/nova/nova-api-uwsgi.ini --processes 2 --threads 1 --need-app"/>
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
    <!-- The monitor requests Horizon's login page instead of Apache's status page. -->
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
  # The APIs cannot start without a database, so they wait for the local promote. They do not stop with it
  # (symmetrical="false"), because HAProxy fails over to another node. An optional order would have no effect: this
  # agent promotes one transition after its start.
  constraints: |
    <rsc_order id="galera-then-keystone" first="galera-clone" first-action="promote" then="keystone-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
    <rsc_order id="galera-then-nova-api" first="galera-clone" first-action="promote" then="nova-api-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
    <rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>
    <rsc_order id="rabbitmq-then-keystone" first="rabbitmq-clone" then="keystone-clone" kind="Optional"/>
    <rsc_order id="keystone-then-nova-api" first="keystone-clone" then="nova-api-clone" kind="Optional"/>
    <rsc_order id="nova-api-then-dashboard" first="nova-api-clone" then="dashboard-clone" kind="Optional"/>
