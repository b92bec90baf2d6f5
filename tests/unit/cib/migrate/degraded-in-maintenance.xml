<cib validate-with="pacemaker-3.7" epoch="22" num_updates="31" admin_epoch="0" cib-last-written="Fri Dec 25 22:12:12 2026" update-origin="n1" update-client="crm_attribute" update-user="root" crm_feature_set="3.16.1" have-quorum="1" dc-uuid="1">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-dc-deadtime" name="dc-deadtime" value="2s"/>
        <nvpair id="cib-bootstrap-options-have-watchdog" name="have-watchdog" value="false"/>
        <nvpair id="cib-bootstrap-options-dc-version" name="dc-version" value="2.1.5-a3f44794f94"/>
        <nvpair id="cib-bootstrap-options-cluster-infrastructure" name="cluster-infrastructure" value="corosync"/>
        <nvpair id="cib-bootstrap-options-cluster-name" name="cluster-name" value="quorate"/>
        <nvpair name="cluster-recheck-interval" value="120s" id="cib-bootstrap-options-cluster-recheck-interval"/>
        <nvpair name="concurrent-fencing" value="true" id="cib-bootstrap-options-concurrent-fencing"/>
        <nvpair name="load-threshold" value="9000%" id="cib-bootstrap-options-load-threshold"/>
        <nvpair name="no-quorum-policy" value="stop" id="cib-bootstrap-options-no-quorum-policy"/>
        <nvpair name="start-failure-is-fatal" value="false" id="cib-bootstrap-options-start-failure-is-fatal"/>
        <nvpair name="stonith-action" value="reboot" id="cib-bootstrap-options-stonith-action"/>
        <nvpair name="stonith-enabled" value="true" id="cib-bootstrap-options-stonith-enabled"/>
        <nvpair name="stonith-timeout" value="60s" id="cib-bootstrap-options-stonith-timeout"/>
        <nvpair id="cib-bootstrap-options-last-lrm-refresh" name="last-lrm-refresh" value="1798236643"/>
        <nvpair id="cib-bootstrap-options-maintenance-mode" name="maintenance-mode" value="true"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1">
        <instance_attributes id="nodes-1">
          <nvpair id="nodes-1-rmq-node-attr-last-known-rabbitmq" name="rmq-node-attr-last-known-rabbitmq" value="rabbit@n1"/>
          <nvpair id="nodes-1-standby" name="standby" value="off"/>
        </instance_attributes>
      </node>
      <node id="2" uname="n2">
        <instance_attributes id="nodes-2">
          <nvpair id="nodes-2-rmq-node-attr-last-known-rabbitmq" name="rmq-node-attr-last-known-rabbitmq" value="rabbit@n2"/>
        </instance_attributes>
      </node>
      <node id="3" uname="n3">
        <instance_attributes id="nodes-3">
          <nvpair id="nodes-3-rmq-node-attr-last-known-rabbitmq" name="rmq-node-attr-last-known-rabbitmq" value="rabbit@n3"/>
        </instance_attributes>
      </node>
    </nodes>
    <resources>
      <primitive id="power" class="stonith" type="fence_quorate_lab">
        <instance_attributes id="power-instance_attributes">
          <nvpair name="ip" value="gateway" id="power-instance_attributes-ip"/>
          <nvpair name="pcmk_host_list" value="n1 n2 n3" id="power-instance_attributes-pcmk_host_list"/>
          <nvpair name="secret_file" value="/etc/quorate/fencing.secret" id="power-instance_attributes-secret_file"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="60s" timeout="60s" id="power-monitor-60s"/>
          <op name="start" interval="0s" timeout="60s" id="power-start-0s"/>
        </operations>
      </primitive>
      <clone id="rabbitmq-clone">
        <meta_attributes id="rabbitmq-clone-meta_attributes">
          <nvpair id="rabbitmq-clone-meta_attributes-failure-timeout" name="failure-timeout" value="120s"/>
          <nvpair id="rabbitmq-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="rabbitmq-clone-meta_attributes-migration-threshold" name="migration-threshold" value="60"/>
        </meta_attributes>
        <primitive id="rabbitmq" class="ocf" provider="quorate" type="rabbitmq">
          <instance_attributes id="rabbitmq-instance_attributes">
            <nvpair id="rabbitmq-instance_attributes-peers" name="peers" value="n1=172.30.80.11 n2=172.30.80.12 n3=172.30.80.13"/>
            <nvpair id="rabbitmq-instance_attributes-mirror_pattern" name="mirror_pattern" value="^(?!amq\.).*"/>
          </instance_attributes>
          <operations>
            <op id="rabbitmq-start-0s" name="start" interval="0s" timeout="240s"/>
            <op id="rabbitmq-stop-0s" name="stop" interval="0s" timeout="200s"/>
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
    </resources>
    <constraints/>
    <rsc_defaults>
      <meta_attributes id="rsc-options">
        <nvpair name="failure-timeout" value="120s" id="rsc-options-failure-timeout"/>
        <nvpair name="migration-threshold" value="5" id="rsc-options-migration-threshold"/>
        <nvpair name="resource-stickiness" value="100" id="rsc-options-resource-stickiness"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status>
    <node_state id="3" uname="n3" in_ccm="true" crmd="online" crm-debug-origin="do_update_resource" join="member" expected="member">
      <lrm id="3">
        <lrm_resources>
          <lrm_resource id="power" type="fence_quorate_lab" class="stonith">
            <lrm_rsc_op id="power_last_0" operation_key="power_monitor_0" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="9:1:7:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:7;9:1:7:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n3" call-id="15" rc-code="7" op-status="0" interval="0" last-rc-change="1798235938" exec-time="158" queue-time="0" op-digest="58c665afb4ba1375b9379c5530882450"/>
          </lrm_resource>
          <lrm_resource id="rabbitmq" type="rabbitmq" class="ocf" provider="quorate">
            <lrm_rsc_op id="rabbitmq_last_0" operation_key="rabbitmq_monitor_0" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="22:34:7:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;22:34:7:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n3" call-id="84" rc-code="0" op-status="0" interval="0" last-rc-change="1798236643" exec-time="1391" queue-time="0" op-digest="9a3b755e8db30796ade732f83fa332bc" op-force-restart="  partition_handling distribution_port port nodename home user ctl binary unit supervisor peers  " op-restart-digest="3cc447177ad0c72ee64dc0fbb4a238a9" op-secure-params="  user  " op-secure-digest="9a3b755e8db30796ade732f83fa332bc"/>
            <lrm_rsc_op id="rabbitmq_monitor_300000" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="37:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="-1:193;37:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n3" call-id="-1" rc-code="193" op-status="-1" interval="300000" last-rc-change="1798236648" exec-time="0" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
            <lrm_rsc_op id="rabbitmq_last_failure_0" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="37:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:190;37:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="queues with too few members: chaos-quorum-4642f004" on_node="n3" call-id="96" rc-code="190" op-status="0" interval="300000" last-rc-change="1798236662" exec-time="14472" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
    <node_state id="2" uname="n2" in_ccm="true" crmd="online" crm-debug-origin="do_update_resource" join="member" expected="member">
      <lrm id="2">
        <lrm_resources>
          <lrm_resource id="power" type="fence_quorate_lab" class="stonith">
            <lrm_rsc_op id="power_last_0" operation_key="power_start_0" operation="start" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="39:40:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;39:40:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n2" call-id="123" rc-code="0" op-status="0" interval="0" last-rc-change="1798236674" exec-time="175" queue-time="0" op-digest="58c665afb4ba1375b9379c5530882450"/>
          </lrm_resource>
          <lrm_resource id="rabbitmq" type="rabbitmq" class="ocf" provider="quorate">
            <lrm_rsc_op id="rabbitmq_last_0" operation_key="rabbitmq_monitor_0" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="19:34:7:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;19:34:7:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n2" call-id="81" rc-code="0" op-status="0" interval="0" last-rc-change="1798236643" exec-time="1589" queue-time="0" op-digest="9a3b755e8db30796ade732f83fa332bc" op-force-restart="  partition_handling distribution_port port nodename home user ctl binary unit supervisor peers  " op-restart-digest="3cc447177ad0c72ee64dc0fbb4a238a9" op-secure-params="  user  " op-secure-digest="9a3b755e8db30796ade732f83fa332bc"/>
            <lrm_rsc_op id="rabbitmq_monitor_300000" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="42:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="-1:193;42:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n2" call-id="-1" rc-code="193" op-status="-1" interval="300000" last-rc-change="1798236648" exec-time="0" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
            <lrm_rsc_op id="rabbitmq_last_failure_0" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="42:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:190;42:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="queues with too few members: chaos-quorum-4642f004" on_node="n2" call-id="97" rc-code="190" op-status="0" interval="300000" last-rc-change="1798236662" exec-time="14244" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" crm-debug-origin="do_update_resource" join="member" expected="member">
      <lrm id="1">
        <lrm_resources>
          <lrm_resource id="power" type="fence_quorate_lab" class="stonith">
            <lrm_rsc_op id="power_last_0" operation_key="power_stop_0" operation="stop" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="38:40:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;38:40:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n1" call-id="145" rc-code="0" op-status="0" interval="0" last-rc-change="1798236674" exec-time="0" queue-time="0" op-digest="58c665afb4ba1375b9379c5530882450"/>
            <lrm_rsc_op id="power_monitor_60000" operation_key="power_monitor_60000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="3:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;3:38:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n1" call-id="115" rc-code="0" op-status="0" interval="60000" last-rc-change="1798236648" exec-time="193" queue-time="0" op-digest="ed13ff6d6de1af8866f492fd99efed71"/>
          </lrm_resource>
          <lrm_resource id="rabbitmq" type="rabbitmq" class="ocf" provider="quorate">
            <lrm_rsc_op id="rabbitmq_last_0" operation_key="rabbitmq_start_0" operation="start" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="61:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:0;61:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n1" call-id="167" rc-code="0" op-status="0" interval="0" last-rc-change="1798236687" exec-time="12543" queue-time="1" op-digest="9a3b755e8db30796ade732f83fa332bc" op-force-restart="  partition_handling distribution_port port nodename home user ctl binary unit supervisor peers  " op-restart-digest="3cc447177ad0c72ee64dc0fbb4a238a9" op-secure-params="  user  " op-secure-digest="9a3b755e8db30796ade732f83fa332bc"/>
            <lrm_rsc_op id="rabbitmq_monitor_300000" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="64:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="-1:193;64:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="" on_node="n1" call-id="-1" rc-code="193" op-status="-1" interval="300000" last-rc-change="1798236699" exec-time="0" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
            <lrm_rsc_op id="rabbitmq_last_failure_0" operation_key="rabbitmq_monitor_300000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="64:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" transition-magic="0:190;64:41:0:2df6c88b-e6fc-47a1-909a-19aa844af182" exit-reason="queues with too few members: chaos-quorum-4642f004" on_node="n1" call-id="175" rc-code="190" op-status="0" interval="300000" last-rc-change="1798236714" exec-time="15139" queue-time="0" op-digest="7f87a9b837bf82977e6df371e2ffa684" op-secure-params="  user  " op-secure-digest="7f87a9b837bf82977e6df371e2ffa684"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
  </status>
</cib>
