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
      <clone id="haproxy-clone">
        <meta_attributes id="haproxy-clone-meta_attributes">
          <nvpair id="haproxy-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="haproxy" class="systemd" type="haproxy">
          <operations>
            <op id="haproxy-monitor-5s" name="monitor" interval="5s" timeout="100s"/>
            <op id="haproxy-start-0s" name="start" interval="0s" timeout="100s"/>
            <op id="haproxy-stop-0s" name="stop" interval="0s" timeout="100s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="memcached-clone">
        <meta_attributes id="memcached-clone-meta_attributes">
          <nvpair id="memcached-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="memcached" class="systemd" type="memcached">
          <operations>
            <op id="memcached-monitor-10s" name="monitor" interval="10s" timeout="100s"/>
            <op id="memcached-start-0s" name="start" interval="0s" timeout="100s"/>
            <op id="memcached-stop-0s" name="stop" interval="0s" timeout="100s"/>
          </operations>
        </primitive>
      </clone>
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
            <nvpair id="rabbitmq-instance_attributes-set_policy" name="set_policy" value="ha-all ^(?!amq\.).* {&quot;ha-mode&quot;:&quot;all&quot;,&quot;ha-sync-mode&quot;:&quot;automatic&quot;}"/>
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
    </resources>
    <constraints>
      <rsc_order id="galera-then-keystone" first="galera-clone" first-action="promote" then="keystone-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
      <rsc_order id="galera-then-nova-api" first="galera-clone" first-action="promote" then="nova-api-clone" then-action="start" kind="Mandatory" symmetrical="false"/>
      <rsc_order id="haproxy-then-keystone" first="haproxy-clone" then="keystone-clone" kind="Optional"/>
      <rsc_order id="rabbitmq-then-keystone" first="rabbitmq-clone" then="keystone-clone" kind="Optional"/>
      <rsc_order id="keystone-then-nova-api" first="keystone-clone" then="nova-api-clone" kind="Optional"/>
      <rsc_order id="nova-api-then-dashboard" first="nova-api-clone" then="dashboard-clone" kind="Optional"/>
    </constraints>
    <rsc_defaults>
      <meta_attributes id="rsc-options">
        <nvpair id="rsc-options-failure-timeout" name="failure-timeout" value="360s"/>
        <nvpair id="rsc-options-migration-threshold" name="migration-threshold" value="5"/>
        <nvpair id="rsc-options-resource-stickiness" name="resource-stickiness" value="100"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
