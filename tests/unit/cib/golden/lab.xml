<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-cluster-name" name="cluster-name" value="quorate"/>
        <nvpair id="cib-bootstrap-options-cluster-recheck-interval" name="cluster-recheck-interval" value="120s"/>
        <nvpair id="cib-bootstrap-options-concurrent-fencing" name="concurrent-fencing" value="true"/>
        <nvpair id="cib-bootstrap-options-dc-deadtime" name="dc-deadtime" value="2s"/>
        <nvpair id="cib-bootstrap-options-load-threshold" name="load-threshold" value="9000%"/>
        <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="stop"/>
        <nvpair id="cib-bootstrap-options-pe-error-series-max" name="pe-error-series-max" value="5000"/>
        <nvpair id="cib-bootstrap-options-start-failure-is-fatal" name="start-failure-is-fatal" value="false"/>
        <nvpair id="cib-bootstrap-options-stonith-action" name="stonith-action" value="reboot"/>
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
        <nvpair id="cib-bootstrap-options-stonith-timeout" name="stonith-timeout" value="60s"/>
        <nvpair id="cib-bootstrap-options-transition-delay" name="transition-delay" value="100ms"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1"/>
      <node id="2" uname="n2"/>
      <node id="3" uname="n3"/>
    </nodes>
    <resources>
      <primitive id="power" class="stonith" type="fence_quorate_lab">
        <instance_attributes id="power-instance_attributes">
          <nvpair id="power-instance_attributes-ip" name="ip" value="gateway"/>
          <nvpair id="power-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="n1 n2 n3"/>
          <nvpair id="power-instance_attributes-secret_file" name="secret_file" value="/etc/quorate/fencing.secret"/>
        </instance_attributes>
        <meta_attributes id="power-meta_attributes">
          <nvpair id="power-meta_attributes-failure-timeout" name="failure-timeout" value="0"/>
        </meta_attributes>
        <operations>
          <op id="power-monitor-60s" name="monitor" interval="60s" timeout="20s" on-fail="ignore"/>
          <op id="power-start-0s" name="start" interval="0s" timeout="20s" on-fail="ignore"/>
        </operations>
      </primitive>
      <clone id="galera-clone">
        <meta_attributes id="galera-clone-meta_attributes">
          <nvpair id="galera-clone-meta_attributes-failure-timeout" name="failure-timeout" value="360s"/>
          <nvpair id="galera-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="galera-clone-meta_attributes-migration-threshold" name="migration-threshold" value="60"/>
          <nvpair id="galera-clone-meta_attributes-notify" name="notify" value="true"/>
        </meta_attributes>
        <primitive id="galera" class="ocf" provider="quorate" type="galera">
          <instance_attributes id="galera-instance_attributes">
            <nvpair id="galera-instance_attributes-peers" name="peers" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="galera-instance_attributes-packet_filter" name="packet_filter" value="true"/>
          </instance_attributes>
          <meta_attributes id="galera-meta_attributes">
            <nvpair id="galera-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="galera-start-0s" name="start" interval="0s" timeout="300s"/>
            <op id="galera-stop-0s" name="stop" interval="0s" timeout="120s" on-fail="block"/>
            <op id="galera-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="galera-monitor-60s" name="monitor" interval="60s" timeout="25s">
              <instance_attributes id="galera-monitor-60s-instance_attributes">
                <nvpair id="galera-monitor-60s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="galera-notify-0s" name="notify" interval="0s" timeout="20s"/>
            <op id="galera-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="rabbitmq-clone">
        <meta_attributes id="rabbitmq-clone-meta_attributes">
          <nvpair id="rabbitmq-clone-meta_attributes-failure-timeout" name="failure-timeout" value="300s"/>
          <nvpair id="rabbitmq-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="rabbitmq-clone-meta_attributes-migration-threshold" name="migration-threshold" value="60"/>
        </meta_attributes>
        <primitive id="rabbitmq" class="ocf" provider="quorate" type="rabbitmq">
          <instance_attributes id="rabbitmq-instance_attributes">
            <nvpair id="rabbitmq-instance_attributes-peers" name="peers" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="rabbitmq-instance_attributes-credentials_file" name="credentials_file" value="/etc/quorate/rabbitmq.login"/>
            <nvpair id="rabbitmq-instance_attributes-packet_filter" name="packet_filter" value="true"/>
            <nvpair id="rabbitmq-instance_attributes-tls_port" name="tls_port" value="5671"/>
          </instance_attributes>
          <meta_attributes id="rabbitmq-meta_attributes">
            <nvpair id="rabbitmq-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="rabbitmq-start-0s" name="start" interval="0s" timeout="240s"/>
            <op id="rabbitmq-stop-0s" name="stop" interval="0s" timeout="120s" on-fail="block"/>
            <op id="rabbitmq-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="rabbitmq-monitor-60s" name="monitor" interval="60s" timeout="25s">
              <instance_attributes id="rabbitmq-monitor-60s-instance_attributes">
                <nvpair id="rabbitmq-monitor-60s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="rabbitmq-monitor-300s" name="monitor" interval="300s" timeout="35s">
              <instance_attributes id="rabbitmq-monitor-300s-instance_attributes">
                <nvpair id="rabbitmq-monitor-300s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="20"/>
              </instance_attributes>
            </op>
            <op id="rabbitmq-reload-agent-0s" name="reload-agent" interval="0s" timeout="60s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="keystone-clone">
        <meta_attributes id="keystone-clone-meta_attributes">
          <nvpair id="keystone-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="keystone" class="ocf" provider="quorate" type="keystone">
          <instance_attributes id="keystone-instance_attributes">
            <nvpair id="keystone-instance_attributes-ca_file" name="ca_file" value="/etc/quorate/tls/ca.pem"/>
          </instance_attributes>
          <meta_attributes id="keystone-meta_attributes">
            <nvpair id="keystone-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="keystone-start-0s" name="start" interval="0s" timeout="90s"/>
            <op id="keystone-stop-0s" name="stop" interval="0s" timeout="30s" on-fail="block"/>
            <op id="keystone-monitor-30s" name="monitor" interval="30s" timeout="20s"/>
            <op id="keystone-monitor-120s" name="monitor" interval="120s" timeout="30s">
              <instance_attributes id="keystone-monitor-120s-instance_attributes">
                <nvpair id="keystone-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="keystone-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="nova-api-clone">
        <meta_attributes id="nova-api-clone-meta_attributes">
          <nvpair id="nova-api-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="nova-api" class="ocf" provider="quorate" type="nova-api">
          <instance_attributes id="nova-api-instance_attributes">
            <nvpair id="nova-api-instance_attributes-ca_file" name="ca_file" value="/etc/quorate/tls/ca.pem"/>
          </instance_attributes>
          <meta_attributes id="nova-api-meta_attributes">
            <nvpair id="nova-api-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="nova-api-start-0s" name="start" interval="0s" timeout="120s"/>
            <op id="nova-api-stop-0s" name="stop" interval="0s" timeout="30s" on-fail="block"/>
            <op id="nova-api-monitor-30s" name="monitor" interval="30s" timeout="20s"/>
            <op id="nova-api-monitor-120s" name="monitor" interval="120s" timeout="30s">
              <instance_attributes id="nova-api-monitor-120s-instance_attributes">
                <nvpair id="nova-api-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="nova-api-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="dashboard-clone">
        <meta_attributes id="dashboard-clone-meta_attributes">
          <nvpair id="dashboard-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="dashboard" class="ocf" provider="quorate" type="dashboard">
          <instance_attributes id="dashboard-instance_attributes">
            <nvpair id="dashboard-instance_attributes-ca_file" name="ca_file" value="/etc/quorate/tls/ca.pem"/>
            <nvpair id="dashboard-instance_attributes-port" name="port" value="443"/>
          </instance_attributes>
          <meta_attributes id="dashboard-meta_attributes">
            <nvpair id="dashboard-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="dashboard-start-0s" name="start" interval="0s" timeout="90s"/>
            <op id="dashboard-stop-0s" name="stop" interval="0s" timeout="30s" on-fail="block"/>
            <op id="dashboard-monitor-30s" name="monitor" interval="30s" timeout="20s"/>
            <op id="dashboard-monitor-120s" name="monitor" interval="120s" timeout="30s">
              <instance_attributes id="dashboard-monitor-120s-instance_attributes">
                <nvpair id="dashboard-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="dashboard-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="sentinel-clone">
        <meta_attributes id="sentinel-clone-meta_attributes">
          <nvpair id="sentinel-clone-meta_attributes-failure-timeout" name="failure-timeout" value="60s"/>
          <nvpair id="sentinel-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="sentinel-clone-meta_attributes-migration-threshold" name="migration-threshold" value="10"/>
        </meta_attributes>
        <primitive id="sentinel" class="ocf" provider="quorate" type="sentinel">
          <instance_attributes id="sentinel-instance_attributes">
            <nvpair id="sentinel-instance_attributes-peers" name="peers" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="sentinel-instance_attributes-packet_filter" name="packet_filter" value="true"/>
          </instance_attributes>
          <operations>
            <op id="sentinel-start-0s" name="start" interval="0s" timeout="20s"/>
            <op id="sentinel-stop-0s" name="stop" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="sentinel-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="sentinel-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="haproxy-clone">
        <meta_attributes id="haproxy-clone-meta_attributes">
          <nvpair id="haproxy-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="haproxy" class="ocf" provider="quorate" type="haproxy">
          <instance_attributes id="haproxy-instance_attributes">
            <nvpair id="haproxy-instance_attributes-packet_filter" name="packet_filter" value="true"/>
          </instance_attributes>
          <meta_attributes id="haproxy-meta_attributes">
            <nvpair id="haproxy-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="haproxy-start-0s" name="start" interval="0s" timeout="30s"/>
            <op id="haproxy-stop-0s" name="stop" interval="0s" timeout="30s" on-fail="block"/>
            <op id="haproxy-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="haproxy-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="memcached-clone">
        <meta_attributes id="memcached-clone-meta_attributes">
          <nvpair id="memcached-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="memcached" class="ocf" provider="quorate" type="memcached">
          <instance_attributes id="memcached-instance_attributes">
            <nvpair id="memcached-instance_attributes-packet_filter" name="packet_filter" value="true"/>
            <nvpair id="memcached-instance_attributes-packet_filter_sources" name="packet_filter_sources" value="172.30.77.11 172.30.77.12 172.30.77.13"/>
          </instance_attributes>
          <meta_attributes id="memcached-meta_attributes">
            <nvpair id="memcached-meta_attributes-quorate-retry-stop" name="quorate-retry-stop" value="true"/>
          </meta_attributes>
          <operations>
            <op id="memcached-start-0s" name="start" interval="0s" timeout="30s"/>
            <op id="memcached-stop-0s" name="stop" interval="0s" timeout="30s" on-fail="block"/>
            <op id="memcached-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="memcached-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="dns-compute-clone">
        <meta_attributes id="dns-compute-clone-meta_attributes">
          <nvpair id="dns-compute-clone-meta_attributes-critical" name="critical" value="false"/>
          <nvpair id="dns-compute-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="dns-compute-clone-meta_attributes-migration-threshold" name="migration-threshold" value="0"/>
          <nvpair id="dns-compute-clone-meta_attributes-notify" name="notify" value="true"/>
        </meta_attributes>
        <primitive id="dns-compute" class="ocf" provider="quorate" type="dns-alias">
          <instance_attributes id="dns-compute-instance_attributes">
            <nvpair id="dns-compute-instance_attributes-addresses" name="addresses" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="dns-compute-instance_attributes-name" name="name" value="compute.cloud.test"/>
            <nvpair id="dns-compute-instance_attributes-server" name="server" value="172.30.77.53"/>
            <nvpair id="dns-compute-instance_attributes-service_port" name="service_port" value="8774"/>
            <nvpair id="dns-compute-instance_attributes-zone" name="zone" value="cloud.test"/>
          </instance_attributes>
          <operations>
            <op id="dns-compute-start-0s" name="start" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-compute-stop-0s" name="stop" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-compute-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="dns-compute-monitor-120s" name="monitor" interval="120s" timeout="20s">
              <instance_attributes id="dns-compute-monitor-120s-instance_attributes">
                <nvpair id="dns-compute-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="dns-compute-notify-0s" name="notify" interval="0s" timeout="20s"/>
            <op id="dns-compute-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="dns-dashboard-clone">
        <meta_attributes id="dns-dashboard-clone-meta_attributes">
          <nvpair id="dns-dashboard-clone-meta_attributes-critical" name="critical" value="false"/>
          <nvpair id="dns-dashboard-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="dns-dashboard-clone-meta_attributes-migration-threshold" name="migration-threshold" value="0"/>
          <nvpair id="dns-dashboard-clone-meta_attributes-notify" name="notify" value="true"/>
        </meta_attributes>
        <primitive id="dns-dashboard" class="ocf" provider="quorate" type="dns-alias">
          <instance_attributes id="dns-dashboard-instance_attributes">
            <nvpair id="dns-dashboard-instance_attributes-addresses" name="addresses" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="dns-dashboard-instance_attributes-name" name="name" value="dashboard.cloud.test"/>
            <nvpair id="dns-dashboard-instance_attributes-server" name="server" value="172.30.77.53"/>
            <nvpair id="dns-dashboard-instance_attributes-service_port" name="service_port" value="443"/>
            <nvpair id="dns-dashboard-instance_attributes-zone" name="zone" value="cloud.test"/>
          </instance_attributes>
          <operations>
            <op id="dns-dashboard-start-0s" name="start" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-dashboard-stop-0s" name="stop" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-dashboard-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="dns-dashboard-monitor-120s" name="monitor" interval="120s" timeout="20s">
              <instance_attributes id="dns-dashboard-monitor-120s-instance_attributes">
                <nvpair id="dns-dashboard-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="dns-dashboard-notify-0s" name="notify" interval="0s" timeout="20s"/>
            <op id="dns-dashboard-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="dns-identity-clone">
        <meta_attributes id="dns-identity-clone-meta_attributes">
          <nvpair id="dns-identity-clone-meta_attributes-critical" name="critical" value="false"/>
          <nvpair id="dns-identity-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="dns-identity-clone-meta_attributes-migration-threshold" name="migration-threshold" value="0"/>
          <nvpair id="dns-identity-clone-meta_attributes-notify" name="notify" value="true"/>
        </meta_attributes>
        <primitive id="dns-identity" class="ocf" provider="quorate" type="dns-alias">
          <instance_attributes id="dns-identity-instance_attributes">
            <nvpair id="dns-identity-instance_attributes-addresses" name="addresses" value="n1=172.30.77.11 n2=172.30.77.12 n3=172.30.77.13"/>
            <nvpair id="dns-identity-instance_attributes-name" name="name" value="identity.cloud.test"/>
            <nvpair id="dns-identity-instance_attributes-server" name="server" value="172.30.77.53"/>
            <nvpair id="dns-identity-instance_attributes-service_port" name="service_port" value="5000"/>
            <nvpair id="dns-identity-instance_attributes-zone" name="zone" value="cloud.test"/>
          </instance_attributes>
          <operations>
            <op id="dns-identity-start-0s" name="start" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-identity-stop-0s" name="stop" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="dns-identity-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
            <op id="dns-identity-monitor-120s" name="monitor" interval="120s" timeout="20s">
              <instance_attributes id="dns-identity-monitor-120s-instance_attributes">
                <nvpair id="dns-identity-monitor-120s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
              </instance_attributes>
            </op>
            <op id="dns-identity-notify-0s" name="notify" interval="0s" timeout="20s"/>
            <op id="dns-identity-reload-agent-0s" name="reload-agent" interval="0s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
    </resources>
    <constraints>
      <rsc_order id="galera-then-keystone" kind="Optional" first="galera-clone" then="keystone-clone"/>
      <rsc_order id="rabbitmq-then-keystone" kind="Optional" first="rabbitmq-clone" then="keystone-clone"/>
      <rsc_order id="keystone-then-nova-api" kind="Optional" first="keystone-clone" then="nova-api-clone"/>
      <rsc_order id="nova-api-then-dashboard" kind="Optional" first="nova-api-clone" then="dashboard-clone"/>
      <rsc_order id="haproxy-then-keystone" kind="Optional" first="haproxy-clone" then="keystone-clone"/>
      <rsc_order id="haproxy-then-nova-api" kind="Optional" first="haproxy-clone" then="nova-api-clone"/>
      <rsc_order id="nova-api-then-dns-compute" kind="Mandatory" first="nova-api-clone" then="dns-compute-clone" first-action="start" then-action="start" symmetrical="false"/>
      <rsc_order id="dns-compute-stops-before-nova-api" kind="Optional" first="dns-compute-clone" then="nova-api-clone" first-action="stop" then-action="stop" symmetrical="false"/>
      <rsc_order id="dns-compute-restarts-with-nova-api" kind="Mandatory" first="nova-api-clone" then="dns-compute-clone" first-action="stop" then-action="start"/>
      <rsc_colocation id="dns-compute-with-nova-api" score="INFINITY" rsc="dns-compute-clone" with-rsc="nova-api-clone"/>
      <rsc_order id="dashboard-then-dns-dashboard" kind="Mandatory" first="dashboard-clone" then="dns-dashboard-clone" first-action="start" then-action="start" symmetrical="false"/>
      <rsc_order id="dns-dashboard-stops-before-dashboard" kind="Optional" first="dns-dashboard-clone" then="dashboard-clone" first-action="stop" then-action="stop" symmetrical="false"/>
      <rsc_order id="dns-dashboard-restarts-with-dashboard" kind="Mandatory" first="dashboard-clone" then="dns-dashboard-clone" first-action="stop" then-action="start"/>
      <rsc_colocation id="dns-dashboard-with-dashboard" score="INFINITY" rsc="dns-dashboard-clone" with-rsc="dashboard-clone"/>
      <rsc_order id="keystone-then-dns-identity" kind="Mandatory" first="keystone-clone" then="dns-identity-clone" first-action="start" then-action="start" symmetrical="false"/>
      <rsc_order id="dns-identity-stops-before-keystone" kind="Optional" first="dns-identity-clone" then="keystone-clone" first-action="stop" then-action="stop" symmetrical="false"/>
      <rsc_order id="dns-identity-restarts-with-keystone" kind="Mandatory" first="keystone-clone" then="dns-identity-clone" first-action="stop" then-action="start"/>
      <rsc_colocation id="dns-identity-with-keystone" score="INFINITY" rsc="dns-identity-clone" with-rsc="keystone-clone"/>
    </constraints>
    <rsc_defaults>
      <meta_attributes id="rsc-options">
        <nvpair id="rsc-options-failure-timeout" name="failure-timeout" value="600s"/>
        <nvpair id="rsc-options-migration-threshold" name="migration-threshold" value="10"/>
        <nvpair id="rsc-options-resource-stickiness" name="resource-stickiness" value="100"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
