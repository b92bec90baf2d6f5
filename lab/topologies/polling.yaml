# The default lab (lab/topology.yaml) without the sentinel: only Pacemaker's recurring monitors detect failures.
#
#   quorate lab up --topology lab/topologies/polling.yaml
cluster:
  name: quorate
  options:
    # How long a starting cluster waits for others before it elects: in a lab all nodes start at once.
    dc-deadtime: 2s
    # The nodes share one machine: the load that each of them sees is everybody's, and by default Pacemaker
    # would start one thing at a time because of it.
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
    # With it the deep check sends a message, as a client does, and need not start RabbitMQ's tools every minute.
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  keystone: {}
  nova-api: {}
  dashboard: {}

# The services reach the database, keystone and nova-api through a haproxy on the loopback of their own node.
# It is not one of our agents: raw resources go in as they are.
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
          <op id="haproxy-monitor-5s" name="monitor" interval="5s" timeout="20s"/>
          <op id="haproxy-start-0s" name="start" interval="0s" timeout="30s"/>
          <op id="haproxy-stop-0s" name="stop" interval="0s" timeout="30s"/>
        </operations>
      </primitive>
    </clone>
  constraints: |
    <rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>
