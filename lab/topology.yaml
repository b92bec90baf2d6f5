# The default lab: three controllers, each running every service and a sentinel.
#
# HAProxy is an ocf:heartbeat resource. The sentinel watches its process through the pid file, so its monitor is only
# a fallback and runs every 30 s (5 s in topologies/polling.yaml).
cluster:
  name: quorate
  options:
    # How long to wait for peers before electing a DC. In a lab, all nodes start together.
    dc-deadtime: 2s
    # All nodes see the load average of the shared host, so with the default threshold Pacemaker
    # would throttle itself to one action at a time.
    load-threshold: 900%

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

services:
  galera: {}
  rabbitmq:
    # Lets the depth-10 monitor send a test message instead of running the RabbitMQ CLI tools every minute.
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  keystone: {}
  nova-api: {}
  dashboard: {}
  sentinel:
    parameters: {watch: haproxy=/run/haproxy.pid}

# The services reach the database, Keystone and nova-api through HAProxy on their own node's loopback address.
# It uses an ocf:heartbeat agent and is added to the CIB as raw XML.
extra:
  resources: |
    <clone id="haproxy-clone">
      <meta_attributes id="haproxy-clone-meta_attributes">
        <nvpair id="haproxy-clone-meta_attributes-interleave" name="interleave" value="true"/>
      </meta_attributes>
      <primitive id="haproxy" class="ocf" provider="heartbeat" type="anything">
        <instance_attributes id="haproxy-instance_attributes">
          <nvpair id="haproxy-instance_attributes-binfile" name="binfile" value="/usr/sbin/haproxy"/>
          <nvpair id="haproxy-instance_attributes-cmdline_options" name="cmdline_options" value="-db -f /etc/haproxy/haproxy.cfg"/>
          <nvpair id="haproxy-instance_attributes-pidfile" name="pidfile" value="/run/haproxy.pid"/>
          <nvpair id="haproxy-instance_attributes-logfile" name="logfile" value="/var/log/haproxy.log"/>
          <nvpair id="haproxy-instance_attributes-errlogfile" name="errlogfile" value="/var/log/haproxy.log"/>
        </instance_attributes>
        <operations>
          <op id="haproxy-monitor-30s" name="monitor" interval="30s" timeout="20s"/>
          <op id="haproxy-start-0s" name="start" interval="0s" timeout="30s"/>
          <op id="haproxy-stop-0s" name="stop" interval="0s" timeout="30s"/>
        </operations>
      </primitive>
    </clone>
  constraints: |
    <rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>
