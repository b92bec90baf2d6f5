<cib validate-with="pacemaker-3.7" crm_feature_set="3.10.0" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1">
  <!-- The CIB of a new cluster, for `make demo`: three nodes are online, and nothing is configured. -->
  <configuration>
    <crm_config/>
    <nodes>
      <node id="1" uname="n1"/>
      <node id="2" uname="n2"/>
      <node id="3" uname="n3"/>
    </nodes>
    <resources/>
    <constraints/>
  </configuration>
  <status>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
    <node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"/>
    <node_state id="3" uname="n3" in_ccm="true" crmd="online" join="member" expected="member"/>
  </status>
</cib>
